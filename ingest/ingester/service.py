"""The ingester service. A worker process starts the service, passes messages to it, and stops it."""

import os
import secrets
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import StrEnum
from functools import partial

import structlog

from ingest.ingester.committer import Committer
from ingest.ingester.ingester_lock import IngesterLock
from ingest.ingester.maintenance import BlockRegister, Maintenance, MaintenanceConfig
from ingest.ingester.rate import Rate
from ingest.ingester.store import IngesterStore
from ingest.ingester.store_status import StoreOpenResult
from ingest.profiles.record.acks import AckCode
from ingest.query_executor.local_parts import execute_on_ingester
from ingest.query_executor.messages import ReadReply, ReadRequest
from ingest.query_executor.samples import OF_SAMPLES, execute_sample_read
from ingest.scheduling.cancellation import check_wanted, reading_while
from ingest.scheduling.errors import QueryCancelledError
from ingest.scheduling.fair_executor import FairExecutor
from ingest.scheduling.fair_scheduler import Capacity
from ingest.storage.block.shipper import UploadStats
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import WalError

log = structlog.get_logger(__name__)

#: Concurrent reads. Kernels and Parquet decoding release the GIL; more regular slots would only contend.
READ_CAPACITY = Capacity(slots=2, client_reserve=1, tenant_reserve=2)
#: Interval between progress lines during a replay.
_PROGRESS_SECONDS = 2.0
#: How long a check of the WAL files waits for a running commit.
_WAL_CHECK_SECONDS = 0.5


class Phase(StrEnum):
    """The phases of an ingester process, in order. The process can be stopped in any phase."""

    STARTING = "starting"  #: replaying the WAL
    SERVING = "serving"
    LEAVING = "leaving"  #: finishing accepted writes and uploading
    LEFT = "left"  #: out of the ring with all data uploaded; waiting to be stopped


#: Phases in which an ingester is not ready, whatever its ring state.
NOT_READY = {
    Phase.STARTING: "Starting: the write-ahead log is being replayed.",
    Phase.LEAVING: "Leaving: no new writes are accepted while the remaining data is uploaded.",
    Phase.LEFT: "Left the ring after uploading everything. The ingester can now be stopped.",
}


@dataclass(frozen=True, slots=True)
class IngesterStatus:
    """The status that an ingester publishes."""

    instance: str
    pid: int
    phase: str  #: a :class:`Phase`
    heads: int
    sealed_heads: int
    late_heads: int
    head_bytes: int
    head_profiles: int
    head_series: int
    wal_bytes: int
    wal_segments: int
    wbl_bytes: int
    wbl_segments: int
    local_blocks: int
    damaged_blocks: int
    quarantine_bytes: int
    disk_free_bytes: int | None  #: beyond what must stay free; None if the disk cannot be examined
    read_only: bool
    read_only_reason: str  #: empty while writes are accepted
    read_only_since_ms: int | None  #: None while writes are accepted
    oldest_unuploaded_ms: int | None
    last_upload_seconds: float | None  #: Unix time of the last upload; None if there was none since the start
    is_upload_failing: bool  #: whether the last upload attempt failed
    stored_profiles: int  #: profile replicas stored since the start
    stored_profiles_per_second: float  #: over the last half minute
    last_error: str
    replayed_bytes: int  #: progress of the current or last WAL replay
    replay_total_bytes: int
    why_not_ready: str = ""  #: empty when it is ready
    queue_problem: str = ""  #: why it cannot read the queue on its own Redis; empty while it can
    shutdown_prepared: bool = False  #: whether the next stop uploads everything and unregisters
    failing_tenants: tuple[str, ...] = ()  #: whose last upload failed
    write_stall_seconds: float = 0.0  #: for how long writes have been waiting without any being finished
    write_age_seconds: float | None = None  #: since a record was last stored; None if there was none since the start
    upload_age_seconds: float | None = None  #: since the last uploaded block or complete maintenance cycle
    upload_wait_seconds: float | None = None  #: the same, or since maintenance began; None before that
    upload_deadline_seconds: float = 0.0

    def as_dict(self) -> dict[str, object]:
        return asdict(self)


