"""An ingester's background thread: seals heads, writes and uploads blocks, and evicts old blocks.

The order of the steps keeps every row readable and durable. A block is complete and fsynced before the WAL is
truncated. A block is in the bucket and the catalogue before it is evicted. Every step is idempotent, so a failed step
is logged and retried in the next cycle.
"""

import math
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import Protocol

import structlog

from ingest.ingester.block_work import BlockThreadPool, batches
from ingest.ingester.checkpoint import CheckpointPlan
from ingest.ingester.committer import Committer
from ingest.ingester.head_log import HeadLog
from ingest.ingester.store import IngesterStore
from ingest.polling_thread import PollingThread
from ingest.storage.block.reader import Block
from ingest.storage.block.shipper import Meta, UploadStats, ship_block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError, StorageError

log = structlog.get_logger(__name__)

FIRST_RETRY_SECONDS = 1.0
#: A cycle stops uploading after transient errors for this many tenants, because each may have waited for a timeout.
MAX_TRANSIENT_FAILURES = 4


class BlockRegister(Protocol):
    """The catalogue of blocks that are complete in the bucket."""

    def add_all(self, blocks: Sequence[tuple[Meta, str]]) -> None:
        """Make blocks visible to queriers. Each block is passed together with its bucket prefix. Idempotent.

        Raises :class:`ingest.storage.files.errors.StorageError` if the catalogue is unavailable.
        """
        ...


@dataclass(frozen=True, slots=True)
class MaintenanceConfig:
    """Intervals and timeouts of maintenance."""

    interval_seconds: float
    retry_max_seconds: float
    local_retention_seconds: float
    leave_timeout_seconds: float  #: time allowed for writing and uploading at shutdown


