"""Stores undelivered push requests on disk, for the next uploader with the same destination.

All uploaders of a user share one folder, with one file per request. An uploader holds a lock on each file that it is
responsible for, and the kernel releases the lock however the uploader ends. A file is deleted only after the server's
response, so a kill can repeat a request but not lose it. The server stores a repeated profile once.
"""

from __future__ import annotations

import errno
import fcntl
import os
import re
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

from phlareweb.agent.delivery.protocol import Destination
from phlareweb.host.user_folders import create_private_folder, user_state_folder

#: The server accepts a request that has waited this long; see ``MAX_BACKLOG_AGE_NS``.
MAX_AGE_DAYS = 7
MAX_AGE_NS = MAX_AGE_DAYS * 86_400 * 10**9
#: For all destinations together. Beyond either limit, the oldest files are deleted.
MAX_BYTES = 256 << 20
MAX_FILES = 10_000

_DRAFT = ".draft"
#: The Unix time at which the request was queued, a random part, and the destination's key. Names sort by age.
_NAME = re.compile(r"\d{20}-[0-9a-f]+\.[0-9a-f]+(?:\.draft)?")


def spool_folder() -> Path:
    """Return the current user's folder of undelivered requests."""
    return user_state_folder() / "spool"


@dataclass(frozen=True, slots=True)
class SpooledRequest:
    """A request on disk, which no other uploader sends until it is released."""

    path: Path
    file: BinaryIO  #: holds the lock
    queued_ns: int  #: Unix time

    def release(self) -> None:
        """Leave the request to any uploader."""
        self.file.close()

    def delete(self) -> None:
        with self.file, suppress(OSError):
            self.path.unlink()


class Spool:
    """The undelivered requests of one destination."""

    def __init__(self, folder: Path, destination: Destination, max_bytes: int = MAX_BYTES) -> None:
        self.folder, self.destination, self._max_bytes = folder, destination, max_bytes
        # A token can select the tenant, so a request is sent only with the credentials that it was made for. A local
        # server's URL means another server on each machine that shares the home directory.
        host = os.uname().nodename if destination.is_discovered else ""
        identity = ascii((destination.url.rstrip("/"), destination.token, destination.tenant, host))
        self._suffix = "." + sha256(identity.encode()).hexdigest()[:16]

    def store(self, body: bytes, queued_ns: int) -> SpooledRequest:
        """Write a request, and return it locked. Raises OSError."""
        _create_private_folder(self.folder)
        path = self.folder / f"{queued_ns:020d}-{os.urandom(4).hex()}{self._suffix}"
        draft = path.with_name(path.name + _DRAFT)
        with ExitStack() as on_error:
            on_error.callback(draft.unlink, missing_ok=True)
            file = on_error.enter_context(open(draft, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)))
            fcntl.flock(file, fcntl.LOCK_EX)
            file.write(body)
            file.flush()
            os.fsync(file.fileno())
            draft.rename(path)  # other uploaders only ever see a complete file
            on_error.pop_all()
        return SpooledRequest(path, file, queued_ns)

    def names(self) -> list[str]:
        """Return the names of this destination's requests, oldest first."""
        return [name for name in self._all_names() if name.endswith(self._suffix)]

    def claim(self, name: str) -> SpooledRequest | None:
        """Lock a request. Return None if another uploader has it, or has sent it."""
        with suppress(OSError), ExitStack() as on_error:
            file = on_error.enter_context(open(self.folder / name, "r+b"))  # NFS locks only writable files
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if (self.folder / name).exists():
                on_error.pop_all()
                return SpooledRequest(self.folder / name, file, _queued_ns(name))
        return None

    def prune(self, now_ns: int) -> int:
        """Enforce the limits on the files of all destinations. Return how many were deleted."""
        total_bytes = deleted = 0
        for newer_files, name in enumerate(reversed(self._all_names())):
            with suppress(OSError):  # another uploader has deleted it
                total_bytes += (self.folder / name).stat().st_size
                if total_bytes > self._max_bytes or newer_files >= MAX_FILES or now_ns - _queued_ns(name) > MAX_AGE_NS:
                    (self.folder / name).unlink()
                    deleted += 1
        return deleted

    def _all_names(self) -> list[str]:
        """Return nothing if another user could have put files into the folder."""
        with suppress(OSError):
            status = self.folder.stat()
            if status.st_uid == os.geteuid() and not status.st_mode & 0o022:
                return sorted(filter(_NAME.fullmatch, os.listdir(self.folder)))
        return []


def _queued_ns(name: str) -> int:
    return int(name.partition("-")[0])


def _create_private_folder(folder: Path) -> None:
    """Raises OSError, also in another user's home directory, which a program may have inherited through ``sudo``."""
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    # Root owns the volumes of containers, and /tmp.
    if existing.stat().st_uid not in (os.geteuid(), *([] if existing == folder else [0])):
        raise PermissionError(errno.EACCES, f"{existing} belongs to another user")
    create_private_folder(folder)
    folder.chmod(0o700)
