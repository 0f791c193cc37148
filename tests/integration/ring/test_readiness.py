"""How long it takes until an instance is ready, and until other instances know its new address."""

from dataclasses import replace
from typing import Any

import pytest

from ingest.wiring import processes
from ring.lifecycler import Lifecycler
from tests.support.ring.members import Cluster, wait_until_active
from tests.support.singletons import override
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


class Clock:
    """A clock that only the test advances. The instance uses it, but its Redis server does not."""

    def __init__(self) -> None:
        self.seconds = 1000.0

    def __call__(self) -> float:
        return self.seconds


def test_a_restart_publishes_its_new_address_and_zone_before_the_first_heartbeat(cluster: Cluster) -> None:
    config = replace(
        cluster.config, heartbeat_period_seconds=3000.0, heartbeat_timeout_seconds=9000.0, unregister_on_shutdown=False
    )
    first = cluster.member("a", zone="zone-a", config=config)
    wait_until_active(first)
    assert first.leave(5)
    assert first.finish(5)
    again = Lifecycler(cluster.server.client(), config, "a", "elsewhere", "zone-b", before_change=lambda entry: None)
    again.start()
    try:
        wait_until_active(again)
        assert again.why_not_ready() is None
        entry, _ = again.store.entry("a")
        assert entry is not None
        assert (entry.addr, entry.zone) == ("elsewhere", "zone-b")
        assert first.entry is not None
        assert entry.tokens == first.entry.tokens
    finally:
        again.stop()
        again.store.client.close()


def test_the_minimum_ready_duration_counts_from_the_first_healthy_check(cluster: Cluster) -> None:
    clock = Clock()
    config = replace(cluster.config, min_ready_seconds=1.0)
    member = Lifecycler(
        cluster.server.client(), config, "a", "ingester.a", clock_seconds=clock, before_change=lambda entry: None
    )
    member.start()
    try:
        wait_until_active(member)
        assert member.why_not_ready() == "Waiting another 1.0 s for the minimum ready duration."
        clock.seconds += 0.9
        assert member.why_not_ready() == "Waiting another 0.1 s for the minimum ready duration."
        clock.seconds += 0.1
        assert member.why_not_ready() is None
    finally:
        member.stop()
        member.store.client.close()


def test_without_a_minimum_duration_an_instance_is_ready_immediately(cluster: Cluster) -> None:
    (member,) = cluster.active("a")
    assert member.config.min_ready_seconds == 0
    assert member.why_not_ready() is None


def test_an_unreadable_ring_blocks_readiness_and_restarts_the_minimum_duration(cluster: Cluster) -> None:
    clock = Clock()
    config = replace(cluster.config, min_ready_seconds=1.0)
    member = Lifecycler(
        cluster.server.client(), config, "a", "ingester.a", clock_seconds=clock, before_change=lambda entry: None
    )
    member.start()
    try:
        wait_until_active(member)
        assert "minimum ready duration" in (member.why_not_ready() or "")
        cluster.server.kill()
        clock.seconds += 5
        assert (member.why_not_ready() or "").startswith("The ring cannot be read: ")
        cluster.server.start()
        # The entry was lost with the server; the heartbeat that is due brings it back.
        wait_for(lambda: "another 1.0 s" in (member.why_not_ready() or ""), "the minimum duration restarts")
        clock.seconds += 1
        assert member.why_not_ready() is None
    finally:
        member.stop()
        member.store.client.close()


def test_the_first_request_of_a_new_process_finds_the_ring(cluster: Cluster, settings: Any) -> None:
    cluster.active("a")
    settings.REDIS_URL, settings.REDIS_SOCKET_OPTIONS = f"unix://{cluster.server.socket}", {}
    settings.RING = cluster.config
    with override(ring=None):
        ring = processes.get_ring()
        try:
            assert list(ring.snapshot.topology.ids) == ["a"]
        finally:
            ring.close()
            ring.store.client.close()
