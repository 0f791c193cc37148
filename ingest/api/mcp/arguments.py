"""Common part of the tools: their arguments, and the profiles that a service, a range and a type select.

Arguments are read as kindly as those of the REST routes, and more: whoever asks here learned of selectors and profile
types a moment ago. What cannot be read is refused with what to write instead.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from difflib import get_close_matches
from typing import Annotated, Final, TypeVar
from urllib.parse import urlencode

import msgspec
from msgspec import Meta

from ingest.api.mcp.text import CUT, DEFAULT_BYTES, LEAST_BYTES, MOST_BYTES, shown
from ingest.api.sources import check_complete
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType, parse_profile_type
from ingest.profiles.labels.selector import Matcher, parse_selector, selector_text
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryResult, Selection
from ingest.text.units import counted, no_time, parse_time_ns, quantity
from ingest.wiring import processes

T = TypeVar("T")

#: Similar names that a refusal lists.
_SIMILAR: Final = 8
#: ``version=1.4.0`` as people write it, without quotes.
_BARE: Final = re.compile(r"([\w.]+)\s*(=~|!~|!=|=)\s*([^\s\",{}][^\",{}]*)")


class ToolArguments(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The arguments of every tool."""

    max_bytes: Annotated[
        int,
        Meta(description=f"Response limit in bytes, {LEAST_BYTES} to {MOST_BYTES}. Raise it if lines were left out."),
    ] = DEFAULT_BYTES


class RangeArguments(ToolArguments):
    """Arguments of a tool that looks at a range of time."""

    start: Annotated[
        str,
        Meta(description="Start of the range: `now-1h`, `2h ago`, `2026-01-31T08:00` (UTC) or Unix time."),
    ] = msgspec.field(default="now-1h", name="from")
    until: Annotated[str, Meta(description="End of the range, written like `from`.")] = "now"


class ProfileArguments(RangeArguments, kw_only=True):
    """Arguments of a tool that looks at the profiles of a service."""

    service: Annotated[
        str,
        Meta(
            description="Name of the service as list_services gives it, optionally with labels to narrow it down: "
            '`checkout` or `checkout{version="1.5.0", region="eu-west"}`.'
        ),
    ]
    profile_type: Annotated[
        str, Meta(description="What is measured, as list_services names it. Default: CPU time if there is any.")
    ] = ""


class FunctionArguments(ProfileArguments, kw_only=True):
    """Arguments of a tool that looks at one function."""

    function: Annotated[str, Meta(description="Name of the function as other tools print it, or a unique part of it.")]


class ToolError(Exception):
    """Ends a tool with a sentence that says what to do."""


@dataclass(frozen=True, slots=True)
class Caller:
    """Sender and time of a question."""

    tenants: tuple[str, ...]
    names_tenant: bool  #: whether links have to say whose data they show
    origin: str  #: address of the site, without a slash at its end
    now_ns: int

    def link(self, page: str, **parameters: object) -> str:
        """Return the address of a page."""
        given = {name.rstrip("_"): value for name, value in parameters.items() if value not in ("", None)}
        if self.names_tenant:
            given["tenant"] = "|".join(self.tenants)
        return f"{self.origin}/{page}" + (f"?{urlencode(given)}" if given else "")


def complete(answer: QueryResult[T]) -> T:
    """Return the value of an answer. Raises UnavailableError if a part of it is missing."""
    check_complete(answer.sources)
    return answer.value


