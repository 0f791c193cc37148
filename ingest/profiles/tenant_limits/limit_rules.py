"""Finds limits that contradict each other.

The checks run when a limit is set, on the effective limits: the defaults with the tenant's overrides applied.
"""

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.retention_rules import parse_retention_rules
from phlareweb.common.text.units import format_bytes, format_duration
from phlareweb.common.time_units import NS_PER_MINUTE


def largest_profile_bytes(limits: Limits) -> int:
    """Return the maximum number of bytes that a single profile can count against the rate limit.

    This is the maximum profile size plus the maximum size of its labels.
    """
    label_bytes = limits.max_label_name_length + limits.max_label_value_length
    return limits.max_profile_size_bytes + limits.max_label_names_per_series * label_bytes


def contradictions(limits: Limits) -> list[str]:
    """Return one message per contradiction in ``limits``."""
    found = []
    largest_bytes = largest_profile_bytes(limits)
    if limits.ingestion_rate_bytes_per_second and limits.ingestion_burst_bytes < largest_bytes:
        found.append(
            "The largest profile could never be accepted: "
            f"ingestion_burst_bytes ({format_bytes(limits.ingestion_burst_bytes)}) is below "
            f"max_profile_size_bytes ({format_bytes(limits.max_profile_size_bytes)}) plus the maximum size of labels, "
            f"{largest_bytes} bytes together."
        )
    if limits.ingestion_body_limit_bytes < limits.max_profile_size_bytes:
        found.append(
            "A profile of the maximum size would not fit into a request: ingestion_body_limit_bytes "
            f"({format_bytes(limits.ingestion_body_limit_bytes)}) is below max_profile_size_bytes "
            f"({format_bytes(limits.max_profile_size_bytes)})."
        )
    if 0 < limits.max_flamegraph_nodes_max < limits.max_flamegraph_nodes_default:
        found.append(
            f"The default size of a flame graph exceeds the allowed maximum: max_flamegraph_nodes_default "
            f"({limits.max_flamegraph_nodes_default}) is above max_flamegraph_nodes_max "
            f"({limits.max_flamegraph_nodes_max})."
        )
    return found


def retention_contradiction(limits: Limits, held_ns: int) -> str | None:
    """Return an error message if one of the tenant's retention periods is too short, or None if all are long enough.

    The periods of retention rules are checked too. A profile is accepted up to the age ``reject_older_than``, and may
    then stay on ingesters for ``held_ns``. A retention period must be at least the sum of these two times. If profiles
    of any age are accepted, a profile that is older than the retention period is simply deleted soon after it is
    stored.
    """
    rules = parse_retention_rules(limits.compactor_retention_rules)
    if isinstance(rules, Rejection):
        return rules.message
    shortest_ns = limits.reject_older_than_ns + held_ns
    periods = {"compactor_blocks_retention_period": limits.compactor_blocks_retention_period_ns}
    periods |= {f"the period of {rule.selector}": rule.period_ns for rule in rules}
    name, period_ns = next((entry for entry in periods.items() if 0 < entry[1] < shortest_ns), ("", 0))
    if not name:
        return None
    shortest_minutes = -(-shortest_ns // NS_PER_MINUTE)  # rounded up, so that the suggested value is accepted
    return (
        f"Profiles would be deleted before they are uploaded to the bucket: {name} "
        f"({format_duration(period_ns / 1e9)}) is below {format_duration(shortest_minutes * 60)}. That "
        f"minimum is reject_older_than ({format_duration(limits.reject_older_than_ns / 1e9)}) plus the time "
        "that profiles may stay on ingesters. A period of 0 retains everything indefinitely."
    )
