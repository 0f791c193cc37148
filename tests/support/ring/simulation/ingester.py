"""A simulated ingester process: the real lease, replica, lifecycler and committer, without their threads."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec

from ingest.adapters.cluster.ingester_process import NOTICE_SECONDS
from ingest.adapters.write_path.guarded_committer import GuardedCommitter
from ingest.ingester.committer import AddressedAck, Committer
from ingest.profiles.record.acks import AckCode
from ingest.query_executor.messages import ReadReply, ReadRequest, parts_version
from ring.config import RingConfig
from ring.errors import NameInUseError
from ring.lease import LeaseHolder, NameLease
from ring.lifecycler import Lifecycler, _ConflictError
from ring.replica import SYNC_ERRORS, Replica
from tests.support.ring.simulation.storage import Archive, Bucket, Disk, Part, execute
from tests.support.ring.simulation.store import MemoryRingStore, SimulatedRedis

PUSH_DEADLINE_SECONDS = 5.0


@dataclass(eq=False)
class Machine:
    """The host of an ingester."""

    host: str
    name: str
    zone: str
    disk: Disk = field(default_factory=Disk)
    backup: Disk = field(default_factory=Disk)
    boots: int = 0  #: after a reboot, a process cannot prove that its predecessor has ended
    is_retired: bool = False  #: it is removed once its process has left the ring
    process: SimulatedIngester | None = None


class SimulatedIngester:
    """Follows the order of :class:`ingest.adapters.cluster.ingester_process.IngesterProcess`."""

    def __init__(
        self,
        machine: Machine,
        config: RingConfig,
        server: SimulatedRedis,
        bucket: Bucket,
        archive: Archive,
        rng: random.Random,
    ) -> None:
        self.machine, self.name, self.config = machine, machine.name, config
        self._disk, self._bucket, self._rng = machine.disk, bucket, rng
        self.store = MemoryRingStore(server)
        incarnation = self._new_id()
        self._process_id = int(incarnation, 16)
        holder = LeaseHolder(incarnation, machine.host, 1, "", directory_lock=f"{machine.host} {machine.boots}")
        lease = NameLease(self.store, self.name, holder, server.seconds)
        self.replica = Replica(
            self.store, config, lease, self._disk, archive, self, PUSH_DEADLINE_SECONDS, server.seconds
        )
        self._lifecycler = Lifecycler(
            server, config, self.name, self.name, machine.zone, (), rng, server.seconds, before_change=self.replica.sync
        )
        self._lifecycler.store = self.store
        self._lifecycler._file_tokens, self._lifecycler._save_tokens = self._disk.load_tokens, self._disk.save_tokens
        self._committer = Committer(self.name, self, on_commit=lambda codes: None, on_crash=lambda error: None)
        self._guarded_committer = GuardedCommitter(self._committer, self.replica, needs_lease=True)
        self.has_name = self.is_open = self._is_flush_requested = False
        self._replay_ticks = rng.choice((1, 1, 1, 4))
        self._clock_seconds = server.seconds
        self._is_in_doubt = self._flushes = self.has_left = False
        self._drain_at_seconds = self._exit_at_seconds = math.inf

    @property
    def is_stopping(self) -> bool:
        return self._exit_at_seconds < math.inf

    @property
    def is_reachable(self) -> bool:
        return self.is_open and self.store.is_connected and not self._is_in_doubt

    def tick(self, diligence: float) -> None:
        """Let each background thread take one step. Raises NameInUseError if the process exits with it."""
        try:
            if not self.has_name:
                self.has_name = self.replica.try_claim()
                return
            self._is_in_doubt = True
            self.replica.sync()
            self._is_in_doubt = False
            self._replay_ticks -= 1
            if not self._replay_ticks:
                self._open()
            if self.is_open:
                self._advance_lifecycle()
            self.replica.sync_archive()
        except NameInUseError:
            if self.is_open:
                self.flush()
            self.machine.process = None
            raise
        except SYNC_ERRORS:
            pass
        if self._is_flush_requested and self._rng.random() < diligence:
            self.flush()
        if self._clock_seconds() >= self._drain_at_seconds:
            self._committer.drain()
        if self._clock_seconds() >= self._exit_at_seconds:
            self.stop(self._flushes)

    def terminate(self, flushes: bool) -> None:
        """Handle SIGTERM. The ingester stays LEAVING for as long as its upload takes."""
        if not self.is_open:
            self.machine.process = None
        elif not self.is_stopping:
            self._flushes, self._drain_at_seconds = flushes, self._clock_seconds() + NOTICE_SECONDS
            self._exit_at_seconds = self._drain_at_seconds + self._rng.choice((0, 4, 20))
            self._lifecycler.leave(timeout_seconds=0)
            with suppress(*SYNC_ERRORS):
                self._advance_lifecycle()

    def stop(self, flushes: bool) -> bool:
        """Finish an orderly shutdown at once. Return whether the ingester has left the ring."""
        self.machine.process = None
        with suppress(*SYNC_ERRORS):
            self._lifecycler.leave(timeout_seconds=0)
            self._advance_lifecycle()
            if flushes:
                self.flush()
            if flushes and not self._disk.pending:
                self.replica.leave()
                self._lifecycler.finish(timeout_seconds=0)
                self._advance_lifecycle()
                self.has_left = True
        self.replica.release()
        return self.has_left

    def consume(self) -> Sequence[AddressedAck]:
        """Store the queued pushes and hints."""
        messages = self.store.content.queues.pop(self.name, None)
        acks = self._guarded_committer.commit(messages) if messages else ()
        if acks:
            self.store.record_commits(self.name, self.replica.commits)
        return acks

    def read(self, request: ReadRequest) -> ReadReply:
        version = parts_version(self._process_id, self._disk.parts)
        return msgspec.structs.replace(execute(request, self._disk.parts), parts_version=version)

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        disk = self._disk
        disk.head = disk.head or self._new_id()
        earlier = disk.parts[disk.head].profiles if disk.head in disk.parts else frozenset()
        disk.parts[disk.head] = Part(self.name, earlier.union(map(int, payloads)))
        disk.pending |= {disk.head}
        return [bytes([AckCode.STORED])] * len(payloads)

    def pending_parts(self) -> frozenset[str]:
        return self._disk.pending

    def start_flush(self) -> None:
        self._is_flush_requested = True

    def flush(self) -> None:
        """Seal and upload everything, and sometimes evict the local blocks."""
        disk = self._disk
        disk.head = ""
        if self._bucket.accepts_uploads:
            for part_id in sorted(disk.pending):
                self._bucket.upload(part_id, disk.parts[part_id])
            disk.pending, self._is_flush_requested = frozenset(), False
            if self._rng.random() < 0.5:
                disk.parts.clear()

    def _open(self) -> None:
        disk = self._disk
        for part_id in disk.pending & self._bucket.parts.keys():  # the replay skips heads that the bucket has
            del disk.parts[part_id]
            disk.pending -= {part_id}
        if self.replica.may_be_copy:
            for part_id in disk.pending:
                profiles = disk.parts[part_id].profiles
                self._bucket.forks[part_id] = self._bucket.forks.get(part_id, profiles) & profiles
        if self.replica.may_be_copy or disk.head not in disk.pending:
            disk.head = ""
        self.replica.on_replay_finished(is_damaged=disk.is_blank)
        self.is_open, disk.is_blank = True, False
        self._advance_lifecycle(steps=3)

    def _advance_lifecycle(self, steps: int = 1) -> None:
        for _ in range(steps):
            with suppress(_ConflictError):
                self._lifecycler._advance()

    def _new_id(self) -> str:
        return f"{self._rng.getrandbits(48):012x}"
