"""The distributor's and querier's view of the ring: tenant shards, unavailable ingesters and look-back."""

from collections.abc import Collection
from dataclasses import dataclass, replace

import numpy as np
import pytest

from ingest.adapters.cluster.ring_membership import RingPlacement, RingReaders
from ingest.distributor.ports import NoReplicaSet, ReplicaSet
from ingest.querier.types import UnavailableError
from ring.core.desc import Instance
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from ring.core.tenant_shards import write_shard
from ring.core.tokens import token_for
from tests.support.ring.rings import NOW_MS, instance, random_ring, snapshot, spaced

HOUR_MS = 3_600_000
LOOKBACK_SECONDS = 3_600.0
TENANT = "team-a"
PLACEMENTS = [f'{{service_name="{number}"}}' for number in range(50)]


@dataclass
class FixedRing:
    """A ring that changes only when the test changes it."""

    snapshot: Snapshot
    at_ms: int = NOW_MS

    def membership(self) -> tuple[Snapshot, Roster]:
        return self.snapshot, NO_ROSTER

    def now_ms(self) -> int:
        return self.at_ms


@dataclass
class Sizes:
    """A tenant's shard size; records the requested look-back."""

    size: int
    lookback_requested_ms: int = 0

    def read_size(self, tenant: str, lookback_ms: int) -> int:
        self.lookback_requested_ms = lookback_ms
        return self.size


@dataclass
class Oldest:
    """Since when an ingester has data that is not in the bucket."""

    at_ms: int | None = None

    def oldest_ms(self, instances: Collection[str]) -> int | None:
        return self.at_ms


def readers(members: list[Instance], size: int = 0, oldest_ms: int | None = None, zones: bool = False) -> RingReaders:
    return RingReaders(FixedRing(snapshot(members, zones=zones)), Sizes(size), Oldest(oldest_ms), LOOKBACK_SECONDS)


def old_ring(count: int, zones: str = "abc") -> list[Instance]:
    return [replace(one, registered_ms=1) for one in random_ring(count, zones)]


# ------------------------------------------------------------------------------------------------------------- writes


def test_every_replica_set_is_within_the_tenants_shard() -> None:
    ring = snapshot(old_ring(12), zones=True)
    found = RingPlacement(FixedRing(ring), lambda tenant: 6).replica_sets(TENANT, PLACEMENTS)
    members = set(write_shard(ring, TENANT, 6).ring.instances)
    assert len(members) == 6
    assert {name for one in found if isinstance(one, ReplicaSet) for name in one.instances} == members


@pytest.mark.parametrize("size", [0, 6])
def test_a_read_only_instance_gets_no_writes_whatever_the_size(size: int) -> None:
    members = old_ring(12)
    chosen = next(iter(write_shard(snapshot(members, zones=True), TENANT, 6).instances))
    ring = snapshot(
        [replace(one, read_only=one.id == chosen.id, read_only_updated_ms=NOW_MS) for one in members], zones=True
    )
    found = RingPlacement(FixedRing(ring), lambda tenant: size).replica_sets(TENANT, PLACEMENTS)
    assert all(isinstance(one, ReplicaSet) and chosen.id not in one.instances for one in found)


def test_unavailable_ingester_is_listed_beside_the_replica_set_and_not_counted() -> None:
    (found,) = RingPlacement(FixedRing(snapshot(spaced("ASA"))), lambda tenant: 0).replica_sets(TENANT, PLACEMENTS[:1])
    assert isinstance(found, ReplicaSet)
    assert (sorted(found.instances), found.max_errors, found.absent) == (["i0", "i2"], 0, ("i1",))


def test_repeated_series_follows_the_current_ring() -> None:
    ring = FixedRing(snapshot(spaced("AAA")))
    placement = RingPlacement(ring, lambda tenant: 0)

    def absent() -> tuple[str, ...] | None:
        [found] = placement.replica_sets(TENANT, PLACEMENTS[:1])
        return found.absent if isinstance(found, ReplicaSet) else None

    assert absent() == absent() == ()
    ring.snapshot = snapshot(spaced("ASA"))
    assert absent() == ("i1",)
    ring.at_ms += HOUR_MS  # by now every heartbeat has expired
    assert absent() is None


def test_bulk_placement_equals_placement_per_series() -> None:
    placement = RingPlacement(FixedRing(snapshot(old_ring(12), zones=True)), lambda tenant: 6)
    sets, which = placement.divide(TENANT, np.array([token_for(TENANT, one) for one in PLACEMENTS]))
    assert [sets[number] for number in which.tolist()] == [
        placement.replica_sets(TENANT, [one])[0] for one in PLACEMENTS
    ]


