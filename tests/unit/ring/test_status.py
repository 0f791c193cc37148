"""The content of the ring page: rows, shares and notices."""

import json

import numpy as np
import pytest

from ring.config import RingConfig
from ring.core.replication import RingRejection
from ring.core.states import WRITE
from ring.core.tokens import RING_SIZE
from ring.status import RingStatus, ring_status
from tests.support.ring.rings import NOW_MS, instance, random_ring, snapshot, spaced


def status(states: str, factor: int = 3, zones: str = "", **more: object) -> RingStatus:
    ring = snapshot(spaced(states, zones or ("",)), factor, bool(zones))
    return ring_status(ring, NOW_MS, "test", **more)  # type: ignore[arg-type]


def test_each_instance_has_a_row_in_the_order_of_ids() -> None:
    ring = snapshot(
        [
            instance("b", (7, 8, 9, 10), zone="z2", registered_ms=0, read_only_updated_ms=5000),
            instance("a", (3, 4, 5), zone="z1", registered_ms=2500, read_only=True, read_only_updated_ms=1000),
        ],
        zones=True,
    )
    first, second = ring_status(ring, NOW_MS).instances
    assert (first.id, first.addr, first.zone, first.tokens, first.ownership) == ("a", "queue.a", "z1", 3, 1.0)
    assert (first.heartbeat_age_seconds, first.registered_at) == (1.0, 2.5)
    assert (first.read_only, first.read_only_updated_at) == (True, 1.0)
    assert (second.id, second.tokens, second.ownership, second.registered_at) == ("b", 4, 1.0, None)
    assert (second.read_only, second.read_only_updated_at) == (False, 5.0)


@pytest.mark.parametrize(
    ("state", "shown", "healthy", "writable", "readable"),
    [
        ("A", "ACTIVE", True, True, True),
        ("P", "PENDING", True, False, False),
        ("J", "JOINING", True, False, False),
        ("L", "LEAVING", True, False, True),
        ("S", "UNHEALTHY", False, False, False),
    ],
)
def test_an_old_heartbeat_is_shown_as_unhealthy_and_the_stored_state_is_kept(
    state: str, shown: str, healthy: bool, writable: bool, readable: bool
) -> None:
    (row,) = status(state).instances
    assert (row.shown_state, row.healthy, row.writable, row.readable) == (shown, healthy, writable, readable)
    assert row.state == ("ACTIVE" if state == "S" else shown)


def test_instance_without_heartbeat_is_unhealthy_long_before_it_is_replaced() -> None:
    ring = snapshot([instance("a", (1,)), instance("b", (2,)), instance("c", (3,), heartbeat_ms=NOW_MS - 32_000)])
    found = ring_status(ring, NOW_MS, silence_ms=RingConfig().silence_ms)
    assert (found.healthy_count, found.by_state["UNHEALTHY"], found.writable_share) == (2, 1, 1.0)
    assert found.instances[2].writable


def test_states_without_instances_are_counted_too() -> None:
    assert status("AAL").by_state == {"PENDING": 0, "JOINING": 0, "ACTIVE": 2, "LEAVING": 1, "UNHEALTHY": 0}


def test_even_replication_factor_gets_a_notice() -> None:
    found = status("AAAA", 4)
    assert found.notices == (
        "The replication factor 4 is even: a push needs 3 of 4 replicas, so it tolerates 1 failure, "
        "as a replication factor of 3 would.",
    )


def test_single_instance_gets_a_warning() -> None:
    (notice,) = status("A", 1).notices
    assert notice.startswith("i0 is the only instance. Whenever it is unavailable, pushes are rejected")
    assert not [text for text in status("S", 1).notices if "only instance" in text], "then it is a problem"


def test_instance_in_transition_gets_a_notice() -> None:
    found = status("AAAAL")
    assert found.notices == ("i4 is leaving: it accepts no new writes and uploads its remaining data.",)


def test_tiny_unwritable_token_range_lowers_the_writable_share() -> None:
    members = [instance("a", (RING_SIZE - 1,)), instance("b", (9,)), instance("c", (99,), "S"), instance("d", (999,))]
    found = ring_status(snapshot(members, 1), NOW_MS)
    assert 0 < 1 - found.writable_share < 1e-6


@pytest.mark.parametrize(
    ("others", "share"),
    [
        pytest.param("AA", 1.0, id="the others are a quorum"),
        pytest.param("AS", 0.0, id="and one is silent"),
        pytest.param("AL", 0.0, id="and one leaves"),
        pytest.param("AAS", 1.0, id="two are left in a ring of four"),
    ],
)
def test_read_only_instance_does_not_count_as_a_write_replica(others: str, share: float) -> None:
    members = [*spaced(others), instance("reads", (1000,), read_only=True, read_only_updated_ms=1)]
    found = ring_status(snapshot(members), NOW_MS)
    assert found.writable_share == share
    assert found.notices[-1] == "reads is read-only: it accepts no pushes but still serves queries."


def test_instance_that_rejects_writes_does_not_count_as_a_write_replica() -> None:
    ring = snapshot(spaced("AAA"))
    assert ring_status(ring, NOW_MS, rejecting=["i0"]).writable_share == 1.0
    assert ring_status(ring, NOW_MS, rejecting=["i0", "i1"]).writable_share == 0.0


@pytest.mark.parametrize("states", ["A", "AAASS", "AALS"])
def test_the_writable_share_is_that_of_random_keys(states: str) -> None:
    ring = snapshot(random_ring(9, "abc", states=states, seed=8), 3, True)
    keys = np.random.default_rng(1).integers(0, RING_SIZE, 20_000).astype(np.uint32)
    sets = ring.replica_sets(keys, WRITE, NOW_MS)
    sampled = sum(not isinstance(found, RingRejection) for found in sets) / len(sets)
    assert ring_status(ring, NOW_MS).writable_share == pytest.approx(sampled, abs=0.02)


def test_the_spread_is_the_largest_distance_from_the_mean_share() -> None:
    half = RING_SIZE // 4
    ring = snapshot([instance("a", (half,)), instance("b", (RING_SIZE - 1,))])
    assert ring_status(ring, NOW_MS).ownership_spread == pytest.approx(0.5)
    assert status("").ownership_spread == 0.0


def test_status_is_fully_json_serializable() -> None:
    content = json.loads(json.dumps(status("AAS").as_json()))
    assert content["healthy_count"] == 2
    assert [row["shown_state"] for row in content["instances"]] == ["ACTIVE", "ACTIVE", "UNHEALTHY"]
