"""A WAL together with the heads whose records it contains.

An ingester's store has three independent head logs: ``wal/`` (write-ahead log) for in-order profiles, ``wbl/``
(write-behind log) for out-of-order profiles, and ``metrics/`` for metric samples.

Threads: only the committer writes the WAL. Heads are read and changed under a lock shared with the store. A replay
changes the heads without the lock, so lookups iterate over copies.
"""

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ingest.ingester.checkpoint import CheckpointPlan, checkpoint_records
from ingest.ingester.disk import probe
from ingest.ingester.heads import AnyHead
from ingest.ingester.marks import HeadMark, encode_mark
from ingest.ingester.replay import Extent, Replayer, ReplayMemoryLimiter, ReplayResult, TenantHeads
from ingest.storage.files.errors import WalError
from ingest.storage.files.fs import Buffer, Files, directory_bytes
from ingest.storage.head.states import HeadState
from ingest.storage.wal.checkpoint import (
    CHECKPOINT_SEGMENT,
    LogReplay,
    checkpoint_name,
    discard_checkpoint,
    last_replaced,
    list_checkpoints,
    settle_checkpoints,
    write_checkpoint,
)
from ingest.storage.wal.format import RecordKind, segment_name
from ingest.storage.wal.reader import QUARANTINE, ReplayReport, WalRecord
from ingest.storage.wal.writer import WalWriter, list_segments


@dataclass(frozen=True, slots=True)
class HeadLogOpenResult:
    """Result of opening a head log."""

    name: str
    replayed: ReplayResult
    log: ReplayReport


