"""Tools that inspect profiles: top functions, a function's callers and callees, and its source lines."""

from typing import Annotated, Literal

from msgspec import Meta

from ingest.api.mcp.arguments import (
    Caller,
    FunctionArguments,
    ProfileArguments,
    ToolError,
    about,
    amount,
    complete,
    explore_link,
    function_named,
    selection_of,
)
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.profiles.flamegraph.flamegraph import top_functions as table_of
from ingest.profiles.stacks.callers import callers_and_callees
from ingest.profiles.stacks.function_lines import lines_of_function
from ingest.profiles.stacks.projection import function_names
from ingest.querier.types import Selection
from ingest.wiring import processes
from phlareweb.common.text.units import counted

#: Maximum number of source lines per function. A response has room for fewer lines than this.
_MAX_LINES = 1000


class TopFunctions(ProfileArguments):
    """The arguments of ``top_functions``."""

    sort: Annotated[
        Literal["self", "total"],
        Meta(description="`self`: time in the function itself. `total`: including its callees."),
    ] = "self"
    contains: Annotated[str, Meta(description="Only functions with this text in their name, such as a package.")] = ""


def top_functions(caller: Caller, args: TopFunctions) -> TextBuilder:
    """Return the table of functions."""
    selection = selection_of(caller, args)
    merged = processes.get_querier().merge_by_name(selection, None)
    profile = complete(merged)
    whole = int(profile.node_self.sum())
    rows = [row for row in table_of(profile) if args.contains.lower() in row[0].lower()]
    if args.sort == "total":
        rows.sort(key=lambda row: (-row[2], row[0]))
    report = TextBuilder(explore_link(caller, selection, view="table", q=args.contains))
    report.add(_headline(selection, whole, merged.profiles), f"{counted(len(rows), 'function')}: self, total, name")
    report.add(*(f"{part(own, whole)} {part(total, whole)}  {one_line(name)}" for name, own, total in rows))
    return report


def function_neighbors(caller: Caller, args: FunctionArguments) -> TextBuilder:
    """Return the callers and callees of a function."""
    selection = selection_of(caller, args)
    merged = processes.get_querier().merge_by_name(selection, None)
    profile = complete(merged)
    function = function_named([name for name, _, _ in table_of(profile)], args.function)
    found, whole = callers_and_callees(profile, function), int(profile.node_self.sum())
    assert found is not None
    report = TextBuilder(explore_link(caller, selection, fn=function))
    report.add(
        _headline(selection, whole, merged.profiles),
        f"{one_line(function)}: self {part(found.own, whole).strip()}, total {part(found.total, whole).strip()} of all",
        f"Its most expensive stack, from the root: {' > '.join(map(one_line, found.path[-12:]))}",
        "Called by (as a share of this function's total):",
    )
    report.add(*(f"{part(value, found.total)}  {one_line(name) or '(the root)'}" for name, value in found.callers[:10]))
    report.add("Calls (as a share of this function's total):", f"{part(found.own, found.total)}  (itself)")
    report.add(*(f"{part(value, found.total)}  {one_line(name)}" for name, value in found.callees))
    return report


def function_lines(caller: Caller, args: FunctionArguments) -> TextBuilder:
    """Return the source lines at which a function spends its time."""
    selection = selection_of(caller, args)
    merged = processes.get_querier().merge_by_location(selection)
    profile = complete(merged)
    function = function_named(set(function_names(profile.symbols)), args.function)
    found = lines_of_function(profile, function, _MAX_LINES)
    if not any(row.line for row in found.lines):
        raise ToolError(f"The profiler of this service recorded no line numbers for {one_line(function)}.")
    total, rows = found.total_value, sorted(found.lines, key=lambda row: (-row.total_value, row.file, row.line))
    report = TextBuilder(explore_link(caller, selection, fn=function))
    report.add(
        _headline(selection, found.whole, merged.profiles),
        f"{one_line(function)}: total {part(total, found.whole).strip()} of all. Columns: self share of that "
        "total, share including callees, file and line",
    )
    report.add(
        *(
            f"{part(row.self_value, total)} {part(row.total_value, total)}  {one_line(row.file)}:{row.line}"
            for row in rows
        )
    )
    return report


def part(value: int, whole: int) -> str:
    """Format a share as a right-aligned percentage."""
    return f"{100 * value / whole if whole else 0:5.1f}%"


def _headline(selection: Selection, whole: int, profiles: int) -> str:
    return f"{about(selection)}: {amount(selection, whole, profiles)}"