class Ingester:
    """Owns a store, its maintenance thread and the reader threads."""

    def __init__(
        self,
        instance: str,
        lock: IngesterLock,
        store: IngesterStore,
        bucket: Bucket,
        register: BlockRegister,
        maintenance: MaintenanceConfig,
        on_commit: Callable[[list[bytes]], None],
        on_shipped: Callable[[UploadStats], None],
        on_crash: Callable[[BaseException], None],
    ) -> None:
        self.instance = instance
        self._process_id = secrets.randbits(63)  # unlike a pid, it differs after every restart
        self._lock_of_directory = lock
        self._store = store
        self._on_commit = on_commit
        self.committer = Committer(instance, store, self._after_commit, on_crash)
        self.maintenance = Maintenance(store, self.committer, bucket, register, maintenance, on_shipped)
        self._readers = FairExecutor(READ_CAPACITY, "read")
        self.phase = Phase.STARTING
        self._replayed_bytes = 0
        self._replay_total_bytes = 0
        self._replay_started = 0.0
        self._last_progress = 0.0
        self._stored_profiles = 0
        self._last_commit_seconds: float | None = None
        self._rate = Rate()
        self._lock = threading.Lock()

    def lock(self) -> None:
        """Lock the data directory until ``close`` is called. This method must be called before all other methods.

        Raises :class:`ingest.ingester.directory_lock.DirectoryInUseError` if another process has locked the directory,
        and :class:`ingest.storage.files.errors.NewerFormatError` if the directory needs a later release.
        """
        self._lock_of_directory.acquire()

    def open(self) -> StoreOpenResult:
        """Replay the WALs, logging progress every few seconds. Blocks until the store is restored.

        Raises NewerFormatError if a later release wrote a record or a block.
        """
        self._replay_started = self._last_progress = time.monotonic()
        opened = self._store.open(self._progress)
        for head_log in (opened.wal, opened.wbl, opened.metrics):
            log.info(
                "log_replayed",
                log=head_log.name,
                seconds=round(time.monotonic() - self._replay_started, 3),
                records=head_log.replayed.records,
                skipped=head_log.replayed.skipped,
                unreadable=head_log.replayed.unreadable,
                payload_bytes=head_log.log.payload_bytes,
            )
            for damage in head_log.log.damages:
                log.error(
                    "log_damaged",
                    log=head_log.name,
                    segment=damage.segment,
                    offset=damage.offset,
                    bytes=damage.length,
                    what=damage.what,
                )
        if opened.blocks_written or opened.write_failure:
            log.info("replay_wrote_blocks", blocks=opened.blocks_written, error=opened.write_failure)
        for block in opened.damaged_blocks:
            log.error("block_damaged", block=block)
        return opened

    def serve(self) -> None:
        """Start maintenance and enter the serving phase."""
        self.phase = Phase.SERVING
        self.maintenance.start()

    def read(
        self,
        request: ReadRequest,
        reply: Callable[[ReadReply | str, float], None],
        is_wanted: Callable[[], bool],
        lease_problem: Callable[[], str],
        client: str = "",
    ) -> None:
        """Execute a request on a reader thread, unless ``lease_problem`` returns why this process must not.

        Tenants take turns, and so do the clients of a tenant. ``reply`` is called with the result or an error message,
        and the CPU seconds that it took. If the query was cancelled, ``reply`` is not called.
        """
        self._readers.submit(request.tenant, client, partial(self._read, request, reply, is_wanted, lease_problem))

    def flush(self) -> bool:
        """Write and upload all heads. Return whether all steps succeeded."""
        return self.maintenance.round(flush=True)

    def seal_heads(self) -> None:
        """Make new writes go to new heads. The bucket accepts only one block per head, from any copy of a disk."""
        with suppress(WalError):  # a full disk must not prevent reads
            self.committer.run(lambda: self._store.seal_all("the directory may be a copy"))

    def start_flush(self) -> None:
        """Write and upload all heads in the background."""
        self.maintenance.wake(flush=True)

    def pending_parts(self) -> frozenset[str]:
        """Return the ids of the heads and blocks that are not uploaded."""
        return self._store.pending_parts()

    def has_lost_wal_files(self) -> bool:
        """Return whether WAL segments were deleted since the last call. Their data is then only in memory."""
        names: list[str] = []
        if self.phase is Phase.SERVING:
            # The caller also renews the lease, without which a hanging commit would end the reads too.
            self.committer.try_run(lambda: names.extend(self._store.forget_missing_segments()), _WAL_CHECK_SECONDS)
        if names:
            log.error("wal_files_lost", logs=names, action="uploading their data from memory")
        return bool(names)

    def leave(self, flush: bool) -> bool:
        """Stop accepting pushes, but continue to serve reads.

        If ``flush`` is set, also upload data until the leave timeout expires. Returns whether all data is in the
        bucket. Data that was not uploaded stays in the WAL and in local blocks.
        """
        self.phase = Phase.LEAVING
        self.committer.drain()
        if flush and not self.maintenance.flush_in_time():
            return False
        return not self._store.has_unshipped()

    def left(self) -> None:
        """Record that the ingester has left the ring with all data uploaded."""
        self.phase = Phase.LEFT

    def close(self) -> None:
        """Stop all threads and close the WALs."""
        self.maintenance.close()
        self._readers.shutdown()
        self.committer.drain()
        self._store.close()
        self._lock_of_directory.release()

    def status(self) -> IngesterStatus:
        """Return the state of the ingester and the size of its data. Its process adds the readiness."""
        stored = self._stored_profiles
        return IngesterStatus(
            instance=self.instance,
            pid=os.getpid(),
            phase=self.phase.value,
            last_upload_seconds=self.maintenance.last_upload_seconds,
            is_upload_failing=self.maintenance.is_upload_failing,
            failing_tenants=self.maintenance.failing_tenants,
            stored_profiles=stored,
            stored_profiles_per_second=self._rate.note(stored, time.monotonic()),
            last_error=self.maintenance.last_error,
            write_age_seconds=_age_seconds(self._last_commit_seconds),
            upload_age_seconds=_age_seconds(self.maintenance.last_success_seconds),
            upload_wait_seconds=_age_seconds(self.maintenance.waiting_since_seconds),
            replayed_bytes=self._replayed_bytes,
            replay_total_bytes=self._replay_total_bytes,
            **asdict(self._store.status()),
        )

    def _read(
        self,
        request: ReadRequest,
        reply: Callable[[ReadReply | str, float], None],
        is_wanted: Callable[[], bool],
        lease_problem: Callable[[], str],
    ) -> None:
        started_cpu_seconds = time.thread_time()
        try:
            with reading_while(is_wanted):
                result = lease_problem() or self._execute(request)
            reply(result, time.thread_time() - started_cpu_seconds)
        except QueryCancelledError:
            return
        except Exception as error:  # the querier must be notified of any failure
            log.exception("read_failed", op=request.op, tenant=request.tenant)
            reply(f"{type(error).__name__}: {error}", time.thread_time() - started_cpu_seconds)
        finally:
            self._store.trim_memory(request.tenant)

    def _execute(self, request: ReadRequest) -> ReadReply:
        """Run a request, and run it again if a block was evicted meanwhile: its missing files are not damage."""
        while True:
            check_wanted()
            blocks = {block.part_id for block in self._store.blocks.of(request.tenant)}
            if request.op in OF_SAMPLES:
                result = execute_sample_read(request, self._store.sample_parts(request.tenant), [])
            else:
                result = execute_on_ingester(request, self._store.parts(request.tenant), self._process_id)
            damaged = blocks.intersection(note.partition(" ")[0] for note in result.damaged)
            if all(map(self._store.blocks.has, damaged)):
                return result

    def _after_commit(self, codes: list[bytes]) -> None:
        if stored := sum(payload_codes.count(AckCode.STORED) for payload_codes in codes):
            self._stored_profiles += stored
            self._last_commit_seconds = time.monotonic()
        self._on_commit(codes)
        if self._store.has_sealed_for_size:  # frees the memory of those heads soon
            self.maintenance.wake()

    def _progress(self, done_bytes: int, total_bytes: int) -> None:
        self._replayed_bytes, self._replay_total_bytes = done_bytes, total_bytes
        now = time.monotonic()
        if now - self._last_progress > _PROGRESS_SECONDS:
            self._last_progress = now
            log.info(
                "log_replaying",
                percent=round(100 * done_bytes / max(total_bytes, 1), 1),
                megabytes=done_bytes >> 20,
                of_megabytes=total_bytes >> 20,
                megabytes_a_second=round((done_bytes >> 10) / 1024 / (now - self._replay_started), 1),
            )


def _age_seconds(monotonic_seconds: float | None) -> float | None:
    return None if monotonic_seconds is None else round(time.monotonic() - monotonic_seconds, 3)
