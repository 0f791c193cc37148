"""Serializers for the parameters and responses of the REST API."""

import json
import re
from dataclasses import replace
from typing import Any

from rest_framework import serializers

from ingest.api.rest.fields import ChoiceField, CountField, DurationField, TimeField, WordsField, request_time_ns
from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import Matcher, parse_selector
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.sample_filter import Band, ExemplarKind, SampleFilter
from ingest.profiles.stacks.frame_options import FrameOptions, Origin, OriginKind
from ingest.profiles.tenant_limits.limit_table import MAX_COUNT
from ingest.querier.types import included_range
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import format_duration

_RANGE_HELP = "`now-1h30m`, `2h ago`, `2026-01-31T08:00` (UTC unless it has a zone), or Unix time in s, ms, µs or ns."

#: Target number of points when no step is given, and the candidate steps, which put axis labels on round times.
_DEFAULT_POINTS = 120
_ROUND_STEPS_MS = [seconds * 1000 for seconds in (15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21_600, 86_400)]


#: Maximum number of values in a repeated filter parameter, and maximum length of a function name.
_MAX_CHOSEN = 500
_MAX_NAME_LENGTH = 4096
_MAX_VALUE = 2**63 - 1
_ORIGIN = re.compile(rf"\A(?:{'|'.join(OriginKind)}):.", re.DOTALL)
_PROFILE_ID = re.compile(r"\A(?:[0-9a-f]{8}-(?:[0-9a-f]{4}-){3}[0-9a-f]{12}|[0-9a-f]{32})\Z", re.ASCII | re.IGNORECASE)
_SPAN_ID = re.compile(r"\A(?!0{16})[0-9a-f]{16}\Z", re.ASCII | re.IGNORECASE)
_TRACE_ID = re.compile(r"\A(?!0+\Z)(?:[0-9a-f]{16}){1,2}\Z", re.ASCII | re.IGNORECASE)


def _many(child: serializers.Field, help_text: str) -> serializers.ListField:
    return serializers.ListField(child=child, required=False, default=list, max_length=_MAX_CHOSEN, help_text=help_text)


def _counted_field(help_text: str) -> ChoiceField:
    kinds = [ExemplarKind.INDIVIDUAL.value, ExemplarKind.SPAN.value]
    return ChoiceField(choices=kinds, required=False, default=kinds[0], help_text=help_text)


def origins_field(help_text: str) -> serializers.ListField:
    wrong = {"invalid": "is neither library:NAME nor file:PATH."}
    origin = serializers.RegexField(_ORIGIN, max_length=_MAX_NAME_LENGTH, trim_whitespace=False, error_messages=wrong)
    return _many(
        origin,
        "Libraries (`library:NAME`) or files (`file:PATH`), with the names that the `frames` option "
        f"returns. {help_text}",
    )


def partial_field() -> serializers.BooleanField:
    """Return the ``partial`` field, with which a client accepts partial results."""
    return serializers.BooleanField(
        required=False,
        default=False,
        help_text=(
            "If a source is unavailable, return a partial result, not an error. `sources` lists the unavailable "
            "sources."
        ),
    )


class RangeQuery(serializers.Serializer):
    """The range of a query. The validated ``range_ms`` has its first and last millisecond."""

    default_seconds = 3600  #: length of the range when no start is given
    partial = partial_field()

    # ``from`` is a Python keyword, so these fields cannot be declared as attributes.
    def get_fields(self) -> dict[str, serializers.Field]:
        fields: dict[str, serializers.Field] = super().get_fields()
        default = (
            f"Default: `now-{format_duration(self.default_seconds)}`. If the range ends before that time, the "
            "default range has the same length and ends at `until`."
        )
        fields["from"] = TimeField(required=False, help_text=f"{_RANGE_HELP} Inclusive. {default} `start` is an alias.")
        fields["until"] = TimeField(
            required=False,
            help_text=f"{_RANGE_HELP} Exclusive, unless it equals `from`. Default: `now`. `to`, `end` and `time` are "
            "aliases.",
        )
        return fields

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        now_ms, default_ms = request_time_ns(self) // 1_000_000, 1000 * self.default_seconds
        until_ms = attrs.setdefault("until", now_ms)
        start_ms = now_ms - default_ms
        attrs.setdefault("from", start_ms if start_ms < until_ms else max(1, until_ms - default_ms))
        if attrs["from"] > attrs["until"]:
            raise serializers.ValidationError("from is after until.", code=Reason.INVALID_TIME_RANGE.value)
        attrs["range_ms"] = included_range(attrs["from"], attrs["until"])
        return attrs


