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
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from ingest.time_units import NS_PER_DAY, NS_PER_HOUR

#: Window length by level.
WINDOW_NS: Mapping[int, int] = {2: NS_PER_HOUR, 3: NS_PER_DAY}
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


def plan_jobs(
    blocks: Iterable[CompactionCandidate], busy: Collection[str], now_ns: int, bounds: PlanLimits
) -> list[PlannedJob]:
    """Return jobs with disjoint sources, smallest first. ``busy`` holds the ULIDs of blocks that are
    already in a job.
    """
    every = [block for block in blocks if 0 <= block.max_time_ns - block.min_time_ns <= MAX_SPAN_NS]
    known = [block for block in every if block.max_time_ns - block.min_time_ns <= NS_PER_DAY]
    taken = set(busy)
    planned: list[PlannedJob] = []
    days = _old_days(known, now_ns, bounds)
    for start_ns, sources in days.items():
        ulids = tuple(sorted(block.ulid for block in sources))
        if len(planned) < bounds.jobs and taken.isdisjoint(ulids) and not _may_share_rows(sources, every, taken):
            taken.update(ulids)
            planned.append(PlannedJob(3, start_ns, ulids, _size(sources)))
    # Reserve the blocks of days that could not be planned, either because a neighbouring day's job uses one of the
    # blocks or because the plan is full.
    taken.update(block.ulid for sources in days.values() for block in sources)
    newest_ns = max((block.min_time_ns for block in known), default=0)
    for level, length_ns in WINDOW_NS.items():
        windows = _by_window(known, length_ns)
        for start_ns in sorted(windows, reverse=True):  # recent windows are queried most
            inside = windows[start_ns]
            if len(planned) < bounds.jobs and taken.isdisjoint(_at_work(inside, level)):
                is_over = now_ns - (start_ns + length_ns) >= bounds.settle_ns + (HOURS_STAY_NS if level == 3 else 0)
                most_bytes = min(bounds.job_bytes, HOURS_BYTES) if level == 3 else bounds.job_bytes
                is_passed = start_ns + length_ns <= newest_ns
                sources = _sources(inside, level, is_over, is_passed, most_bytes)
                if sources and not _may_share_rows(sources, every, taken):
                    ulids = tuple(sorted(block.ulid for block in sources))
                    taken.update(ulids)
                    planned.append(PlannedJob(level, start_ns, ulids, _size(sources)))
    wide = _wide([block for block in every if block.ulid not in taken], bounds.job_bytes)
    if wide and len(planned) < bounds.jobs and not _may_share_rows(wide, every, taken):
        level = 3 if now_ns - max(block.max_time_ns for block in wide) >= NS_PER_DAY + HOURS_STAY_NS else 2
        start_ns = wide[0].min_time_ns // WINDOW_NS[level] * WINDOW_NS[level]
        planned.append(PlannedJob(level, start_ns, tuple(sorted(block.ulid for block in wide)), _size(wide)))
    return sorted(planned, key=lambda job: job.size_bytes)


def plan_rewrites(blocks: Iterable[CompactionCandidate], bounds: PlanLimits) -> list[PlannedJob]:
    """Return jobs that rewrite these blocks at their current level to remove deleted profiles.

    Level-1 blocks, which may span several windows, are rewritten as daily blocks.
    """
    windows: dict[tuple[int, int], list[CompactionCandidate]] = {}
    for block in blocks:
        level = block.level if block.level in WINDOW_NS else max(WINDOW_NS)
        start_ns = block.min_time_ns // WINDOW_NS[level] * WINDOW_NS[level]
        inside = windows.setdefault((level, start_ns), [])
        if not inside or (len(inside) < MAX_SOURCES and _size(inside) + block.size_bytes <= bounds.job_bytes):
            inside.append(block)
    planned = [
        PlannedJob(level, start_ns, tuple(sorted(block.ulid for block in inside)), _size(inside), is_rewrite=True)
        for (level, start_ns), inside in windows.items()
    ]
    return sorted(planned, key=lambda job: job.size_bytes)[: bounds.jobs]


