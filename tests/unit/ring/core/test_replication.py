"""The instances that have the replicas of a key."""

from collections import Counter
from itertools import combinations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ring.core.desc import RingDesc
from ring.core.hashring import Snapshot
from ring.core.replication import (
    EMPTY_RING,
    RejectionKind,
    ReplicaSet,
    RingRejection,
    RingRules,
    nothing_is_lost,
    quorum_set,
)
from ring.core.states import READ, REPORTING, WRITE, Operation
from ring.core.tokens import RING_SIZE, token_for
from tests.support.ring.naive import naive_walk
from tests.support.ring.rings import NOW_MS, TIMEOUT_MS, instance, random_ring, snapshot, spaced, walked

KEYS = np.random.default_rng(7).integers(0, RING_SIZE, 500).astype(np.uint32)


def outcome(found: ReplicaSet | RingRejection) -> tuple[int, int] | str:
    """Return (size, max errors), or the kind of rejection."""
    return found.kind.name if isinstance(found, RingRejection) else (len(found.instances), found.max_errors)


@pytest.mark.parametrize(
    ("factor", "health", "expected"),
    [
        pytest.param(1, "+", (1, 0), id="one replica, alive"),
        pytest.param(1, "-", "TOO_FEW_HEALTHY", id="one replica, dead"),
        pytest.param(2, "++", (2, 0), id="two replicas tolerate nothing"),
        pytest.param(2, "+-", "TOO_FEW_HEALTHY", id="two replicas, one dead"),
        pytest.param(3, "++", (2, 0), id="three replicas but only two instances"),
        pytest.param(3, "+", "TOO_FEW_HEALTHY", id="three replicas but only one instance"),
        pytest.param(3, "+++", (3, 1), id="three alive"),
        pytest.param(3, "++-", (2, 0), id="three replicas, one dead"),
        pytest.param(3, "+--", "TOO_FEW_HEALTHY", id="three replicas, two dead"),
        pytest.param(3, "+++-", (3, 1), id="extended to four, one dead"),
        pytest.param(3, "++--", (2, 0), id="extended to four, two dead"),
        pytest.param(5, "+++++", (5, 2), id="five alive"),
        pytest.param(5, "+++--", (3, 0), id="five replicas, two dead"),
    ],
)
def test_a_majority_has_to_be_alive(factor: int, health: str, expected: tuple[int, int] | str) -> None:
    walked = [instance(f"i{n}") for n in range(len(health))]
    assert outcome(quorum_set(walked, [sign == "+" for sign in health], factor, False)) == expected


@pytest.mark.parametrize(
    ("factor", "health", "needed", "found"),
    [
        pytest.param(1, "-", 1, "only 0 found; unhealthy: i0", id="one replica, dead"),
        pytest.param(3, "+--", 2, "only 1 found; unhealthy: i1, i2", id="three replicas, two dead"),
        pytest.param(3, "+---", 2, "only 1 found; unhealthy: i1, i2, i3", id="extended to four, three dead"),
        pytest.param(3, "+", 2, "only 1 found", id="a ring of one"),
    ],
)
def test_a_rejection_counts_what_was_needed_and_what_was_found(
    factor: int, health: str, needed: int, found: str
) -> None:
    walked = [instance(f"i{n}") for n in range(len(health))]
    rejection = quorum_set(walked, [sign == "+" for sign in health], factor, False)
    assert isinstance(rejection, RingRejection)
    assert rejection.message == f"At least {needed} healthy instances are needed, {found}."


def test_rejection_reports_required_found_and_unhealthy_instances() -> None:
    found = snapshot(spaced("ASS")).replica_sets([5], WRITE, NOW_MS)[0]
    assert isinstance(found, RingRejection)
    assert found.message == "At least 2 healthy instances are needed, only 1 found; unhealthy: i1, i2."
    assert found.unhealthy == ("i1", "i2")


