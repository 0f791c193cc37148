"""An ingester's WALs, heads and local blocks, as one unit that survives kill -9.

There are three instances of :class:`~ingest.ingester.head_log.HeadLog`: the write-ahead log for in-order profiles, the
write-behind log for out-of-order profiles, and a log for metric samples. :mod:`ingest.ingester.admission` decides which
log gets a record.

Threads: the committer serialises ``commit``, ``seal`` and ``truncate_log``. The maintenance thread writes blocks.
Readers may access heads and blocks from any thread.

Invariants:

* a record is fsynced to its WAL and readable before it is acknowledged;
* HEAD_OPEN precedes a head's first record and HEAD_SEALED follows its last, so a replay rebuilds heads with the same
  ULIDs and content, and skips heads whose block exists;
* a tenant's in-order heads overlap by at most ``JITTER_NS``, while it has data here and no timestamp is in the future;
* each row is always readable in a head or in its block, because the block replaces the head under the lock;
* a segment is deleted only when every head with a record in it has a complete, fsynced block.
"""

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ingest.ingester.admission import JITTER_NS, MAX_AHEAD_NS, Admission, TenantTimes, after_part, rewound
from ingest.ingester.block_work import BlockExecutor, batches, one_by_one
from ingest.ingester.checkpoint import CheckpointPlan
from ingest.ingester.disk import ReadOnly, shortage, usable_bytes
from ingest.ingester.eviction import ROOM_FACTOR, make_room
from ingest.ingester.head_log import HeadLog
from ingest.ingester.head_sizes import HeadSizes
from ingest.ingester.heads import AnyHead
from ingest.ingester.local_blocks import LocalBlocks
from ingest.ingester.payload import (
    ReceivedPayload,
    Record,
    admit_all,
    earliest_samples,
    receive,
    tenant_bytes,
    tenants_of,
)
from ingest.ingester.replay import ReplayMemoryLimiter
from ingest.ingester.store_status import StoreOpenResult, StoreStatus
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record_columns import RecordError
from ingest.profiles.stacks.intern_table import SymbolStoreFullError
from ingest.query_executor.samples import SamplePart
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.errors import WalError
from ingest.storage.files.fs import DISK, Files, fsync_dir, remove_leftovers
from ingest.storage.head.head import AppendOutcome, Head
from ingest.storage.head.states import HeadState
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.head import SampleHead
from ingest.storage.parts.part import Part
from ingest.storage.wal.format import RECORD_HEADER_BYTES
from ingest.storage.wal.reader import WalRecord


@dataclass(frozen=True, slots=True)
class StoreConfig:
    """Location and limits of an ingester's store."""

    instance: str
    directory: Path
    head_max_bytes: int  #: one head is sealed at this size
    heads_max_bytes: int  #: all heads together, including sealed ones; above it writes are rejected
    head_max_age_ns: int
    wal_segment_bytes: int
    wal_checkpoint_bytes: int  #: a larger WAL is checkpointed
    min_free_disk_bytes: int  #: with less free space the ingester is read-only


