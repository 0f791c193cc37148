"""Chooses the blocks of a tenant to merge together. Pure: the time is a parameter.

Time is cut at UTC windows, an hour for level 2 and a day for level 3. A job takes whole blocks that touch one window;
what it makes is cut at the windows again, so a part for a neighbouring window is merged there by a later job.

A job begins with what is *fresh* in its window, the blocks of the level below. It is due when the window is over, an
hour also when many blocks wait. Whoever asks for an hour of a day's block reads the rows of the whole day, so hours are
merged when they are a few days old, and only into small blocks.

A day that is that old when its profiles come, as those of an import do, skips the hours if it is small enough for one
block: each of them would repeat the names and stacks of the day, only to be merged again at once.

Blocks that are at the window's level already join only if the others of the job hold at least as many bytes together.
So each rewrite of a profile goes into a job of at least twice the size: a late profile costs a small job, never a whole
day, and a profile is written some log2(day / late block) times at most. As each job uses up fresh blocks and makes
none, planning ends.

A window waits while one of its blocks is in a job. So does a job whose level-1 blocks overlap those of another job in
time: they may be replicas, and the second job must see the output of the first to drop its duplicates.

Blocks that span more than a day, as those of late profiles can, belong to no window and get a job of their own:
otherwise their replicas of compacted profiles would count twice once retention leaves only roll-ups. Beyond
``MAX_SPAN_NS`` they would fall into too many small blocks, and stay as they are.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from ingest.time_units import NS_PER_DAY, NS_PER_HOUR

#: Length of the windows of a level.
WINDOW_NS: Mapping[int, int] = {2: NS_PER_HOUR, 3: NS_PER_DAY}
#: So many fresh blocks are merged before their hour is over.
MANY = 20
#: How long hours stay by themselves after the end of their day: most questions are about the last days.
HOURS_STAY_NS = 2 * NS_PER_DAY
#: Most bytes of the hours that are merged into one block: what a question about one of them reads in vain is bounded.
HOURS_BYTES = 128 << 20
#: Fresh blocks of an old day skip the hours once they touch so many of them. Those of a running ingester touch two.
MANY_HOURS = 3
#: Longest time that a block may span to be compacted.
MAX_SPAN_NS = 62 * NS_PER_DAY
#: Most blocks of one job: each is a few open files and a few names in a statement.
MAX_SOURCES = 200


class JobState(StrEnum):
    """State of a job. The words are kept in the database; a job that is done has no row any more."""

    WAITING = "waiting"
    SENT = "sent"  #: a message with its id is on the way to a worker
    RUNNING = "running"
    ASIDE = "set aside"  #: failed too often; its sources stay as they are


@dataclass(frozen=True, slots=True)
class CompactionCandidate:
    """A block that queries see. Times are Unix nanoseconds, ``max_time_ns`` is inclusive."""

    ulid: str
    level: int
    min_time_ns: int
    max_time_ns: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class PlannedJob:
    """Blocks to be replaced by blocks of ``level``."""

    level: int
    window_start_ns: int
    sources: tuple[str, ...]
    size_bytes: int  #: of all sources
    is_rewrite: bool = False  #: for the sake of deletions alone


@dataclass(frozen=True, slots=True)
class PlanLimits:
    """Limits of a plan."""

    settle_ns: int  #: from the end of a window until its profiles are in the bucket
    job_bytes: int  #: most bytes of the sources of one job
    jobs: int  #: most jobs of one plan


def plan_jobs(
    blocks: Iterable[CompactionCandidate], busy: Collection[str], now_ns: int, bounds: PlanLimits
) -> list[PlannedJob]:
    """Return jobs that share no block, small ones first. ``busy`` are the ULIDs of blocks that are in a job already."""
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
    # Those that did not get their turn wait for it: a neighbouring day has one of them, or the plan is full.
    taken.update(block.ulid for sources in days.values() for block in sources)
    for level, length_ns in WINDOW_NS.items():
        windows = _by_window(known, length_ns)
        for start_ns in sorted(windows, reverse=True):  # recent ones are read most
            inside = windows[start_ns]
            if len(planned) < bounds.jobs and taken.isdisjoint(_at_work(inside, level)):
                is_over = now_ns - (start_ns + length_ns) >= bounds.settle_ns + (HOURS_STAY_NS if level == 3 else 0)
                most_bytes = min(bounds.job_bytes, HOURS_BYTES) if level == 3 else bounds.job_bytes
                sources = _sources(inside, level, is_over, most_bytes)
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
    """Return jobs that put new blocks in the place of these, for what was deleted of them. Each stays at its level.

    What is left of one that spans several windows, as some of ingesters do, becomes days.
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
    """Return the sources of the days that skip the hours, by their start, the latest first."""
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
    """Return the oldest blocks that span more than a day, as far as they fit into one job."""
    chosen: list[CompactionCandidate] = []
    for block in sorted(blocks, key=lambda block: (block.min_time_ns, block.ulid)):  # replicas lie side by side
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
    """Return the blocks that a job of ``level`` could take."""
    return {block.ulid for block in inside if block.level in (level - 1, level)}


def _sources(
    inside: Sequence[CompactionCandidate], level: int, is_over: bool, job_bytes: int
) -> list[CompactionCandidate]:
    """Return the blocks of a window to merge now; none if no job is due."""
    fresh = [block for block in inside if block.level == level - 1]
    # A day whose hours are not all merged yet is not over.
    is_complete = is_over and not any(block.level < level - 1 for block in inside)
    if not fresh or not (is_complete or (level == 2 and len(fresh) >= MANY)):
        return []
    chosen: list[CompactionCandidate] = []
    size_bytes = 0
    fitting = [block for block in fresh if block.size_bytes <= job_bytes]
    for block in sorted(fitting, key=lambda block: (block.min_time_ns, block.ulid)):  # replicas lie side by side
        if size_bytes + block.size_bytes > job_bytes or len(chosen) == MAX_SOURCES:
            break
        chosen.append(block)
        size_bytes += block.size_bytes
    if not chosen:
        return []
    chosen += _joining([block for block in inside if block.level == level], size_bytes, job_bytes)
    is_worth_it = len(chosen) > 1 or chosen[0].level == 1
    return chosen if is_worth_it else []


def _joining(done: Iterable[CompactionCandidate], size_bytes: int, job_bytes: int) -> list[CompactionCandidate]:
    """Return the smallest of ``done`` as far as none is larger than all that is merged with it."""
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
    """Return when a job has its turn, as a time to order by: those with a smaller one go first.

    ``place``: how many jobs of the same tenant are before it in its plan. Each puts it back by a minute, so that
    tenants alternate, and each MiB by a second, so that small jobs overtake large ones, but not for ever.
    """
    return now_ns + place * 60 * 10**9 + size_bytes * 10**9 // (1 << 20)