@pytest.mark.parametrize("ingesters", [3, 12])
def test_series_of_one_profile_share_a_replica_set_if_they_have_the_same_ingesters(ingesters: int) -> None:
    placement = RingPlacement(FixedRing(snapshot(old_ring(ingesters), zones=True)), lambda tenant: 0)
    together = placement.replica_sets(TENANT, PLACEMENTS)
    alone = [placement.replica_sets(TENANT, [one])[0] for one in PLACEMENTS]
    members = [frozenset(one.instances) for one in alone if isinstance(one, ReplicaSet)]
    assert [frozenset(one.instances) for one in together if isinstance(one, ReplicaSet)] == members
    assert len(set(together)) == len(set(members)) < len(set(alone))


def test_placement_fails_with_a_reason_until_settings_are_loaded() -> None:
    placement = RingPlacement(FixedRing(snapshot(spaced("AAA"))), lambda tenant: None)
    found = placement.replica_sets(TENANT, PLACEMENTS[:2])
    assert placement.divide(TENANT, np.zeros(2, np.int64))[0] == found[:1]
    assert [type(one) for one in found] == [NoReplicaSet, NoReplicaSet]
    assert "settings have not been loaded yet" in found[0].message  # type: ignore[union-attr]


# -------------------------------------------------------------------------------------------------------------- reads


@pytest.mark.parametrize(
    ("states", "queried", "missing"),
    [
        pytest.param("AAA", ["i0", "i1", "i2"], [], id="all are well"),
        pytest.param("ASA", ["i0", "i2"], ["i1"], id="one is silent"),
        pytest.param("AJA", ["i0", "i2"], [], id="one is joining and has nothing yet"),
        pytest.param("ALA", ["i0", "i1", "i2"], [], id="one is leaving and has its data still"),
        pytest.param("APA", ["i0", "i2"], [], id="one is pending after a restart"),
    ],
)
def test_queried_and_missing_ingesters(states: str, queried: list[str], missing: list[str]) -> None:
    found = readers(spaced(states)).read_set(TENANT)
    assert list(found.instances) == queried
    assert [one.name for one in found.missing] == missing


def test_empty_ring_cannot_be_queried() -> None:
    with pytest.raises(UnavailableError, match="no ingester"):
        readers([]).read_set(TENANT)


def test_sharded_tenant_is_queried_only_on_its_shard() -> None:
    members = old_ring(12)
    found = readers(members, size=3, zones=True).read_set(TENANT)
    assert set(found.instances) == set(write_shard(snapshot(members, zones=True), TENANT, 3).ring.instances)
    assert len(found.instances) == 3


def test_unknown_shard_size_0_queries_all_ingesters() -> None:
    assert len(readers(old_ring(12), size=0, zones=True).read_set(TENANT).instances) == 12


@pytest.mark.parametrize(
    ("waiting_ms", "expected_ms"),
    [
        pytest.param(None, HOUR_MS, id="all is in the bucket"),
        pytest.param(HOUR_MS // 2, HOUR_MS, id="it waits for less than the look-back"),
        pytest.param(5 * HOUR_MS, 5 * HOUR_MS + 300_000, id="the bucket was away: as long as it waits, and for clocks"),
    ],
)
def test_look_back_covers_data_that_is_not_uploaded_yet(waiting_ms: int | None, expected_ms: int) -> None:
    sizes, oldest = Sizes(3), Oldest(None if waiting_ms is None else NOW_MS - waiting_ms)
    RingReaders(FixedRing(snapshot(old_ring(6), zones=True)), sizes, oldest, LOOKBACK_SECONDS).read_set(TENANT)
    assert sizes.lookback_requested_ms == expected_ms


def test_previous_owner_is_queried_until_its_data_is_in_the_bucket() -> None:
    ring = [
        instance(name, (place,), registered_ms=1) for name, place in (("a", 1 << 30), ("b", 2 << 30), ("c", 3 << 30))
    ]
    members = [replace(one, registered_ms=NOW_MS - 3 * HOUR_MS if one.id == "b" else 1) for one in ring]

    def queried(oldest_ms: int | None) -> set[str]:
        source = FixedRing(snapshot(members, factor=1))
        return set(RingReaders(source, Sizes(1), Oldest(oldest_ms), LOOKBACK_SECONDS).read_set(tenant).instances)

    tenant = next(
        name
        for name in (f"tenant-{number}" for number in range(100))
        if set(write_shard(snapshot(members, factor=1), name, 1).ring.instances) == {"b"}
    )
    assert queried(None) == {"b"}
    assert queried(NOW_MS - 4 * HOUR_MS) == {"b", "c"}


@pytest.mark.parametrize("are_samples", [False, True])
def test_an_outdated_ring_is_refreshed_before_a_push_is_rejected(are_samples: bool) -> None:
    ring, newer = FixedRing(snapshot(spaced("A"))), [snapshot(spaced("AAA"))]

    def refresh() -> None:
        ring.snapshot = newer.pop()  # fails if a writable ring is refreshed too

    placement = RingPlacement(ring, lambda tenant: 0, refresh)
    for _ in range(2):
        [found] = placement.divide(TENANT, np.arange(1))[0] if are_samples else placement.replica_sets(TENANT, ["a"])
        assert len(found.instances) == 3
