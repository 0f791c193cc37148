"""Identifies the user who runs a command, for the ring history and the audit log."""

import getpass


def operator_name() -> str:
    """Return the operating system user's name, as recorded in the audit log."""
    try:
        return f"{getpass.getuser()} with manage.py"
    except KeyError, OSError:
        return "an unnamed user with manage.py"
