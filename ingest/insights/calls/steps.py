"""Reads totals in steps that suit the range, and finds the part of a range that has profiles."""

import re
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import replace
from itertools import compress
from typing import Final

import numpy as np

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

#: Longer ranges are read in steps of whole UTC hours, which roll-ups can serve.
LONG_RANGE_MS: Final = 12 * MS_PER_HOUR
#: The usual interval between the profiles of a process.
PROFILE_MS: Final = 15 * MS_PER_SECOND
#: An estimated period can be off by an upload interval. Below this length, rates use the profiles' own durations.
SHORT_PERIOD_MS: Final = 15 * MS_PER_MINUTE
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


def of_types(sel: Selection, types: Sequence[ProfileType]) -> Selection:
    """Return a selection of several profile types."""
    any_type = Matcher(LABEL_PROFILE_TYPE, "=~", "|".join(re.escape(profile_type.id) for profile_type in types))
    return replace(sel, matchers=(*sel.matchers, any_type), profile_type=None)


def totals_by_type(
    querier: Querier,
    sel: Selection,
    kinds: Sequence[ProfileType],
    step_ms: int,
    group_by: Sequence[str],
    by_leaf: bool = False,
) -> QueryResult[list[Totals]]:
    """Like :meth:`Querier.totals`, for each of ``kinds``. One query is cheaper, and sees each upload for all types."""
    log = QueryLog()
    sel = of_types(sel, kinds)
    every = log.value(querier.totals(sel, step_ms, (LABEL_PROFILE_TYPE, *group_by), by_leaf))
    return log.result(split_by_label(every, LABEL_PROFILE_TYPE, [kind.id for kind in kinds]))


def split_by_label(totals: Totals, name: str, values: Sequence[str]) -> list[Totals]:
    """Return the totals for each value of a label, without that label. Every group must have the label."""
    places = [bisect_left(labels, (name,)) for labels in totals.groups]
    group_values = np.array([labels[at][1] for labels, at in zip(totals.groups, places, strict=True)], object)
    others = [labels[:at] + labels[at + 1 :] for labels, at in zip(totals.groups, places, strict=True)]
    parts = []
    for value in values:
        is_own = group_values == value
        groups, rows = list(compress(others, is_own.tolist())), is_own[totals.group]
        group = (np.cumsum(is_own) - 1)[totals.group[rows]]
        parts.append(Totals(groups, totals.leaves, group, totals.step[rows], totals.leaf[rows], totals.total[rows]))
    return parts


def aligned_totals(
    querier: Querier, sel: Selection, kinds: Sequence[ProfileType], step_ms: int, group_by: Sequence[str]
) -> QueryResult[list[Totals]]:
    """Like :func:`totals_by_type`, but steps are counted from :func:`origin_ms`."""
    second_ms = origin_ms(sel.start_ms, sel.end_ms, step_ms) + step_ms
    if second_ms == sel.start_ms + step_ms:
        return totals_by_type(querier, sel, kinds, step_ms, group_by)
    log, parts = QueryLog(), (replace(sel, end_ms=second_ms - 1), replace(sel, start_ms=second_ms))
    pairs = zip(*(log.value(totals_by_type(querier, part, kinds, step_ms, group_by)) for part in parts), strict=True)
    return log.result([Totals.together([first, replace(rest, step=rest.step + 1)]) for first, rest in pairs])


def with_profiles(querier: Querier, sel: Selection) -> QueryResult[Selection]:
    """Narrow a selection to the time from the start of its first profile to the end of its last, if it has any."""
    assert sel.profile_type is not None
    log, (start_ms, end_ms) = QueryLog(), querier.bounds(sel)
    kinds, hours = [sel.profile_type], (start_ms, end_ms)
    sel = replace(sel, start_ms=start_ms, end_ms=end_ms)

    def filled(start_ms: int, end_ms: int) -> tuple[int, int]:
        step_ms = max(1, (end_ms - start_ms) // _SEARCH_STEPS)
        from_ms = start_ms + max(0, hours[0] - start_ms) // step_ms * step_ms
        totals = log.value(querier.totals(replace(sel, start_ms=from_ms, end_ms=min(end_ms, hours[1])), step_ms, ()))
        if not (starts := (from_ms + np.unique(totals.step) * step_ms).tolist()):
            return start_ms, end_ms
        # The last profile lasts about as long as the mean interval between profiles.
        lasts_ms = min(MS_PER_MINUTE, (starts[-1] - starts[0]) // (len(starts) - 1)) if starts[1:] else PROFILE_MS
        first_ms, last_ms = starts[0], min(end_ms, starts[-1] + max(step_ms, lasts_ms) - 1)
        is_coarse = step_ms > MS_PER_SECOND and 4 * (last_ms - first_ms) <= end_ms - start_ms
        return filled(first_ms, last_ms) if is_coarse else (first_ms, last_ms)

    def is_filled(from_ms: int) -> bool:
        hour = replace(sel, start_ms=from_ms, end_ms=from_ms + MS_PER_HOUR)
        return len(log.value(querier.totals(hour, MS_PER_HOUR + 1, ())).step) > 0

    # A service that ran at both ends of a long range needs no search through all its hours.
    if end_ms - start_ms >= LONG_RANGE_MS and not (is_filled(start_ms) and is_filled(end_ms - MS_PER_HOUR)):
        [totals] = log.value(aligned_totals(querier, sel, kinds, MS_PER_HOUR, ()))
        if not len(totals.step):
            return log.result(sel)
        starts = origin_ms(start_ms, end_ms, MS_PER_HOUR) + totals.step * MS_PER_HOUR
        hours = max(start_ms, int(starts.min())), min(end_ms, int(starts.max()) + MS_PER_HOUR - 1)
    if hours[1] - hours[0] >= LONG_RANGE_MS:
        start_ms, end_ms = filled(hours[0], hours[0] + MS_PER_HOUR)[0], filled(hours[1] - MS_PER_HOUR, hours[1])[1]
    else:
        start_ms, end_ms = filled(start_ms, end_ms)
    return log.result(replace(sel, start_ms=start_ms, end_ms=end_ms))
