"""Divides time ranges into steps, and finds the part of a range that has profiles."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection
from ingest.releases.queries import QueryLog
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

#: Longer ranges are read in steps of whole UTC hours, which roll-ups can serve.
LONG_RANGE_MS: Final = 12 * MS_PER_HOUR
#: The usual interval between the profiles of a process.
PROFILE_MS: Final = 15 * MS_PER_SECOND
#: Steps of the timeline that finds the first and last profile.
_SEARCH_STEPS: Final = 1000


def step_length_ms(sel: Selection, steps: int, least_ms: int) -> int:
    """Return the step that divides a range into about ``steps`` steps of at least ``least_ms``."""
    length_ms = sel.end_ms - sel.start_ms + 1
    unit_ms = MS_PER_HOUR if length_ms > LONG_RANGE_MS else 1
    return max(least_ms, -(-length_ms // (steps * unit_ms)) * unit_ms)


def origin_ms(start_ms: int, end_ms: int, step_ms: int) -> int:
    """Return the time from which steps are counted. Steps of whole hours end on the hour, so the first is cut short."""
    is_aligned = step_ms % MS_PER_HOUR == 0 and step_ms <= end_ms - start_ms
    return start_ms - start_ms % MS_PER_HOUR if is_aligned else start_ms


def aligned_totals(querier: Querier, sel: Selection, step_ms: int, group_by: Sequence[str]) -> QueryResult[Totals]:
    """Like :meth:`Querier.totals`, but steps are counted from :func:`origin_ms`."""
    second_ms = origin_ms(sel.start_ms, sel.end_ms, step_ms) + step_ms
    if second_ms == sel.start_ms + step_ms:
        return querier.totals(sel, step_ms, group_by)
    log = QueryLog()
    first = log.value(querier.totals(replace(sel, end_ms=second_ms - 1), step_ms, group_by))
    rest = log.value(querier.totals(replace(sel, start_ms=second_ms), step_ms, group_by))
    return log.result(Totals.together([first, replace(rest, step=rest.step + 1)]))


def with_profiles(querier: Querier, sel: Selection) -> QueryResult[Selection]:
    """Narrow a selection to the time from the start of its first profile to the end of its last, if it has any."""
    log = QueryLog()

    def filled(start_ms: int, end_ms: int) -> tuple[int, int]:
        length_ms = end_ms - start_ms + 1
        is_long = length_ms > LONG_RANGE_MS
        step_ms = MS_PER_HOUR if is_long else max(1, length_ms // _SEARCH_STEPS)
        totals = log.value(aligned_totals(querier, replace(sel, start_ms=start_ms, end_ms=end_ms), step_ms, ()))
        starts = (origin_ms(start_ms, end_ms, step_ms) + np.unique(totals.step) * step_ms).tolist()
        if not starts:
            return start_ms, end_ms
        # The last profile lasts about as long as the mean interval between profiles.
        lasts_ms = min(MS_PER_MINUTE, (starts[-1] - starts[0]) // (len(starts) - 1)) if starts[1:] else PROFILE_MS
        first_ms, last_ms = max(start_ms, starts[0]), min(end_ms, starts[-1] + max(step_ms, lasts_ms) - 1)
        if last_ms - first_ms >= LONG_RANGE_MS:
            return filled(first_ms, starts[0] + step_ms - 1)[0], filled(starts[-1], last_ms)[1]
        is_coarse = is_long or (step_ms > MS_PER_SECOND and 4 * (last_ms - first_ms) <= length_ms)
        return filled(first_ms, last_ms) if is_coarse else (first_ms, last_ms)

    start_ms, end_ms = filled(*querier.bounds(sel))
    return log.result(replace(sel, start_ms=start_ms, end_ms=end_ms))