def range_ms(start: str, until: str, now_ns: int) -> tuple[int, int]:
    """Return both ends of a range in Unix milliseconds."""
    ends = []
    for text in (start, until):
        timestamp_ns = parse_time_ns(text, now_ns)
        if timestamp_ns is None:
            raise ToolError(no_time(text))
        ends.append(max(1, timestamp_ns // 1_000_000))
    if ends[0] >= ends[1]:
        raise ToolError(f"The range is empty: it begins at {start} and ends at {until}.")
    return ends[0], ends[1]


def matchers_of(text: str) -> tuple[Matcher, ...]:
    """Return the conditions that a service's name, a selector or both in one stand for."""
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


def selection_of(caller: Caller, question: ProfileArguments) -> Selection:
    """Return the profiles that a question is about. Raises ToolError when there are none, with what there is."""
    return typed(untyped(caller, question), question.profile_type)


def untyped(caller: Caller, question: ProfileArguments) -> Selection:
    """Return the profiles of every type that a question is about; there may be none."""
    start_ms, end_ms = range_ms(question.start, question.until, caller.now_ns)
    return Selection(caller.tenants, matchers_of(question.service), None, start_ms, end_ms)


def typed(selection: Selection, wanted: str) -> Selection:
    """Return a selection with its profile type: the one that is wanted, or what most people look for first."""
    ids = complete(processes.get_querier().label_values(selection, LABEL_PROFILE_TYPE))
    types = [one for one in map(parse_profile_type, ids) if isinstance(one, ProfileType)]
    if not types:
        raise ToolError(_nothing_there(selection))
    fitting = [one for one in types if wanted.strip().lower() in one.id.lower()]
    if not fitting:
        raise ToolError(f"It has no profile type {wanted[:100]!r}. It has: {', '.join(map(short_type, types))}.")
    chosen = min(fitting, key=_less_asked_for)
    return Selection(selection.tenants, selection.matchers, chosen, selection.start_ms, selection.end_ms)


def short_type(one: ProfileType) -> str:
    """Return a profile type as answers name it, which :func:`typed` understands."""
    return shown(f"{one.name}:{one.sample_type}")


def about(selection: Selection) -> str:
    """Return the subject of an answer, on one line."""
    assert selection.profile_type is not None
    return (
        f"{shown(selector_text(selection.matchers))}, {short_type(selection.profile_type)}, "
        f"{span(selection.start_ms, selection.end_ms)}"
    )


def amount(selection: Selection, value: int, profiles: int) -> str:
    """Return the size of so many profiles, in words."""
    assert selection.profile_type is not None
    held = "in use on average, from" if selection.is_gauge else "in"
    return f"{quantity(value, selection.profile_type.sample_unit)} {held} {counted(profiles, 'profile')}"


def span(start_ms: int, end_ms: int) -> str:
    """Return a range as people read it; the day is said once."""
    start, end = moment(start_ms), moment(end_ms)
    return f"{start} to {end[11:] if start[:10] == end[:10] else end} UTC"


def moment(time_ms: int) -> str:
    """Return a time to the minute, in UTC."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M")


def explore_link(caller: Caller, selection: Selection, **more: object) -> str:
    """Return the link to the explore page with the same profiles."""
    assert selection.profile_type is not None
    selector = selector_text(selection.matchers)
    ends = {"from_": selection.start_ms, "until": selection.end_ms}
    return caller.link("explore", query=selector, type=selection.profile_type.id, **ends, **more)


def function_named(names: Collection[str], asked: str) -> str:
    """Return the one name that is meant. Raises ToolError with similar ones."""
    if asked in names:
        return asked
    start, _, end = asked.partition(CUT)
    cut = [name for name in names if CUT in asked and name.startswith(start) and name.endswith(end)]
    found = cut or [name for name in names if asked.lower() in name.lower()]
    if len(found) == 1:
        return found[0]
    if found:
        raise ToolError(f"Several functions have {shown(asked)} in their name: {_listed(found)}. Name one of them.")
    similar = get_close_matches(asked, names, _SIMILAR, cutoff=0.5)
    hint = f"Similar names: {_listed(similar)}." if similar else "top_functions lists the functions."
    raise ToolError(f"No function {shown(asked)} is in these profiles. {hint}")


def _listed(names: Iterable[str]) -> str:
    shortest = sorted(names, key=lambda name: (len(name), name))
    return ", ".join(map(shown, shortest[:_SIMILAR])) + (", …" if len(shortest) > _SIMILAR else "")


def _nothing_there(selection: Selection) -> str:
    """Return why a selection is empty, as far as a look at the services of its range tells."""
    between = span(selection.start_ms, selection.end_ms)
    everything = Selection(selection.tenants, (), None, selection.start_ms, selection.end_ms)
    services = complete(processes.get_querier().label_values(everything, LABEL_SERVICE_NAME))
    said = f"No profile matches {shown(selector_text(selection.matchers))} from {between}."
    if not services:
        return f"{said} Nothing at all is stored of this range. Call why_no_data."
    return f"{said} Services with data there: {_listed(services)}. For a service that should be there call why_no_data."


def _less_asked_for(one: ProfileType) -> tuple[bool, bool, bool, str]:
    """Sort profile types: CPU time, other time, memory in use, the rest."""
    is_time = one.sample_unit == "nanoseconds"
    return not (is_time and one.sample_type == "cpu"), not is_time, one.sample_type != "inuse_space", one.id