@pytest.mark.parametrize(
    ("states", "factor", "operation", "expected"),
    [
        pytest.param("A", 1, WRITE, (1, 0), id="one replica: its owner is alive"),
        pytest.param("LA", 1, WRITE, (1, 0), id="one replica: a leaving owner has a substitute"),
        pytest.param("AAAAA", 3, WRITE, (3, 1), id="three replicas, all alive"),
        pytest.param("SAAAA", 3, WRITE, (2, 0), id="a silent one has no substitute"),
        pytest.param("SSAAA", 3, WRITE, "TOO_FEW_HEALTHY", id="two silent ones"),
        pytest.param("LAAAA", 3, WRITE, (3, 1), id="one leaves: a substitute keeps three replicas"),
        pytest.param("JAAAA", 3, WRITE, (3, 1), id="one joins: a substitute keeps three replicas"),
        pytest.param("PAAAA", 3, WRITE, (3, 1), id="one is pending: a substitute keeps three replicas"),
        pytest.param("LLAAA", 3, WRITE, (3, 1), id="two leave: two substitutes"),
        pytest.param("LSAAA", 3, WRITE, (2, 0), id="one leaves and one is silent"),
        pytest.param("LAA", 3, WRITE, (2, 0), id="one of exactly three leaves"),
        pytest.param("AA", 3, WRITE, (2, 0), id="only two instances"),
        pytest.param("A", 3, WRITE, "TOO_FEW_HEALTHY", id="only one instance"),
        pytest.param("AAAAA", 5, WRITE, (5, 2), id="five replicas"),
        pytest.param("LAAAA", 3, READ, (3, 1), id="a leaver is read without a substitute"),
        pytest.param("PAAAA", 3, READ, (3, 1), id="a pending one is not read but has a substitute"),
        pytest.param("JAAAA", 3, READ, (3, 1), id="a joining one is not read but has a substitute"),
        pytest.param("PJLSA", 3, REPORTING, (3, 1), id="any state counts for reporting"),
    ],
)
def test_effect_of_instance_states_on_the_replica_set(
    states: str, factor: int, operation: Operation, expected: tuple[int, int] | str
) -> None:
    assert outcome(snapshot(spaced(states), factor).replica_sets([5], operation, NOW_MS)[0]) == expected


@pytest.mark.parametrize(
    ("states", "operation", "queried", "absent"),
    [
        pytest.param("AAAAA", WRITE, "i0 i1 i2", "", id="all there"),
        pytest.param("SAAAA", WRITE, "i1 i2", "i0", id="a silent one is still a member"),
        pytest.param("LAAAA", WRITE, "i1 i2 i3", "", id="a leaver is not, it has a substitute"),
        pytest.param("JAAAA", WRITE, "i1 i2 i3", "", id="nor is a joiner"),
        pytest.param("PAAAA", WRITE, "i1 i2 i3", "", id="nor one that is pending"),
    ],
)
def test_active_instance_without_heartbeat_is_in_the_set_but_not_contacted(
    states: str, operation: Operation, queried: str, absent: str
) -> None:
    found = snapshot(spaced(states)).replica_sets([5], operation, NOW_MS)[0]
    assert isinstance(found, ReplicaSet)
    assert (" ".join(found.ids), " ".join(one.id for one in found.absent)) == (queried, absent)


def test_an_empty_ring_rejects_every_key_and_says_so() -> None:
    for ring in (snapshot([]), snapshot([instance("a"), instance("b")])):
        assert ring.replica_sets(KEYS[:3], WRITE, NOW_MS) == [EMPTY_RING] * 3
        sets, which = ring.divide(KEYS[:3], WRITE, NOW_MS)
        assert (sets, which.tolist()) == ([EMPTY_RING], [0, 0, 0])
        assert EMPTY_RING.kind is RejectionKind.EMPTY_RING


@pytest.mark.parametrize(
    ("count", "zones", "factor", "aware", "size"),
    [
        pytest.param(16, "abc", 3, True, 3, id="three zones"),
        pytest.param(16, "ab", 3, True, 2, id="fewer zones than replicas: one each"),
        pytest.param(16, "a", 3, False, 3, id="one zone without awareness"),
        pytest.param(15, "abcde", 3, True, 3, id="more zones than replicas"),
        pytest.param(6, "abc", 2, True, 2, id="two replicas in three zones"),
    ],
)
def test_every_key_has_its_replicas_in_different_zones(
    count: int, zones: str, factor: int, aware: bool, size: int
) -> None:
    ring = snapshot(random_ring(count, zones), factor, aware)
    for found in ring.replica_sets(KEYS, WRITE, NOW_MS):
        assert isinstance(found, ReplicaSet)
        assert len(set(found.ids)) == size
        if aware:
            assert len({one.zone for one in found.instances}) == size


def test_one_zone_cannot_hold_three_replicas_when_zones_count() -> None:
    found = snapshot(random_ring(16, "a"), 3, True).replica_sets([9], WRITE, NOW_MS)[0]
    assert isinstance(found, RingRejection)
    assert found.message.startswith("At least 2 healthy instances in different zones are needed, only 1 found")


@pytest.mark.parametrize("factor", [2, 3])
def test_replica_set_without_a_leaving_instance_still_spans_distinct_zones(factor: int) -> None:
    instances = random_ring(6, "abc")
    instances[2] = instance("i002", instances[2].tokens, "L", "c")
    for found in snapshot(instances, factor, True).replica_sets(KEYS, WRITE, NOW_MS):
        assert isinstance(found, ReplicaSet)
        assert len(found.instances) == len({one.zone for one in found.instances}) == factor
        assert "i002" not in found.ids


