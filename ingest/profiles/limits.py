"""The limits of one tenant, in one place: everything a sender or a reader can make grow is bounded by a field here.

Names and defaults follow Pyroscope's per-tenant overrides, with the unit moved into the name: sizes are ``int`` bytes
and durations ``int`` nanoseconds. Zero switches a limit off only where the field says so.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from ingest.time_units import NS_PER_HOUR, NS_PER_MINUTE

MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits of the write and the read path of one tenant."""

    ingestion_rate_bytes_per_second: int = 32 * MIB
    """Bytes of labels and of uncompressed profiles that a tenant may send a second, over all distributors; 0 switches
    it off. Pyroscope's default is 4 MiB."""

    ingestion_burst_bytes: int = 256 * MIB
    """Bytes that may come at once before the rate counts. Pyroscope's default of 2 MiB is below the largest profile
    that its own limits allow; this one holds the largest request."""

    max_global_series_per_tenant: int = 100_000
    """Series with a profile in the last 10 to 20 minutes, one for each label set and sample type, each counted once
    however many copies there are; 0 switches it off. Pyroscope's default is 5 000, and none in its second version."""

    max_label_names_per_series: int = 30
    """Labels of a series as sent, after defaults and sample labels, before the server's private ones."""

    max_label_name_length: int = 1024
    """Bytes of UTF-8 of one label name."""

    max_label_value_length: int = 2048
    """Bytes of UTF-8 of one label value."""

    max_sessions_per_series: int = 0
    """Distinct ``__session_id__`` values kept per series, by remainder. With 0, gauge profiles keep the whole id, so
    that processes with equal labels add up, and other profiles drop it, so that a restart makes no new series."""

    max_profile_size_bytes: int = 16 * MIB
    """Uncompressed pprof bytes of one profile; a file in another format may have eight times as many. Pyroscope's
    default of 4 MiB refuses heap profiles of large Go programs and half a minute of ``perf script``."""

    max_profile_stacktrace_samples: int = 100_000
    """Samples of one profile as sent, before equal stacks are summed. Pyroscope's default of 16 000 refuses heap
    profiles of large Go programs, which have some 40 000."""

    max_profile_stacktrace_depth: int = 1_000
    """Frames of one stack; deeper stacks lose frames on the leaf side."""

    max_profile_stacktrace_sample_labels: int = 100
    """Labels of one sample as sent."""

    max_profile_symbol_value_length: int = 65_535
    """Bytes of one symbol string; longer ones keep their last bytes."""

    max_label_groups_per_profile: int = 2_000
    """Distinct sample label sets of one profile, each of which becomes a profile and a series of its own. Pyroscope
    has no such bound; without one a single profile could make a series of each of its samples. Profiles seen in
    practice have below 100."""

    reject_older_than_ns: int = NS_PER_HOUR
    """Profiles at or before now minus this are refused; 0 switches it off."""

    reject_newer_than_ns: int = 10 * NS_PER_MINUTE
    """Profiles at or after now plus this are refused; 0 switches it off."""

    out_of_order_window_ns: int = 2 * NS_PER_HOUR
    """How far behind the newest profile of the tenant on an ingester a late one may be; older ones are refused. 0
    refuses every late one. The default covers all that ``reject_older_than`` and ``reject_newer_than`` let through."""

    ingestion_tenant_shard_size: int = 0
    """Ingesters that store the tenant's profiles, over all zones together; 0 = all. A size below the replication factor
    counts as the factor, because a shard has to hold every copy."""

    ingestion_body_limit_bytes: int = 256 * MIB
    """Bytes of one request body, and of all its decompressed profiles together."""

    max_decompression_ratio: int = 256
    """Decompressed bytes per compressed byte of one gzip stream. Deflate cannot exceed 1032 and a bomb comes close to
    it; real pprof reaches 3 to 43, and about 100 when it repeats one stack with zero values. 256 leaves that two and
    a half times the room and stops a bomb after a quarter of its length."""

    ingestion_relabeling_rules: str = ""
    """Rules that rewrite the labels of profiles or drop them, see :mod:`ingest.profiles.labels.relabel_text`."""

    ingestion_relabeling_default_rules_position: str = "first"
    """Where the server's own rules stand beside these: ``first``, ``last`` or ``disabled``."""

    sample_type_relabeling_rules: str = ""
    """Rules that keep or drop sample types, by the labels of the series with ``__type__`` and ``__unit__``."""

    compactor_blocks_retention_period_ns: int = 0
    """How old the newest profile of a block may get before the block is deleted from the bucket; 0 keeps all for
    ever."""

    compactor_retention_rules: str = ""
    """Periods for some of the tenant's profiles, by selector, see :mod:`ingest.profiles.retention_rules`."""

    max_query_lookback_ns: int = 0
    """How far before now a query may reach; earlier starts are moved up. 0 switches it off. Pyroscope's default is
    seven days, which would leave the first three weeks out of a month."""

    max_query_length_ns: int = 0
    """Longest range of a query after the lookback has been applied. 0 switches it off. Pyroscope's default is a day;
    here a query is bounded by its blocks and its deadline, and tenants take turns."""

    max_flamegraph_nodes_default: int = 8_192
    """Nodes of a flame graph if the request does not set a number."""

    max_flamegraph_nodes_max: int = 1_048_576
    """Most nodes a request may ask for; more is refused, not capped."""

    source_repositories: str = ""
    """Where the source of services is, by selector, see :mod:`ingest.profiles.repositories`."""

    release_label: str = "version"
    """Label whose values are releases; empty where a tenant has none."""


DEFAULT_LIMITS = Limits()


def strictest(limits: Sequence[Limits]) -> Limits:
    """Return the limits of a read over several tenants: of each number the smallest that is not 0, as the field does.

    Raises ValueError without any.
    """
    if not limits:
        raise ValueError("at least one set of limits is required")
    if len(limits) == 1:
        return limits[0]
    numbers = {
        one.name: [getattr(of_tenant, one.name) for of_tenant in limits]
        for one in fields(Limits)
        if isinstance(getattr(limits[0], one.name), int)
    }
    smallest: dict[str, Any] = {
        name: min((one for one in found if one > 0), default=0) for name, found in numbers.items()
    }
    return replace(limits[0], **smallest)
