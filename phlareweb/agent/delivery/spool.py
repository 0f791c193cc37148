"""Stores undelivered push requests on disk, for the next uploader with the same destination.

All uploaders of a user share one folder, with one file per request. An uploader holds a lock on each file that it is
responsible for, and the kernel releases the lock however the uploader ends. A file is deleted only after the server's
response, so a kill can repeat a request but not lose it. The server stores a repeated profile once.

The invariant: a request is delivered, or counted in the ledger of losses, or left with a notice that says why.

An uploader that retried until the server is back would leave a process behind for each job, and a container or systemd
would kill it. The sender declares how long a request has waited, because raising ``reject_older_than`` to days would
also accept wrong clocks.
"""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

from phlareweb.agent.delivery.losses import EXPIRED, SPOOL_FULL, Loss, LossLedger, losses_in
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.host.private_folders import open_privately, secure_file, secure_folder
from phlareweb.host.user_folders import user_state_folder

#: The server accepts a request that has waited this long; see ``MAX_BACKLOG_AGE_NS``.
MAX_AGE_DAYS = 7
MAX_AGE_NS = MAX_AGE_DAYS * 86_400 * 10**9
#: For all destinations together. Beyond either limit, the oldest files are deleted.
MAX_BYTES = 256 << 20
MAX_FILES = 10_000
#: Measuring a full folder costs as much as many uploads. So an uploader does that with its first request, and then
#: only when it has added this part of a limit.
_UNMEASURED_SHARE = 0.01

_DRAFT = ".draft"
#: The Unix time at which the request was queued, a random part, and the destination's key. Names sort by age.
_NAME = re.compile(r"\d{20}-[0-9a-f]+\.[0-9a-f]+(?:\.draft)?")


def spool_folder() -> Path:
    """Return the current user's folder of undelivered requests."""
    return user_state_folder() / "spool"


def destination_key(destination: Destination) -> str:
    """Return a digest of where a request may be sent.

    A token can select the tenant, so a request is sent only with the credentials that it was made for. A local server's
    URL means another server on each machine that shares the home directory.
    """
    host = os.uname().nodename if destination.is_discovered else ""
    identity = ascii((destination.url.rstrip("/"), destination.token, destination.tenant, host))
    return sha256(identity.encode()).hexdigest()[:16]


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

    def __init__(
        self,
        folder: Path,
        destination: Destination,
        ledger: LossLedger,
        notice: Callable[[str], None],
        max_bytes: int = MAX_BYTES,
    ) -> None:
        """``notice`` gets a message if requests are dropped, or cannot be sent."""
        self.folder, self.destination, self.ledger, self.key = folder, destination, ledger, destination_key(destination)
        self._notice, self._max_bytes = notice, max_bytes
        self._unmeasured_share = _UNMEASURED_SHARE

    def store(self, body: bytes, queued_ns: int) -> SpooledRequest:
        """Write a request, and return it locked. Deletes the oldest beyond the limits. Raises OSError."""
        secure_folder(self.folder)
        path = self.folder / f"{queued_ns:020d}-{os.urandom(4).hex()}.{self.key}"
        draft = path.with_name(path.name + _DRAFT)
        with ExitStack() as on_error:
            on_error.callback(draft.unlink, missing_ok=True)
            file = on_error.enter_context(open(draft, "xb", opener=open_privately))
            fcntl.flock(file, fcntl.LOCK_EX)
            file.write(body)
            file.flush()
            os.fsync(file.fileno())
            draft.rename(path)  # other uploaders only ever see a complete file
            on_error.pop_all()
        self._unmeasured_share += max(len(body) / self._max_bytes, 1 / MAX_FILES)
        if self._unmeasured_share >= _UNMEASURED_SHARE:
            self._unmeasured_share = 0
            self._enforce_size_limits()
        return SpooledRequest(path, file, queued_ns)

    def waiting(self, agreed_ns: int = 0) -> list[str]:
        """Return the names of this destination's requests, oldest first.

        First deletes the requests of all destinations that had expired by ``agreed_ns``, a Unix time that two clocks
        have reached. One clock alone may be far ahead.
        """
        first_valid = f"{max(agreed_ns - MAX_AGE_NS, 0):020d}"
        names, suffix = self._list(), f".{self.key}"
        self._discard([name for name in names if name < first_valid and _NAME.fullmatch(name)], EXPIRED)
        return sorted(name for name in names if name.endswith(suffix) and name >= first_valid and _NAME.fullmatch(name))

    def waiting_since(self, since_ns: int) -> list[str]:
        """Like :meth:`waiting`, but only the requests that were queued since a Unix time."""
        return [name for name in self.waiting() if name >= f"{since_ns:020d}"]

    def claim(self, name: str) -> SpooledRequest | None:
        """Lock a request. Return None if another uploader has it or has sent it, or after a notice."""
        path = self.folder / name
        try:
            secure_file(path)
            with ExitStack() as on_error:
                file = on_error.enter_context(open(path, "r+b"))  # NFS locks only writable files
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if path.exists():
                    on_error.pop_all()
                    return SpooledRequest(path, file, int(name.partition("-")[0]))
        except (FileNotFoundError, BlockingIOError):
            pass
        except OSError as error:
            self._notice(f"an undelivered request in {self.folder} cannot be sent: {error.strerror}")
        return None

    def _enforce_size_limits(self) -> None:
        total_bytes, surplus = 0, []
        for newer_files, name in enumerate(sorted(filter(_NAME.fullmatch, self._list()), reverse=True)):
            with suppress(OSError):  # another uploader has deleted it
                total_bytes += os.stat(f"{self.folder}/{name}").st_size
                if total_bytes > self._max_bytes or newer_files >= MAX_FILES:
                    surplus.append(name)
        if self._discard(surplus, SPOOL_FULL):
            self._notice(f"the oldest undelivered profiles in {self.folder} are dropped")

    def _discard(self, names: Iterable[str], cause: str) -> bool:
        """Delete and count requests, except those that an uploader is sending. Return whether there were any."""
        losses: list[Loss] = []
        for request in filter(None, map(self.claim, names)):
            with request.file, suppress(OSError):
                body = request.file.read()
                request.path.unlink()
                if request.path.suffix != _DRAFT:  # the journal of its killed uploader counts a draft
                    losses += losses_in(body, request.path.suffix[1:], cause)
        self.ledger.add(losses)
        return bool(losses)

    def _list(self) -> list[str]:
        """Return the names in the folder, after making it private again if necessary."""
        names: list[str] = []
        try:
            if self.folder.exists():
                secure_folder(self.folder)
                names = os.listdir(self.folder)
        except OSError as error:
            with suppress(OSError):  # otherwise nothing shows that this destination has requests there
                if any(name.endswith(self.key) for name in os.listdir(self.folder)):
                    self._notice(f"the undelivered profiles in {self.folder} cannot be sent: {error.strerror}")
        return names
