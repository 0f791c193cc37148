"""Stores compaction jobs and the state of their blocks in the database."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from django.conf import settings
from django.db import connection, transaction
from django.db.models import F, Max, Min, Q, QuerySet

from ingest.adapters.catalogue.deletion_records import (
    deletions_in,
    is_of_metrics,
    metric_deletions_in,
    positioned_deletions,
)
from ingest.adapters.catalogue.deletion_watermarks import (
    lock_watermarks,
    position_of,
    watermark_of,
)
from ingest.adapters.catalogue.orm_catalogue import block_columns
from ingest.adapters.catalogue.orm_metrics import metric_columns
from ingest.adapters.catalogue.orm_rollups import stale_rollups, swap_rollups
from ingest.adapters.catalogue.planning_scope import ends_in
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database
from ingest.maintenance.compaction.plan import CompactionCandidate, JobState, PlannedJob, turn_ns
from ingest.maintenance.compaction.ports import (
    Claim,
    CompactionCatalogue,
    CompactionDatabaseError,
    StaleJobError,
    StoredJob,
)
from ingest.maintenance.compaction.rebuild import RolledUpBlock
from ingest.maintenance.retention.plan import BlockState, RetentionAction, step
from ingest.models import BlockRecord, CompactionJob, MetricBlockRecord, ProfileDeletion, RollupRecord
from ingest.storage.block.meta import BlockMeta
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.schema import GAUGE_VERSION
from phlareweb.common.time_units import ALL_DAYS, NS_PER_DAY, NS_PER_MS

#: How long a job's lease lasts after the worker's last heartbeat. The lease plus one worker tick is at most a minute,
#: so another worker takes over within that time.
LEASE_SECONDS = 30
#: How long a job's message may stay queued before it is considered lost and sent again. The worker that detects the
#: loss has already consumed a later message from the same queue, so the message is not just delayed by a backlog.
_MESSAGE_MS = 30_000
#: Retry delay, multiplied by the number of failures. If the first failure is a worker's death, there is no delay.
_PAUSE_MS = 300_000
MAX_FAILURES = 3
#: Quarantined jobs are retried after this long.
_QUARANTINE_MS = 86_400_000
#: Maximum number of blocks per tenant that the planner considers, newest first.
_MAX_BLOCKS = 5_000
_LAST_LEVEL = 3
_CANDIDATE = ("ulid", "level", "min_time_ns", "max_time_ns", "size_bytes", "state_since_ms")


class OrmCompaction(CompactionCatalogue):
    """Reads and writes :class:`ingest.models.CompactionJob` and changes block states. Thread-safe.

    Jobs for profile blocks and for metric blocks share one queue.
    """

    _records: type[BlockRecord] | type[MetricBlockRecord] = BlockRecord
    _of_metrics = False

    def __init__(self, scope: Sequence[range] = (ALL_DAYS,)) -> None:
        """Planning considers the blocks of the days in ``scope``, which must include those of uncompacted blocks."""
        self._scope = scope

    def now_ns(self) -> int:
        """Return the database's current time."""
        with database(CompactionDatabaseError):
            return database_now_ns()

    def recover(self) -> int:
        """Requeue the jobs whose worker died or whose Celery message was lost, and return their number.

        Also deletes the jobs whose quarantine has expired, so that their blocks are planned again.
        """
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            late = CompactionJob.objects.filter(_is_due(now_ms))
            if not late.exclude(state=JobState.WAITING).exists():  # the common case needs no lock
                return 0
            lost = int(late.filter(state=JobState.SENT).update(state=JobState.WAITING))
            for row in late.filter(state=JobState.RUNNING):
                held = _of(row.id, row.token).filter(_is_due(now_ms))
                _count_failure(held, row, now_ms, "Its worker ended.", pauses=row.failures > 0)
                lost += 1
            late.filter(state=JobState.ASIDE).delete()
        return lost

    def tenants(self) -> Sequence[str]:
        """Return the sorted names of the tenants that have blocks below the last compaction level."""
        with database(CompactionDatabaseError):
            rows = self._visible().filter(ends_in(self._scope), level__lt=_LAST_LEVEL).order_by("tenant")
            return list(rows.values_list("tenant", flat=True).distinct())

    def candidates(self, tenant: str) -> tuple[Sequence[CompactionCandidate], Collection[str]]:
        """Return the blocks that can be compacted, and the ULIDs of the blocks that are already part of a job.

        Any visible block can be compacted, unless it belongs to a quarantined job.
        """
        with database(CompactionDatabaseError):
            quarantined, busy = _in_jobs(tenant)
            in_scope = self._visible().filter(ends_in(self._scope), tenant=tenant)
            rows = in_scope.order_by("-max_time_ns").values_list(*_CANDIDATE)
            found = [CompactionCandidate(*row) for row in rows.filter(level__lt=_LAST_LEVEL)[:_MAX_BLOCKS]]
            if found:
                since_ns = min(block.min_time_ns for block in found) // NS_PER_DAY * NS_PER_DAY
                days = rows.filter(level=_LAST_LEVEL, max_time_ns__gte=since_ns)[:_MAX_BLOCKS]
                found += [CompactionCandidate(*row) for row in days]
        return [block for block in found if block.ulid not in quarantined], busy

    def to_rewrite(self) -> Mapping[str, Sequence[CompactionCandidate]]:
        """Return each tenant's blocks that may contain deleted profiles and must therefore be rewritten.

        Skips blocks that are in a job or that regular compaction will process anyway. Marks a deletion as finished once
        no affected block remains.
        """
        now_ms = self.now_ns() // NS_PER_MS
        found: dict[str, dict[str, CompactionCandidate]] = {}
        with database(CompactionDatabaseError):
            every = ProfileDeletion.objects.filter(removed_ms=0)
            waiting = [candidate for candidate in every if not self._of_metrics or is_of_metrics(candidate)]
            jobs = CompactionJob.objects.values_list("sources", flat=True) if waiting else []
            busy = {ulid for sources in jobs for ulid in sources}
            for deletion in waiting:
                if now_ms - deletion.created_ms >= settings.INGEST.held_seconds * 1000 and not _is_left(deletion):
                    ProfileDeletion.objects.filter(id=deletion.id).update(removed_ms=now_ms)
                is_left = Q(level__gt=1) | Q(max_time_ns__gt=F("min_time_ns") + NS_PER_DAY)
                blocks = _may_hold(self._records, deletion).filter(is_left, state=BlockState.KEPT)
                for row in blocks.order_by("-max_time_ns")[:_MAX_BLOCKS].values_list(*_CANDIDATE):
                    if row[0] not in busy:
                        found.setdefault(deletion.tenant, {})[row[0]] = CompactionCandidate(*row)
        return {tenant: list(blocks.values()) for tenant, blocks in found.items()}

    def to_rebuild(self) -> Mapping[str, tuple[Sequence[RolledUpBlock], Collection[str]]]:
        """Return the blocks whose roll-ups are stale, by tenant.

        Each tenant's value is a pair: the stale blocks, and the ULIDs of the blocks that are already part of a job.
        Blocks of quarantined jobs are excluded.
        """
        if self._of_metrics:
            return {}
        found = {}
        with database(CompactionDatabaseError):
            every = stale_rollups(self._scope)
            for tenant in every.order_by("tenant").values_list("tenant", flat=True).distinct():
                stale = every.filter(tenant=tenant).order_by("min_time_ns")[:_MAX_BLOCKS]
                rollups = {row.ulid: row for row in stale}
                quarantined, busy = _in_jobs(tenant)
                blocks = self._visible().filter(ulid__in=rollups.keys() - quarantined).values_list(*_CANDIDATE)
                found[tenant] = [_rolled_up(CompactionCandidate(*row), rollups[row[0]]) for row in blocks], busy
        return found

    def let_go(self, claim: Claim, untouched: Sequence[str]) -> Claim:
        """Record that the source blocks in `untouched` contain no deleted profiles, and so need no rewriting.

        Returns a copy of the job's claim without those blocks.
        """
        with database(CompactionDatabaseError), transaction.atomic():
            self._record_deletions(claim, untouched)
        return replace(claim, sources=tuple(ulid for ulid in claim.sources if ulid not in untouched))

    def add(self, tenant: str, planned: Sequence[PlannedJob]) -> None:
        """Store new jobs, skipping any whose time window already has a job."""
        if not planned:
            return
        now_ns = self.now_ns()
        rows = [
            CompactionJob(
                tenant=tenant,
                level=job.level,
                window_start_ns=job.window_start_ns,
                sources=list(job.sources),
                size_bytes=job.size_bytes,
                turn_ms=turn_ns(now_ns, position, job.size_bytes) // NS_PER_MS,
                is_rewrite=job.is_rewrite,
                of_metrics=self._of_metrics,
            )
            for position, job in enumerate(planned)
        ]
        with database(CompactionDatabaseError):
            CompactionJob.objects.bulk_create(rows, ignore_conflicts=True)

    def next(self, most_at_once: int) -> Sequence[int]:
        """Mark the next waiting jobs as SENT and return their ids.

        `most_at_once` is the maximum number of active jobs.
        """
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            active = CompactionJob.objects.filter(state__in=[JobState.SENT, JobState.RUNNING]).count()
            waiting = CompactionJob.objects.filter(_is_due(now_ms), state=JobState.WAITING)
            chosen = list(waiting.values_list("id", flat=True)[: max(0, most_at_once - active)])
            until_ms = now_ms + _MESSAGE_MS
            return [job for job in chosen if waiting.filter(id=job).update(state=JobState.SENT, until_ms=until_ms)]

    def running(self) -> Collection[tuple[int, int]]:
        """Return the id and fencing token of each running job."""
        with database(CompactionDatabaseError):
            return set(CompactionJob.objects.filter(state=JobState.RUNNING).values_list("id", "token"))

    def claim(self, job: int) -> Claim | None:
        """Claim a job. Return None if it is no longer available."""
        now_ms = self.now_ns() // NS_PER_MS
        until_ms = now_ms + LEASE_SECONDS * 1000
        with database(CompactionDatabaseError), transaction.atomic():
            free = CompactionJob.objects.filter(
                id=job, of_metrics=self._of_metrics, state__in=[JobState.WAITING, JobState.SENT]
            )
            if not free.update(state=JobState.RUNNING, token=F("token") + 1, until_ms=until_ms):
                return None
            row = CompactionJob.objects.get(id=job)
            times = self._records.objects.filter(ulid__in=row.sources).aggregate(
                first=Min("min_time_ns", default=0), last=Max("max_time_ns", default=-1)
            )
            return Claim(
                row.id,
                row.token,
                row.tenant,
                row.level,
                tuple(row.sources),
                row.size_bytes,
                self._deletions(row.tenant, times["first"], times["last"] + 1),
                row.is_rewrite,
                self._neighbours(row),
            )

    def renew(self, claim: Claim) -> None:
        """Renew the lease of a running job.

        This method runs on the heartbeat thread, and closes that thread's database connection.
        """
        until_ms = self._lease_ms()
        with database(CompactionDatabaseError):
            _claimed_job(claim).update(until_ms=until_ms)
            if not connection.in_atomic_block:
                connection.close()

    def prefix(self, claim: Claim) -> str:
        """Return the tenant's folder in the bucket. Raises StaleJobError if a source block of the job is no longer
        visible.
        """
        with database(CompactionDatabaseError):
            prefixes = list(self._sources(claim).values_list("prefix", flat=True))
        if len(prefixes) != len(claim.sources) or len(set(prefixes)) != 1:
            raise StaleJobError("A source block was deleted or replaced before the job began.")
        return str(prefixes[0])

    def register(self, claim: Claim, outputs: Sequence[BlockMeta], prefix: str) -> None:
        """Add the job's output blocks to the catalogue as PENDING. Call this method before uploading them."""
        state = {
            "state": BlockState.PENDING,
            "state_since_ms": self.now_ns() // NS_PER_MS,
            "is_superseded": True,
        }
        with database(CompactionDatabaseError):
            self._records.objects.bulk_create(
                self._records(ulid=block.ulid, **self._columns(block, prefix), **state) for block in outputs
            )

    def commit(self, claim: Claim, outputs: Sequence[BlockMeta]) -> None:
        """Atomically replace the job's source blocks with its output blocks, and finish the job. On error, nothing
        changes.
        """
        since_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError), transaction.atomic():
            self._record_deletions(claim, [block.ulid for block in outputs])
            if not _claimed_job(claim).delete()[0]:
                raise StaleJobError("Another worker has claimed the job.")
            replaced = step(BlockState.KEPT, RetentionAction.REPLACE)
            sources = self._sources(claim)
            if sources.update(state=replaced, state_since_ms=since_ms, is_superseded=True) != len(claim.sources):
                raise StaleJobError("A source block was deleted or replaced while the job ran.")
            published = step(BlockState.PENDING, RetentionAction.PUBLISH)
            pending = self._pending(outputs)
            if pending.update(state=published, state_since_ms=since_ms, is_superseded=False) != len(outputs):
                raise StaleJobError("The job's output was deleted before the job finished.")
            if not self._of_metrics:
                swap_rollups(claim.tenant, [block.ulid for block in outputs], since_ms)

    def discard(self, outputs: Sequence[BlockMeta]) -> None:
        """Schedule the job's output blocks for deletion if they are still PENDING."""
        if outputs:
            since_ms = self.now_ns() // NS_PER_MS
            with database(CompactionDatabaseError):
                self._pending(outputs).update(
                    state=step(BlockState.PENDING, RetentionAction.DELETE), state_since_ms=since_ms
                )

    def drop(self, claim: Claim) -> None:
        """Delete a stale job."""
        with database(CompactionDatabaseError):
            _claimed_job(claim).delete()

    def fail(self, claim: Claim, reason: str, damaged: str | None) -> JobState:
        """Record a failure and return the job's new state. `damaged` is the ULID of the source block that caused the
        failure, if any.
        """
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            row = _claimed_job(claim).first()
            if row is None:
                return JobState.WAITING
            if damaged is None:
                return _count_failure(_claimed_job(claim), row, now_ms, reason)
            _claimed_job(claim).update(
                state=JobState.ASIDE, sources=[damaged], until_ms=now_ms + _QUARANTINE_MS, reason=reason, failures=1
            )
            return JobState.ASIDE

    def jobs(self) -> Sequence[StoredJob]:
        """Return all jobs in scheduling order."""
        with database(CompactionDatabaseError):
            return [
                StoredJob(
                    row.id,
                    row.tenant,
                    row.level,
                    row.window_start_ns,
                    len(row.sources),
                    row.size_bytes,
                    JobState(row.state),
                    row.failures,
                    row.reason,
                )
                for row in CompactionJob.objects.all()
            ]

    def retry(self, job: int | None) -> int:
        """Release a quarantined job, so that its blocks are planned again. Return the number of released jobs.

        If `job` is None, release all quarantined jobs.
        """
        with database(CompactionDatabaseError):
            quarantined = CompactionJob.objects.filter(state=JobState.ASIDE)
            return int((quarantined if job is None else quarantined.filter(id=job)).delete()[0])

    def _record_deletions(self, claim: Claim, ulids: Sequence[str]) -> None:
        """Record that these blocks and their roll-ups reflect the claim's deletions. Needs a transaction."""
        if not claim.deletions:
            return
        lock_watermarks()
        for block in self._records.objects.filter(ulid__in=ulids):
            extent = block.tenant, block.min_time_ns, block.max_time_ns + 1
            relevant = set(self._deletions(*extent))
            overlapping = [
                (position, deletion) for position, deletion in positioned_deletions(*extent) if deletion in relevant
            ]
            watermark = watermark_of(overlapping, set(claim.deletions))
            for records in (self._records, RollupRecord):
                records.objects.filter(ulid=block.ulid).update(deletions_ms=watermark)

    def _lease_ms(self) -> int:
        return self.now_ns() // NS_PER_MS + LEASE_SECONDS * 1000

    def _deletions(self, tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
        return deletions_in(tenant, start_ns, end_ns)

    def _neighbours(self, job: CompactionJob) -> tuple[str, ...]:
        """Return the compacted blocks outside a job that overlap the time range of the job's level-1 source blocks.

        Blocks that retention has marked for deletion are included, because their roll-ups remain.
        """
        uploads = BlockRecord.objects.filter(ulid__in=job.sources, level=1)
        times = uploads.aggregate(first=Min("min_time_ns"), last=Max("max_time_ns"))
        if times["first"] is None:
            return ()
        overlapping = BlockRecord.objects.filter(
            tenant=job.tenant,
            level__gt=1,
            state__in=[BlockState.KEPT, BlockState.MARKED],
            min_time_ns__lte=times["last"],
            max_time_ns__gte=times["first"],
        )
        return tuple(overlapping.exclude(ulid__in=job.sources).order_by("ulid").values_list("ulid", flat=True))

    def _columns(self, block: BlockMeta, prefix: str) -> dict[str, Any]:
        return block_columns(block, prefix)

    def _visible(self) -> QuerySet:
        return self._records.objects.filter(state=BlockState.KEPT)

    def _sources(self, claim: Claim) -> QuerySet:
        return self._visible().filter(tenant=claim.tenant, ulid__in=claim.sources)

    def _pending(self, outputs: Sequence[BlockMeta]) -> QuerySet:
        return self._records.objects.filter(ulid__in=[block.ulid for block in outputs], state=BlockState.PENDING)


class OrmMetricCompaction(OrmCompaction):
    """Compaction of metric blocks, which have no roll-ups."""

    _records = MetricBlockRecord
    _of_metrics = True

    def _deletions(self, tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
        return metric_deletions_in(tenant, start_ns, end_ns)

    def _neighbours(self, job: CompactionJob) -> tuple[str, ...]:
        return ()

    def _columns(self, block: BlockMeta, prefix: str) -> dict[str, Any]:
        return metric_columns(block, prefix)


def _in_jobs(tenant: str) -> tuple[set[str], set[str]]:
    """Return two sets of block ULIDs: the sources of the tenant's quarantined jobs, and the sources of its
    other jobs.
    """
    quarantined: set[str] = set()
    busy: set[str] = set()
    for state, sources in CompactionJob.objects.filter(tenant=tenant).values_list("state", "sources"):
        (quarantined if state == JobState.ASIDE else busy).update(sources)
    return quarantined, busy


def _rolled_up(block: CompactionCandidate, rollup: RollupRecord) -> RolledUpBlock:
    is_outdated = rollup.gauge_version is not None and rollup.gauge_version < GAUGE_VERSION
    return RolledUpBlock(block, is_outdated, rollup.state_since_ms)


def _is_left(deletion: ProfileDeletion) -> bool:
    """Return whether any block in the bucket may still contain the deleted data."""
    every = (BlockRecord, MetricBlockRecord) if is_of_metrics(deletion) else (BlockRecord,)
    return any(_may_hold(records, deletion).exists() for records in every)


def _may_hold(records: type[BlockRecord] | type[MetricBlockRecord], deletion: ProfileDeletion) -> QuerySet:
    """Return the blocks that overlap a deletion's time range and may still contain the deleted profiles."""
    return records.objects.filter(
        tenant=deletion.tenant,
        max_time_ns__gte=deletion.start_ns,
        min_time_ns__lt=deletion.end_ns,
        deletions_ms__lt=position_of(deletion.created_ms),
    ).exclude(state=BlockState.GONE)


def _of(job: int, token: int) -> QuerySet[CompactionJob]:
    return CompactionJob.objects.filter(id=job, token=token, state=JobState.RUNNING)


def _claimed_job(claim: Claim) -> QuerySet[CompactionJob]:
    return _of(claim.job, claim.token)


def _is_due(now_ms: int) -> Q:
    """Select the jobs whose deadline has passed, or is so far away that the clock must have been set back since."""
    is_too_far = Q(until_ms__gt=now_ms + MAX_FAILURES * _PAUSE_MS) & ~Q(state=JobState.ASIDE)
    return Q(until_ms__lte=now_ms) | is_too_far


def _count_failure(
    held: QuerySet[CompactionJob], row: CompactionJob, now_ms: int, reason: str, pauses: bool = True
) -> JobState:
    """Schedule a retry, or quarantine the job after too many failures.

    `held` is a queryset for the job's row. The queryset is empty if the row has changed since it was read.
    """
    failures = row.failures + 1
    state = JobState.ASIDE if failures >= MAX_FAILURES else JobState.WAITING
    pause_ms = _QUARANTINE_MS if state is JobState.ASIDE else failures * _PAUSE_MS if pauses else 0
    held.update(state=state, failures=failures, until_ms=now_ms + pause_ms, reason=reason)
    return state
