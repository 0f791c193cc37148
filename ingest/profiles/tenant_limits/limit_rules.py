"""Finds limits that contradict each other. Judged where a limit is set, over those in force: own values before
defaults.
"""

from __future__ import annotations

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.retention_rules import parse_retention_rules
from ingest.text.units import format_bytes, format_duration
from ingest.time_units import NS_PER_MINUTE


def largest_profile_bytes(limits: Limits) -> int:
    """Return the bytes that the largest profile with the largest labels counts against the rate."""
    label_bytes = limits.max_label_name_length + limits.max_label_value_length
    return limits.max_profile_size_bytes + limits.max_label_names_per_series * label_bytes


def contradictions(limits: Limits) -> list[str]:
    """Return the contradictions in ``limits``, one sentence each."""
    found = []
    largest_bytes = largest_profile_bytes(limits)
    if limits.ingestion_rate_bytes_per_second and limits.ingestion_burst_bytes < largest_bytes:
        found.append(
            "The largest profile could never be accepted: ingestion_burst_bytes "
            f"({format_bytes(limits.ingestion_burst_bytes)}) is below max_profile_size_bytes "
            f"({format_bytes(limits.max_profile_size_bytes)}) with the largest labels, "
            f"{largest_bytes} bytes together."
        )
    if limits.ingestion_body_limit_bytes < limits.max_profile_size_bytes:
        found.append(
            f"No request could hold the largest profile: ingestion_body_limit_bytes "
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
    """Return why blocks must not be deleted after the period or those of the rules, in a sentence, or None.

    A profile is taken until it is as old as ``reject_older_than`` allows and may then be on ingesters for ``held_ns``:
    nothing is deleted from the bucket that anybody may still be at work on. Where profiles of every age are taken, old
    ones are deleted soon after they were stored, which is what such a period says.
    """
    rules = parse_retention_rules(limits.compactor_retention_rules)
    if isinstance(rules, Rejection):
        return rules.message
    shortest_ns = limits.reject_older_than_ns + held_ns
    periods = {"compactor_blocks_retention_period": limits.compactor_blocks_retention_period_ns}
    periods |= {f"the period of {rule.selector}": rule.period_ns for rule in rules}
    name, period_ns = next((one for one in periods.items() if 0 < one[1] < shortest_ns), ("", 0))
    if not name:
        return None
    shortest_minutes = -(-shortest_ns // NS_PER_MINUTE)  # rounded up, so that what is shown may be set
    return (
        f"Profiles would be deleted before they are uploaded to the bucket: {name} "
        f"({format_duration(period_ns / 1e9)}) is below {format_duration(shortest_minutes * 60)}, which is "
        f"reject_older_than ({format_duration(limits.reject_older_than_ns / 1e9)}) and the time that profiles may be "
        "on ingesters. 0 retains everything indefinitely."
    )
