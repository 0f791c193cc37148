"""Single scenarios on the simulated cluster: what starts a repair, and what must not."""

import copy
from dataclasses import replace

import pytest

from ingest.operations.health_status import HealthState, judge, stop_risks
from ingest.query_executor.messages import ReadOp
from ring.config import RingConfig
from ring.core.roster import NO_ROSTER
from ring.entry import decode_roster, encode_roster
from tests.support.ring.simulation.history import RingSimulation
from tests.support.ring.simulation.storage import Disk


class ThreeZones(RingSimulation):
    """The ingesters a0, b1 and c2, with data that is not uploaded, and no random faults."""

    def __init__(self) -> None:
        super().__init__(seed=0)
        self.faults, self.config = [], RingConfig(zone_awareness_enabled=True, tokens_per_instance=3)
        self.webs = [self._new_web()]
        for zone in "abc":
            self._add_machine(zone)
        self.settle()
        self.webs[0].push(1)
        self.settle()
        self.bucket.accepts_uploads = False  # so that repairs stay visible

    def settle(self) -> None:
        for _ in range(12):
            self._tick()

    def repairing(self) -> set[str]:
        self.settle()
        return set(self.redis.content.roster.required_members(self.config.rules.replication))


@pytest.fixture
def cluster() -> ThreeZones:
    return ThreeZones()


def test_a_healthy_cluster_reads_two_zones_and_can_stop_any_one(cluster: ThreeZones) -> None:
    [web] = cluster.webs
    assert stop_risks(web.health_facts()) == {"a0": "", "b1": "", "c2": ""}
    assert len(web.query(ReadOp.MERGE, 0).sources.asked) == 2
    cluster.kill(cluster.machines[0])
    cluster.settle()
    assert [name for name, risk in stop_risks(web.health_facts()).items() if risk] == ["b1", "c2"]


def test_a_crash_or_a_new_ingester_starts_no_repair(cluster: ThreeZones) -> None:
    cluster.kill(cluster.machines[0])
    cluster.resume()
    cluster.scale_up(cluster.machines[0])
    assert cluster.repairing() == set()


def test_queries_survive_an_emptied_redis_while_one_ingester_is_down(cluster: ThreeZones) -> None:
    cluster.kill(cluster.machines[0])
    cluster.redis.restart_empty()
    assert cluster.repairing() == set()
    assert cluster.query()


def test_health_is_degraded_from_a_lost_disk_until_the_others_have_uploaded(cluster: ThreeZones) -> None:
    cluster.lose_disk(cluster.machines[0])
    cluster.resume()
    assert cluster.repairing() == {"b1", "c2"}
    health = judge(cluster.webs[0].health_facts())
    assert health.state is HealthState.DEGRADED
    assert health.causes[0].text == "b1, c2 may have the only copy of recent data, because a0 may have lost data."
    cluster.bucket.accepts_uploads = True
    assert cluster.repairing() == set()
    assert judge(cluster.webs[0].health_facts()).state is HealthState.OK


def test_a_repair_survives_a_failover_to_an_outdated_redis(cluster: ThreeZones) -> None:
    outdated = copy.deepcopy(cluster.redis.content)
    cluster.lose_disk(cluster.machines[0])
    cluster.resume()
    cluster.settle()
    cluster.redis.content = outdated
    assert cluster.repairing() >= {"b1", "c2"}
    assert all(machine.process for machine in cluster.machines)


@pytest.mark.parametrize(("is_disk_lost", "repairing"), [(False, {"a0"}), (True, {"b1", "c2"})])
def test_a_disk_of_a_release_without_a_roster_is_not_taken_for_an_empty_one(
    cluster: ThreeZones, is_disk_lost: bool, repairing: set[str]
) -> None:
    machine = cluster.machines[0]
    cluster.kill(machine)
    cluster.operator.update_roster(lambda roster: roster.without("a0"))
    del cluster.redis.content.commits["a0"]
    machine.disk = Disk() if is_disk_lost else replace(machine.disk, roster=NO_ROSTER, commits=0)
    cluster.resume()
    assert cluster.repairing() == repairing


def test_a_return_in_another_zone_starts_a_repair_even_after_a_complete_upload(cluster: ThreeZones) -> None:
    machine = cluster.machines[2]
    cluster.bucket.accepts_uploads = True
    assert machine.process.stop(flushes=True)
    machine.zone, cluster.bucket.accepts_uploads = "a", False
    cluster.resume()
    assert cluster.repairing() == {"a0", "b1"}


@pytest.mark.parametrize(("has_same_tokens", "repairing"), [(True, set()), (False, {"a0", "b1"})])
def test_a_return_starts_a_repair_only_with_other_tokens(
    cluster: ThreeZones, has_same_tokens: bool, repairing: set[str]
) -> None:
    machine = cluster.machines[2]
    cluster.bucket.accepts_uploads = True
    assert machine.process.stop(flushes=True)
    machine.disk, cluster.bucket.accepts_uploads = machine.disk if has_same_tokens else Disk(), False
    cluster.resume()
    assert cluster.repairing() == repairing


def test_a_loss_also_concerns_an_ingester_that_has_left_and_may_have_queued_pushes(cluster: ThreeZones) -> None:
    cluster.webs[0].refresh()
    cluster.bucket.accepts_uploads = True
    assert cluster.machines[0].process.stop(flushes=True)
    cluster.bucket.accepts_uploads = False
    cluster.webs[0].push(2)  # by a stale view of the ring
    cluster.forget(cluster.machines.pop())
    cluster.resume()
    assert cluster.repairing() == {"a0", "b1"}


def test_an_ingester_that_restarts_after_its_reply_is_queried_again(cluster: ThreeZones) -> None:
    [web] = cluster.webs
    web.refresh()
    read, sources = web._read, []

    def read_and_restart_once(source, request):
        reply = read(source, request)
        sources.append(source)
        if len(sources) == 1:
            cluster.kill(cluster.owners[source])
            cluster.resume()
            cluster.settle()
        return reply

    web._read = read_and_restart_once
    assert web.query(ReadOp.SAMPLES, 0)
    assert len(sources) == 4, "two quorums"


def test_auto_forget_also_removes_a_member_without_a_ring_entry(cluster: ThreeZones) -> None:
    cluster.config = replace(cluster.config, auto_forget_seconds=61)
    cluster.restart(cluster.machines[1])
    cluster.settle()
    cluster.kill(cluster.machines[0])
    cluster.redis.restart_empty()
    assert [cluster.repairing() for _ in range(3)] == [set(), set(), {"b1", "c2"}]


def test_the_roster_survives_encoding_and_a_damaged_one_counts_as_missing(cluster: ThreeZones) -> None:
    roster = cluster.redis.content.roster.after_forgetting("a0")
    assert decode_roster(encode_roster(roster)) == roster
    assert decode_roster(encode_roster(roster)[:-5]) == NO_ROSTER