def test_instances_without_a_zone_are_never_limited() -> None:
    ring = snapshot([*random_ring(4, [""]), instance("z1", (1 << 31,), "A", "a")], 3, True)
    sizes = {len(found.instances) for found in ring.replica_sets(KEYS, WRITE, NOW_MS) if isinstance(found, ReplicaSet)}
    assert sizes == {3}


@given(
    seed=st.integers(0, 10_000),
    count=st.integers(1, 9),
    zones=st.sampled_from(["a", "ab", "abc", "abcd"]),
    factor=st.integers(1, 5),
    aware=st.booleans(),
    operation=st.sampled_from([WRITE, READ, REPORTING]),
    states=st.sampled_from(["A", "AAAL", "APJLS"]),
)
def test_the_set_of_a_key_is_the_healthy_part_of_the_naive_walk(
    seed: int, count: int, zones: str, factor: int, aware: bool, operation: Operation, states: str
) -> None:
    instances = random_ring(count, zones, tokens=4, seed=seed, states=states)
    ring = snapshot(instances, factor, aware)
    for key in [*KEYS[:10].tolist(), 0, RING_SIZE - 1, instances[0].tokens[0]]:
        naive = naive_walk(instances, key, operation, factor, aware)
        assert walked(ring, key, operation) == naive
        well = [one.is_healthy(operation, NOW_MS, 60_000) for one in (ring.ring.instances[name] for name in naive)]
        expected = quorum_set([ring.ring.instances[name] for name in naive], well, factor, aware)
        assert ring.replica_sets([key], operation, NOW_MS)[0] == expected


