"""Instances that join, leave, crash and lose their Redis."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from ring.client import RingClient
from ring.core.replication import ReplicaSet
from ring.core.states import WRITE, InstanceState
from ring.errors import NotReadyError, RingConfigError
from ring.lifecycler import Lifecycler
from ring.redis_store import RedisRingStore
from tests.support.ring.members import Cluster, wait_until_active
from tests.support.ring.real_redis import Server
from tests.support.ring.rings import healthy_instances
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration


def stored(cluster: Cluster, instance_id: str):  # type: ignore[no-untyped-def]
    """Return the entry in the store, or None."""
    store = RedisRingStore(cluster.server.client(), cluster.config.name)
    found, _ = store.entry(instance_id)
    store.client.close()
    return found


def test_instances_join_and_form_the_replica_set_of_a_key(cluster: Cluster) -> None:
    reader = cluster.reader()
    cluster.active("a", "b", "c")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 3, 5)
    found = reader.snapshot.replica_sets([12345], WRITE, reader.now_ms())[0]
    assert isinstance(found, ReplicaSet)
    assert sorted(found.ids) == ["a", "b", "c"]
    assert found.max_errors == 1
    assert len(reader.snapshot.topology.tokens) == 48
    assert not reader.snapshot.topology.has_conflicts


def test_instances_that_join_concurrently_never_share_a_token(cluster: Cluster) -> None:
    crowded = replace(cluster.config, tokens_per_instance=64)
    members = [cluster.member(f"i-{number}", config=crowded) for number in range(12)]
    for member in members:
        wait_until_active(member)
    tokens = [token for member in members for token in (member.entry.tokens if member.entry else ())]
    assert len(tokens) == len(set(tokens)) == 12 * 64


def test_a_leaving_instance_takes_no_writes_keeps_its_heartbeat_and_then_is_removed(cluster: Cluster) -> None:
    reader = cluster.reader()
    leaver, _ = cluster.active("a", "b")
    reader.wait_for(lambda: len(reader.snapshot) == 2, 5)
    assert leaver.leave(5)
    reader.wait_for(lambda: reader.snapshot.ring.instances["a"].state is InstanceState.LEAVING, 5)
    first = stored(cluster, "a").heartbeat_ms
    wait_for(lambda: stored(cluster, "a").heartbeat_ms > first, "heartbeats go on while leaving")
    assert leaver.finish(5)
    assert stored(cluster, "a") is None
    assert leaver.state is None
    reader.wait_for(lambda: list(reader.snapshot.ring.instances) == ["b"], 5)


def test_an_instance_that_stays_registered_returns_with_its_tokens(cluster: Cluster) -> None:
    config = replace(cluster.config, unregister_on_shutdown=False)
    first = cluster.member("a", config=config)
    wait_until_active(first)
    before = stored(cluster, "a")
    assert first.leave(5)
    assert first.finish(5)
    assert stored(cluster, "a").state is InstanceState.LEAVING
    second = cluster.member("a", zone="moved", config=config)
    wait_until_active(second)
    after = stored(cluster, "a")
    assert (after.tokens, after.registered_ms, after.zone) == (before.tokens, before.registered_ms, "moved")


@pytest.mark.parametrize(("unregister", "remains"), [(True, False), (False, True)])
def test_whether_to_unregister_can_be_decided_at_shutdown(cluster: Cluster, unregister: bool, remains: bool) -> None:
    (member,) = cluster.active("a")
    member.leave(5)
    assert member.finish(5, unregister=unregister)
    assert (stored(cluster, "a") is not None) is remains


def test_a_crashed_instance_reclaims_its_entry(cluster: Cluster) -> None:
    (first,) = cluster.active("a")
    before = stored(cluster, "a")
    first.stop()
    (second,) = cluster.active("a")
    after = stored(cluster, "a")
    assert after.state is InstanceState.ACTIVE
    assert (after.tokens, after.registered_ms) == (before.tokens, before.registered_ms)
    assert second.entry is not None


def test_an_outage_is_recorded_once_by_any_number_of_observers(cluster: Cluster) -> None:
    (first,) = cluster.active("a")
    reader = cluster.reader()
    cluster.reader()
    first.stop()

    def outages() -> list[tuple[str, str]]:
        lines = reversed(first.store.history())
        return [(one.before, one.after) for one in lines if "UNHEALTHY" in (one.before, one.after)]

    wait_for(lambda: outages() == [("ACTIVE", "UNHEALTHY")], "its silence is told")
    cluster.active("a")
    both = [("ACTIVE", "UNHEALTHY"), ("UNHEALTHY", "ACTIVE")]
    wait_for(lambda: outages() == both, "and its return")
    reader.wait_for(lambda: reader.revision == reader.store.load().view.revision, 5)
    assert outages() == both
    assert re.fullmatch(r"heartbeats again after \d+ s", first.store.history()[0].reason)


def test_instances_register_again_with_their_tokens_after_redis_is_flushed(cluster: Cluster) -> None:
    reader = cluster.reader()
    cluster.active("a", "b")
    before = {name: stored(cluster, name) for name in "ab"}
    cluster.server.client().flushall()
    wait_for(lambda: all(stored(cluster, name) is not None for name in "ab"), "both registered again")
    for name in "ab":
        after = stored(cluster, name)
        assert (after.state, after.tokens) == (before[name].state, before[name].tokens)
        assert after.registered_ms > before[name].registered_ms, "the lookback has to know of the gap"
    reader.wait_for(lambda: len(reader.snapshot) == 2, 5)


def test_a_reader_never_sees_an_emptied_ring(cluster: Cluster) -> None:
    config = replace(cluster.config, heartbeat_period_seconds=0.5, heartbeat_timeout_seconds=5.0)
    for name in "abc":
        wait_until_active(cluster.member(name, config=config))
    reader = cluster.reader(config, poll_seconds=0.02)
    reader.wait_for(lambda: len(reader.snapshot) == 3, 5)
    cluster.server.client().flushall()

    def registered_again() -> bool:
        found = reader.snapshot.replica_sets([1], WRITE, reader.now_ms())[0]
        assert isinstance(found, ReplicaSet)
        assert len(found.instances) == 3
        return all(stored(cluster, name) is not None for name in "abc")

    wait_for(registered_again, "all registered again")


def test_an_instance_that_died_with_the_store_is_dropped_after_the_grace_period(cluster: Cluster) -> None:
    reader = cluster.reader()
    gone, _ = cluster.active("a", "b")
    reader.wait_for(lambda: len(reader.snapshot) == 2, 5)
    gone.stop()
    cluster.server.client().flushall()
    reader.wait_for(lambda: list(reader.snapshot.ring.instances) == ["b"], 15)


def test_a_forgotten_live_instance_registers_again(cluster: Cluster) -> None:
    (member,) = cluster.active("a")
    before = stored(cluster, "a")
    assert member.store.remove("a", "forgotten")
    wait_for(lambda: stored(cluster, "a") is not None, "registered again")
    after = stored(cluster, "a")
    assert after.tokens == before.tokens
    assert after.registered_ms > before.registered_ms
    assert "registered again" in member.store.history()[0].reason


def test_readers_keep_their_ring_and_clock_when_redis_is_killed(cluster: Cluster) -> None:
    reader = cluster.reader()
    members = cluster.active("a", "b", "c")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 3, 5)
    tokens = {member.instance_id: member.entry.tokens for member in members if member.entry}
    cluster.server.kill()
    wait_for(lambda: reader.stale_since is not None, "the reader notices")
    wait_for(lambda: reader.stale_seconds > 1.5 * cluster.config.heartbeat_timeout_seconds, "longer than the timeout")
    found = reader.snapshot.replica_sets([1], WRITE, reader.now_ms())[0]
    assert isinstance(found, ReplicaSet)
    assert len(found.instances) == 3
    assert reader.last_error
    wait_for(lambda: all(member.failures for member in members), "the members notice")

    cluster.server.start()
    wait_for(lambda: reader.stale_since is None, "the reader is back")
    wait_for(lambda: all(stored(cluster, name) is not None for name in "abc"), "all registered again")
    assert {name: stored(cluster, name).tokens for name in "abc"} == tokens
    assert len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 3
    wait_for(lambda: all(not member.last_error for member in members), "the members are well again")


@pytest.mark.parametrize("socket_timeout_seconds", [0.2, 30], ids=["gives up", "gets its answer in the end"])
def test_a_hung_redis_counts_as_unavailable(cluster: Cluster, socket_timeout_seconds: float) -> None:
    reader = cluster.reader(socket_timeout_seconds=socket_timeout_seconds)
    (member,) = cluster.active("a")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 1, 5)
    cluster.server.pause()
    try:
        member.stop()  # its next heartbeat would come some time after the reader is back
        wait_for(lambda: reader.stale_seconds > 1.5, "the reader notices")
        assert len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 1
    finally:
        cluster.server.resume()
    wait_for(lambda: reader.stale_since is None, "the reader is back")
    assert len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 1


def test_an_instance_without_heartbeats_goes_stale_while_redis_is_up(cluster: Cluster) -> None:
    reader = cluster.reader()
    unresponsive, _ = cluster.active("a", "b")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 2, 5)
    unresponsive.stop()

    def only_b() -> bool:
        return [one.id for one in healthy_instances(reader.snapshot, WRITE, reader.now_ms())] == ["b"]

    reader.wait_for(only_b, 10)
    assert stored(cluster, "a").state is InstanceState.ACTIVE, "unhealthy is never stored"
    cluster.active("a")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 2, 5)


def test_leaving_without_redis_gives_up_at_the_deadline(cluster: Cluster) -> None:
    (member,) = cluster.active("a")
    cluster.server.kill()
    assert not member.leave(0.3)
    assert not member.finish(0.3)


def test_a_start_without_redis_waits_for_it(cluster: Cluster) -> None:
    cluster.server.kill()
    reader = cluster.reader()
    member = cluster.member("a")
    wait_for(lambda: member.failures > 0, "it tries")
    assert member.state is None
    with pytest.raises(NotReadyError, match="was not ready"):
        reader.wait_until_ready(0.05)
    cluster.server.start()
    wait_until_active(member)
    reader.wait_until_ready(HANG_SECONDS)


def test_a_reader_waits_for_its_first_read_but_not_for_a_dead_redis(cluster: Cluster) -> None:
    cluster.active("a")
    reader = cluster.reader()
    reader.wait_for_first_read(10)
    assert list(reader.snapshot.topology.ids) == ["a"]
    cluster.server.kill()
    late = cluster.reader()
    late.wait_for_first_read(10)
    assert late.snapshot.is_empty
    assert "ConnectionError" in late.last_error


def test_a_heartbeat_corrects_a_wrong_zone_in_the_entry(cluster: Cluster) -> None:
    (member,) = cluster.active("a")
    entry = stored(cluster, "a")
    assert member.store.publish(replace(entry, zone="wrong", addr="nowhere"), entry, "someone meddles")
    wait_for(lambda: stored(cluster, "a").zone == "", "the zone is restored")
    assert stored(cluster, "a").addr == "ingester.a"


def test_the_read_only_flag_survives_heartbeats_and_restarts(cluster: Cluster) -> None:
    (member,) = cluster.active("a")
    member.store.set_read_only("a", True, "test")
    wait_for(lambda: bool(member.entry and member.entry.read_only), "the instance learns of it")
    member.stop()
    before = stored(cluster, "a")
    cluster.active("a")
    after = stored(cluster, "a")
    assert (after.read_only, after.read_only_updated_ms) == (True, before.read_only_updated_ms)


def test_the_tokens_file_brings_an_unregistered_instance_back(cluster: Cluster, tmp_path: Path) -> None:
    config = replace(cluster.config, tokens_file_dir=str(tmp_path), join_after_seconds=0.2)
    first = cluster.member("a", config=config)
    wait_until_active(first)
    tokens = stored(cluster, "a").tokens
    first.finish(5)
    assert stored(cluster, "a") is None
    second = cluster.member("a", config=replace(config, join_after_seconds=60.0))
    wait_until_active(second)
    assert stored(cluster, "a").tokens == tokens
    second.clear_tokens_file()
    assert list(tmp_path.iterdir()) == []


def test_a_damaged_tokens_file_does_not_stop_the_start(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "test.a.tokens.json").write_text("{")
    member = cluster.member("a", config=replace(cluster.config, tokens_file_dir=str(tmp_path)))
    wait_until_active(member)


def test_a_join_with_an_observe_period_passes_through_the_joining_state(cluster: Cluster) -> None:
    config = replace(cluster.config, join_after_seconds=0.1, observe_period_seconds=0.2)
    member = cluster.member("a", config=config)
    wait_until_active(member)
    states = [line.after for line in reversed(member.store.history())]
    assert states == ["PENDING", "JOINING", "ACTIVE"]


def test_an_instance_is_ready_once_active_and_stays_ready(cluster: Cluster) -> None:
    config = replace(cluster.config, join_after_seconds=0.3, min_ready_seconds=0.3)
    member = cluster.member("a", config=config)
    wait_for(lambda: member.state is InstanceState.PENDING, "it is waiting to join")
    assert member.why_not_ready() == "The instance a has no tokens."
    wait_until_active(member)
    assert "minimum ready duration" in (member.why_not_ready() or "")
    wait_for(lambda: member.why_not_ready() is None, "ready")
    cluster.server.kill()
    assert member.why_not_ready() is None


def test_readiness_can_require_all_other_instances_to_be_healthy(cluster: Cluster) -> None:
    config = replace(cluster.config, readiness_checks_ring=True)
    slow = cluster.member("b", config=replace(config, join_after_seconds=1.0))
    wait_for(lambda: slow.state is InstanceState.PENDING, "the other one is waiting to join")
    member = cluster.member("a", config=config)
    wait_until_active(member)
    assert member.why_not_ready() == "The instance b is in state PENDING."
    wait_until_active(slow)
    wait_for(lambda: member.why_not_ready() is None, "ready")


def test_instances_without_heartbeats_are_forgotten_only_if_configured(cluster: Cluster) -> None:
    forgetful = replace(cluster.config, auto_forget_seconds=1.5)
    (unresponsive,) = cluster.active("silent")
    watcher = cluster.member("watcher", config=forgetful)
    wait_until_active(watcher)
    cluster.active("beating")
    unresponsive.stop()
    wait_for(lambda: stored(cluster, "silent") is None, "forgotten")
    assert stored(cluster, "beating") is not None
    assert "forgotten by watcher" in watcher.store.history()[0].reason


def test_an_invalid_configuration_is_rejected(server: Server, cluster: Cluster) -> None:
    with pytest.raises(RingConfigError, match="heartbeat period"):
        Lifecycler(
            server.client(),
            replace(cluster.config, heartbeat_period_seconds=0.0),
            "a",
            "q",
            before_change=lambda entry: None,
        )


def test_heartbeats_do_not_make_readers_rebuild_the_topology(cluster: Cluster) -> None:
    reader = cluster.reader()
    cluster.active("a", "b")
    reader.wait_for(lambda: len(healthy_instances(reader.snapshot, WRITE, reader.now_ms())) == 2, 5)
    first = reader.snapshot
    reader.wait_for(lambda: reader.snapshot is not first, 5)
    assert reader.snapshot.topology is first.topology


def test_time_comes_from_the_store(cluster: Cluster) -> None:
    reader = cluster.reader()
    cluster.active("a")
    reader.wait_until_ready(HANG_SECONDS)
    client = cluster.server.client()
    (first_second, _), now_ms, (last_second, _) = client.time(), reader.now_ms(), client.time()
    assert first_second - 1 <= now_ms // 1000 <= last_second + 1


def test_a_reader_warns_once_about_a_degraded_ring_topology(cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    cluster.active("a", "b")
    reader = RingClient(cluster.server.client(), cluster.config, poll_seconds=0.02, settled_seconds=0.2)
    reader.start()

    def said() -> list[str]:
        return [line.getMessage() for line in caplog.records if "ring configuration" in line.getMessage()]

    wait_for(lambda: said() != [], "it says so")
    before = reader.snapshot
    wait_for(lambda: reader.snapshot is not before, "it goes on polling")
    reader.close()
    assert len(said()) == 1
    assert "The replication factor is 3 but the ring has 2 instances: only 2 replicas" in said()[0]