class Maintenance:
    """Runs maintenance cycles: at a regular interval, on request, and whenever a head is sealed because it is too
    large.
    """

    def __init__(
        self,
        store: IngesterStore,
        committer: Committer,
        bucket: Bucket,
        register: BlockRegister,
        config: MaintenanceConfig,
        on_shipped: Callable[[UploadStats], None],
    ) -> None:
        self._store = store
        self._committer = committer
        self._bucket = bucket
        self._register = register
        self._config = config
        self._on_shipped = on_shipped
        self._each = BlockThreadPool()
        self._flush_requested = False
        self._failures = 0
        self._round_lock = threading.Lock()
        self.last_upload_seconds: float | None = None
        #: Monotonic times of the last uploaded block or complete cycle, and of that or the start of the thread.
        self.last_success_seconds: float | None = None
        self.waiting_since_seconds: float | None = None
        self._next_cycle: Future[bool] = Future()
        self.is_upload_failing = False
        #: The tenants whose last upload failed, the least recently tried first.
        self.failing_tenants: tuple[str, ...] = ()
        #: Whether the uploads of these tenants were the only failure of the last cycle.
        self.is_failure_confined = False
        self.last_error = ""
        self._thread = PollingThread("maintenance", self._poll, config.interval_seconds)

    def start(self) -> None:
        """Start the thread."""
        self.waiting_since_seconds = time.monotonic()
        self._thread.start(after_seconds=self._config.interval_seconds)

    def wake(self, flush: bool = False) -> Future[bool]:
        """Trigger a cycle now, and return whether it succeeds. With ``flush``, it seals every head of any age."""
        self._flush_requested |= flush
        cycle = self._next_cycle
        self._thread.wake()
        return cycle

    def close(self) -> None:
        """Stop the thread, after finishing the blocks that are being written or uploaded."""
        self._thread.stop()
        self._each.end_in(0)
        self._thread.close()
        self._each.close()

    def flush_in_time(self) -> bool:
        """Write and upload all heads before the leave timeout expires. Return whether all steps succeeded.

        The timeout also applies to a maintenance cycle that is already running.
        """
        self._each.end_in(self._config.leave_timeout_seconds)
        try:
            return self.round(flush=True)
        finally:
            self._each.end_in(math.inf)

    def round(self, flush: bool = False) -> bool:
        """Run one cycle and return whether all steps succeeded."""
        with self._round_lock:
            failures = [failure for step in self._steps(flush) if (failure := _failure_of(step))]
            self.last_error = failures[0] if failures else ""
            self.is_failure_confined &= len(failures) == 1
            if failures:
                log.warning("maintenance_failed", errors=failures)
            else:
                self._note_success()
            return not failures

    def evict_tenant(self, tenant: str) -> int:
        """See :meth:`IngesterStore.evict_tenant`. Waits for a running cycle, which may evict the same blocks."""
        with self._round_lock:
            return self._store.evict_tenant(tenant)

    def _steps(self, flush: bool) -> tuple[Callable[[], None], ...]:
        """Return the steps of a cycle, in order.

        A failed step does not stop the other steps. For example, if sealing fails on a full disk, upload and eviction
        must still run to free space.
        """
        store, committer = self._store, self._committer
        return (
            self._free_disk_space,
            lambda: committer.run(store.check_disk),
            lambda: self._seal(flush),
            self.write_out,
            self._ship,
            self._evict,
            self._checkpoint,
        )

    def _seal(self, flush: bool) -> None:
        """Seal the heads that are due, or all heads if a flush was requested.

        A flush request stays pending only if sealing fails, not if the upload fails. Uploads are retried anyway, and
        sealing again after each failed upload would create many small blocks.
        """
        store = self._store
        try:
            self._committer.run(lambda: store.seal_all("flush") if flush else store.seal_due())
        except StorageError, OSError:
            self._flush_requested |= flush
            raise

    def write_out(self) -> None:
        """Write the blocks of sealed heads, then truncate the WAL."""
        self._store.write_blocks(self._each)
        self._committer.run(self._store.truncate_log)

    def _free_disk_space(self) -> None:
        evicted = self._store.make_room()
        if evicted:
            log.warning("blocks_evicted_early", blocks=evicted, reason="the disk is nearly full")

    def _ship(self) -> None:
        """Upload the waiting blocks. Failing tenants come last and take turns, so that they hold up no other."""
        groups: dict[str | None, list[Block]] = {tenant: [] for tenant in (None, *self.failing_tenants)}
        for block in self._store.blocks.to_upload():
            groups.get(block.tenant, groups[None]).append(block)
        errors: dict[str, Exception] = {}
        self.is_failure_confined = False
        try:
            for blocks in groups.values():
                for batch in batches(blocks, lambda block: block.size_bytes):
                    self._ship_batch(batch, errors)
                    if not errors:
                        self._note_recovery({block.tenant for block in batch})
            if errors:
                self.is_failure_confined = True
                raise next(iter(errors.values()))
        except StorageError, OSError:
            self.is_upload_failing = True
            raise
        finally:
            untried = {block.tenant for block in self._store.blocks.to_upload()} - errors.keys()
            self.failing_tenants = (*(tenant for tenant in self.failing_tenants if tenant in untried), *errors)
        self.is_upload_failing = False

    def _ship_batch(self, batch: Sequence[Block], errors: dict[str, Exception]) -> None:
        """Upload a batch of blocks, and add them to the catalogue. Skips the tenants in ``errors``, and adds to it."""
        visible: list[tuple[Meta, str]] = []
        arrived: list[tuple[Block, UploadStats]] = []

        def upload(block: Block) -> None:
            if block.tenant in errors:
                return
            prefix = block.meta.folder
            try:
                stats = ship_block(block.directory, self._bucket, prefix, lambda meta: visible.append((meta, prefix)))
            except (StorageError, OSError) as error:
                errors[block.tenant] = error
                if sum(map(_is_transient, list(errors.values()))) >= MAX_TRANSIENT_FAILURES:
                    raise
            else:
                arrived.append((block, stats))

        try:
            self._each(upload, batch)
        finally:
            if visible:
                self._register.add_all(visible)
            for block, shipped in arrived:
                self._note_shipped(block, shipped)

    def _note_shipped(self, block: Block, shipped: UploadStats) -> None:
        self._store.blocks.mark_uploaded(block.directory)
        self.last_upload_seconds = time.time()
        self._note_success()
        self._on_shipped(shipped)
        log.info(
            "block_uploaded",
            tenant=block.tenant,
            block=block.part_id,
            objects=shipped.objects_put,
            bytes=shipped.bytes_put,
        )

    def _note_recovery(self, tenants: set[str]) -> None:
        """Stop reporting these tenants now. After an outage, the rest of the backlog can take hours."""
        self.failing_tenants = tuple(tenant for tenant in self.failing_tenants if tenant not in tenants)
        self.is_upload_failing = bool(self.failing_tenants)

    def _note_success(self) -> None:
        self.last_success_seconds = self.waiting_since_seconds = time.monotonic()

    def _evict(self) -> None:
        doomed = self._store.blocks.evictable(time.time() - self._config.local_retention_seconds)
        if doomed:
            self._store.evict(doomed)

    def _checkpoint(self) -> None:
        """Checkpoint the WALs. After a failure, the WALs merely use more disk space until a later cycle succeeds."""
        if self._each.is_over:
            return
        plans: list[tuple[HeadLog, CheckpointPlan]] = []
        self._committer.run(lambda: plans.extend(self._store.plan_checkpoints()))
        for head_log, plan in plans:
            before = head_log.log_bytes
            try:
                head_log.write_checkpoint(plan)
                self._committer.run(partial(head_log.adopt_checkpoint, plan))
            except (StorageError, OSError) as error:
                log.warning("checkpoint_failed", log=head_log.name, checkpoint=plan.number, error=str(error))
            else:
                freed = before - head_log.log_bytes
                log.info("checkpoint_written", log=head_log.name, checkpoint=plan.number, freed_bytes=freed)

    def _poll(self) -> float:
        cycle, self._next_cycle = self._next_cycle, Future()
        flush, self._flush_requested = self._flush_requested, False
        has_succeeded = False
        try:
            has_succeeded = self.round(flush)
        finally:
            cycle.set_result(has_succeeded)
        self._failures = 0 if has_succeeded else self._failures + 1
        if not self._failures:
            return self._config.interval_seconds
        return float(min(FIRST_RETRY_SECONDS * 2 ** min(self._failures - 1, 20), self._config.retry_max_seconds))


def _is_transient(error: Exception) -> bool:
    return isinstance(error, BucketError) and error.transient


def _failure_of(step: Callable[[], None]) -> str:
    """Run a step and return its error message, or an empty string."""
    try:
        step()
    except (StorageError, OSError) as error:
        return f"{type(error).__name__}: {error}"
    return ""
