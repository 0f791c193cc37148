"""The ``function_history`` tool: how a function's cost changed over time."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Annotated, Final, NamedTuple

from msgspec import Meta

from ingest.api.mcp.arguments import (
    Caller,
    FunctionArguments,
    ToolError,
    about,
    complete,
    explore_link,
    format_time,
    function_named,
    span,
    typed_selection,
    untyped_selection,
)
from ingest.api.mcp.functions import part
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.reasons import Rejection
from ingest.querier.history import HistoryQuery
from ingest.querier.types import QueryRejectedError, Selection
from ingest.wiring import processes
from phlareweb.common.time_units import MS_PER_HOUR

#: Longest range that is read from raw profiles. Longer ranges use hourly roll-ups.
_FROM_PROFILES_MS: Final = 24 * MS_PER_HOUR
_PROFILE_STEPS: Final = 12
#: Maximum number of points read from roll-ups.
_POINTS: Final = 60
#: The default profile type for long ranges. The profiles of such a range may have been deleted, in which case the
#: available types cannot be listed.
_CPU: Final = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
#: Smallest change that is pointed out, in percentage points.
_MIN_CHANGE: Final = 1.0


class FunctionHistory(FunctionArguments):
    """The arguments of ``function_history``."""

    start: Annotated[
        str,
        Meta(
            description=(
                "Start of the range, such as `now-6h` or `now-30d`. Ranges of up to a day are read from raw "
                "profiles and include the newest data. Longer ranges are read from hourly roll-ups, which "
                "reach back a year but lack the last few hours."
            )
        ),
    ] = "now-6h"


class Point(NamedTuple):
    """Values of a function in one step."""

    start_ms: int
    own: int
    total: int
    whole: int


def function_history(caller: Caller, args: FunctionHistory) -> TextBuilder:
    """Return a function's share of the total over time, and the time at which that share changed most."""
    selection = untyped_selection(caller, args)
    notes: list[str] = []
    if selection.end_ms - selection.start_ms <= _FROM_PROFILES_MS:
        selection = typed_selection(selection, args.profile_type)
        function, points = _from_profiles(selection, args.function)
    else:
        function, selection = args.function, _typed_rollup_selection(selection, args.profile_type)
        points, notes = _from_rollups(selection, function)
    report = TextBuilder(explore_link(caller, selection, fn=function))
    report.add(f"{one_line(function)} in {about(selection)}")
    if not any(point.total for point in points):
        report.add("The function was not found in this range. Give its full name, as top_functions prints it.", *notes)
        return report
    report.add(_largest_change(points), *notes, "Start of the step (UTC), self, total:")
    report.add(
        *(
            f"{format_time(point.start_ms)} {part(point.own, point.whole)} {part(point.total, point.whole)}"
            for point in points
        )
    )
    return report


def _typed_rollup_selection(selection: Selection, wanted: str) -> Selection:
    """Return the selection with a profile type added, even if the selected range has only roll-ups.

    Roll-ups remain after their profiles have been deleted or have left the queryable range. In that case the stored
    profile types cannot be looked up, so ``wanted`` must be a complete profile type id.
    """
    try:
        return typed_selection(selection, wanted)
    except ToolError, QueryRejectedError:
        whole = parse_profile_type(wanted or _CPU)
        if isinstance(whole, Rejection):
            raise
        return replace(selection, profile_type=whole)


def _from_profiles(selection: Selection, wanted: str) -> tuple[str, list[Point]]:
    """Resolve the function name. Return the full name and the function's values in time steps of equal length.

    Steps without profiles are omitted.
    """
    step_ms = max(1, -(-(selection.until_ms - selection.start_ms) // _PROFILE_STEPS))
    tables: list[tuple[int, int, dict[str, tuple[int, int]]]] = []
    for start_ms in range(selection.start_ms, selection.until_ms, step_ms):
        end_ms = min(start_ms + step_ms, selection.until_ms) - 1
        merged = processes.get_querier().merge_by_name(replace(selection, start_ms=start_ms, end_ms=end_ms), None)
        profile = complete(merged)
        if merged.profiles:
            table = {name: (own, total) for name, own, total in top_functions(profile)}
            tables.append((start_ms, int(profile.node_self.sum()), table))
    function = function_named({name for _, _, table in tables for name in table}, wanted)
    return function, [Point(start, *table.get(function, (0, 0)), whole) for start, whole, table in tables]


def _from_rollups(selection: Selection, function: str) -> tuple[list[Point], list[str]]:
    """Return a function's values from the hourly roll-ups, and notes on missing or double-counted hours."""
    assert selection.profile_type is not None
    length_ms = selection.until_ms - selection.start_ms
    step_ms = -(-length_ms // _POINTS // MS_PER_HOUR) * MS_PER_HOUR
    found = processes.get_history().of(
        HistoryQuery(
            selection.tenants,
            function,
            selection.matchers,
            selection.profile_type,
            selection.start_ms,
            selection.end_ms,
            max(step_ms, MS_PER_HOUR),
        )
    )
    points = [
        Point(point.timestamp_ms, point.self_value, point.total_value, point.whole)
        for line in found.lines
        for point in line.points
    ]
    notes = (
        (
            "Roll-ups may lack profiles for: {}. To see that period, query it with a range of a day or less.",
            found.missing,
        ),
        ("Totals may be too high for: {}. Percentages are still valid.", found.repeated),
    )
    return points, [
        text.format("; ".join(span(interval.from_ms, interval.until_ms) for interval in spans[:5]))
        for text, spans in notes
        if spans
    ]


def _largest_change(points: Sequence[Point]) -> str:
    """Return the step at which the share of a function changed most."""
    shares = [100 * point.total / point.whole if point.whole else 0.0 for point in points]
    changes = [after - before for before, after in pairwise(shares)]
    at = max(range(len(changes)), key=lambda number: abs(changes[number]), default=None)
    if at is None or abs(changes[at]) < _MIN_CHANGE:
        return f"Its share including callees stays between {min(shares):.1f}% and {max(shares):.1f}%."
    when = format_time(points[at + 1].start_ms)
    return f"Largest change including callees: {shares[at]:.1f}% to {shares[at + 1]:.1f}% at {when}."
