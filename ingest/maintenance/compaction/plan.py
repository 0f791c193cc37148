"""Chooses which of a tenant's blocks to compact together. Pure functions: the current time is a parameter.

Time is divided into UTC windows: hours for level 2 and days for level 3. A job takes whole blocks that overlap one
window. The job's output is split at window boundaries, and a later job compacts any output that falls into a
neighbouring window.

A job starts with the *fresh* blocks of its window, which are the blocks one level below the window's level. The job is
due when the window has ended. An hourly job is also due when many blocks are waiting. A query for one hour of a daily
block reads the rows of the whole day. So hours are compacted into days only when they are a few days old, and only if
the resulting block is small.

Imported profiles may already be a few days old when they arrive. A day of such profiles skips the hourly level if it
fits into one block. Otherwise each hourly block would repeat the day's symbols and stacks, only to be compacted again
immediately.

A block that is already at the window's level joins a job only if the job's other blocks together are at least as large.
The job size therefore at least doubles each time that a profile is rewritten. As a result, an out-of-order profile
causes a small job rather than a rewrite of the whole day. A profile is rewritten at most about log2(size of the day /
size of the late block) times. Planning terminates because each job consumes fresh blocks and produces no fresh blocks
for its own level.

A busy hour would be rewritten too often by that rule. Its jobs leave *slices* instead: a few minutes of all services
each. A query for one service pays for every slice, so a few slices at a time are merged once more. The output is too
large for one block and is split by service, so each service is then in one block instead of several.

No job is planned for a window while one of the window's blocks is in another job. A job also waits if its level-1
blocks overlap in time with another job's level-1 blocks. These blocks may be replicas, and the second job needs the
output of the first job to drop the duplicates.

Out-of-order blocks can span more than a day. Such blocks belong to no window and get their own job. Without that job,
they could retain replicas of profiles that are already compacted. Those profiles would be counted twice after the
blocks have expired and only their roll-ups remain. Blocks that span more than ``MAX_SPAN_NS`` are not compacted,
because they would be split into too many small blocks.

Overlapping blocks with gauges are compacted together whatever their sizes, because gauge weights depend on neighbouring
profiles.

A busy hour is merged in steps. Each step adds about a tenth to a fleet's CPU time. Merging after every job would keep a
service in the fewest blocks, but rewrite each profile several more times. A query's time therefore grows with the size
of the fleet until its hours have settled.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

#: The levels of a block that an ingester has written, and of the compacted blocks of an hour and of a day.
_UPLOADED, _HOURLY, _DAILY = 1, 2, 3
#: Window length by level.
WINDOW_NS: Mapping[int, int] = {_HOURLY: NS_PER_HOUR, _DAILY: NS_PER_DAY}
#: An hour with this many fresh blocks is compacted before it ends.
MANY = 20
#: So is an hour with a third as many, if they fill a large block. Every query of a fleet reads each of them.
SEVERAL = MANY // 3
#: An hourly block of this size is a *slice*, unless its job wrote at least half of ``SLICES_BYTES``.
LARGE_BYTES = 24 << 20
#: Slices join a job once they and the job's other sources have this size, or once their hour has passed.
SLICES_BYTES = 160 << 20
#: How long hourly blocks are left alone after their day ends, because most queries cover the last few days.
HOURS_STAY_NS = 2 * NS_PER_DAY
#: Maximum input for a daily block. This bounds the wasted reads of a query for a single hour.
HOURS_BYTES = 128 << 20
#: An old day skips the hourly level if its fresh blocks overlap this many hours. The blocks of a normally running
#: ingester overlap only two hours.
MANY_HOURS = 3
#: Blocks with a longer time span are not compacted.
MAX_SPAN_NS = 62 * NS_PER_DAY
#: Maximum blocks per job. Each needs a few open files and a few SQL parameters.
MAX_SOURCES = 200


class JobState(StrEnum):
    """State of a job. The values are stored in the database. The row of a finished job is deleted."""

    WAITING = "waiting"
    SENT = "sent"  #: its id has been queued for a worker
    RUNNING = "running"
    ASIDE = "set aside"  #: failed too often; its sources are left unchanged


@dataclass(frozen=True, slots=True)
class CompactionCandidate:
    """A block that is visible to queries. Times are Unix nanoseconds, and ``max_time_ns`` is inclusive."""

    ulid: str
    level: int
    min_time_ns: int
    max_time_ns: int
    size_bytes: int
    committed_ms: int = 0  #: the same for all outputs of one job

    @property
    def span_ns(self) -> int:
        return self.max_time_ns - self.min_time_ns


@dataclass(frozen=True, slots=True)
class PlannedJob:
    """A job that replaces its source blocks with blocks of the compaction level ``level``."""

    level: int
    window_start_ns: int
    sources: tuple[str, ...]
    size_bytes: int  #: total size of the sources
    is_rewrite: bool = False  #: planned only to apply deletions


@dataclass(frozen=True, slots=True)
class PlanLimits:
    """Limits for compaction planning."""

    settle_ns: int  #: time after the end of a window until all its profiles are in the bucket
    job_bytes: int  #: maximum total size of a job's sources
    jobs: int  #: maximum jobs per plan

    @property
    def day_bytes(self) -> int:
        """The maximum total size of the sources of a daily block."""
        return min(self.job_bytes, HOURS_BYTES)


class _Plan:
    """The jobs chosen so far, and the blocks that no further job may use."""

    def __init__(self, blocks: Sequence[CompactionCandidate], busy: Collection[str], max_jobs: int) -> None:
        self.jobs: list[PlannedJob] = []
        self._uploads = _of_level(blocks, _UPLOADED)
        self._reserved = set(busy)
        self._max_jobs = max_jobs

    def are_free(self, blocks: Iterable[CompactionCandidate]) -> bool:
        return self._reserved.isdisjoint(block.ulid for block in blocks)

    def reserve(self, blocks: Iterable[CompactionCandidate]) -> None:
        self._reserved.update(block.ulid for block in blocks)

    def offer(self, level: int, start_ns: int, sources: Sequence[CompactionCandidate]) -> None:
        """Add a job, unless it has no sources, the plan is full, or it must wait for another job."""
        if not sources or len(self.jobs) >= self._max_jobs:
            return
        if self.are_free(sources) and self.are_free(self._possible_replicas(sources)):
            self.reserve(sources)
            self.jobs.append(PlannedJob(level, start_ns, _ulids(sources), _size(sources)))

    def _possible_replicas(self, sources: Sequence[CompactionCandidate]) -> list[CompactionCandidate]:
        """Return the level-1 blocks that overlap the level-1 sources in time."""
        uploads = _of_level(sources, _UPLOADED)
        if not uploads:
            return []
        first_ns = min(block.min_time_ns for block in uploads)
        last_ns = max(block.max_time_ns for block in uploads)
        return [block for block in self._uploads if block.min_time_ns <= last_ns and block.max_time_ns >= first_ns]


def plan_jobs(
    blocks: Iterable[CompactionCandidate], busy: Collection[str], now_ns: int, bounds: PlanLimits
) -> list[PlannedJob]:
    """Return jobs with disjoint sources, smallest first. ``busy`` has the ULIDs of the blocks that are in a job."""
    candidates = [block for block in blocks if 0 <= block.span_ns <= MAX_SPAN_NS]
    narrow = [block for block in candidates if block.span_ns <= NS_PER_DAY]
    wide = [block for block in candidates if block.span_ns > NS_PER_DAY]
    plan = _Plan(candidates, busy, bounds.jobs)
    _plan_imported_days(plan, narrow, now_ns, bounds)
    _plan_hours(plan, narrow, now_ns, bounds)
    _plan_days(plan, narrow, now_ns, bounds)
    _plan_wide_blocks(plan, wide, now_ns, bounds)
    return sorted(plan.jobs, key=lambda job: job.size_bytes)


def plan_rewrites(blocks: Iterable[CompactionCandidate], bounds: PlanLimits) -> list[PlannedJob]:
    """Return jobs that rewrite these blocks at their current level to remove deleted profiles.

    Level-1 blocks, which may span several windows, are rewritten as daily blocks.
    """
    windows: dict[tuple[int, int], list[CompactionCandidate]] = {}
    for block in blocks:
        level = block.level if block.level in WINDOW_NS else _DAILY
        sources = windows.setdefault((level, _window_start_ns(block.min_time_ns, level)), [])
        if not sources or _fits([*sources, block], bounds.job_bytes):
            sources.append(block)
    planned = [
        PlannedJob(level, start_ns, _ulids(sources), _size(sources), is_rewrite=True)
        for (level, start_ns), sources in windows.items()
    ]
    return sorted(planned, key=lambda job: job.size_bytes)[: bounds.jobs]


def _plan_imported_days(plan: _Plan, blocks: Sequence[CompactionCandidate], now_ns: int, bounds: PlanLimits) -> None:
    """Plan the days that skip the hourly level."""
    needed: list[CompactionCandidate] = []
    for start_ns, inside in _windows(blocks, _DAILY):
        sources = _of_level(inside, _UPLOADED, _HOURLY)
        if _fits(sources, bounds.day_bytes) and _are_imported(_of_level(inside, _UPLOADED), now_ns, bounds):
            sources += _joining(_of_level(inside, _DAILY), _size(sources), bounds.day_bytes)
            plan.offer(_DAILY, start_ns, sources)
            needed += sources
    plan.reserve(needed)  # a day that has to wait must not be compacted into hours meanwhile


def _are_imported(uploads: Sequence[CompactionCandidate], now_ns: int, bounds: PlanLimits) -> bool:
    """Return whether level-1 blocks cover many hours, all of which are old enough for a daily block."""
    if len(_windows(uploads, _HOURLY)) < MANY_HOURS:
        return False
    last_ns = max(block.max_time_ns for block in uploads)
    return _is_day_due(_window_start_ns(last_ns, _DAILY), now_ns, bounds)


def _plan_hours(plan: _Plan, blocks: Sequence[CompactionCandidate], now_ns: int, bounds: PlanLimits) -> None:
    newest_ns = max((block.min_time_ns for block in blocks), default=0)
    for start_ns, inside in _windows(blocks, _HOURLY):
        fresh, compacted = _of_level(inside, _UPLOADED), _of_level(inside, _HOURLY)
        end_ns = start_ns + NS_PER_HOUR
        is_complete = now_ns - end_ns >= bounds.settle_ns
        is_passed = end_ns <= newest_ns  # a block starts after the hour, so few more are expected
        is_due = is_complete or _is_crowded(fresh, is_passed)
        if is_due and plan.are_free(fresh + compacted):
            plan.offer(_HOURLY, start_ns, _sources_of_hour(fresh, compacted, is_passed, bounds.job_bytes))


def _is_crowded(fresh: Sequence[CompactionCandidate], is_passed: bool) -> bool:
    """Return whether an hour has so much uncompacted data that queries should not wait until it is complete."""
    are_many = len(fresh) >= MANY
    fill_large_block = len(fresh) >= SEVERAL and _size(fresh) >= 2 * LARGE_BYTES
    are_large_remainder = is_passed and _size(fresh) >= LARGE_BYTES // 2
    return are_many or fill_large_block or are_large_remainder


def _sources_of_hour(
    fresh: Sequence[CompactionCandidate], compacted: Sequence[CompactionCandidate], is_passed: bool, job_bytes: int
) -> list[CompactionCandidate]:
    sources = _oldest_that_fit(fresh, job_bytes)
    if not sources:
        return []
    small, slices = _by_size(compacted)
    sources += _joining(small, _size(sources), job_bytes)
    with_slices = sources + slices
    has_several_slices = len({block.committed_ms for block in slices}) > 1
    are_slices_due = _size(with_slices) >= SLICES_BYTES or (is_passed and has_several_slices)
    if are_slices_due and _fits(with_slices, job_bytes):
        return with_slices
    return sources


def _plan_days(plan: _Plan, blocks: Sequence[CompactionCandidate], now_ns: int, bounds: PlanLimits) -> None:
    for start_ns, inside in _windows(blocks, _DAILY):
        are_hours_compacted = not _of_level(inside, _UPLOADED)
        if are_hours_compacted and _is_day_due(start_ns, now_ns, bounds) and plan.are_free(inside):
            plan.offer(_DAILY, start_ns, _sources_of_day(inside, bounds.day_bytes))


def _is_day_due(start_ns: int, now_ns: int, bounds: PlanLimits) -> bool:
    return now_ns - (start_ns + NS_PER_DAY) >= bounds.settle_ns + HOURS_STAY_NS


def _sources_of_day(inside: Sequence[CompactionCandidate], job_bytes: int) -> list[CompactionCandidate]:
    sources = _oldest_that_fit(_of_level(inside, _HOURLY), job_bytes)
    if not sources:
        return []
    sources += _joining(_of_level(inside, _DAILY), _size(sources), job_bytes)
    if len(sources) == 1:  # the job would only copy it
        return []
    return sources


def _plan_wide_blocks(plan: _Plan, wide: Sequence[CompactionCandidate], now_ns: int, bounds: PlanLimits) -> None:
    """Plan one job for the oldest blocks that span more than a day."""
    sources: list[CompactionCandidate] = []
    for block in _oldest_first(wide):
        extended = [*sources, block]
        span_ns = block.max_time_ns - extended[0].min_time_ns
        if plan.are_free([block]) and _fits(extended, bounds.job_bytes) and span_ns <= MAX_SPAN_NS:
            sources = extended
    if not sources:
        return
    age_ns = now_ns - max(block.max_time_ns for block in sources)
    level = _DAILY if age_ns >= NS_PER_DAY + HOURS_STAY_NS else _HOURLY
    plan.offer(level, _window_start_ns(sources[0].min_time_ns, level), sources)


def _windows(blocks: Iterable[CompactionCandidate], level: int) -> list[tuple[int, list[CompactionCandidate]]]:
    """Return each window's start and the blocks that overlap it. The latest is first, because it is queried most."""
    windows: dict[int, list[CompactionCandidate]] = {}
    for block in blocks:
        for start_ns in range(_window_start_ns(block.min_time_ns, level), block.max_time_ns + 1, WINDOW_NS[level]):
            windows.setdefault(start_ns, []).append(block)
    return sorted(windows.items(), reverse=True)


