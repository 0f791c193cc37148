"""Rules that span several limits are checked against the effective values. Each violation gives one message."""

from dataclasses import replace
from typing import Any

import pytest

from ingest.profiles.limits import DEFAULT_LIMITS, MIB, Limits
from ingest.profiles.tenant_limits.limit_rules import contradictions, retention_contradiction
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR


def test_the_defaults_break_no_rule() -> None:
    assert contradictions(DEFAULT_LIMITS) == []


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        pytest.param(
            {"ingestion_body_limit_bytes": 3 * MIB},
            "ingestion_body_limit_bytes (3MiB) is below max_profile_size_bytes (16MiB)",
            id="a body that is smaller than a profile",
        ),
        pytest.param(
            {"max_flamegraph_nodes_max": 8191},
            "max_flamegraph_nodes_default (8192) is above max_flamegraph_nodes_max (8191)",
            id="a default above what may be asked for",
        ),
        pytest.param(
            {"ingestion_burst_bytes": 16 * MIB},
            "is below max_profile_size_bytes (16MiB) plus the maximum size of labels, 16869376 bytes together",
            id="a burst without room for labels",
        ),
    ],
)
def test_each_contradiction_has_one_message_with_both_values(changes: dict[str, int], words: str) -> None:
    (sentence,) = contradictions(replace(DEFAULT_LIMITS, **changes))
    assert words in sentence
    assert sentence.endswith(".")


@pytest.mark.parametrize(
    "changes",
    [
        {"ingestion_body_limit_bytes": 16 * MIB},
        {"max_flamegraph_nodes_max": 8192},
        {"max_flamegraph_nodes_max": 0},
        {"ingestion_burst_bytes": 16_869_376},
        {"ingestion_burst_bytes": 1, "ingestion_rate_bytes_per_second": 0},
    ],
)
def test_a_bound_itself_may_be_set(changes: dict[str, int]) -> None:
    assert contradictions(replace(DEFAULT_LIMITS, **changes)) == []


HELD_NS = 80 * 60 * 10**9


def retained_for(period_ns: int, **changes: Any) -> Limits:
    return replace(DEFAULT_LIMITS, compactor_blocks_retention_period_ns=period_ns, **changes)


@pytest.mark.parametrize(
    ("limits", "is_rejected"),
    [
        pytest.param(retained_for(0), False, id="for ever"),
        pytest.param(retained_for(NS_PER_HOUR + HELD_NS), False, id="the shortest"),
        pytest.param(retained_for(NS_PER_HOUR + HELD_NS - 1), True, id="shorter"),
        pytest.param(retained_for(1), True, id="next to nothing"),
        pytest.param(
            retained_for(NS_PER_DAY, reject_older_than_ns=NS_PER_DAY), True, id="no longer than profiles are taken"
        ),
        pytest.param(
            retained_for(2 * NS_PER_DAY, reject_older_than_ns=NS_PER_DAY), False, id="longer than profiles are taken"
        ),
        pytest.param(retained_for(HELD_NS, reject_older_than_ns=0), False, id="where every age is taken"),
        pytest.param(retained_for(HELD_NS - 1, reject_older_than_ns=0), True, id="while ingesters may have them"),
    ],
)
def test_retention_period_must_cover_the_upload_delay(limits: Limits, is_rejected: bool) -> None:
    found = retention_contradiction(limits, HELD_NS)
    assert (found is not None) is is_rejected


def test_period_of_a_retention_rule_must_cover_the_upload_delay() -> None:
    limits = retained_for(30 * NS_PER_DAY, compactor_retention_rules='{a="1"} 3d\n{env="staging"} 1h\n{a="2"} 0')
    sentence = retention_contradiction(limits, HELD_NS)
    assert sentence is not None
    assert 'the period of {env="staging"} (1h) is below 140m' in sentence


def test_a_rejected_retention_period_names_both_times() -> None:
    sentence = retention_contradiction(retained_for(NS_PER_HOUR), HELD_NS)
    assert sentence is not None
    assert "compactor_blocks_retention_period (1h) is below 140m" in sentence
    assert sentence.endswith(".")