def _old_days(
    blocks: Iterable[CompactionCandidate], now_ns: int, bounds: PlanLimits
) -> dict[int, list[CompactionCandidate]]:
    """Find the days that skip the hourly level, and return the source blocks for each day's daily block.

    The result is keyed by the start of the day, with the latest day first.
    """
    most_bytes = min(bounds.job_bytes, HOURS_BYTES)
    found = {}
    for start_ns, inside in sorted(_by_window(blocks, NS_PER_DAY).items(), reverse=True):
        fresh = [block for block in inside if block.level == 1]
        sources = [block for block in inside if block.level < 3]
        size_bytes = _size(sources)
        if not fresh or size_bytes > most_bytes or len(sources) > MAX_SOURCES:
            continue
        end_ns = (max(block.max_time_ns for block in fresh) // NS_PER_DAY + 1) * NS_PER_DAY
        if now_ns - end_ns >= bounds.settle_ns + HOURS_STAY_NS and len(_by_window(fresh, NS_PER_HOUR)) >= MANY_HOURS:
            found[start_ns] = sources + _joining([one for one in inside if one.level == 3], size_bytes, most_bytes)
    return found


def _wide(blocks: Iterable[CompactionCandidate], job_bytes: int) -> list[CompactionCandidate]:
    """Return the oldest blocks that span more than a day, as many as fit into one job."""
    chosen: list[CompactionCandidate] = []
    for block in sorted(blocks, key=lambda block: (block.min_time_ns, block.ulid)):  # replicas sort together
        if block.max_time_ns - block.min_time_ns <= NS_PER_DAY or _size([*chosen, block]) > job_bytes:
            continue
        if not chosen or (len(chosen) < MAX_SOURCES and block.max_time_ns - chosen[0].min_time_ns <= MAX_SPAN_NS):
            chosen.append(block)
    return chosen


def _by_window(blocks: Iterable[CompactionCandidate], length_ns: int) -> dict[int, list[CompactionCandidate]]:
    windows: dict[int, list[CompactionCandidate]] = {}
    for block in blocks:
        for number in range(block.min_time_ns // length_ns, block.max_time_ns // length_ns + 1):
            windows.setdefault(number * length_ns, []).append(block)
    return windows


def _may_share_rows(
    sources: Sequence[CompactionCandidate], blocks: Iterable[CompactionCandidate], taken: Collection[str]
) -> bool:
    """Return whether a level-1 source overlaps in time with a level-1 block that is in a job."""
    uploads = [block for block in sources if block.level == 1]
    if not uploads:
        return False
    first_ns, last_ns = min(one.min_time_ns for one in uploads), max(one.max_time_ns for one in uploads)
    return any(
        one.level == 1 and one.ulid in taken and one.min_time_ns <= last_ns and one.max_time_ns >= first_ns
        for one in blocks
    )


def _at_work(inside: Iterable[CompactionCandidate], level: int) -> set[str]:
    """Return the blocks that a job for the given compaction level could use as source blocks."""
    return {block.ulid for block in inside if block.level in (level - 1, level)}


def _sources(
    inside: Sequence[CompactionCandidate], level: int, is_over: bool, is_passed: bool, job_bytes: int
) -> list[CompactionCandidate]:
    """Return the blocks of a window to compact now, or an empty list if no job is due.

    A window ``is_passed`` if a block starts after it, so that few more blocks are expected.
    """
    fresh = [block for block in inside if block.level == level - 1]
    # A day is complete only once all its hours have been compacted.
    is_complete = is_over and not any(block.level < level - 1 for block in inside)
    is_crowded = len(fresh) >= MANY or (len(fresh) >= SEVERAL and _size(fresh) >= 2 * LARGE_BYTES)
    is_crowded |= is_passed and _size(fresh) >= LARGE_BYTES // 2
    if not fresh or not (is_complete or (level == 2 and is_crowded)):
        return []
    chosen: list[CompactionCandidate] = []
    size_bytes = 0
    fitting = [block for block in fresh if block.size_bytes <= job_bytes]
    for block in sorted(fitting, key=lambda block: (block.min_time_ns, block.ulid)):  # replicas sort together
        if size_bytes + block.size_bytes > job_bytes or len(chosen) == MAX_SOURCES:
            break
        chosen.append(block)
        size_bytes += block.size_bytes
    if not chosen:
        return []
    done = [block for block in inside if block.level == level]
    if level == 2:
        done, slices = _by_size(done)
        chosen += _joining(done, size_bytes, job_bytes)
        jobs = {block.committed_ms for block in slices}
        are_due = _size(chosen + slices) >= SLICES_BYTES or (is_passed and len(jobs) > 1)
        if are_due and _size(chosen + slices) <= job_bytes and len(chosen + slices) <= MAX_SOURCES:
            chosen += slices
    else:
        chosen += _joining(done, size_bytes, job_bytes)
    is_worth_it = len(chosen) > 1 or chosen[0].level == 1
    return chosen if is_worth_it else []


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


def _size(blocks: Iterable[CompactionCandidate]) -> int:
    return sum(block.size_bytes for block in blocks)


def turn_ns(now_ns: int, place: int, size_bytes: int) -> int:
    """Return a job's scheduling priority, expressed as a timestamp. Lower values run first.

    ``place`` is the job's position in its tenant's plan. Each position adds a minute to the timestamp, so that the jobs
    of different tenants alternate. Each MiB of input adds a second, so that small jobs run first but cannot delay a
    large job forever.
    """
    return now_ns + place * 60 * 10**9 + size_bytes * 10**9 // (1 << 20)