def _window_start_ns(time_ns: int, level: int) -> int:
    return time_ns - time_ns % WINDOW_NS[level]


def _oldest_first(blocks: Iterable[CompactionCandidate]) -> list[CompactionCandidate]:
    """Replicas are adjacent in this order, so they usually get into the same job."""
    return sorted(blocks, key=lambda block: (block.min_time_ns, block.ulid))


def _oldest_that_fit(blocks: Iterable[CompactionCandidate], job_bytes: int) -> list[CompactionCandidate]:
    """Return the oldest blocks, up to the limits of one job. A block that alone is too large is skipped."""
    chosen: list[CompactionCandidate] = []
    for block in _oldest_first(blocks):
        if block.size_bytes > job_bytes:
            continue
        if not _fits([*chosen, block], job_bytes):
            break
        chosen.append(block)
    return chosen


def _by_size(hourly: Sequence[CompactionCandidate]) -> tuple[list[CompactionCandidate], list[CompactionCandidate]]:
    """Return the small blocks of an hour, and the blocks of its slices. The outputs of larger jobs are omitted."""
    job_bytes: Counter[int] = Counter()
    for block in hourly:
        job_bytes[block.committed_ms] += block.size_bytes
    unmerged = [block for block in hourly if job_bytes[block.committed_ms] < SLICES_BYTES // 2]
    small = [block for block in unmerged if block.size_bytes < LARGE_BYTES]
    return small, [block for block in unmerged if block.size_bytes >= LARGE_BYTES]


def _joining(done: Iterable[CompactionCandidate], size_bytes: int, job_bytes: int) -> list[CompactionCandidate]:
    """Choose which already compacted blocks to add to a job whose sources total ``size_bytes``.

    Blocks are added from smallest to largest. The largest added block must not be larger than all other blocks of the
    job together.
    """
    ordered = sorted(done, key=lambda block: (block.size_bytes, block.ulid))
    most = 0
    for count, block in enumerate(ordered, start=1):
        if size_bytes + block.size_bytes > job_bytes or count > MAX_SOURCES:
            break
        if block.size_bytes <= size_bytes:
            most = count
        size_bytes += block.size_bytes
    return ordered[:most]


def _fits(sources: Sequence[CompactionCandidate], job_bytes: int) -> bool:
    return len(sources) <= MAX_SOURCES and _size(sources) <= job_bytes


def _of_level(blocks: Iterable[CompactionCandidate], *levels: int) -> list[CompactionCandidate]:
    return [block for block in blocks if block.level in levels]


def _ulids(blocks: Iterable[CompactionCandidate]) -> tuple[str, ...]:
    return tuple(sorted(block.ulid for block in blocks))


def _size(blocks: Iterable[CompactionCandidate]) -> int:
    return sum(block.size_bytes for block in blocks)


def turn_ns(now_ns: int, place: int, size_bytes: int) -> int:
    """Return a job's scheduling priority, expressed as a timestamp. Lower values run first.

    ``place`` is the job's position in its tenant's plan. Each position adds a minute to the timestamp, so that the jobs
    of different tenants alternate. Each MiB of input adds a second, so that small jobs run first but cannot delay a
    large job forever.
    """
    return now_ns + place * 60 * 10**9 + size_bytes * 10**9 // (1 << 20)