class IngesterStore:
    """The WALs, heads and local blocks of one ingester."""

    def __init__(
        self,
        config: StoreConfig,
        now_ns: Callable[[], int],
        new_ulid: Callable[[], str],
        hash_seed: int,
        window_ns_of: Callable[[str], int],
        files: Files = DISK,
        *,
        is_uploaded: Callable[[str], bool],
        on_samples: Callable[[Mapping[str, int]], None],
        backlog_ns_of: Callable[[str], int] = lambda _tenant: 0,
    ) -> None:
        """Create the store. ``hash_seed`` must be unpredictable, so that a sender cannot choose colliding symbols.

        ``window_ns_of`` returns a tenant's out-of-order window and is called once per commit. For profiles,
        ``backlog_ns_of`` is added to it.

        ``is_uploaded`` returns whether the bucket has the block with a ULID. A restored disk has an earlier state of
        such a head, which would hide the block from queries, and whose new rows would never be uploaded.

        ``on_samples`` is called during a commit with each tenant's earliest sample time, once the samples are readable.
        """
        self._config = config
        self._hash_seed = hash_seed
        self._window_ns_of, self._backlog_ns_of = window_ns_of, backlog_ns_of
        self._files = files
        self._now_ns = now_ns
        self._lock = threading.Lock()

        def head_log(name: str, late: bool, new_head: Callable[[str, str, int], AnyHead]) -> HeadLog:
            directory, segment_bytes = config.directory / name, config.wal_segment_bytes
            return HeadLog(directory, late, new_head, new_ulid, now_ns, segment_bytes, self._lock, files)

        self._head_logs = {
            Admission.IN_ORDER: head_log("wal", False, self._new_head),
            Admission.LATE: head_log("wbl", True, self._new_head),
            Admission.SAMPLES: head_log("metrics", False, self._new_sample_head),
        }
        self._times: dict[str, TenantTimes] = {}  # used only by the committer
        self._sizes = HeadSizes()
        self.blocks = LocalBlocks(config.directory / "blocks")
        self._read_only = ReadOnly(now_ns)
        self._has_directory = False  # a readiness probe may call ``status`` before the directory is created
        self._is_uploaded = is_uploaded
        self._on_samples = on_samples
        self.has_sealed_for_size = False  #: whether the last commit has sealed a head for its size

    def open(self, progress: Callable[[int, int], None] = lambda done_bytes, total_bytes: None) -> StoreOpenResult:
        """Open the local blocks, replay the WALs and start a new segment in each WAL.

        The memory limit for heads also applies during the replay: when it is exceeded, sealed heads are written as
        blocks. ``progress(done_bytes, total_bytes)`` is called for each record. Until this method returns, only
        ``status`` may be called.
        """
        self._config.directory.mkdir(parents=True, exist_ok=True)
        self._has_directory = True
        remove_leftovers(self._config.directory, files=self._files)
        folders = ("blocks", *(head_log.name for head_log in self._head_logs.values()))
        lacks_folders = not all((self._config.directory / name).is_dir() for name in folders)
        damaged = self.blocks.open()
        total_bytes = sum([head_log.prepare() for head_log in self._head_logs.values()])
        done_bytes = 0

        def watch(record: WalRecord) -> None:
            nonlocal done_bytes
            done_bytes += RECORD_HEADER_BYTES + len(record.data)
            progress(done_bytes, total_bytes)

        def has_block(ulid: str) -> bool:
            return self.blocks.has(ulid) or self._is_uploaded(ulid)

        limiter = ReplayMemoryLimiter(self._config.heads_max_bytes // 2, self.write_blocks, self._held_bytes)
        wal, wbl, metrics = (head_log.open(has_block, limiter, watch) for head_log in self._head_logs.values())
        self._recall_heads()
        progress(total_bytes, total_bytes)
        return StoreOpenResult(wal, wbl, metrics, damaged, limiter.written, limiter.failure, lacks_folders)

    def close(self) -> None:
        """Flush and close the WALs. The next start rebuilds the heads by replaying the WALs."""
        for head_log in self._head_logs.values():
            head_log.close()

    # ------------------------------------------------------------------------------------------------ committer

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        """Write payloads to the WAL, fsync, and append them to heads.

        Returns, for each payload, one :class:`AckCode` byte per record.
        """
        self.has_sealed_for_size = False
        received = [receive(payload) for payload in payloads]
        rejection = self._rejection()
        if rejection is not None:
            return [bytes([rejection]) * len(payload.records) for payload in received]
        for payload in received:
            payload.leave_out_late(self._oldest_sample_ms)
        tenants, now_ns = tenants_of(received), self._now_ns()
        for tenant in self._times.keys() & tenants:
            self._times[tenant] = rewound(self._times[tenant], now_ns)
        times = admit_all(received, self._times, self._config.head_max_age_ns // 2, self._profile_window_ns)
        met = {admission for payload in received for admission in payload.admissions}
        logged = {admission: self._log(admission, received) for admission in self._head_logs if admission in met}
        if not logged.get(Admission.IN_ORDER):
            self._times.update(times)
        codes = [
            bytes([self._append(*pair, logged) for pair in zip(payload.records, payload.admissions, strict=True)])
            for payload in received
        ]
        if Admission.SAMPLES in met:
            self._on_samples(earliest_samples(received))
        with suppress(WalError):  # the commit has succeeded, and the next commit retries the sealing
            self._seal_large(tenants)
        self._note_wal_failures()
        return codes

    def seal(self, tenants: Iterable[str], why: str) -> None:
        """Seal the open heads of these tenants, and fsync a HEAD_SEALED record for each."""
        names = list(tenants)
        for head_log in self._head_logs.values():
            self._seal(head_log, names, why)

    def seal_due(self) -> None:
        """Seal the heads that have reached their maximum age, or whose age is unknown because the clock went back."""
        now_ns = self._now_ns()
        oldest_ns, latest_ns = now_ns - self._config.head_max_age_ns, now_ns + MAX_AHEAD_NS
        for head_log in self._head_logs.values():
            due = [head.tenant for head in head_log.open_heads() if not oldest_ns < head.created_at_ns <= latest_ns]
            self._seal(head_log, due, "age")

    def seal_all(self, why: str) -> None:
        """Seal every non-empty head."""
        for head_log in self._head_logs.values():
            self._seal(head_log, [head.tenant for head in head_log.open_heads()], why)

    def truncate_log(self) -> None:
        """Delete the WAL segments whose records have all been written to blocks."""
        for head_log in self._head_logs.values():
            head_log.truncate()

    def check_disk(self) -> None:
        """Switch to read-only mode if the disk is too full.

        Switch back once the disk has free space and a test write to each failed WAL succeeds.
        """
        if not self._is_disk_full():
            for head_log in self._head_logs.values():
                head_log.retry()
            self._note_wal_failures()

    def forget_missing_segments(self) -> list[str]:
        """Return the names of the WALs from which segments have disappeared since the last call."""
        return [head_log.name for head_log in self._head_logs.values() if head_log.forget_missing_segments()]

    def plan_checkpoints(self) -> list[tuple[HeadLog, CheckpointPlan]]:
        """Return the checkpoints that are worth writing now, for :meth:`HeadLog.write_checkpoint`."""
        plans = [
            (head_log, head_log.plan_checkpoint(self._config.wal_checkpoint_bytes))
            for head_log in self._head_logs.values()
        ]
        return [(head_log, plan) for head_log, plan in plans if plan is not None]

    # ------------------------------------------------------------------------------------------------ maintenance

    def write_blocks(self, each: BlockExecutor = one_by_one) -> int:
        """Write every sealed head as a block, and return the number of blocks written.

        Raises StorageError or OSError if a block cannot be written. The affected head then stays readable until the
        next attempt.
        """
        sealed = [(head_log, head) for head_log in self._head_logs.values() for head in head_log.sealed_heads()]
        for batch in batches(sealed, lambda item: item[1].memory_bytes):
            each(lambda item: self._write_block(*item), batch)
        return len(sealed)

    def make_room(self) -> int:
        """Evict uploaded blocks early while the disk is nearly full. Return the number evicted."""
        wanted = ROOM_FACTOR * self._config.min_free_disk_bytes
        directory = self._config.directory
        return make_room(
            self.blocks.uploaded_ulids(),
            lambda: self._files.free_bytes(directory),
            wanted,
            lambda ulid: self.evict([ulid]),
        )

    def evict(self, ulids: Sequence[str]) -> None:
        """Stop serving uploaded local blocks and delete them."""
        for ulid in ulids:
            with self._lock:  # per block, because pushes wait for this lock
                self.blocks.evict([ulid])

    def evict_tenant(self, tenant: str) -> int:
        """Delete a tenant's uploaded and quarantined blocks. Return how many heads and blocks it had before."""
        held = len(self.parts(tenant)) + len(self.sample_parts(tenant))
        pending = self.pending_parts()
        self.evict([block.part_id for block in self.blocks.of(tenant) if block.part_id not in pending])
        self.blocks.delete_damaged(tenant)
        return held

    def trim_memory(self, tenant: str) -> None:
        """Clear the caches of local blocks if the caches have become too large.

        Called after each read for ``tenant``.
        """
        with self._lock:
            self.blocks.trim_memory(tenant)

    # ---------------------------------------------------------------------------------------------------- readers

    def parts(self, tenant: str) -> list[Part]:
        """Return a tenant's profile heads and blocks. Each row is in exactly one part, unless it was pushed twice."""
        with self._lock:
            heads = [head for head_log in self._head_logs.values() for head in head_log.heads_of(tenant)]
            parts: list[Part] = [head.snapshot() for head in heads if isinstance(head, Head) and head.row_count]
            return parts + [block for block in self.blocks.of(tenant) if not block.meta.is_of_samples]

    def sample_parts(self, tenant: str) -> list[SamplePart]:
        """Return a tenant's metric heads and blocks. Each sample is in at least one part."""
        with self._lock:
            heads = self._head_logs[Admission.SAMPLES].heads_of(tenant)
            parts: list[SamplePart] = [head for head in heads if isinstance(head, SampleHead) and head.row_count]
            blocks = (block for block in self.blocks.of(tenant) if block.meta.is_of_samples)
            return parts + [SampleBlock(block, caches_series=True) for block in blocks]

    def has_unshipped(self) -> bool:
        """Whether there are rows that are not in the bucket: in a head, or in a block that is not uploaded."""
        return bool(self.pending_parts())

    def pending_parts(self) -> frozenset[str]:
        """Return the ids of the non-empty heads, and of the blocks that are not uploaded."""
        # Read the heads first, because a head may become a block meanwhile.
        heads = [head.part_id for head_log in self._head_logs.values() for head in head_log.heads() if head.row_count]
        with self._lock:
            return frozenset([*heads, *(block.part_id for block in self.blocks.to_upload())])

    def status(self) -> StoreStatus:
        """Return the size and state of the store."""
        if self._has_directory:
            self._is_disk_full()  # detect a full disk before the next push does
        wal, wbl, metrics = self._head_logs.values()
        late = wbl.heads()
        every = wal.heads() + late + metrics.heads()
        sealed = sum(head.state is not HeadState.OPEN for head in every)
        # read the heads first, because a head may become a block meanwhile
        since_ns = [head.created_at_ns for head in every]
        with self._lock:
            since_ns += self.blocks.waiting_since_ns()
        return StoreStatus(
            heads=len(every) - sealed,
            sealed_heads=sealed,
            late_heads=len(late),
            head_bytes=self._sizes.total_bytes or self._held_bytes(),  # sizes are tracked only after the replay
            head_profiles=sum(head.profile_count for head in every),
            head_series=sum(len(head.series) for head in every),
            wal_bytes=wal.log_bytes,
            wal_segments=wal.log_segments,
            wbl_bytes=wbl.log_bytes,
            wbl_segments=wbl.log_segments,
            local_blocks=len(self.blocks),
            damaged_blocks=self.blocks.damaged_blocks,
            quarantine_bytes=self.blocks.damaged_bytes + sum(log.quarantine_bytes for log in (wal, wbl, metrics)),
            disk_free_bytes=usable_bytes(self._config.directory, self._config.min_free_disk_bytes, self._files),
            read_only=bool(self._read_only.reason),
            read_only_reason=self._read_only.reason,
            read_only_since_ms=self._read_only.since_ms,
            oldest_unuploaded_ms=min(since_ns) // 1_000_000 if since_ns else None,
        )

    # --------------------------------------------------------------------------------------------------- internals

    def _new_head(self, tenant: str, ulid: str, created_at_ns: int) -> Head:
        return Head(ulid, tenant, self._config.instance, created_at_ns, hash_seed=self._hash_seed)

    def _new_sample_head(self, tenant: str, ulid: str, created_at_ns: int) -> SampleHead:
        return SampleHead(ulid, tenant, self._config.instance, created_at_ns, self._hash_seed)

    def _profile_window_ns(self, tenant: str) -> int:
        return self._window_ns_of(tenant) + self._backlog_ns_of(tenant)

    def _oldest_sample_ms(self, tenant: str) -> int:
        """Return the oldest timestamp that is accepted for a tenant's metric samples.

        This is the tenant's newest timestamp minus a margin. The margin is the out-of-order window or half of a head's
        maximum age, whichever is larger. A newest timestamp in the future counts as the present.
        """
        newest_ns = max((part.max_time_ns for part in self.sample_parts(tenant)), default=None)
        reach_ns = max(self._window_ns_of(tenant), self._config.head_max_age_ns // 2)
        return -(2**62) if newest_ns is None else (min(newest_ns, self._now_ns()) - reach_ns) // 1_000_000

    def _recall_heads(self) -> None:
        """Measure the replayed heads, and initialise each tenant's ``TenantTimes`` from its heads and local blocks."""
        for head_log in self._head_logs.values():
            for head in head_log.heads():
                self._sizes.measure(head)
                if head.row_count:
                    self._note_part(head, not head_log.late and head.state is not HeadState.OPEN)
        for block in self.blocks.all():
            if block.meta.stats.rows:
                self._note_part(block, not block.meta.out_of_order)

    def _note_part(self, part: AnyHead | Block, sealed_in_order: bool, overlap_ns: int = 0) -> None:
        if not isinstance(part, SampleHead):
            self._times[part.tenant] = after_part(
                self._times.get(part.tenant), part.max_time_ns, sealed_in_order, overlap_ns
            )

    def _held_bytes(self) -> int:
        return sum(head.memory_bytes for head_log in self._head_logs.values() for head in head_log.heads())

    def _log(self, admission: Admission, received: Sequence[ReceivedPayload]) -> str:
        """Append the records classified as ``admission`` to the corresponding WAL.

        Returns an error message, or an empty string on success.
        """
        payloads = [cut for payload in received if (cut := payload.cut_to(admission)) is not None]
        head_log = self._head_logs[admission]
        with suppress(WalError):
            head_log.append(payloads, tenant_bytes(received, admission))
        return head_log.failure

    def _note_wal_failures(self) -> None:
        self._read_only.note(next((log.failure for log in self._head_logs.values() if log.failure), ""))

    def _append(self, record: Record | RecordError, admission: Admission | None, logged: dict[Admission, str]) -> int:
        if isinstance(record, RecordError) or admission is None:
            return AckCode.DAMAGED
        if admission is Admission.TOO_OLD:
            return AckCode.TOO_OLD
        if logged[admission]:
            return AckCode.LOG_FAILED
        head = self._head_logs[admission].open_head(record.tenant)
        if head is None:
            raise RuntimeError("a record reached a tenant without an open head")
        try:
            outcomes = head.append(record)
        except SymbolStoreFullError:
            return AckCode.OVERLOADED
        if AppendOutcome.PARTLY in outcomes:
            return AckCode.TOO_OLD
        return AckCode.STORED if AppendOutcome.STORED in outcomes else AckCode.DUPLICATE

    def _seal(self, head_log: HeadLog, tenants: Iterable[str], why: str, overlap_ns: int = 0) -> None:
        for head in head_log.seal(tenants, why):
            self._sizes.measure(head)
            self._note_part(head, sealed_in_order=not head_log.late, overlap_ns=overlap_ns)

    def _seal_large(self, tenants: Iterable[str]) -> None:
        """Seal the heads of these tenants that exceed the per-head size limit.

        If all open heads together exceed half of the total limit, the largest heads are sealed too.
        """
        grown = [head for log in self._head_logs.values() for head in map(log.open_head, tenants) if head is not None]
        due = self._sizes.too_large(grown, self._config.head_max_bytes, self._config.heads_max_bytes)
        if not due:
            return
        self.has_sealed_for_size = True
        for head_log in self._head_logs.values():
            full = [head.tenant for head in due if head_log.open_head(head.tenant) is head]
            self._seal(head_log, full, "size", JITTER_NS)

    def _write_block(self, head_log: HeadLog, head: AnyHead) -> None:
        directory = self.blocks.directory_of(head.tenant)
        identity = BlockIdentity(head.part_id, head.tenant, head.owner, head.created_at_ns, out_of_order=head_log.late)
        if (directory / head.part_id).exists():
            fsync_dir(directory, self._files)  # an earlier attempt wrote the block, but this fsync failed
        elif isinstance(head, SampleHead):
            write_samples(list(head.read((), -(2**62), 2**62)), identity, directory, self._files)
        elif isinstance(head, Head):
            write_block(head.snapshot().content(), identity, directory, self._files)
        head.advance(HeadState.WRITTEN, self._now_ns(), "block complete")
        with self._lock:
            self.blocks.add(directory / head.part_id)
            head_log.let_go(head)
        self._sizes.let_go(head)

    def _rejection(self) -> AckCode | None:
        """Return the ack code with which writes are currently rejected, or None if writes are accepted."""
        if self._sizes.total_bytes > self._config.heads_max_bytes:
            return AckCode.OVERLOADED
        return AckCode.LOG_FAILED if self._is_disk_full() else None

    def _is_disk_full(self) -> bool:
        """Return whether the disk is too full, and become read-only if so."""
        why = shortage(self._config.directory, self._config.min_free_disk_bytes, self._files)
        if why:
            self._read_only.note(why)
        return bool(why)
