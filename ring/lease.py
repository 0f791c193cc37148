"""The lease that lets only one process at a time work under an instance's name.

The holder rewrites the lease every second. A contender watches it: if the lease changes, the name is in use; if it
stays the same for :data:`TAKEOVER_SECONDS`, the contender takes it. No two clocks are ever compared.

A holder that finds another lease watches it in the same way, because Redis may have gone back to a dead predecessor's.
Only a lease that is seen to be renewed ends a process.
"""

import math
import os
import socket
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from ring.errors import NameInUseError, RingStoreError
from ring.redis_store import RedisRingStore

RENEW_SECONDS = 1.0
#: How long after a renewal the holder may respond to pushes and queries.
VALID_SECONDS = 3.0
TAKEOVER_SECONDS = 10.0
#: A holder takes its name back sooner, because it serves nothing meanwhile. Must exceed ``VALID_SECONDS``.
RECLAIM_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class LeaseHolder:
    """The content of a lease."""

    incarnation: str  #: unique for each process
    host: str
    pid: int
    pid_namespace: str  #: unique for a container and a boot; empty if unknown
    directory_lock: str  #: identifies the file that the process has locked, among all machines
    is_serving: bool = False  #: it has replayed its WAL
    renewals: int = 0

    @classmethod
    def of_this_process(cls, locked_file: Path) -> LeaseHolder:
        machine = host = socket.gethostname()
        namespace = ""
        with suppress(OSError):
            machine = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
            namespace = f"{machine} {Path('/proc/self/ns/pid').readlink()}"
        lock = locked_file.stat()
        return cls(uuid.uuid4().hex, host, os.getpid(), namespace, f"{machine} {lock.st_dev} {lock.st_ino}")

    def is_renewal_of(self, earlier: LeaseHolder) -> bool:
        return self.incarnation == earlier.incarnation and self.renewals > earlier.renewals

    def overrules(self, other: LeaseHolder) -> bool:
        """Return whether this process may replace the lease of ``other`` at once."""
        # After a restart of Redis, a clone may be the first to find the name free. It yields while it is starting.
        if self.incarnation == other.incarnation or (self.is_serving and not other.is_serving):
            return True
        return self.has_outlived(other)

    def has_outlived(self, other: LeaseHolder) -> bool:
        """Return whether this process can prove that ``other`` has ended, so that a restart need not wait."""
        if self.directory_lock == other.directory_lock:
            return True
        if not self.pid_namespace or self.pid_namespace != other.pid_namespace:
            return False
        try:
            os.kill(other.pid, 0)
        except OSError as error:
            return isinstance(error, ProcessLookupError)
        return False


class NameLease:
    """One process's claim to a name. Only ``is_valid`` is thread-safe. Methods may raise the store's errors."""

    def __init__(
        self, store: RedisRingStore, name: str, holder: LeaseHolder, clock_seconds: Callable[[], float]
    ) -> None:
        self._store = store
        self.name = name
        self.holder = holder
        self._clock_seconds = clock_seconds
        self._written = b""
        self._valid_until_seconds = -math.inf
        self._watched: tuple[LeaseHolder, float] | None = None  # another process's lease, and when it was first read
        self.was_lost = False  #: Redis no longer had the last renewal; the owner resets this flag

    @property
    def is_valid(self) -> bool:
        return self._clock_seconds() < self._valid_until_seconds

    def try_acquire(self) -> bool:
        """Take the lease, or return False if the caller must try again. Raises NameInUseError."""
        return self._try_write(TAKEOVER_SECONDS)

    def renew(self, is_serving: bool) -> None:
        """Extend the lease. Raises NameInUseError if another process has taken over, or RingStoreError if in doubt."""
        self.holder = replace(self.holder, is_serving=is_serving, renewals=self.holder.renewals + 1)
        if not self._try_write(RECLAIM_SECONDS):
            raise RingStoreError(f"checking whether another process works under the name {self.name}")

    def invalidate(self) -> None:
        """Treat the lease as expired until the next renewal."""
        self._valid_until_seconds = -math.inf

    def release(self) -> None:
        """Free the name, unless another process has it."""
        self.invalidate()
        self._store.swap_lease(self.name, self._written, b"")

    def _try_write(self, wait_seconds: float) -> bool:
        """Write the lease. That of another process is replaced only once it has not changed for ``wait_seconds``."""
        # An error restarts the wait, because the other process may not have reached Redis either.
        watched, self._watched = self._watched, None
        expected = self._written
        while (stored := self._swap(expected)) is not None:
            self.invalidate()
            other = _decoded(stored)
            if last := _decoded(self._written):
                # A later lease of this process means that only the response to a renewal was lost.
                self.was_lost |= other is None or not other.is_renewal_of(last)
            if other is None and watched is not None:  # Redis was emptied, which says nothing about the other process
                other = watched[0]
            if other is not None and not self.holder.overrules(other):
                if watched is not None and other.is_renewal_of(watched[0]):
                    raise self._in_use(other)
                if watched is None or other != watched[0]:
                    watched = other, self._clock_seconds()
                if self._clock_seconds() - watched[1] < wait_seconds:
                    self._watched = watched
                    return False
            expected = stored
        return True

    def _swap(self, expected: bytes) -> bytes | None:
        started_seconds, lease = self._clock_seconds(), msgspec.json.encode(self.holder)
        stored = self._store.swap_lease(self.name, expected, lease)
        if stored is None:
            self._written, self._valid_until_seconds = lease, started_seconds + VALID_SECONDS
        return stored

    def _in_use(self, other: LeaseHolder) -> NameInUseError:
        return NameInUseError(
            f"The name {self.name} is in use by process {other.pid} on {other.host}, so this process stops. "
            "Give each ingester its own PHLARE_INSTANCE_ID, or stop the other process first."
        )


def _decoded(lease: bytes) -> LeaseHolder | None:
    return msgspec.json.decode(lease, type=LeaseHolder) if lease else None
