"""Arguments shared by the MCP tools, and their conversion into a selection.

Parsing is more lenient than in the REST API, because callers may not know the syntax of selectors and profile types.
Errors suggest what to write instead.
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from difflib import get_close_matches
from typing import Annotated, Final
from urllib.parse import urlencode

import msgspec
from msgspec import Meta

from ingest.api.mcp.text import CUT, DEFAULT_BYTES, MAX_BYTES, MIN_BYTES, one_line
from ingest.api.sources import check_complete
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import Matcher, parse_selector, selector_text
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryResult, Selection, included_range
from ingest.wiring import processes
from phlareweb.common.profiles.call_types import COUNT_NAMES, MAIN_COUNTS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted, no_time, parse_time_ns, quantity

#: Maximum number of names suggested in an error.
_SIMILAR: Final = 8
#: Matches a label matcher with an unquoted value, such as ``version=1.4.0``.
_BARE: Final = re.compile(r"([\w.]+)\s*(=~|!~|!=|=)\s*([^\s\",{}][^\",{}]*)")


class ToolArguments(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The arguments of every tool."""

    max_bytes: Annotated[
        int,
        Meta(
            description=(
                f"Maximum size of the response in bytes, from {MIN_BYTES} to {MAX_BYTES}. Raise it if lines were "
                "left out."
            )
        ),
    ] = DEFAULT_BYTES


class RangeArguments(ToolArguments):
    """Arguments of a tool that queries a time range."""

    start: Annotated[
        str,
        Meta(description="Start of the range: `now-1h`, `2h ago`, `2026-01-31T08:00` (UTC) or Unix time."),
    ] = msgspec.field(default="now-1h", name="from")
    until: Annotated[str, Meta(description="End of the range, in the same formats as `from`.")] = "now"


class ProfileArguments(RangeArguments, kw_only=True):
    """Arguments of a tool that queries the profiles of a service."""

    service: Annotated[
        str,
        Meta(
            description="Name of the service from list_services, optionally with labels to narrow it down: "
            '`checkout` or `checkout{version="1.5.0", region="eu-west"}`.'
        ),
    ]
    profile_type: Annotated[
        str,
        Meta(
            description=(
                "Profile type (what is measured), as returned by list_services. Default: CPU time, if the "
                "service has that type."
            )
        ),
    ] = ""


class FunctionArguments(ProfileArguments, kw_only=True):
    """Arguments of a tool that inspects one function."""

    function: Annotated[
        str,
        Meta(description="Name of the function as other tools print it, or a part that matches only one function."),
    ]


class ToolError(Exception):
    """Aborts a tool call. The message is returned to the caller and should suggest a fix."""


@dataclass(frozen=True, slots=True)
class Caller:
    """The context of a tool call: its tenants, the site URL and the current time."""

    tenants: tuple[str, ...]
    names_tenant: bool  #: whether links must include the tenant
    origin: str  #: base URL of the site, without a trailing slash
    now_ns: int

    def link(self, page: str, **parameters: object) -> str:
        """Return the absolute URL of a page. Empty parameters are omitted."""
        given = {name.rstrip("_"): value for name, value in parameters.items() if value not in ("", None)}
        if self.names_tenant:
            given["tenant"] = "|".join(self.tenants)
        return f"{self.origin}/{page}" + (f"?{urlencode(given)}" if given else "")


def complete[T](result: QueryResult[T]) -> T:
    """Return the value of a query result. Raises UnavailableError if the result is partial."""
    check_complete(result.sources)
    return result.value


