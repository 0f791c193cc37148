"""Ensures that only one process uses a data directory.

Two ingesters sharing a WAL would delete each other's segments.
"""

import fcntl
import os
from contextlib import suppress
from pathlib import Path

from ingest.storage.files.errors import StorageError

LOCK_NAME = "lock"


class DirectoryInUseError(StorageError):
    """Another process holds the directory."""


class DirectoryLock:
    """An ``flock`` on a file in the directory. The kernel releases the lock even if the process crashes.

    The file is never removed, because one process could then hold a lock on the removed file while another process
    locks a new file of the same name. The file contains the process id of the last holder, which is used only in error
    messages.
    """

    def __init__(self, directory: Path, name: str = LOCK_NAME) -> None:
        self._path = directory / name
        self._fd: int | None = None

    def acquire(self) -> None:
        """Create and lock the directory. Raises DirectoryInUseError if any process, including this one, already holds
        the lock.
        """
        self._path.parent.mkdir(parents=True, exist_ok=True)
        fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            holder = os.pread(fd, 20, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(fd)
            raise DirectoryInUseError(
                f"{self._path.parent} is in use by process {holder}: two ingesters cannot share a data directory. "
                "Give each its own PHLARE_INSTANCE_ID, or its own PHLARE_DATA_DIR."
            ) from error
        with suppress(OSError):  # the disk may be full
            os.ftruncate(fd, 0)
            os.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
        self._fd = fd

    def release(self) -> None:
        """Release the lock if it is held."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None
