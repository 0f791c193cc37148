"""The description, group and bounds of each field of :class:`~ingest.profiles.limits.Limits`.

Environment variables, the tenant table's columns, the admin form, the CLI and the API are all generated from this
table. To add a limit, add a field to ``Limits`` and a row to this table. Do not list a limit that is not enforced.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from ingest.profiles.calls import health_check_matcher, parse_call_metrics
from ingest.profiles.formats.text import settings_argument
from ingest.profiles.labels.relabel import DefaultRulesPosition
from ingest.profiles.labels.relabel_text import parse_position, parse_rules, parse_sample_type_rules
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.repositories import parse_repositories
from ingest.profiles.retention_rules import MAX_RETENTION_NS, missing_unit_error, parse_retention_rules
from phlareweb.common.text.units import (
    format_bytes,
    format_duration,
    no_count,
    no_duration,
    no_size,
    parse_bytes,
    parse_count,
    parse_duration,
)
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_SECOND

#: Maximum value of each kind, chosen to fit the database columns and to avoid overflow in calculations.
MAX_COUNT, MAX_BYTES, MAX_DURATION_NS = 2**31 - 1, 1 << 40, 366 * NS_PER_DAY
MAX_TEXT_CHARS = 64 << 10


class LimitKind(Enum):
    """The type of a limit's value.

    The type is derived from the field's Python type and from ``_ns`` or ``_bytes`` in the field name.
    """

    COUNT = "count"
    BYTES = "bytes"
    DURATION = "duration"
    TEXT = "text"


@dataclass(frozen=True, slots=True)
class InvalidLimit:
    """An invalid limit value, with a message for the user."""

    message: str


@dataclass(frozen=True, slots=True)
class LimitInfo:
    """The metadata of one limit, for display and validation."""

    name: str  #: field of Limits
    group: str  #: heading under which it is shown
    meaning: str  #: help text: what it limits and what 0 means
    minimum: int = 0
    longest_ns: int = MAX_DURATION_NS  #: maximum, for durations
    short_option: str = ""  #: CLI option name, if it differs from the column name
    variable: str = ""  #: the environment variable with the default, if its name is not derived from the column name
    check: Callable[[str], str | None] | None = None  #: for text limits: returns an error message or None
    check_written: Callable[[str], str | None] | None = None  #: additional check for new input, not for stored values
    choices: tuple[str, ...] = ()  #: for text limits: the allowed values, if there are only a few

    @property
    def kind(self) -> LimitKind:
        if isinstance(getattr(DEFAULT_LIMITS, self.name), str):
            return LimitKind.TEXT
        if self.name.endswith("_ns"):
            return LimitKind.DURATION
        return LimitKind.BYTES if "_bytes" in self.name else LimitKind.COUNT

    @property
    def column(self) -> str:
        """The limit's name without the ``_ns`` suffix.

        This name is used in the database, in messages and in the API, where durations are not in nanoseconds.
        """
        return self.name.removesuffix("_ns")

    @property
    def option(self) -> str:
        """The name of the CLI option."""
        return self.short_option or self.column.replace("_", "-")

    @property
    def title(self) -> str:
        """The label of the form field."""
        return self.column.removesuffix("_bytes").replace("_", " ").capitalize()

    @property
    def maximum(self) -> int:
        """The maximum value in the unit of the field, or the maximum length of a text limit."""
        return {
            LimitKind.COUNT: MAX_COUNT,
            LimitKind.BYTES: MAX_BYTES,
            LimitKind.DURATION: self.longest_ns,
            LimitKind.TEXT: MAX_TEXT_CHARS,
        }[self.kind]

    def value_in(self, limits: Limits) -> int | str:
        """Return the value of this limit in ``limits``."""
        value: int | str = getattr(limits, self.name)
        return value


_RATES, _REQUESTS = "Ingestion rate", "Requests and profiles"
_LABELS, _RULES, _TIMES, _SHARDING, _RETENTION, _QUERIES, _SOURCE = (
    "Labels and series",
    "Relabelling",
    "Timestamps",
    "Sharding",
    "Retention",
    "Queries",
    "Source code",
)

LIMIT_TABLE: tuple[LimitInfo, ...] = (
    LimitInfo(
        "ingestion_rate_bytes_per_second",
        _RATES,
        "Maximum ingestion rate, counted as the size of labels and uncompressed profiles in bytes per "
        "second, across all web processes. 0 disables the limit.",
    ),
    LimitInfo(
        "ingestion_burst_bytes",
        _RATES,
        "Maximum burst in bytes. Larger requests are always rejected, so the burst must be at least the "
        "size of the largest profile with its labels.",
        minimum=1,
    ),
    LimitInfo(
        "ingestion_body_limit_bytes",
        _REQUESTS,
        "Maximum size of a request body. The limit also applies to the total size of the request's profiles "
        "after decompression.",
        minimum=1,
    ),
    LimitInfo("max_decompression_ratio", _REQUESTS, "Maximum ratio of uncompressed to compressed size.", minimum=1),
    LimitInfo("max_profile_size_bytes", _REQUESTS, "Maximum uncompressed size of a profile.", minimum=1),
    LimitInfo("max_profile_stacktrace_samples", _REQUESTS, "Maximum number of samples per profile.", minimum=1),
    LimitInfo(
        "max_profile_stacktrace_depth",
        _REQUESTS,
        "Maximum number of frames per stack trace. The middle of a deeper one becomes the frame [truncated].",
        minimum=1,
    ),
    LimitInfo("max_profile_stacktrace_sample_labels", _REQUESTS, "Maximum number of labels per sample. 0 allows none."),
    LimitInfo(
        "max_profile_symbol_value_length",
        _REQUESTS,
        "Maximum length of a symbol name in bytes. Longer names are truncated by removing their beginning.",
        minimum=1,
    ),
    LimitInfo(
        "max_label_groups_per_profile",
        _REQUESTS,
        "Maximum number of distinct sample label sets per profile. In a gauge, each becomes a series.",
        minimum=1,
    ),
    LimitInfo(
        "max_global_series_per_tenant",
        _LABELS,
        "Maximum number of active series. A series is active if it received a profile in the last 10 to 20 "
        "minutes. Each sample type counts as a separate series. Above the limit, new series of the largest "
        "services are rejected, and the total can reach twice the limit. 0 disables the limit.",
    ),
    LimitInfo(
        "max_label_names_per_series",
        _LABELS,
        "Maximum number of labels per series, including sample labels. Every series has at least two "
        "labels: its name and its service.",
        minimum=2,
    ),
    LimitInfo(
        "max_label_name_length", _LABELS, "Maximum length of a label name in bytes.", minimum=len("service_name")
    ),
    LimitInfo("max_label_value_length", _LABELS, "Maximum length of a label value in bytes.", minimum=1),
    LimitInfo(
        "max_sessions_per_series",
        _LABELS,
        "Maximum number of distinct session ids per series. If this is 0, gauge profiles store the session "
        "id unchanged, and other profiles are stored without it.",
    ),
    LimitInfo(
        "ingestion_relabeling_rules",
        _RULES,
        "Relabelling rules for incoming profiles: a YAML or JSON list of Prometheus relabel_config entries. Rules "
        "see the labels of series and samples. Dropped profiles are counted and are not an error.",
        check=lambda text: _error_message(parse_rules(text)),
    ),
    LimitInfo(
        "ingestion_relabeling_default_rules_position",
        _RULES,
        "Position of the default relabelling rules relative to the custom rules: first, last or disabled. "
        "The default rules rename profiles from Go's delta profiler to the standard names, such as memory.",
        check=lambda text: _error_message(parse_position(text)),
        choices=tuple(position.value for position in DefaultRulesPosition),
    ),
    LimitInfo(
        "sample_type_relabeling_rules",
        _RULES,
        "Relabelling rules that keep or drop sample types. They see the series labels plus __type__ and __unit__.",
        check=lambda text: _error_message(parse_sample_type_rules(text)),
    ),
    LimitInfo("reject_older_than_ns", _TIMES, "Reject profiles older than this. 0 accepts profiles of any age."),
    LimitInfo("reject_newer_than_ns", _TIMES, "Reject profiles further in the future than this. 0 disables the check."),
    LimitInfo(
        "out_of_order_window_ns",
        _TIMES,
        "How far an out-of-order profile may lag behind the newest profile on an ingester. 0 rejects all "
        "out-of-order profiles.",
    ),
    LimitInfo(
        "ingestion_tenant_shard_size",
        _SHARDING,
        "Number of ingesters that store the profiles, across all zones. 0 uses all "
        "ingesters. A change applies to writes after 30 s; queries also read from the previous ingesters.",
        short_option="shard-size",
    ),
    LimitInfo(
        "compactor_blocks_retention_period_ns",
        _RETENTION,
        "How long profiles are retained. A block is deleted when its newest profile is older than this. 0 retains "
        "profiles indefinitely.",
        longest_ns=MAX_RETENTION_NS,
        short_option="retention-period",
    ),
    LimitInfo(
        "compactor_retention_rules",
        _RETENTION,
        'Retention periods by selector. Each line has a selector and a period, such as {env="staging"} 3d. The first '
        "matching rule applies. New rules apply to profiles that are compacted from now on.",
        short_option="retention-rules",
        check=lambda text: _error_message(parse_retention_rules(text)),
        check_written=missing_unit_error,
    ),
    LimitInfo(
        "compactor_rollup_retention_period_ns",
        _RETENTION,
        "How long roll-ups are retained if their profiles expire earlier. Roll-ups have the stacks of each hour, for "
        "flame graphs and the history of functions. With 0 they expire with their profiles.",
        longest_ns=MAX_RETENTION_NS,
        short_option="rollup-retention",
        variable="PHLARE_ROLLUP_RETENTION_SECONDS",
    ),
    LimitInfo(
        "max_query_lookback_ns",
        _QUERIES,
        "How far back queries can reach. Earlier start times are moved forward. 0 disables the limit.",
    ),
    LimitInfo("max_query_length_ns", _QUERIES, "Maximum time range of a query. 0 disables the limit."),
    LimitInfo(
        "max_query_series",
        _QUERIES,
        "Maximum number of series in a listing or timeline of profiles. Each set of sample labels counts, unless the "
        "query adds them up. A list of label values may be eight times as long. 0 disables the limit.",
    ),
    LimitInfo(
        "max_flamegraph_nodes_default",
        _QUERIES,
        "Number of flame graph nodes if the request does not specify a number.",
        minimum=1,
    ),
    LimitInfo(
        "max_flamegraph_nodes_max", _QUERIES, "Maximum number of flame graph nodes per request. 0 disables the limit."
    ),
    LimitInfo(
        "release_label",
        _QUERIES,
        "Label whose values identify releases. The Explore page marks where a new release begins and "
        "compares that release with the previous release.",
    ),
    LimitInfo(
        "call_metrics",
        _QUERIES,
        "Metrics that count requests or tasks, such as http_requests_total. Write one selector per line. If "
        "a service's profiler does not count calls, its costs per call are computed from the first of these "
        "metrics that has series for the service.",
        check=lambda text: _error_message(parse_call_metrics(text)),
    ),
    LimitInfo(
        "health_check_routes",
        _QUERIES,
        "A regular expression that matches the whole route of a health check. Health checks are counted, but their "
        "duration is left out of verdicts and of a service's percentiles. Empty: no route is a health check.",
        check=lambda text: _error_message(health_check_matcher(text)),
    ),
    LimitInfo(
        "source_repositories",
        _SOURCE,
        'Repositories that source lines link to. Each line has a selector and a URL, such as {service_name="shop"} '
        "https://github.com/acme/shop. An optional third field is the repository's folder on the profiled machines.",
        check=lambda text: _error_message(parse_repositories(text)),
    ),
)

BY_COLUMN: dict[str, LimitInfo] = {info.column: info for info in LIMIT_TABLE}
BY_OPTION: dict[str, LimitInfo] = {info.option: info for info in LIMIT_TABLE}


def _error_message(found: object) -> str | None:
    return found.message if isinstance(found, Rejection) else None


def parse_limit(info: LimitInfo, text: str) -> int | str | InvalidLimit:
    """Parse user input into the unit of the field, and check its bounds."""
    value = _parse(info.kind, text)
    if isinstance(value, InvalidLimit):
        return value
    wrong = limit_error(info, value)
    if wrong is None and isinstance(value, str) and info.check_written is not None:
        wrong = info.check_written(value)
    return value if wrong is None else InvalidLimit(wrong)


def limit_error(info: LimitInfo, value: int | str) -> str | None:
    """Return an error message if a value is invalid or out of bounds, else None."""
    if isinstance(value, str):
        if len(value) > info.maximum:
            return f"The text exceeds the limit of {info.maximum} characters."
        return info.check(value) if info.check is not None else None
    if not info.minimum <= value <= info.maximum:
        return f"Must be from {format_limit(info, info.minimum)} to {format_limit(info, info.maximum)}."
    return None


def format_limit(info: LimitInfo, value: int | str) -> str:
    """Format a value for display, in a form that :func:`parse_limit` accepts."""
    if isinstance(value, str):
        return value
    match info.kind:
        case LimitKind.BYTES:
            return format_bytes(value)
        case LimitKind.DURATION:
            return format_duration(value / NS_PER_SECOND)
        case _:
            return str(value)


def _parse(kind: LimitKind, text: str) -> int | str | InvalidLimit:
    match kind:
        case LimitKind.TEXT:
            read = settings_argument(text)
            return InvalidLimit(read.message) if isinstance(read, Rejection) else read
        case LimitKind.BYTES:
            size = parse_bytes(text)
            return InvalidLimit(no_size(text)) if size is None else size
        case LimitKind.DURATION:
            seconds = parse_duration(text, needs_unit=True)
            # Rounded to microseconds, the precision of the database. A float is exact at that precision up to the
            # maximum.
            return InvalidLimit(no_duration(text)) if seconds is None else round(seconds * 1_000_000) * 1000
        case LimitKind.COUNT:
            count = parse_count(text)
            return InvalidLimit(no_count(text)) if count is None else count