class HeadLog:
    """The heads of all tenants for one kind of data, and their WAL."""

    def __init__(
        self,
        directory: Path,
        late: bool,
        new_head: Callable[[str, str, int], AnyHead],
        new_ulid: Callable[[], str],
        now_ns: Callable[[], int],
        segment_bytes: int,
        lock: threading.Lock,
        files: Files,
    ) -> None:
        """Create the head log. ``late`` is true for the log of out-of-order profiles.

        ``new_head`` creates a head from a tenant, a ULID and a creation time.
        """
        self.name = directory.name
        self.late = late
        self._directory = directory
        self._new_head = new_head
        self._new_ulid = new_ulid
        self._now_ns = now_ns
        self._segment_bytes = segment_bytes
        self._lock = lock
        self._files = files
        self._tenants: dict[str, TenantHeads] = {}
        # The extent of every head that has records in the WAL, even if the head has a block. Used only by the
        # committer.
        self._extents: dict[str, Extent] = {}
        self._tenant_of: dict[str, str] = {}
        self._orphan_heads: set[str] = set()
        self._checkpoint = 0  # number of the current checkpoint
        self._checkpoint_bytes = 0
        self._failed_checkpoint = 0
        self._wal: WalWriter | None = None
        self.failure = ""  #: why the last write to the WAL failed; empty if it succeeded
        self.quarantine_bytes = 0  #: size of the quarantined WAL ranges at start-up

    def prepare(self) -> int:
        """Clean up after a checkpoint that a crash interrupted, and return the number of bytes to replay. Call before
        ``open``.
        """
        self._checkpoint = settle_checkpoints(self._directory, self._files)
        segments = [segment_name(segment) for segment in list_segments(self._directory) if segment > self._checkpoint]
        self._checkpoint_bytes = self._size_of_checkpoint()
        return self._checkpoint_bytes + sum((self._directory / name).stat().st_size for name in segments)

    def open(
        self,
        has_block: Callable[[str], bool],
        memory_limiter: ReplayMemoryLimiter,
        progress: Callable[[WalRecord], None],
    ) -> HeadLogOpenResult:
        """Replay the WAL, then start a new segment. No other method may be called until the replay has finished.

        The heads are already accessible during the replay, so that ``memory_limiter`` can write sealed heads as blocks.
        """
        replayer = Replayer(self._new_head, self._new_ulid, self._now_ns, has_block, memory_limiter)
        self._tenants = replayer.result.tenants
        log = LogReplay(self._directory, self._checkpoint, True, self._files)
        replayed = replayer.feed(_report_progress(log, progress))
        self._extents, self._tenant_of = replayed.extents, replayed.tenant_of
        self._orphan_heads = replayed.orphan_heads
        self._wal = WalWriter(self._directory, self._segment_bytes, self._files, after=self._checkpoint)
        self.quarantine_bytes = directory_bytes(self._directory / QUARANTINE)
        return HeadLogOpenResult(self.name, replayed, log.report)

    def close(self) -> None:
        """Flush and close the WAL. The heads are replayed from it at the next start."""
        if self._wal is not None:
            self._wal.close()

    # ------------------------------------------------------------------------------------------------ committer

    def append(self, payloads: Sequence[Buffer], sizes: Mapping[str, int]) -> None:
        """Append payloads to the WAL and fsync.

        ``sizes`` has the number of bytes per tenant. A head is opened for each of these tenants that has no open head.
        If WalError is raised, no payload may be acknowledged.
        """
        now_ns = self._now_ns()
        new = [tenant for tenant in sorted(sizes) if self.open_head(tenant) is None]
        marks = [HeadMark(tenant, self._new_ulid(), now_ns) for tenant in new]
        batch: list[tuple[int, Buffer]] = [(RecordKind.HEAD_OPEN, encode_mark(mark)) for mark in marks]
        batch += [(RecordKind.PUSH, payload) for payload in payloads]
        segment = self._write(batch)
        with self._lock:
            for mark in marks:
                head = self._new_head(mark.tenant, mark.ulid, mark.at_ns)
                self._tenants.setdefault(mark.tenant, TenantHeads()).open = head
                self._extents[mark.ulid] = {segment: 0}
                self._tenant_of[mark.ulid] = mark.tenant
            for tenant, size in sizes.items():
                head_of_tenant = self._tenants[tenant].open
                if head_of_tenant is not None:
                    extent = self._extents[head_of_tenant.part_id]
                    extent[segment] = extent.get(segment, 0) + size

    def seal(self, tenants: Iterable[str], why: str) -> list[AnyHead]:
        """Seal the non-empty open heads of these tenants, and fsync a HEAD_SEALED record for each.

        Raises WalError, in which case no head was sealed.
        """
        due = [head for head in map(self.open_head, tenants) if head is not None and head.row_count]
        if not due:
            return []
        now_ns = self._now_ns()
        marks = [HeadMark(head.tenant, head.part_id, now_ns) for head in due]
        segment = self._write([(RecordKind.HEAD_SEALED, encode_mark(mark)) for mark in marks])
        self._writer().cut()
        with self._lock:
            for head in due:
                head.advance(HeadState.SEALED, now_ns, why)
                heads = self._tenants[head.tenant]
                heads.sealed.append(head)
                heads.open = None
                self._extents[head.part_id].setdefault(segment, 0)
        return due

    def retry(self) -> None:
        """After a failure, test whether this WAL can be written again, and update ``failure``."""
        if self.failure:
            with suppress(WalError):
                self._write([])
                self.failure = probe(self._directory, self._files)

    def forget_missing_segments(self) -> bool:
        """Return whether segments have disappeared since the last call."""
        return self._writer().forget_missing_segments()

    def _write(self, records: Sequence[tuple[int, Buffer]]) -> int:
        """Append and fsync records, and return the number of their segment. Raises WalError."""
        wal = self._writer()
        try:
            segment = wal.append(records).segment
            wal.sync()
        except WalError as error:
            self.failure = f"Cannot write to the WAL: {error}."
            raise
        self.failure = ""
        return segment

    def truncate(self) -> None:
        """Delete the checkpoint and the oldest WAL segments if they are no longer needed.

        A file is still needed if it has records of a head that has no block yet. A file with a head's HEAD_OPEN marker
        is also needed after the block is written, if the head's records continue in later segments. In both cases, only
        a new checkpoint can free the space. Raises WalWriteError or OSError.
        """
        number = self._replaceable()
        if number is None or self._written_marks(number):
            return
        if self._checkpoint:
            # Delete the checkpoint first. Segments without their checkpoint replay as separate heads, but a checkpoint
            # without its segments would replay as incomplete heads.
            discard_checkpoint(self._directory, self._checkpoint, self._files)
            self._checkpoint = self._checkpoint_bytes = 0
        self._writer().truncate_before(number + 1)
        self._forget(number)

    def plan_checkpoint(self, log_bytes: int) -> CheckpointPlan | None:
        """Return the plan for a checkpoint, or None if a checkpoint is not worthwhile.

        A checkpoint is worthwhile in two cases. In the first, old segments are needed only for their marker records, so
        a checkpoint with just those markers can replace them. In the second, the WAL is larger than ``log_bytes`` and
        more than half of the data in the old segments is obsolete. The checkpoint then copies the records that are
        still needed.
        """
        number = self._replaceable()
        if number is not None:
            written = self._written_marks(number)
            return CheckpointPlan(number, self._checkpoint, written) if written else None
        wal = self._writer()
        number = last_replaced([segment for segment in wal.finished_segments if segment > self._checkpoint])
        if number is None or number <= self._failed_checkpoint or self.log_bytes <= log_bytes:
            return None
        heads = self.heads()
        living = frozenset(head.part_id for head in heads)
        extents = [self._extents[ulid] for ulid in living]
        needed = sum(size for extent in extents for segment, size in extent.items() if segment <= number)
        if 2 * needed > wal.bytes_up_to(number) + self._checkpoint_bytes:
            return None
        orphans = frozenset(head.tenant for head in heads if head.part_id in self._orphan_heads)
        return CheckpointPlan(number, self._checkpoint, self._written_marks(number), True, living, orphans)

    def adopt_checkpoint(self, plan: CheckpointPlan) -> None:
        """Start using a newly written checkpoint, and delete the files that it replaces. Raises WalWriteError or
        OSError.

        Files that could not be deleted are no longer read. The next truncation or startup deletes them.
        """
        self._checkpoint = plan.number
        self._checkpoint_bytes = self._size_of_checkpoint()
        self._forget(plan.number)
        self._extents = {ulid: _replaced(extent, plan.number) for ulid, extent in self._extents.items()}
        self._writer().truncate_before(plan.number + 1)
        for number in list_checkpoints(self._directory):
            if number < plan.number:
                discard_checkpoint(self._directory, number, self._files)

    # --------------------------------------------------------------------------------------------- from any thread

    def write_checkpoint(self, plan: CheckpointPlan) -> None:
        """Write a planned checkpoint. Commits may run concurrently, but truncation must not.

        Raises WalError or OSError. After an error the WAL is unchanged, and no new checkpoint is planned until the WAL
        has grown.
        """
        log = LogReplay(self._directory, plan.previous, False, self._files, up_to=plan.number)
        try:
            write_checkpoint(
                self._directory, plan.number, checkpoint_records(log, plan), self._segment_bytes, self._files
            )
        except WalError, OSError:
            self._failed_checkpoint = plan.number
            raise

    def heads(self) -> list[AnyHead]:
        """Return every head that has no block."""
        with self._lock:
            return [head for heads in list(self._tenants.values()) for head in heads.all()]

    def heads_of(self, tenant: str) -> list[AnyHead]:
        """Return the tenant's heads that have not been written as blocks. The caller must hold the lock."""
        heads = self._tenants.get(tenant)
        return heads.all() if heads is not None else []

    def open_head(self, tenant: str) -> AnyHead | None:
        """Return the tenant's open head, if it has one."""
        heads = self._tenants.get(tenant)
        return heads.open if heads is not None else None

    def open_heads(self) -> list[AnyHead]:
        """Return the open heads of all tenants."""
        with self._lock:
            return [heads.open for heads in list(self._tenants.values()) if heads.open is not None]

    def sealed_heads(self) -> list[AnyHead]:
        """Return the sealed heads that have not been written as blocks yet."""
        with self._lock:
            return [head for heads in list(self._tenants.values()) for head in heads.sealed]

    def let_go(self, head: AnyHead) -> None:
        """Drop a sealed head whose block has been written. The caller holds the lock."""
        self._tenants[head.tenant].sealed.remove(head)

    @property
    def log_bytes(self) -> int:
        """Size of the WAL on disk, including the checkpoint."""
        return self._checkpoint_bytes + self._wal.size_bytes if self._wal is not None else 0

    @property
    def log_segments(self) -> int:
        """Number of WAL segments."""
        return self._wal.last_segment - self._wal.first_segment + 1 if self._wal is not None else 0

    def _replaceable(self) -> int | None:
        """Return the last segment that can be deleted without losing records of a head that has no block yet.

        Returns None if even the oldest segment is still needed.
        """
        extents = [self._extents[head.part_id] for head in self.heads()]
        wal = self._writer()
        number = min((min(extent) for extent in extents), default=wal.last_segment) - 1
        return number if number >= max(wal.first_segment, self._checkpoint + 1) else None

    def _written_marks(self, number: int) -> tuple[HeadMark, ...]:
        """Return the HEAD_WRITTEN markers for a checkpoint that replaces the segments up to ``number``.

        A head needs such a marker if its block is already written, and it has records both in the replaced segments and
        in later segments.
        """
        living = {head.part_id for head in self.heads()}
        gone = [entry for entry in self._extents.items() if entry[0] not in living]
        return tuple(
            HeadMark(self._tenant_of[ulid], ulid, self._now_ns())
            for ulid, extent in gone
            if min(extent) <= number < max(extent)
        )

    def _forget(self, number: int) -> None:
        """Stop tracking each head that has been written as a block and has no records after segment ``number``."""
        living = {head.part_id for head in self.heads()}
        self._extents = {
            ulid: extent for ulid, extent in self._extents.items() if ulid in living or max(extent) > number
        }
        self._tenant_of = {ulid: tenant for ulid, tenant in self._tenant_of.items() if ulid in self._extents}
        self._orphan_heads &= living

    def _size_of_checkpoint(self) -> int:
        return directory_bytes(self._directory / checkpoint_name(self._checkpoint)) if self._checkpoint else 0

    def _writer(self) -> WalWriter:
        if self._wal is None:
            raise RuntimeError("the store is not open")
        return self._wal


def _replaced(extent: Extent, number: int) -> Extent:
    """Return a copy of ``extent``, updated for a checkpoint that has replaced the segments up to ``number``.

    ``extent`` describes one head: it maps each segment number to the size of the head's records in that segment. The
    bytes in the replaced segments are attributed to the checkpoint.
    """
    moved: Extent = {}
    for segment, size in extent.items():
        place = CHECKPOINT_SEGMENT if segment <= number else segment
        moved[place] = moved.get(place, 0) + size
    return moved


def _report_progress(log: Iterable[WalRecord], progress: Callable[[WalRecord], None]) -> Iterable[WalRecord]:
    for record in log:
        progress(record)
        yield record
