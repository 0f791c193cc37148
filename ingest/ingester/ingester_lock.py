"""Decides which process, and which release, may open an ingester's directory.

| entry | purpose |
| --- | --- |
| ``oldest_version`` | the oldest release that may open the directory |
| ``ingester.lock`` | locked by the running ingester |
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

from ingest.ingester.directory_lock import DirectoryLock
from ingest.storage.files.fs import write_file_durably
from ingest.storage.files.versions import check_version

LOCK_FILE: Final = "ingester.lock"
VERSION_FILE: Final = "oldest_version"
#: The release that introduced the newest format of WAL records and blocks. Raise it with each new format.
OLDEST_VERSION: Final = "0.9.0"


def check_directory(directory: Path, version: str) -> None:
    """Raise NewerFormatError if the release ``version`` may not open an ingester's directory."""
    with suppress(FileNotFoundError):
        oldest = (directory / VERSION_FILE).read_text(encoding="ascii", errors="replace").strip()
        check_version(f"The directory {directory}", oldest, version)


def create_lock_file(directory: Path) -> Path:
    """Return the file that an ingester locks, after creating it if necessary. It is never removed."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / LOCK_FILE).touch()
    return directory / LOCK_FILE


class IngesterLock:
    """The lock on an ingester's directory."""

    def __init__(self, directory: Path, version: str) -> None:
        """Create the lock for the release ``version``."""
        self._directory = directory
        self._version = version
        self._lock = DirectoryLock(directory, LOCK_FILE)

    def acquire(self) -> None:
        """Create, lock and mark the directory. Raises DirectoryInUseError or NewerFormatError."""
        check_directory(self._directory, self._version)
        self._lock.acquire()
        with suppress(OSError):  # a full disk must allow reads
            write_file_durably(self._directory / VERSION_FILE, f"{OLDEST_VERSION}\n".encode())

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()
