"""The exception that backup and restore operations raise."""


class BackupError(Exception):
    """A backup or a restore was refused or failed. The message names the cause and what to do."""
