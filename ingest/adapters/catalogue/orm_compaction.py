"""Compaction jobs and the blocks they are made of, in the relational database."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from django.conf import settings
from django.db import connection, transaction
from django.db.models import F, Max, Min, Q, QuerySet

from ingest.adapters.catalogue.deletion_records import COMMIT_MS, deletions_in, is_of_metrics, metric_deletions_in
from ingest.adapters.catalogue.orm_catalogue import block_columns
from ingest.adapters.catalogue.orm_metrics import metric_columns
from ingest.adapters.catalogue.orm_rollups import stale_rollups, swap_rollups
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database
from ingest.compaction.plan import CompactionCandidate, JobState, PlannedJob, turn_ns
from ingest.compaction.ports import Claim, CompactionDatabaseError, StaleJobError, StoredJob
from ingest.compaction.rebuild import RolledUpBlock
from ingest.models import BlockRecord, CompactionJob, MetricBlockRecord, ProfileDeletion, RollupRecord
from ingest.retention.plan import BlockState, RetentionAction, step
from ingest.storage.block.meta import BlockMeta
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.schema import GAUGE_VERSION
from ingest.time_units import NS_PER_DAY, NS_PER_MS

#: How long a worker has a job after its last sign of life. With a tick on top, another one has it within a minute.
LEASE_SECONDS = 30
#: How long a message may wait for a worker before another one is sent. Whoever finds it late has taken a message
#: from behind it in the same queue.
_MESSAGE_MS = 30_000
#: Pause after a failure, times the failures so far. The first worker that ends is not held against its job.
_PAUSE_MS = 300_000
MAX_FAILURES = 3
#: After so long, what was set aside is tried again.
_ASIDE_MS = 86_400_000
#: Blocks of a tenant that one plan looks at, the newest first.
_MAX_BLOCKS = 5_000
_LAST_LEVEL = 3
_CANDIDATE = ("ulid", "level", "min_time_ns", "max_time_ns", "size_bytes")


class OrmCompaction:
    """Reads and writes :class:`ingest.models.CompactionJob`, and moves blocks. Safe to use from any thread.

    Jobs wait for their turn together, whatever their blocks are of.
    """

    _records: type[BlockRecord] | type[MetricBlockRecord] = BlockRecord
    _of_metrics = False

    def now_ns(self) -> int:
        """Return the time of the database's clock."""
        with database(CompactionDatabaseError):
            return database_now_ns()

    def recover(self) -> int:
        """Give back jobs whose worker or message is lost, and return how many. What was set aside for long enough is
        planned again.
        """
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            late = CompactionJob.objects.filter(until_ms__lte=now_ms)
            if not late.exclude(state=JobState.WAITING).exists():  # nearly always, and needs no lock
                return 0
            lost = int(late.filter(state=JobState.SENT).update(state=JobState.WAITING))
            for row in late.filter(state=JobState.RUNNING):
                held = _of(row.id, row.token).filter(until_ms__lte=now_ms)
                _count_failure(held, row, now_ms, "Its worker ended.", pauses=row.failures > 0)
                lost += 1
            late.filter(state=JobState.ASIDE).delete()
        return lost

    def tenants(self) -> Sequence[str]:
        """Return the tenants with blocks below the last level, by name."""
        with database(CompactionDatabaseError):
            rows = self._kept().filter(level__lt=_LAST_LEVEL).order_by("tenant")
            return list(rows.values_list("tenant", flat=True).distinct())

    def candidates(self, tenant: str) -> tuple[Sequence[CompactionCandidate], Collection[str]]:
        """Return the blocks that queries see, without those of jobs set aside, and which of them are in a job."""
        with database(CompactionDatabaseError):
            aside, busy = _in_jobs(tenant)
            rows = self._kept().filter(tenant=tenant).order_by("-max_time_ns").values_list(*_CANDIDATE)
            found = [CompactionCandidate(*row) for row in rows.filter(level__lt=_LAST_LEVEL)[:_MAX_BLOCKS]]
            if found:
                since_ns = min(block.min_time_ns for block in found) // NS_PER_DAY * NS_PER_DAY
                days = rows.filter(level=_LAST_LEVEL, max_time_ns__gte=since_ns)[:_MAX_BLOCKS]
                found += [CompactionCandidate(*row) for row in days]
        return [block for block in found if block.ulid not in aside], busy

    def to_rewrite(self) -> Mapping[str, Sequence[CompactionCandidate]]:
        """Return blocks by tenant that may hold deleted profiles, are in no job, and will not be merged by themselves.

        Notes which deletions no block is left for.
        """
        now_ms = self.now_ns() // NS_PER_MS
        found: dict[str, dict[str, CompactionCandidate]] = {}
        with database(CompactionDatabaseError):
            every = ProfileDeletion.objects.filter(removed_ms=0, created_ms__lte=now_ms - COMMIT_MS)
            waiting = [one for one in every if not self._of_metrics or is_of_metrics(one)]
            jobs = CompactionJob.objects.values_list("sources", flat=True) if waiting else []
            busy = {ulid for sources in jobs for ulid in sources}
            for one in waiting:
                if now_ms - one.created_ms >= settings.INGEST.held_seconds * 1000 and not _is_left(one):
                    ProfileDeletion.objects.filter(id=one.id).update(removed_ms=now_ms)
                is_left = Q(level__gt=1) | Q(max_time_ns__gt=F("min_time_ns") + NS_PER_DAY)
                blocks = _may_hold(self._records, one).filter(is_left, state=BlockState.KEPT)
                for row in blocks.order_by("-max_time_ns")[:_MAX_BLOCKS].values_list(*_CANDIDATE):
                    if row[0] not in busy:
                        found.setdefault(one.tenant, {})[row[0]] = CompactionCandidate(*row)
        return {tenant: list(blocks.values()) for tenant, blocks in found.items()}

    def to_rebuild(self) -> Mapping[str, tuple[Sequence[RolledUpBlock], Collection[str]]]:
        """Return by tenant the blocks with stale gauge roll-ups, without those of jobs set aside, and the blocks that
        are in a job.
        """
        if self._of_metrics:
            return {}
        found = {}
        with database(CompactionDatabaseError):
            for tenant in stale_rollups().order_by("tenant").values_list("tenant", flat=True).distinct():
                stale = stale_rollups().filter(tenant=tenant).order_by("min_time_ns")[:_MAX_BLOCKS]
                rollups = {row.ulid: row for row in stale}
                aside, busy = _in_jobs(tenant)
                blocks = self._kept().filter(ulid__in=rollups.keys() - aside).values_list(*_CANDIDATE)
                found[tenant] = [_rolled_up(CompactionCandidate(*row), rollups[row[0]]) for row in blocks], busy
        return found

    def let_go(self, claim: Claim, untouched: Sequence[str]) -> Claim:
        """Return the claim without these sources, of which nothing is deleted, and note that of them."""
        with database(CompactionDatabaseError):
            for records in (self._records, RollupRecord):
                records.objects.filter(ulid__in=untouched).update(deletions_ms=claim.deletions_ms)
        return replace(claim, sources=tuple(ulid for ulid in claim.sources if ulid not in untouched))

    def add(self, tenant: str, planned: Sequence[PlannedJob]) -> None:
        """Store new jobs. One whose window has a job already is left out."""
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
                turn_ms=turn_ns(now_ns, place, job.size_bytes) // NS_PER_MS,
                is_rewrite=job.is_rewrite,
                of_metrics=self._of_metrics,
            )
            for place, job in enumerate(planned)
        ]
        with database(CompactionDatabaseError):
            CompactionJob.objects.bulk_create(rows, ignore_conflicts=True)

    def next(self, most_at_once: int) -> Sequence[int]:
        """Return the jobs whose turn it is, now SENT, so that with those at work there are ``most_at_once``."""
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            at_work = CompactionJob.objects.filter(state__in=[JobState.SENT, JobState.RUNNING]).count()
            waiting = CompactionJob.objects.filter(state=JobState.WAITING, until_ms__lte=now_ms)
            chosen = list(waiting.values_list("id", flat=True)[: max(0, most_at_once - at_work)])
            until_ms = now_ms + _MESSAGE_MS
            return [job for job in chosen if waiting.filter(id=job).update(state=JobState.SENT, until_ms=until_ms)]

    def running(self) -> Collection[tuple[int, int]]:
        """Return job and token of each job that a worker has."""
        with database(CompactionDatabaseError):
            return set(CompactionJob.objects.filter(state=JobState.RUNNING).values_list("id", "token"))

    def take(self, job: int) -> Claim | None:
        """Claim a job; None if it is not to be had."""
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
                now_ms,
                row.is_rewrite,
                self._neighbours(row),
            )

    def renew(self, claim: Claim) -> None:
        """Renew the claim of a running job. Called on a thread that has a connection for this alone."""
        until_ms = self._lease_ms()
        with database(CompactionDatabaseError):
            _held(claim).update(until_ms=until_ms)
            if not connection.in_atomic_block:
                connection.close()

    def prefix(self, claim: Claim) -> str:
        """Return the folder of its tenant in the bucket. Raises StaleJobError unless queries see every source."""
        with database(CompactionDatabaseError):
            prefixes = list(self._sources(claim).values_list("prefix", flat=True))
        if len(prefixes) != len(claim.sources) or len(set(prefixes)) != 1:
            raise StaleJobError("A source was deleted or replaced before the job began.")
        return str(prefixes[0])

    def register(self, claim: Claim, outputs: Sequence[BlockMeta], prefix: str) -> None:
        """Add the outputs as PENDING, before they are uploaded."""
        state = {
            "state": BlockState.PENDING,
            "state_since_ms": self.now_ns() // NS_PER_MS,
            "is_superseded": True,
            "deletions_ms": claim.deletions_ms,
        }
        with database(CompactionDatabaseError):
            self._records.objects.bulk_create(
                self._records(ulid=block.ulid, **self._columns(block, prefix), **state) for block in outputs
            )

    def commit(self, claim: Claim, outputs: Sequence[BlockMeta]) -> None:
        """Let queries see the outputs in place of the sources, and end the job: all of it or, raising, nothing."""
        since_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError), transaction.atomic():
            if not _held(claim).delete()[0]:
                raise StaleJobError("Another worker has taken the job.")
            replaced = step(BlockState.KEPT, RetentionAction.REPLACE)
            sources = self._sources(claim)
            if sources.update(state=replaced, state_since_ms=since_ms, is_superseded=True) != len(claim.sources):
                raise StaleJobError("A source was deleted or replaced while the job ran.")
            published = step(BlockState.PENDING, RetentionAction.PUBLISH)
            pending = self._pending(outputs)
            if pending.update(state=published, state_since_ms=since_ms, is_superseded=False) != len(outputs):
                raise StaleJobError("The job's output was deleted before the job finished.")
            if not self._of_metrics:
                swap_rollups(claim.tenant, [block.ulid for block in outputs], since_ms)

    def discard(self, outputs: Sequence[BlockMeta]) -> None:
        """Have the objects of those deleted that are still PENDING."""
        if outputs:
            since_ms = self.now_ns() // NS_PER_MS
            with database(CompactionDatabaseError):
                self._pending(outputs).update(
                    state=step(BlockState.PENDING, RetentionAction.DELETE), state_since_ms=since_ms
                )

    def drop(self, claim: Claim) -> None:
        """Forget a job that is void."""
        with database(CompactionDatabaseError):
            _held(claim).delete()

    def fail(self, claim: Claim, reason: str, damaged: str | None) -> JobState:
        """Count a failure and return what becomes of the job. ``damaged``: the source that alone is to blame."""
        now_ms = self.now_ns() // NS_PER_MS
        with database(CompactionDatabaseError):
            row = _held(claim).first()
            if row is None:
                return JobState.WAITING
            if damaged is None:
                return _count_failure(_held(claim), row, now_ms, reason)
            _held(claim).update(
                state=JobState.ASIDE, sources=[damaged], until_ms=now_ms + _ASIDE_MS, reason=reason, failures=1
            )
            return JobState.ASIDE

    def jobs(self) -> Sequence[StoredJob]:
        """Return all jobs, in the order of their turns."""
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
        """Let a job that was set aside, or all of them, be planned again; returns how many."""
        with database(CompactionDatabaseError):
            aside = CompactionJob.objects.filter(state=JobState.ASIDE)
            return int((aside if job is None else aside.filter(id=job)).delete()[0])

    def _lease_ms(self) -> int:
        return self.now_ns() // NS_PER_MS + LEASE_SECONDS * 1000

    def _deletions(self, tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
        return deletions_in(tenant, start_ns, end_ns)

    def _neighbours(self, job: CompactionJob) -> tuple[str, ...]:
        """Return the compacted blocks outside a job that overlap its level-1 sources. Those that retention has marked
        are included, because their roll-ups stay.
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

    def _kept(self) -> QuerySet:
        return self._records.objects.filter(state=BlockState.KEPT)

    def _sources(self, claim: Claim) -> QuerySet:
        return self._kept().filter(tenant=claim.tenant, ulid__in=claim.sources)

    def _pending(self, outputs: Sequence[BlockMeta]) -> QuerySet:
        return self._records.objects.filter(ulid__in=[block.ulid for block in outputs], state=BlockState.PENDING)


class OrmMetricCompaction(OrmCompaction):
    """The same for blocks of metrics, which have no roll-ups."""

    _records = MetricBlockRecord
    _of_metrics = True

    def _deletions(self, tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
        return metric_deletions_in(tenant, start_ns, end_ns)

    def _neighbours(self, job: CompactionJob) -> tuple[str, ...]:
        return ()

    def _columns(self, block: BlockMeta, prefix: str) -> dict[str, Any]:
        return metric_columns(block, prefix)


def _in_jobs(tenant: str) -> tuple[set[str], set[str]]:
    """Return the sources of the tenant's jobs that were set aside, and those of its other jobs."""
    aside: set[str] = set()
    busy: set[str] = set()
    for state, sources in CompactionJob.objects.filter(tenant=tenant).values_list("state", "sources"):
        (aside if state == JobState.ASIDE else busy).update(sources)
    return aside, busy


def _rolled_up(block: CompactionCandidate, rollup: RollupRecord) -> RolledUpBlock:
    return RolledUpBlock(block, rollup.gauge_version < GAUGE_VERSION, rollup.state_since_ms)


def _is_left(deletion: ProfileDeletion) -> bool:
    """Return whether any block in the bucket may hold what was deleted."""
    every = (BlockRecord, MetricBlockRecord) if is_of_metrics(deletion) else (BlockRecord,)
    return any(_may_hold(records, deletion).exists() for records in every)


def _may_hold(records: type[BlockRecord] | type[MetricBlockRecord], deletion: ProfileDeletion) -> QuerySet:
    """Return the blocks in the bucket that were not written without what was deleted."""
    return records.objects.filter(
        tenant=deletion.tenant,
        max_time_ns__gte=deletion.start_ns,
        min_time_ns__lt=deletion.end_ns,
        deletions_ms__lt=deletion.created_ms + COMMIT_MS,
    ).exclude(state=BlockState.GONE)


def _of(job: int, token: int) -> QuerySet[CompactionJob]:
    return CompactionJob.objects.filter(id=job, token=token, state=JobState.RUNNING)


def _held(claim: Claim) -> QuerySet[CompactionJob]:
    return _of(claim.job, claim.token)


def _count_failure(
    held: QuerySet[CompactionJob], row: CompactionJob, now_ms: int, reason: str, pauses: bool = True
) -> JobState:
    """Let a job wait for another attempt, or set it aside. ``held`` finds the row if it is still as it was read."""
    failures = row.failures + 1
    state = JobState.ASIDE if failures >= MAX_FAILURES else JobState.WAITING
    pause_ms = _ASIDE_MS if state is JobState.ASIDE else failures * _PAUSE_MS if pauses else 0
    held.update(state=state, failures=failures, until_ms=now_ms + pause_ms, reason=reason)
    return state
