"""Each mismatch of replication factor, instances and zones is reported with its consequence."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ring.core.findings import Severity, placement_findings, zones_given_up
from ring.core.hashring import Snapshot
from ring.core.replication import RingRejection, RingRules
from ring.core.states import WRITE
from tests.support.ring.rings import NOW_MS, random_ring, snapshot

I, P, N = Severity.IMPOSSIBLE, Severity.PROBLEM, Severity.NOTICE  # noqa: E741


@pytest.mark.parametrize(
    ("factor", "zones", "aware", "expected"),
    [
        pytest.param(3, "abc", True, [], id="all is well"),
        pytest.param(3, ["", "", ""], False, [], id="all is well without zones"),
        pytest.param(3, ["", "", ""], True, [(I, "there is 1 zone")], id="zones wanted and none given"),
        pytest.param(1, "a", True, [], id="one replica on one instance"),
        pytest.param(
            3, "ab", True, [(P, "3 but the ring has 2 instances: only 2 replicas of each series are stored. A push")],
            id="fewer instances than replicas",
        ),
        pytest.param(
            3, "a", False, [(I, "has 1 instance: 2 replicas are needed for a quorum, so every push is rejected.")],
            id="too few instances for a quorum",
        ),
        pytest.param(5, "abcd", False, [(P, "has 4 instances: only 4 replicas of each series are stored.")], id="4/5"),
        pytest.param(5, "ab", False, [(I, "has 2 instances: 3 replicas are needed")], id="two of five"),
        pytest.param(3, "abab", True, [(P, "there are 2 zones, and a zone holds one replica: only 2")], id="two zones"),
        pytest.param(3, "abab", False, [], id="two zones that nobody looks at"),
        pytest.param(3, "aaaa", True, [(I, "there is 1 zone, and a zone holds one replica: 2 replicas")], id="1 zone"),
        pytest.param(3, ["a", "b", "c", ""], True, [(P, "Some instances have no zone")], id="one without zone"),
        pytest.param(3, ["a", "b", "c", ""], False, [], id="one without zone where zones do not count"),
        pytest.param(2, "ab", False, [(N, "2 is even: a push needs 2 of 2 replicas")], id="two"),
        pytest.param(4, "abcd", False, [(N, "4 is even: a push needs 3 of 4 replicas")], id="four"),
        pytest.param(
            2, "a", False, [(I, "has 1 instance: 2 replicas are needed"), (N, "is even")], id="the worst comes first"
        ),
    ],
)  # fmt: skip
def test_each_mismatch_has_a_message(
    factor: int, zones: Sequence[str], aware: bool, expected: list[tuple[Severity, str]]
) -> None:
    found = placement_findings(RingRules(factor, aware), list(zones))
    assert [finding.weight for finding in found] == [weight for weight, _ in expected]
    for finding, (_, words) in zip(found, expected, strict=True):
        assert words in finding.sentence
        assert finding.sentence.endswith(".")


def rejected_share(ring: Snapshot) -> float:
    sets = ring.replica_sets(list(range(0, 2**32, 2**26)), WRITE, NOW_MS)
    return sum(isinstance(one, RingRejection) for one in sets) / len(sets)


@given(
    factor=st.integers(1, 5),
    count=st.integers(1, 7),
    zones=st.integers(1, 4),
    aware=st.booleans(),
)
def test_impossible_means_that_every_key_is_rejected_and_nothing_else_does(
    factor: int, count: int, zones: int, aware: bool
) -> None:
    members = random_ring(count, "abcd"[:zones], tokens=8)
    ring = snapshot(members, factor, aware)
    found = placement_findings(ring.rules, [member.zone for member in members])
    is_impossible = any(finding.weight is I for finding in found)
    assert rejected_share(ring) == (1.0 if is_impossible else 0.0)


def test_ignored_zones_are_reported() -> None:
    sentence = zones_given_up(3, 2).sentence
    assert sentence.startswith("There are 2 zones for 3 replicas, so replicas are placed without regard to zones")