def range_ms(start: str, until: str, now_ns: int) -> tuple[int, int]:
    """Return the first and the last Unix millisecond of a range."""
    ends = []
    for text in (start, until):
        timestamp_ns = parse_time_ns(text, now_ns)
        if timestamp_ns is None:
            raise ToolError(no_time(text))
        ends.append(max(1, timestamp_ns // 1_000_000))
    if ends[0] >= ends[1]:
        raise ToolError(f"The range is empty: it begins at {start} and ends at {until}.")
    return included_range(*ends)


def matchers_of(text: str) -> tuple[Matcher, ...]:
    """Parse a service name, a selector, or both (``name{...}``) into matchers."""
    name, brace, rest = text.strip().partition("{")
    if not brace and re.search(r"[=~]", name):
        name, brace, rest = "", "{", f"{name}}}"
    if '"' not in rest:
        rest = _BARE.sub(lambda match: f'{match[1]}{match[2]}"{match[3].strip()}"', rest)
    labels = parse_selector("{" + rest) if brace else ()
    if isinstance(labels, Rejection):
        raise ToolError(f'{labels.message} Write a service such as checkout{{version="1.5.0"}}.')
    service = (Matcher(LABEL_SERVICE_NAME, "=", name.strip()),) if name.strip() else ()
    return (*service, *labels)


def selection_of(caller: Caller, args: ProfileArguments) -> Selection:
    """Return the selection for a tool's arguments.

    If no profile matches, raise a ToolError that lists the available data.
    """
    return typed_selection(untyped_selection(caller, args), args.profile_type)


def untyped_selection(caller: Caller, args: ProfileArguments) -> Selection:
    """Return the selection for a tool's arguments, without a profile type. The selection may match no profiles."""
    start_ms, end_ms = range_ms(args.start, args.until, caller.now_ns)
    return Selection(caller.tenants, matchers_of(args.service), None, start_ms, end_ms)


def typed_selection(selection: Selection, wanted: str) -> Selection:
    """Return the selection with a profile type added.

    The type is chosen among the stored profile types whose id contains the text ``wanted``. If several types match,
    :func:`_type_priority` decides.
    """
    ids = complete(processes.get_querier().label_values(selection, LABEL_PROFILE_TYPE))
    types = [profile_type for profile_type in map(parse_profile_type, ids) if isinstance(profile_type, ProfileType)]
    if not types:
        raise ToolError(_nothing_there(selection))
    fitting = [profile_type for profile_type in types if wanted.strip().lower() in profile_type.id.lower()]
    if not fitting:
        raise ToolError(
            f"The service has no profile type {wanted[:100]!r}. Available types: {', '.join(map(short_type, types))}."
        )
    chosen = min(fitting, key=_type_priority)
    return Selection(selection.tenants, selection.matchers, chosen, selection.start_ms, selection.end_ms)


def short_type(profile_type: ProfileType) -> str:
    """Return the short name of a profile type for tool output. :func:`typed_selection` accepts that name."""
    return one_line(f"{profile_type.name}:{profile_type.sample_type}")


def about(selection: Selection) -> str:
    """Describe a selection in one line."""
    assert selection.profile_type is not None
    return (
        f"{one_line(selector_text(selection.matchers))}, {short_type(selection.profile_type)}, "
        f"{span(selection.start_ms, selection.until_ms)}"
    )


def amount(selection: Selection, value: int, profiles: int) -> str:
    """Format a value with its unit and the number of profiles that it came from."""
    assert selection.profile_type is not None
    held = "in use on average, from" if selection.is_gauge else "in"
    return f"{quantity(value, selection.profile_type.sample_unit)} {held} {counted(profiles, 'profile')}"


def span(start_ms: int, end_ms: int) -> str:
    """Format a time range. The end date is omitted if it equals the start date."""
    start, end = format_time(start_ms), format_time(end_ms)
    return f"{start} to {end[11:] if start[:10] == end[:10] else end} UTC"


def format_time(time_ms: int) -> str:
    """Format a timestamp in UTC, to the minute."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M")


def explore_link(caller: Caller, selection: Selection, **more: object) -> str:
    """Return the link to the explore page with the same profiles."""
    assert selection.profile_type is not None
    selector = selector_text(selection.matchers)
    ends = {"from_": selection.start_ms, "until": selection.until_ms}
    return caller.link("explore", query=selector, type=selection.profile_type.id, **ends, **more)


def function_named(names: Collection[str], wanted: str) -> str:
    """Resolve a full, truncated or partial function name.

    Raises a ToolError with suggestions if no function matches, or if several do.
    """
    if wanted in names:
        return wanted
    start, _, end = wanted.partition(CUT)
    cut = [name for name in names if CUT in wanted and name.startswith(start) and name.endswith(end)]
    found = cut or [name for name in names if wanted.lower() in name.lower()]
    if len(found) == 1:
        return found[0]
    if found:
        raise ToolError(
            f"Several functions have {one_line(wanted)} in their name: {_format_names(found)}. Use the full name."
        )
    similar = get_close_matches(wanted, names, _SIMILAR, cutoff=0.5)
    hint = f"Similar names: {_format_names(similar)}." if similar else "top_functions lists the functions."
    raise ToolError(f"No function {one_line(wanted)} is in these profiles. {hint}")


def _format_names(names: Iterable[str]) -> str:
    shortest = sorted(names, key=lambda name: (len(name), name))
    return ", ".join(map(one_line, shortest[:_SIMILAR])) + (", …" if len(shortest) > _SIMILAR else "")


def _nothing_there(selection: Selection) -> str:
    """Return the error message for an empty selection, listing the services that have data in its range."""
    between = span(selection.start_ms, selection.until_ms)
    everything = Selection(selection.tenants, (), None, selection.start_ms, selection.end_ms)
    services = complete(processes.get_querier().label_values(everything, LABEL_SERVICE_NAME))
    message = f"No profile matches {one_line(selector_text(selection.matchers))} from {between}."
    if not services:
        return f"{message} No service has data in this range. Call why_no_data."
    names = _format_names(services)
    return f"{message} Services with data in this range: {names}. If a service is missing, call why_no_data."


def _type_priority(profile_type: ProfileType) -> tuple[bool | str, ...]:
    """Return the sort key of a profile type.

    The order is CPU time, other kinds of time, memory in use, all other types, and finally call counts.
    """
    is_time = profile_type.sample_unit == "nanoseconds" and profile_type.name not in COUNT_NAMES
    is_cpu, is_in_use = is_time and profile_type.sample_type == "cpu", profile_type.sample_type == "inuse_space"
    return (
        not is_cpu,
        not is_time,
        not is_in_use,
        profile_type.name in COUNT_NAMES,
        profile_type not in MAIN_COUNTS,
        profile_type.id,
    )