class SelectorQuery(RangeQuery):
    """A range and a selector, which may carry the profile type as its metric name."""

    query = serializers.CharField(
        required=False,
        default="{}",
        help_text='Selector such as `{service_name="web"}`, optionally with the profile type id in front of the brace.',
    )
    profile_type = serializers.CharField(
        required=False, help_text="Profile type id, e.g. `process_cpu:cpu:nanoseconds:cpu:nanoseconds`."
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        matchers = parse_selector(attrs["query"])
        if isinstance(matchers, Rejection):
            raise serializers.ValidationError({"query": matchers.message}, code=matchers.reason.value)
        in_query, attrs["matchers"] = _split_type(matchers)
        given = attrs.get("profile_type")
        if in_query is not None and given is not None and in_query != given:
            raise serializers.ValidationError({"profile_type": "the query specifies a different profile type."})
        type_id = in_query if in_query is not None else given
        attrs["profile_type"] = None if type_id is None else _profile_type(type_id)
        _check_name(attrs["profile_type"], attrs["matchers"])
        return attrs


class ProfileQuery(SelectorQuery):
    """A selector that must name a profile type."""

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        if attrs["profile_type"] is None:
            raise serializers.ValidationError({"profile_type": "is missing; /api/v1/profile-types lists them."})
        return attrs


def _function_field(help_text: str) -> serializers.CharField:
    return serializers.CharField(
        required=False,
        default="",
        allow_blank=True,
        max_length=_MAX_NAME_LENGTH,
        trim_whitespace=False,
        help_text=help_text,
    )


class SampleQuery(ProfileQuery):
    """A selector with sample filters. The list filters may be repeated."""

    call_site = _many(
        serializers.CharField(max_length=_MAX_NAME_LENGTH),
        "Function names, starting at the root. Only stacks that begin with exactly these functions are included.",
    )
    profile_id = _many(
        serializers.RegexField(_PROFILE_ID, error_messages={"invalid": "is not a UUID."}), "Only these profiles."
    )
    span = _many(
        serializers.RegexField(_SPAN_ID, error_messages={"invalid": "must be 16 hex digits, not all zero."}),
        "Only samples of these spans.",
    )
    trace = _many(
        serializers.RegexField(_TRACE_ID, error_messages={"invalid": "must be 32 or 16 hex digits, not all zero."}),
        "Only samples of these traces. A 64-bit id is padded with leading zeros.",
    )
    min_value = CountField(
        required=False,
        min_value=0,
        max_value=_MAX_VALUE,
        help_text="Include only profiles or spans whose total is at least this value.",
    )
    max_value = CountField(
        required=False,
        min_value=0,
        max_value=_MAX_VALUE,
        help_text="Include only profiles or spans whose total is at most this value.",
    )
    counted = _counted_field("Whether `min_value` and `max_value` apply to whole profiles (`individual`) or to spans.")

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        attrs["choice"] = SampleFilter(
            profile_ids=tuple(sorted({bytes.fromhex(text.replace("-", "")) for text in attrs["profile_id"]})),
            spans=tuple(sorted({int(text, 16) for text in attrs["span"]})),
            traces=tuple(sorted({bytes.fromhex(text.zfill(32)) for text in attrs["trace"]})),
            call_site=tuple(attrs["call_site"]),
            band=_band(attrs),
        )
        return attrs


def _band(attrs: dict[str, Any]) -> Band | None:
    if "min_value" not in attrs and "max_value" not in attrs:
        return None
    band = Band(attrs.get("min_value", 0), attrs.get("max_value", _MAX_VALUE), ExemplarKind(attrs["counted"]))
    if band.least > band.most:
        raise serializers.ValidationError("min_value is above max_value.")
    return band


def parse_origins(texts: list[str]) -> frozenset[Origin]:
    """Convert the validated value of an :func:`origins_field`."""
    return frozenset((OriginKind(kind), name) for kind, _, name in (text.partition(":") for text in texts))


class FramesQuery(serializers.Serializer):
    """Options that hide frames, focus on frames, or group frames. Each option works by library or by file."""

    hide = origins_field("Frames of these libraries or files are merged into their callers.")
    focus = origins_field("Only stacks that pass through one of these libraries or files are included.")
    frames = ChoiceField(
        choices=["function", *(kind.value for kind in OriginKind)],
        required=False,
        default="function",
        help_text=(
            "Whether a frame represents a function, a library or a file. Consecutive calls within one library "
            "or file are merged into one frame."
        ),
    )
    code = ChoiceField(
        choices=["all", "own"],
        required=False,
        default="all",
        help_text="With `own`, frames of libraries and of the runtime are merged into the program's own functions.",
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        hidden, focused = parse_origins(attrs["hide"]), parse_origins(attrs["focus"])
        grouped_by = None if attrs["frames"] == "function" else OriginKind(attrs["frames"])
        attrs["frame_choice"] = FrameOptions(hidden, focused, grouped_by, attrs["code"] == "own")
        return attrs


class FlameGraphQuery(FramesQuery, SampleQuery):
    """A query for a flame graph."""

    max_nodes = CountField(
        required=False,
        default=0,
        min_value=0,
        max_value=1 << 31,
        help_text="Maximum number of nodes to return. 0 selects the default limit.",
    )


class FunctionGraphQuery(FlameGraphQuery):
    """A query for a flame graph, optionally of one function."""

    function = _function_field(
        "Draw only the stacks that contain this function. The value of the other stacks is attributed to the root."
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        attrs["choice"] = replace(attrs["choice"], function=attrs["function"])
        return attrs


class ListingQuery(SelectorQuery):
    """A query for label values or label sets."""

    limit = CountField(
        required=False,
        default=0,
        min_value=0,
        max_value=MAX_COUNT,
        help_text="Return at most this many entries; which ones is not defined. Default: all.",
    )


class SeriesQuery(ListingQuery):
    """A query for label sets."""

    labels = WordsField(
        required=False,
        default="",
        allow_blank=True,
        help_text="Label names to include in each label set, separated by commas. Default: all labels.",
    )


class StepQuery(ProfileQuery):
    """A query over time, with a step."""

    step = DurationField(required=False, help_text="Interval between points, e.g. `15s`.")

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        attrs["is_default_step"] = "step" not in attrs
        if attrs["is_default_step"]:
            wanted_ms = (attrs["until"] - attrs["from"]) / _DEFAULT_POINTS
            attrs["step"] = next((step for step in _ROUND_STEPS_MS if step >= wanted_ms), _ROUND_STEPS_MS[-1])
        if attrs["step"] < 1:
            raise serializers.ValidationError({"step": "must not be zero."})
        return attrs


class TimelineQuery(StepQuery):
    """A query for totals over time."""

    group_by = WordsField(
        required=False, default="", allow_blank=True, help_text="Label names to split by, separated by commas."
    )
    limit = CountField(required=False, default=0, min_value=0, max_value=10_000)
    function = _function_field("Count only the stacks that contain this function.")

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        if attrs["function"]:
            attrs["choice"] = SampleFilter(frame_filter=FrameFilter(include_names=(attrs["function"],)))
        return attrs


class ErrorResponse(serializers.Serializer):
    """An error response."""

    code = serializers.CharField(help_text="Connect code, e.g. `invalid_argument`.")
    reason = serializers.CharField(help_text="Reason, e.g. `samples_limit`.")
    message = serializers.CharField(help_text="One sentence that says what to do.")
    push_id = serializers.CharField(
        required=False, help_text="For a push: the id under which the push appears in the logs."
    )
    retry_after_seconds = serializers.IntegerField(
        required=False, help_text="For a push: seconds to wait before retrying."
    )


class MissingSourceResponse(serializers.Serializer):
    """A source that did not respond."""

    name = serializers.CharField()
    reason = serializers.CharField()


class SourcesResponse(serializers.Serializer):
    """The sources that were queried, and those that did not respond."""

    asked = serializers.ListField(child=serializers.CharField())
    missing = MissingSourceResponse(many=True)
    complete = serializers.BooleanField(
        help_text="Whether the result is guaranteed to contain every acknowledged profile."
    )
    resolution_ms = serializers.IntegerField(
        help_text=(
            "Resolution of the roll-ups that were used, or 0 if none were used. Roll-up intervals that overlap "
            "the start or end of the range are counted in full."
        )
    )
    approximate = serializers.BooleanField(
        help_text=(
            "Whether the result may be inexact. Roll-ups of expired profiles may count some profiles twice, or "
            "may omit the hour around deleted profiles. See also `has_merged_senders`."
        )
    )
    has_merged_senders = serializers.BooleanField(
        required=False, help_text="A gauge may be too low, because several processes seem to have equal labels."
    )


class ShownResponse(serializers.Serializer):
    """Response fields that describe the request."""

    unread_parameters = serializers.ListField(
        child=serializers.CharField(), required=False, help_text="Parameters that were ignored."
    )


class QueryResponse(ShownResponse):
    """Fields common to all query responses."""

    sources = SourcesResponse()
    profiles = serializers.IntegerField(help_text="Number of merged profiles, after deduplication.")
    unread_parameters = serializers.ListField(
        child=serializers.CharField(), required=False, help_text="Unknown parameters in the query string."
    )


class ProgressResponse(serializers.Serializer):
    """Progress of a query."""

    blocks_read = serializers.IntegerField(help_text="Number of blocks that the query has read from the bucket so far.")
    blocks = serializers.IntegerField(
        help_text="Total number of blocks to read. 0 during the query's first second, or if unknown."
    )


class StoredResponse(serializers.Serializer):
    """One stored profile."""

    profile_ids = serializers.ListField(child=serializers.CharField())
    samples = serializers.IntegerField()
    series = serializers.IntegerField()
    time_ms = serializers.IntegerField(help_text="The timestamp under which it is stored, in Unix milliseconds.")


class RejectedResponse(serializers.Serializer):
    """One rejection."""

    reason = serializers.CharField()
    message = serializers.CharField()


NOTES_HELP = "Messages about figures that are estimated, incomplete or easy to misread."


class PushResponse(serializers.Serializer):
    """Result of a push."""

    push_id = serializers.CharField()
    stored = StoredResponse(many=True)
    rejected = RejectedResponse(many=True, help_text="Parts that were rejected while the rest was stored.")
    empty = serializers.BooleanField(
        help_text="Whether the push was accepted but nothing was stored, because no sample had a value."
    )
    dropped = serializers.DictField(
        child=serializers.IntegerField(), help_text="Counts of what was skipped or truncated, by kind."
    )
    notes = serializers.ListField(child=serializers.CharField(), help_text=NOTES_HELP)


class ProfileTypeResponse(serializers.Serializer):
    """A profile type: its id and the components of the id."""

    id = serializers.CharField(help_text="Profile type id, to be passed as `profile_type` in queries.")
    name = serializers.CharField()
    sample_type = serializers.CharField()
    sample_unit = serializers.CharField()
    period_type = serializers.CharField()
    period_unit = serializers.CharField()


class ProfileTypesResponse(QueryResponse):
    """Profile types with data in the range."""

    profile_types = ProfileTypeResponse(many=True)


class NamesResponse(QueryResponse):
    """Label names or label values."""

    names = serializers.ListField(child=serializers.CharField())


class ListingResponse(QueryResponse):
    """A listing that may be limited."""

    is_truncated = serializers.BooleanField(required=False, help_text="With `limit`: whether entries were omitted.")


class LabelValuesResponse(NamesResponse, ListingResponse):
    """Label values."""


class SeriesResponse(ListingResponse):
    """Distinct label sets."""

    series = serializers.ListField(child=serializers.DictField(child=serializers.CharField()))


class ValuesResponse(QueryResponse):
    """A response with values of one profile type."""

    unit = serializers.CharField()
    in_use = serializers.BooleanField(
        help_text="Whether values are time-weighted averages of a gauge, such as memory in use, rather than sums."
    )


class FlameGraphResponse(ValuesResponse):
    """A flame graph."""

    names = serializers.ListField(child=serializers.CharField())
    levels = serializers.ListField(
        child=serializers.ListField(child=serializers.IntegerField()),
        help_text=(
            "Rows of the flame graph, with four numbers per node: offset from the end of the previous node, "
            "total value, self value, and an index into `names`."
        ),
    )
    total = serializers.IntegerField()
    max_self = serializers.IntegerField()
    hidden_nodes = serializers.IntegerField(help_text="Number of nodes that were too small to be returned.")
    hidden = serializers.IntegerField(
        help_text='Total value of the hidden nodes. This value is included in the nodes named "other".'
    )


class LineResponse(serializers.Serializer):
    """One series of a timeline."""

    labels = serializers.DictField(child=serializers.CharField())
    timestamps_ms = serializers.ListField(child=serializers.IntegerField())
    values = serializers.ListField(child=serializers.FloatField())
    total = serializers.FloatField(help_text="The sum of the values, or the average of a gauge.")
    average = serializers.FloatField(
        required=False, help_text="For a gauge: the average during `covered_ms`, as in a flame graph of this series."
    )
    covered_ms = serializers.IntegerField(
        required=False, help_text="For a gauge: milliseconds of the range in which this series has profiles."
    )
    contribution = serializers.FloatField(
        required=False, help_text="For a gauge: this series' contribution to the overall average."
    )


class TimelineResponse(ValuesResponse):
    """Totals over time; steps without data are left out."""

    step_ms = serializers.IntegerField()
    series = LineResponse(many=True)
    rest = LineResponse(required=False, help_text="The sum of the groups beyond `limit`, if there are any.")
    total = serializers.FloatField(
        allow_null=True,
        help_text="Of `series` and `rest`. Null for gauges of groups that ran at different times, which do not add up.",
    )


class HeatmapQuery(StepQuery):
    """Parameters of a heatmap, which counts profiles or spans by time and value."""

    counted = _counted_field("Whether to count whole profiles (`individual`) or spans.")


class ExemplarResponse(serializers.Serializer):
    """The profile or span with the largest value in a heatmap bucket."""

    time_ms = serializers.IntegerField()
    profile_id = serializers.CharField()
    span_id = serializers.CharField(help_text="Id of the span. Empty if the exemplar is a whole profile.")
    value = serializers.IntegerField()
    labels = serializers.DictField(child=serializers.CharField())


class SlotResponse(serializers.Serializer):
    """One step of a heatmap."""

    timestamp_ms = serializers.IntegerField(help_text="End of the time slot, exclusive.")
    counts = serializers.ListField(child=serializers.IntegerField(), help_text="Count for each bucket.")
    exemplars = ExemplarResponse(
        many=True, help_text="Exemplars in bucket order, at most one for each non-empty bucket."
    )


class HeatmapResponse(QueryResponse):
    """Values over time, counted in buckets; steps without data are left out."""

    unit = serializers.CharField()
    step_ms = serializers.IntegerField()
    floors = serializers.ListField(child=serializers.IntegerField(), help_text="Lower bound of each bucket.")
    slots = SlotResponse(many=True)


class LimitResponse(serializers.Serializer):
    """One limit."""

    name = serializers.CharField()
    group = serializers.CharField(help_text="Group under which the limit is displayed.")
    meaning = serializers.CharField()
    unit = serializers.ChoiceField(["count", "bytes", "seconds", "text"])
    default = serializers.JSONField(help_text="Default value of the limit: a number, or a string if the unit is text.")
    own = serializers.JSONField(
        allow_null=True, help_text="The tenant's override of the limit. Null if the tenant uses the default."
    )
    in_force = serializers.JSONField()
    shown = serializers.CharField(help_text="Effective value, formatted.")
    used = serializers.FloatField(allow_null=True, help_text="Current usage; null if it is not counted or unknown.")


class ServiceUsageResponse(serializers.Serializer):
    """A service's part of the tenant's active series."""

    service_name = serializers.CharField(help_text="A service, `(metrics)` or `(other services)`.")
    series = serializers.IntegerField()
    label = serializers.CharField(
        allow_null=True, help_text="The label with the most values, if the service has a tenth of the limit."
    )


class LimitsResponse(serializers.Serializer):
    """The limits of a tenant."""

    tenant = serializers.CharField()
    limits = LimitResponse(many=True)
    largest_services = ServiceUsageResponse(
        many=True, help_text="The five services with the most active series. Empty if series are not counted."
    )


class LabelCardinalityResponse(serializers.Serializer):
    """A sample label with many values."""

    label = serializers.CharField()
    service_name = serializers.CharField()
    senders = serializers.ListField(
        child=serializers.CharField(), help_text="The clients that push this service, as far as the inbox knows them."
    )
    min_values = serializers.IntegerField(help_text="Lower bound on the label's number of values in this service.")


class LabelCardinalitiesResponse(QueryResponse):
    """The sample labels with many values."""

    labels = LabelCardinalityResponse(many=True)
    advice = serializers.CharField()


class TenantLimitsResponse(serializers.Serializer):
    """The limits that Pyroscope's tools read. 0 means unlimited."""

    ingestion_rate = serializers.FloatField(help_text="MiB per second.")
    ingestion_burst_size = serializers.IntegerField(help_text="MiB.")
    max_global_series_per_user = serializers.IntegerField()


def comma_separated(text: str) -> tuple[str, ...]:
    """Return the non-empty parts of a comma separated list."""
    return tuple(part.strip() for part in text.split(",") if part.strip())


def _split_type(matchers: tuple[Matcher, ...]) -> tuple[str | None, tuple[Matcher, ...]]:
    """Separate the profile type id from the matchers. A metric name that contains a colon is a profile type id."""
    for index, matcher in enumerate(matchers):
        if matcher.name == "__name__" and matcher.op == "=" and ":" in matcher.value:
            return matcher.value, (*matchers[:index], *matchers[index + 1 :])
    return None, matchers


def _check_name(profile_type: ProfileType | None, matchers: tuple[Matcher, ...]) -> None:
    """Reject a metric name that conflicts with the profile type.

    Usually the user meant to give a service name.
    """
    for matcher in matchers:
        if (
            profile_type is not None
            and (matcher.name, matcher.op) == ("__name__", "=")
            and matcher.value != profile_type.name
        ):
            service = json.dumps(matcher.value, ensure_ascii=False)
            message = f"{matcher.value!r} is not a name of {profile_type.id}. Did you mean {{service_name={service}}}?"
            raise serializers.ValidationError({"query": message}, code=Reason.BAD_SELECTOR.value)


def _profile_type(text: str) -> ProfileType:
    parsed = parse_profile_type(text)
    if isinstance(parsed, Rejection):
        raise serializers.ValidationError({"profile_type": parsed.message}, code=parsed.reason.value)
    return parsed
