"""Checks that replication factor, instances and zones fit together, and produces messages for logs and pages.

Instance health is not considered here; see :mod:`ring.status`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from ring.core.replication import RingRules, min_success


class Severity(Enum):
    """Severity of a finding."""

    IMPOSSIBLE = "impossible"  #: no push can succeed
    PROBLEM = "problem"  #: a configured guarantee is not met
    NOTICE = "notice"  #: the configuration works, but wastes resources


@dataclass(frozen=True, slots=True)
class ConfigFinding:
    """A problem of the ring's configuration."""

    weight: Severity
    sentence: str


def placement_findings(rules: RingRules, zones: Sequence[str]) -> list[ConfigFinding]:
    """Return the findings, most severe first. ``zones`` has one entry per instance."""
    found = [*_too_few(rules, zones), *_without_zone(rules, zones), *_even(rules.replication_factor)]
    return sorted(found, key=lambda finding: list(Severity).index(finding.weight))


def zones_given_up(replication_factor: int, zones: int) -> ConfigFinding:
    """Return the finding for a ring that ignores zone awareness because it has fewer zones than replicas."""
    return ConfigFinding(
        Severity.PROBLEM,
        f"There {are(zones, 'zone')} for {replication_factor} replicas, so replicas are placed without regard to "
        "zones: if one zone fails, a series may lose its quorum.",
    )


def _too_few(rules: RingRules, zones: Sequence[str]) -> list[ConfigFinding]:
    factor, distinct = rules.replication_factor, len(set(zones))
    if rules.zone_awareness_enabled and distinct < min(factor, len(zones)):
        what = f"The replication factor is {factor} but there {are(distinct, 'zone')}, and a zone holds one replica: "
        return [_consequence(what, factor, distinct)]
    if len(zones) < factor:
        what = f"The replication factor is {factor} but the ring has {count(len(zones), 'instance')}: "
        return [_consequence(what, factor, len(zones))]
    return []


def _consequence(what: str, factor: int, replicas: int) -> ConfigFinding:
    needed = min_success(factor)
    if replicas < needed:
        text = f"{what}{needed} replicas are needed for a quorum, so every push is rejected."
        return ConfigFinding(Severity.IMPOSSIBLE, text)
    stored = f"only {count(replicas, 'replica')} of each series {'is' if replicas == 1 else 'are'} stored."
    spare = (
        ""
        if replicas > needed
        else " A push fails as soon as one of the instances that store a replica does not respond."
    )
    return ConfigFinding(Severity.PROBLEM, f"{what}{stored}{spare}")


def _without_zone(rules: RingRules, zones: Sequence[str]) -> list[ConfigFinding]:
    if not rules.zone_awareness_enabled or "" not in zones or not any(zones):
        return []
    text = "Some instances have no zone, so replicas are not guaranteed to be in different zones."
    return [ConfigFinding(Severity.PROBLEM, text)]


def _even(factor: int) -> list[ConfigFinding]:
    if factor % 2:
        return []
    needed = min_success(factor)
    spare = factor - needed
    tolerated = "no failure" if not spare else count(spare, "failure")
    return [
        ConfigFinding(
            Severity.NOTICE,
            f"The replication factor {factor} is even: a push needs {needed} of {factor} replicas, so it "
            f"tolerates {tolerated}, as a replication factor of {factor - 1} would.",
        )
    ]


def count(number: int, noun: str, plural: str = "") -> str:
    """Format a number followed by a noun in the singular or plural."""
    return f"{number} {noun}" if number == 1 else f"{number} {plural or noun + 's'}"


def are(number: int, noun: str) -> str:
    """Return ``is 1 zone`` or ``are 2 zones``."""
    return f"{'is' if number == 1 else 'are'} {count(number, noun)}"
