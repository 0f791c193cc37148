"""Decides which process, and which release, may open an ingester's directory.

| entry | purpose |
| --- | --- |
| ``oldest_version`` | the oldest release that may open the directory |
| ``ingester.lock`` | locked by the running ingester |
| ``lock`` | the lock file of releases up to 0.9.0, or a directory that stops them: the *guard* |

Releases up to 0.9.0 ignore ``oldest_version``, and delete WAL records that they cannot read. The guard makes them fail
before they touch anything. It cannot tell 0.9.0 from 0.8.0, so it exists only while it protects something: once the
upgrade is finished, and until the ingester stops with all its data uploaded.

``up`` has one guard for its whole data directory. Its ingesters each add an entry to that guard, and keep their
``lock`` as a file with their process id.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from ingest.ingester.directory_lock import LOCK_NAME, DirectoryLock
from ingest.storage.files.fs import fsync_dir, write_file_durably
from ingest.storage.files.versions import check_version

LOCK_FILE: Final = "ingester.lock"
VERSION_FILE: Final = "oldest_version"
#: The release that introduced the newest format of WAL records and blocks. Raise it with each new format.
OLDEST_VERSION: Final = "0.9.0"
#: Relative to the data directory. Up to 0.9.0, ``up`` writes this file before it starts a process.
UP_GUARD: Final = "run/web-logging.json"

_GUARD_README: Final = f"""\
This folder stops phlareweb 0.9.0 and earlier, because an ingester has data that is not uploaded yet.
Releases before {OLDEST_VERSION} would delete that data. Start the later release and stop it with
PHLARE_FLUSH_ON_SHUTDOWN=1, which uploads the data and removes this folder.
To start {OLDEST_VERSION} itself, you can simply delete this folder.
"""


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


def is_guarded(data_dir: Path) -> bool:
    """Return whether any ingester of a data directory has to keep releases up to 0.9.0 out."""
    guards = (*data_dir.glob(f"{UP_GUARD}/*"), *data_dir.glob(f"ingesters/*/{LOCK_NAME}"))
    return any(map(Path.is_dir, guards))


def write_guard(path: Path) -> None:
    """Replace a file that releases up to 0.9.0 open at startup with a folder that explains their failure."""
    with suppress(OSError):
        if not path.is_dir():
            path.unlink(missing_ok=True)
            path.mkdir()
            fsync_dir(path.parent)
            (path / "README").write_text(_GUARD_README, encoding="ascii")


def _is_guarded_by_parent(data_dir: Path) -> bool:
    """Return whether ``up`` started this process and has a guard. One that a crash left stops no other launcher."""
    with suppress(OSError, ValueError):
        return int((data_dir / "run" / "up.lock").read_bytes()) == os.getppid() and (data_dir / UP_GUARD).is_dir()
    return False


class IngesterLock:
    """The lock on an ingester's directory. Markers that cannot be written are skipped: a full disk must allow reads."""

    def __init__(self, directory: Path, version: str, is_guard_enabled: Callable[[], bool]) -> None:
        """Create the lock for the release ``version``. ``is_guard_enabled`` is false during a rolling upgrade."""
        self._directory = directory
        self._version = version
        self._is_guard_enabled = is_guard_enabled
        self._legacy_path, data_dir = directory / LOCK_NAME, directory.parent.parent
        is_shared = _is_guarded_by_parent(data_dir) and not self._legacy_path.is_dir()
        self._guard = data_dir / UP_GUARD / directory.name if is_shared else self._legacy_path
        self._lock = DirectoryLock(directory, LOCK_FILE)
        self._legacy_lock = DirectoryLock(directory)

    def acquire(self) -> None:
        """Create, lock and mark the directory. Raises DirectoryInUseError or NewerFormatError."""
        check_directory(self._directory, self._version)
        self._lock.acquire()
        try:
            if not self._legacy_path.is_dir():
                self._legacy_lock.acquire()
        except BaseException:
            self._lock.release()
            raise
        with suppress(OSError):
            write_file_durably(self._directory / VERSION_FILE, f"{OLDEST_VERSION}\n".encode())
        self._add_guard()

    def release(self, is_uploaded: bool) -> None:
        """Release the lock. ``is_uploaded`` says that the bucket has all data of the directory."""
        if not is_uploaded:
            self._add_guard()  # the upgrade may have been finished since the start
        elif self._guard.is_dir():
            with suppress(OSError):
                shutil.rmtree(self._guard)
                self._legacy_path.touch()  # the backup of 0.9.0 finds ingesters by this name
        self._legacy_lock.release()
        self._lock.release()

    def _add_guard(self) -> None:
        if not self._guard.is_dir() and self._is_guard_enabled():
            write_guard(self._guard)
