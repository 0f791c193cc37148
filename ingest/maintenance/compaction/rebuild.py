"""Plans the jobs that rebuild stale roll-ups from their blocks.

A roll-up weights gauge profiles using only the timestamps in its own block. The weights are wrong if another block,
such as an out-of-order block, has profiles between those timestamps. Such overlapping blocks are therefore compacted
into one block. A block is also rewritten if its roll-up has only estimated weights. A roll-up is left
unchanged if retention has already deleted its block.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from ingest.maintenance.compaction.plan import (
    LARGE_BYTES,
    MAX_SOURCES,
    WINDOW_NS,
    CompactionCandidate,
    PlanLimits,
    PlannedJob,
)

#: Maximum rebuilds planned at a time per tenant, so that an upgrade does not delay the compaction of new blocks.
MAX_REBUILDS: Final = 4


@dataclass(frozen=True, slots=True)
class RolledUpBlock:
    """A compacted block whose roll-up is stale."""

    block: CompactionCandidate
    is_outdated: bool  #: the roll-up has estimated weights, is damaged or was recovered from the bucket
    committed_ms: int  #: the same for all outputs of one job


def plan_rebuilds(
    stale: Iterable[RolledUpBlock], busy: Collection[str], now_ns: int, bounds: PlanLimits
) -> list[PlannedJob]:
    """Return rebuild jobs, starting with the oldest blocks because retention will delete them first.

    ``busy`` holds the blocks that are already in a job.
    """
    due = [sources for group in _overlapping(stale) for sources in _jobs_for(group, bounds)]
    due = [sources for sources in due if not _is_growing(sources, now_ns - bounds.settle_ns)]
    planned = []
    for sources in due[: min(MAX_REBUILDS, bounds.jobs)]:
        ulids = tuple(sorted(block.ulid for block in sources))
        if not any(ulid in busy for ulid in ulids):
            level = max(block.level for block in sources)
            start_ns = sources[0].min_time_ns // WINDOW_NS[level] * WINDOW_NS[level]
            planned.append(PlannedJob(level, start_ns, ulids, sum(block.size_bytes for block in sources)))
    return planned


def _is_growing(blocks: list[CompactionCandidate], settled_ns: int) -> bool:
    """Return whether these are large blocks of an hour that still gets more, each of which would repeat the rebuild."""
    is_open = max(block.max_time_ns for block in blocks) // WINDOW_NS[2] >= settled_ns // WINDOW_NS[2]
    return is_open and sum(block.size_bytes for block in blocks) >= LARGE_BYTES


def _overlapping(blocks: Iterable[RolledUpBlock]) -> Iterator[list[RolledUpBlock]]:
    """Yield the groups of blocks that overlap in time, oldest first."""
    group: list[RolledUpBlock] = []
    last_ns = 0
    for candidate in sorted(blocks, key=lambda candidate: (candidate.block.min_time_ns, candidate.block.ulid)):
        if group and candidate.block.min_time_ns > last_ns:
            yield group
            group = []
        last_ns = max(last_ns, candidate.block.max_time_ns) if group else candidate.block.max_time_ns
        group.append(candidate)
    if group:
        yield group


def _jobs_for(group: list[RolledUpBlock], bounds: PlanLimits) -> list[list[CompactionCandidate]]:
    """Split a group of overlapping blocks into jobs, and return the source blocks of each job.

    The whole group becomes one job if it fits within the job size limit and its blocks were not all committed together.
    In all other cases, each block with an outdated roll-up gets its own job.
    """
    blocks = [candidate.block for candidate in group]
    fits = len(blocks) <= MAX_SOURCES and sum(block.size_bytes for block in blocks) <= bounds.job_bytes
    if fits and len({candidate.committed_ms for candidate in group}) > 1:
        return [blocks]
    return [[candidate.block] for candidate in group if candidate.is_outdated]
