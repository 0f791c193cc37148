"""Reads the time that profiles cover, from their timestamps and durations."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import msgspec

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import Labels
from ingest.querier.over_time import MAX_MS, over_time
from ingest.querier.types import Selection
from ingest.query_executor.messages import IntegralReply, ReadOp, ReadRequest, TimeWeighting
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_MS

#: A profile that begins in the range is followed this far beyond the end of the range.
_BEYOND_MS: Final = 365 * MS_PER_DAY


def periods_request(sel: Selection, bounds: tuple[int, int], group_by: tuple[str, ...]) -> ReadRequest:
    """Build the request for the whole durations of the profiles that begin within ``bounds``."""
    # A single step, which begins with the range and ends a year after it, contains every such profile completely.
    step_end_ms = min(MAX_MS, bounds[1] + _BEYOND_MS)
    step_ms = step_end_ms - bounds[0] + 1
    request = over_time(sel, ReadOp.POINTS, (step_end_ms, step_end_ms), step_ms, group_by)
    # Without the current time, the newest profile is not prolonged until the next one is due.
    weighting = TimeWeighting(False, request.matchers, request.start_ns, (bounds[1] + 1) * NS_PER_MS)
    return msgspec.structs.replace(request, weighting=weighting)


def merge_periods(integrals: Sequence[IntegralReply]) -> dict[Labels, tuple[int, int]]:
    """Return each group's start and exclusive end in milliseconds, unless its last profile has no duration."""
    parts: dict[Labels, list[Coverage]] = defaultdict(list)
    for integral in integrals:
        parts[tuple(integral.labels)].append(Coverage.from_bytes(integral.coverage))
    covered = {labels: Coverage.union(several) for labels, several in parts.items()}
    # Sources delay a profile with a duration by 1 ms, see :func:`ingest.query_executor.time_weights.timed_rows`.
    return {
        labels: (int(coverage.start_ns[0]) // NS_PER_MS - 1, int(coverage.end_ns[-1]) // NS_PER_MS - 1)
        for labels, coverage in covered.items()
        if coverage.length_ns and coverage.end_ns[-1] - coverage.start_ns[-1] >= NS_PER_MS
    }
