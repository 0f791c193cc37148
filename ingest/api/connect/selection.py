"""Converts querier requests into a :class:`Selection`."""

import re
from collections.abc import Iterable
from typing import Any

from django.conf import settings

from ingest.api.rpc.errors import invalid, rejection_error
from ingest.api.rpc.method import RpcCall
from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import MAX_MATCHERS, Matcher, parse_selector
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.sample_filter import SampleFilter
from ingest.querier.types import Selection
from ingest.text.regex import RegexBudget
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.proto import types_pb2

#: Maximum number of profile, span or trace ids per request.
_MAX_IDS = 10_000

_PROFILE_ID = re.compile(r"[0-9a-f]{8}-(?:[0-9a-f]{4}-){3}[0-9a-f]{12}|[0-9a-f]{32}", re.ASCII | re.IGNORECASE)
_TRACE_ID = re.compile(r"[0-9a-f]{32}", re.ASCII | re.IGNORECASE)
_SPAN_ID = re.compile(r"[0-9a-f]{16}", re.ASCII | re.IGNORECASE)

#: Names of the request fields that filter samples. Each message type has only some of them.
_STACKS, _PROFILES, _TRACES, _SPANS = (
    "stack_trace_selector",
    "profile_id_selector",
    "trace_id_selector",
    "span_selector",
)


def selection_of(call: RpcCall, request: Any) -> Selection:
    """Return the selection of a Select request: profile type, label selector, time range, ids and stack filter."""
    if not request.label_selector.strip():
        raise invalid("label_selector is missing. Use {} to select everything.")
    matchers = all_of([request.label_selector])
    profile_type = _profile_type(request.profile_typeID)
    adds_up = settings.INGEST.pyroscope_sums
    return Selection(
        call.tenants, matchers, profile_type, request.start, request.end, _choice(request), adds_up=adds_up
    )


def all_of(selectors: Iterable[str]) -> tuple[Matcher, ...]:
    """Parse several selectors into one list of matchers, all of which must match."""
    matchers: list[Matcher] = []
    budget = RegexBudget()
    for text in selectors:
        parsed = parse_selector(text, budget)
        if isinstance(parsed, Rejection):
            raise rejection_error(parsed)
        matchers.extend(parsed)
        if len(matchers) > MAX_MATCHERS:
            message = f"the selectors have more than {MAX_MATCHERS} matchers together"
            raise rejection_error(Rejection(Reason.BAD_SELECTOR, message))
    return tuple(matchers)


def max_nodes(request: Any) -> int | None:
    """Return the request's node limit, or None if it is not set."""
    if not request.HasField("max_nodes"):
        return None
    if request.max_nodes < 0:
        raise invalid("max_nodes must not be negative.")
    return int(request.max_nodes)


def _choice(request: Any) -> SampleFilter:
    fields = request.DESCRIPTOR.fields_by_name
    profile_ids = _ids(request, _PROFILES, _PROFILE_ID, "a UUID") if _PROFILES in fields else ()
    traces = _ids(request, _TRACES, _TRACE_ID, "a trace id of 32 hex digits") if _TRACES in fields else ()
    spans = _ids(request, _SPANS, _SPAN_ID, "a span id of 16 hex digits") if _SPANS in fields else ()
    if traces and spans:
        raise invalid("trace_id_selector and span_selector cannot be used together.")
    if any(not any(identifier) for identifier in (*traces, *spans)):
        raise invalid("A trace id or span id must not be all zeros.")
    stacks = request.stack_trace_selector if _STACKS in fields else types_pb2.StackTraceSelector()
    return SampleFilter(
        profile_ids=profile_ids,
        spans=tuple(int.from_bytes(span_id, "big") for span_id in spans),
        traces=traces,
        call_site=tuple(location.name for location in stacks.call_site),
        keep_locations=stacks.go_pgo.keep_locations,
        aggregate_callees=stacks.go_pgo.aggregate_callees,
        frame_filter=_frame_filter(stacks.frame_filter),
    )


def _frame_filter(sent: types_pb2.StackFrameFilter) -> FrameFilter | None:
    if not sent.ListFields():
        return None
    try:
        return FrameFilter(
            tuple(sent.include_function_names),
            tuple(sent.exclude_function_names),
            tuple(sent.include_function_name_regexes),
            tuple(sent.exclude_function_name_regexes),
        )
    except ValueError as error:
        raise invalid(f"frame_filter: {error}.") from None


def _ids(request: Any, field: str, form: re.Pattern[str], named: str) -> tuple[bytes, ...]:
    """Validate the ids in a field, and return them sorted and deduplicated."""
    texts = getattr(request, field)
    if len(texts) > _MAX_IDS:
        raise invalid(f"{field} has {len(texts)} ids; at most {_MAX_IDS} are allowed.")
    for text in texts:
        if not form.fullmatch(text):
            raise invalid(f"{field}: {text[:64]!r} is not {named}.")
    return tuple(sorted({bytes.fromhex(text.replace("-", "")) for text in texts}))


def _profile_type(text: str) -> ProfileType:
    parsed = parse_profile_type(text)
    if isinstance(parsed, Rejection):
        raise rejection_error(parsed)
    return parsed
