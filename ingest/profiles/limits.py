"""Per-tenant limits. Every resource that a client's writes or queries can consume is bounded by a field here.

Names and defaults follow Pyroscope's per-tenant overrides, with the unit added to the name: sizes are ``int`` bytes and
durations ``int`` nanoseconds. Zero disables a limit only where the field says so.
"""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from phlareweb.common.time_units import NS_PER_HOUR, NS_PER_MINUTE

MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Limits:
    """The write and query limits of one tenant."""

    ingestion_rate_bytes_per_second: int = 32 * MIB
    """Bytes of labels and uncompressed profiles that a tenant may send per second, across all distributors; 0 disables
    the limit. Pyroscope's default is 4 MiB.
    """

    ingestion_burst_bytes: int = 256 * MIB
    """Burst size of the rate limit.

    The default is large enough for the largest allowed request. Pyroscope's default of 2 MiB is smaller than the
    largest profile that Pyroscope allows.
    """

    max_global_series_per_tenant: int = 100_000
    """Maximum number of active series; 0 disables the limit.

    A series is active if it received a profile in the last 10 to 20 minutes. Each combination of label set and sample
    type counts once, regardless of replicas. Pyroscope's default is 5,000 (unlimited in version 2).
    """

    max_label_names_per_series: int = 30
    """Maximum labels per series. Default labels and sample labels count, but the server's private labels do not."""

    max_label_name_length: int = 1024
    """Maximum length of a label name in UTF-8 bytes."""

    max_label_value_length: int = 2048
    """Maximum length of a label value in UTF-8 bytes."""

    max_sessions_per_series: int = 0
    """Maximum number of distinct ``__session_id__`` values per series; ids are stored modulo this number.

    If the limit is 0, gauge profiles store the full id, so that the values of processes with equal labels are added up.
    All other profiles then drop the id, so that a restart creates no new series.
    """

    max_profile_size_bytes: int = 16 * MIB
    """Maximum uncompressed size of a pprof profile; files in other formats may be eight times as large. Pyroscope's
    default of 4 MiB is too small for heap profiles of large Go programs, and for 30 seconds of ``perf script`` output.
    """

    max_profile_stacktrace_samples: int = 100_000
    """Maximum samples per profile, before equal stacks are merged. Pyroscope's default of 16 000 rejects heap profiles
    of large Go programs, which have about 40 000 samples.
    """

    max_profile_stacktrace_depth: int = 1_000
    """Maximum frames per stack. Deeper stacks lose their middle."""

    max_profile_stacktrace_sample_labels: int = 100
    """Maximum labels per sample, as received."""

    max_profile_symbol_value_length: int = 65_535
    """Maximum length of a symbol string in bytes. Longer strings are truncated from the front."""

    max_label_groups_per_profile: int = 2_000
    """Maximum number of distinct sample label sets per profile.

    Queries treat each label set as a separate profile. Pyroscope has no such limit, but without it one gauge profile
    could create a series per sample. Real profiles have fewer than 100 label sets.
    """

    reject_older_than_ns: int = NS_PER_HOUR
    """Profiles at least this old are rejected; 0 disables the check."""

    reject_newer_than_ns: int = 10 * NS_PER_MINUTE
    """Profiles at least this far in the future are rejected; 0 disables the check."""

    out_of_order_window_ns: int = 2 * NS_PER_HOUR
    """How far an out-of-order profile may lag behind the tenant's newest profile on an ingester.

    Older profiles are rejected. With 0, all out-of-order profiles are rejected. The default is large enough for every
    profile that ``reject_older_than`` and ``reject_newer_than`` accept.
    """

    ingestion_tenant_shard_size: int = 0
    """Number of ingesters that store the tenant's profiles, across all zones; 0 means all. A value below the
    replication factor is raised to the replication factor, because the shard must contain every replica.
    """

    ingestion_body_limit_bytes: int = 256 * MIB
    """Maximum size of a request body, and of all its decompressed profiles together."""

    max_decompression_ratio: int = 256
    """Maximum compression ratio of a gzip stream. The highest ratio that deflate can reach is 1032, and decompression
    bombs come close to that. Real pprof data has ratios from 3 to 43, or about 100 if it repeats one stack with zero
    values. The default of 256 is 2.5 times the highest real ratio, and stops a bomb after a quarter of its output.
    """

    ingestion_relabeling_rules: str = ""
    """Rules that rewrite the labels of profiles or drop profiles, see :mod:`ingest.profiles.labels.relabel_text`."""

    ingestion_relabeling_default_rules_position: str = "first"
    """Position of the default rules relative to the tenant's rules: ``first``, ``last`` or ``disabled``."""

    sample_type_relabeling_rules: str = ""
    """``keep`` and ``drop`` rules for sample types. The rules can match on the series labels plus ``__type__`` and
    ``__unit__``.
    """

    compactor_blocks_retention_period_ns: int = 0
    """A block is deleted from the bucket once its newest profile is older than this; 0 disables retention."""

    compactor_retention_rules: str = ""
    """Retention periods by selector, see :mod:`ingest.profiles.retention_rules`."""

    compactor_rollup_retention_period_ns: int = 0
    """A roll-up outlives its block until its newest profile is older than this; with 0 it expires with the block."""

    max_query_lookback_ns: int = 0
    """How far back a query may reach; earlier start times are clamped. 0 disables the limit. Pyroscope's default of
    seven days would omit the first three weeks of a one-month query.
    """

    max_query_length_ns: int = 0
    """Maximum range of a query after the lookback limit is applied; 0 disables the limit.

    Pyroscope's default is one day. Such a low limit is not needed here, because each query is bounded by its block
    count and its deadline, and tenants are scheduled fairly.
    """

    max_query_series: int = 200_000
    """Maximum number of series in a listing or a timeline of profiles; 0 disables the limit.

    Every set of sample labels counts, unless the query adds them up. The default keeps each process below 1 GiB.
    """

    max_flamegraph_nodes_default: int = 8_192
    """Number of flame graph nodes to return if the request does not specify a number."""

    max_flamegraph_nodes_max: int = 1_048_576
    """Maximum flame graph nodes per request. A larger number is rejected, not capped."""

    source_repositories: str = ""
    """Source repositories by selector, see :mod:`ingest.profiles.repositories`."""

    release_label: str = "version"
    """The name of the label that identifies a release; empty if the tenant does not track releases."""

    call_metrics: str = ""
    """Selectors of counter metrics that count calls, one per line.

    Used for services whose profiler does not count calls.
    """

    health_check_routes: str = (
        r"\^?/?(api/)?(v\d+/)?(-/|_*)(health(z|[-_]?check)?(/(live|ready|liveness|readiness|startup))?"
        r"|livez|liveness|readyz?|readiness|alive|ping)_*/?\$?|/?grpc\.health\.v1\.Health/.*"
    )
    """A regular expression for the routes whose duration counts neither in verdicts nor in a service's percentiles."""


DEFAULT_LIMITS = Limits()


def strictest(limits: Sequence[Limits]) -> Limits:
    """Return the limits for a multi-tenant query: the smallest non-zero value of each numeric limit.

    Raises ValueError if ``limits`` is empty.
    """
    if not limits:
        raise ValueError("at least one set of limits is required")
    if len(limits) == 1:
        return limits[0]
    numbers = {
        limit_field.name: [getattr(of_tenant, limit_field.name) for of_tenant in limits]
        for limit_field in fields(Limits)
        if isinstance(getattr(limits[0], limit_field.name), int)
    }
    smallest: dict[str, Any] = {
        name: min((number for number in candidates if number > 0), default=0) for name, candidates in numbers.items()
    }
    return replace(limits[0], **smallest)