@pytest.mark.parametrize(("count", "zones", "aware"), [(5, "a", False), (9, "abc", True), (6, "ab", True)])
def test_while_nothing_is_lost_every_quorum_that_acknowledged_has_a_survivor(
    count: int, zones: str, aware: bool
) -> None:
    ring = snapshot(random_ring(count, zones), 3, aware)
    zone_of = {one.id: one.zone for one in ring.instances}
    groups = [set(group) for size in range(count + 1) for group in combinations(zone_of, size)]
    unavailable = [group for group in groups if nothing_is_lost(group, zone_of if aware else {}, 3)]
    assert max(map(len, unavailable)) == (count // len(zones) if aware else 1)
    for found in ring.replica_sets(KEYS[:50], WRITE, NOW_MS):
        assert isinstance(found, ReplicaSet)
        for acked in combinations(found.ids, found.min_success):
            assert not any(group.issuperset(acked) for group in unavailable)


def test_bulk_lookup_equals_lookup_per_key() -> None:
    ring = snapshot(random_ring(12, "abc", states="AAALS"), 3, True)
    one_by_one = [ring.replica_sets([int(key)], WRITE, NOW_MS)[0] for key in KEYS]
    assert ring.replica_sets(KEYS, WRITE, NOW_MS) == one_by_one
    sets, which = ring.divide(KEYS, WRITE, NOW_MS)
    assert [sets[number] for number in which.tolist()] == one_by_one
    assert len(sets) < len(KEYS), "some keys share a set"


def test_health_is_evaluated_at_the_requested_time_and_not_cached() -> None:
    ring = snapshot(spaced("AAA"))
    assert outcome(ring.replica_sets([5], WRITE, NOW_MS)[0]) == (3, 1)
    assert outcome(ring.replica_sets([5], WRITE, NOW_MS + 10**6)[0]) == "TOO_FEW_HEALTHY"
    assert outcome(ring.replica_sets([5], WRITE, NOW_MS)[0]) == (3, 1)


@given(
    ages=st.lists(st.integers(0, 10), min_size=3, max_size=8),
    times=st.lists(st.integers(-12, 12), min_size=2, max_size=12),
)
def test_cached_sets_equal_fresh_sets_under_any_clock_jumps(ages: list[int], times: list[int]) -> None:
    instances = [
        instance(f"i{number}", (100 * number,), heartbeat_ms=NOW_MS - TIMEOUT_MS - age)
        for number, age in enumerate(ages)
    ]
    ring = snapshot(instances)
    for now_ms in (NOW_MS + time for time in times):
        assert ring.replica_sets(KEYS[:20], WRITE, now_ms) == snapshot(instances).replica_sets(KEYS[:20], WRITE, now_ms)


def test_a_state_change_is_seen_although_the_index_is_cached() -> None:
    before = snapshot(spaced("AAAAA"))
    before.replica_sets([5], WRITE, NOW_MS)[0]
    after = before.updated(RingDesc.of(spaced("LAAAA")))
    assert after.topology is before.topology
    found = after.replica_sets([5], WRITE, NOW_MS)[0]
    assert isinstance(found, ReplicaSet)
    assert found.ids == ("i1", "i2", "i3")
    assert before.replica_sets([5], WRITE, NOW_MS)[0].ids == ("i0", "i1", "i2"), "the old snapshot did not change"  # type: ignore[union-attr]


def test_a_heartbeat_is_seen_although_walks_are_cached() -> None:
    before = snapshot(spaced("SAAAA"))
    assert outcome(before.replica_sets([5], WRITE, NOW_MS)[0]) == (2, 0)
    after = before.updated(RingDesc.of(spaced("AAAAA")))
    assert outcome(after.replica_sets([5], WRITE, NOW_MS)[0]) == (3, 1)


def test_the_same_ring_again_is_the_same_snapshot() -> None:
    ring = snapshot(spaced("AAA"))
    assert ring.updated(RingDesc.of(spaced("AAA"))) is ring


class TestWhatAChangeOfMembersMoves:
    """2000 keys, 128 tokens an instance."""

    keys = np.random.default_rng(11).integers(0, RING_SIZE, 2000).astype(np.uint32)

    def owners(self, ring: Snapshot) -> list[str]:
        return [ring.topology.ids[ring.topology.owner[i]] for i in ring.topology.search_all(self.keys)]

    def test_keys_move_only_to_a_new_instance_and_about_its_share_at_most(self) -> None:
        old = random_ring(10, tokens=128)
        newcomer = random_ring(1, tokens=128, seed=99, first=10)
        before, after = self.owners(snapshot(old)), self.owners(snapshot(old + newcomer))
        moved = [(was, now) for was, now in zip(before, after, strict=True) if was != now]
        assert {now for _, now in moved} == {"i010"}
        assert len(moved) / len(self.keys) < 1.5 / 11

    def test_only_the_keys_of_a_leaving_instance_move(self) -> None:
        old = random_ring(10, tokens=128)
        before, after = self.owners(snapshot(old)), self.owners(snapshot(old[:-1]))
        assert all(was == now for was, now in zip(before, after, strict=True) if was != "i009")
        heirs = Counter(now for was, now in zip(before, after, strict=True) if was == "i009")
        assert len(heirs) == 9

    def test_a_replica_set_keeps_all_but_one_of_its_members(self) -> None:
        old = random_ring(9, "abc", tokens=128)
        newcomer = [instance("i009", random_ring(1, tokens=128, seed=99)[0].tokens, "A", "a")]
        before = snapshot(old, 3, True).replica_sets(self.keys, WRITE, NOW_MS)
        after = snapshot(old + newcomer, 3, True).replica_sets(self.keys, WRITE, NOW_MS)
        for was, now in zip(before, after, strict=True):
            assert isinstance(was, ReplicaSet)
            assert isinstance(now, ReplicaSet)
            assert len(set(was.ids) - set(now.ids)) <= 1
            assert set(now.ids) - set(was.ids) <= {"i009"}

    def test_shares_are_balanced_within_a_third(self) -> None:
        ring = snapshot(random_ring(12, tokens=128))
        shares = ring.topology.owned / RING_SIZE
        assert shares.max() < 1.33 / 12
        assert shares.min() > 0.67 / 12


SERIES = 50


@pytest.mark.parametrize(
    ("size", "instances"),
    [
        pytest.param(3, 3, id="a shard of as many as replicas"),
        pytest.param(9, 9, id="a shard of nine"),
        pytest.param(0, 10, id="no sharding"),
        pytest.param(27, 10, id="a shard larger than the ring"),
    ],
)
def test_fifty_series_have_three_replicas_each_on_the_instances_of_the_shard(size: int, instances: int) -> None:
    shard = snapshot(random_ring(10, tokens=128)).shuffle_shard("tenant-1", size)
    tokens = [token_for("tenant-1", f'{{__name__="cpu", service_name="s-{number}"}}') for number in range(SERIES)]
    found = shard.replica_sets(tokens, WRITE, NOW_MS)
    holders = [name for one in found if isinstance(one, ReplicaSet) for name in one.ids]
    assert len(holders) == 3 * SERIES
    assert len(set(holders)) == instances
    assert set(holders) == set(shard.ring.instances)


@pytest.mark.parametrize("factor", [1, 2, 3, 4, 5])
@pytest.mark.parametrize("has_zones", [False, True])
def test_a_read_may_lack_as_many_failure_domains_as_cannot_form_a_quorum(factor: int, has_zones: bool) -> None:
    zones = {"a0": "a", "a1": "a", "b0": "b", "c0": "c", "x": "", "y": ""}
    domains = RingRules(factor, has_zones).failure_domains(zones)
    for size in range(4):
        for missing in combinations([*zones, "p", "q"], size):  # the last two are not in the ring
            lost = {name[0] if has_zones else name for name in missing}
            assert nothing_is_lost(missing, domains, factor) == (2 * len(lost) <= factor)
