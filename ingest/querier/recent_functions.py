"""Computes a function's values for the most recent hours.

The values are read from raw profiles, because the roll-ups for an hour are written only some hours later.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.function_lines import lines_of_function
from ingest.promql.series import Labels, QueryError
from ingest.querier.history import HistoryLine, HistoryPoint, HistoryQuery, Span
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole

#: The step length, which gives about twenty profiles per process. Fewer profiles give unreliable values for a function.
STEP_MS: Final = 5 * 60_000
#: Maximum number of queries. Each step of each series costs one query.
_MAX_QUERIES: Final = 300


def recent_lines(querier: Querier, query: HistoryQuery, spans: Iterable[Span]) -> list[HistoryLine]:
    """Return the time series that contain the function.

    A step gets a point only if its end is within both the query's range and one of ``spans``. Raises QueryError,
    QueryRejectedError and UnavailableError.
    """
    first_ms = (query.start_ms // STEP_MS + 1) * STEP_MS
    within = list(spans)
    ends_ms = [
        end_ms
        for end_ms in range(first_ms, query.end_ms + 1, STEP_MS)
        if any(span.from_ms < end_ms <= span.until_ms for span in within)
    ]
    if not ends_ms:
        return []
    # The timeline averages a gauge over the time that any series covers, so the series add up correctly when one
    # release replaces another. The merged profiles only determine the function's share of each point.
    every = Selection(query.tenants, query.matchers, query.profile_type, ends_ms[0], ends_ms[-1], over_duration=True)
    timelines = whole(querier.select_series(every, STEP_MS, query.group_by, None, average=False))
    _check(len(timelines))
    if len(ends_ms) > 1:  # first drop the services that lack the function, which is most of them
        whole_range = ends_ms[0] - STEP_MS, ends_ms[-1]
        timelines = tuple(
            timeline for timeline in timelines if _sums(querier, query, timeline.labels, *whole_range).total_value
        )
        _check(len(timelines) * len(ends_ms))
    lines = []
    for line in timelines:
        points = [
            _scaled(_sums(querier, query, line.labels, end_ms - STEP_MS, end_ms), value)
            for end_ms, value in zip(line.timestamps_ms, line.values, strict=True)
            if end_ms in ends_ms
        ]
        if any(point.total_value for point in points):
            lines.append(HistoryLine(line.labels, points))
    return lines


def _check(queries: int) -> None:
    if queries > _MAX_QUERIES:
        raise QueryError("the query covers too many services and releases; select fewer, or a shorter range")


def _sums(querier: Querier, query: HistoryQuery, labels: Labels, after_ms: int, end_ms: int) -> HistoryPoint:
    """Return the function's self and total values in ``after_ms < time <= end_ms``.

    ``labels`` identifies the time series to read.
    """
    function, values = query.function or "", dict(labels)
    matchers = (*query.matchers, *(Matcher(name, "=", values.get(name, "")) for name in query.group_by))
    choice = SampleFilter(function=function)
    result = querier.merge_by_location(
        Selection(query.tenants, matchers, query.profile_type, after_ms + 1, end_ms, choice, over_duration=True)
    )
    found = lines_of_function(whole(result), function, 0)
    return HistoryPoint(after_ms, found.self_value, found.total_value, found.whole, result.profiles)


def _scaled(point: HistoryPoint, whole_value: float) -> HistoryPoint:
    """Rescale a point to a different profile total. The function's share of the total stays the same."""
    factor = whole_value / max(1, point.whole)
    self_value, total_value = round(point.self_value * factor), round(point.total_value * factor)
    return replace(point, self_value=self_value, total_value=total_value, whole=round(whole_value))
