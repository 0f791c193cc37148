"""The rules of the ring's states, on real processes: one ingester reaches each state in every way that leads to it."""

import itertools
import signal
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
import redis

from ingest.adapters.read_path.direct_reads import READ_TASK
from ingest.adapters.redis.keys import read_queue, write_queue
from ingest.adapters.write_path.batch_writer import BARRIER_TASK
from tests.support.cases import for_release
from tests.support.cluster.cluster import suspend
from tests.support.cluster.ingester_reads import held_by
from tests.support.cluster.manual_cluster import ManualCluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.ring.real_redis import Server, server

__all__ = ["server"]

pytestmark = pytest.mark.integration

SUBJECT = "a1"
HOUR = "3600"
#: The subject owns half of the series, so that it misses all of them once in 2**30 runs.
SERIES = 30


class Trial:
    """A cluster, the profiles that it has acknowledged, and the ways in which the subject changes its state."""

    def __init__(self, cluster: ManualCluster, client: redis.Redis) -> None:
        self.cluster, self.client = cluster, client
        self.acknowledged: set[str] = set()
        self._marks = (f"mark-{number}" for number in itertools.count())

    def start_with_a_join_delay(self) -> None:
        self.cluster.start(SUBJECT, PHLARE_RING_JOIN_AFTER_SECONDS=HOUR)

    def restart_with_an_observation_period(self) -> None:
        self.kill()
        self.cluster.start(SUBJECT, PHLARE_RING_OBSERVE_PERIOD_SECONDS=HOUR)

    def restart(self) -> None:
        if SUBJECT in self.cluster.running:
            self.kill()
        self.cluster.start(SUBJECT, PHLARE_RING_FINAL_SLEEP_SECONDS=HOUR)  # stands for a long upload

    def pause(self) -> None:
        suspend(self.cluster.folder, self.cluster.running[SUBJECT].pid)

    def resume(self) -> None:
        self.cluster.running[SUBJECT].send_signal(signal.SIGCONT)

    def sigterm(self) -> None:
        self.cluster.running[SUBJECT].send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.cluster.stop(SUBJECT, how=signal.SIGKILL)

    def ring_shutdown(self) -> None:
        with suppress(TimeoutError):  # the response comes once the ingester has left
            self.cluster.command(SUBJECT, "shutdown", timeout_seconds=2)

    def pushes_succeed(self) -> bool:
        marks = set()
        for series, mark in zip(range(SERIES), self._marks, strict=False):
            if push(self.cluster, marked_profile(mark), {"service_name": "shop", "pod": str(series)}) == 200:
                marks.add(mark)
        self.acknowledged |= marks
        return len(marks) == SERIES

    def queries_succeed(self) -> bool:
        """Query every quorum. Each successful result must be complete."""
        end_ms = time.time_ns() // 1_000_000 + 1000
        results = [counted_marks(self.cluster, "shop", self.cluster.started_ms, end_ms) for _ in range(4)]
        assert all(marks == dict.fromkeys(self.acknowledged, 1) for marks, has_succeeded in results if has_succeeded)
        return all(has_succeeded for _, has_succeeded in results)

    @contextmanager
    def traffic(self) -> Iterator[set[str]]:
        """Collect the kinds of messages that Redis receives for the subject."""
        kinds: set[str] = set()
        with self.client.monitor() as monitor:
            yield kinds
            self.client.echo("end of traffic")
            while b"end of traffic" not in (line := monitor.connection.read_response()):
                if f'"LPUSH" "{write_queue(SUBJECT)}"'.encode() in line and BARRIER_TASK.encode() not in line:
                    kinds.add("writes")
                if f'"LPUSH" "{read_queue(SUBJECT)}"'.encode() in line and READ_TASK.encode() in line:
                    kinds.add("reads")


#: In order: what happens to the subject, its state afterwards, and what it then gets.
RULES = (
    (Trial.start_with_a_join_delay, "PENDING", set()),
    (Trial.restart_with_an_observation_period, "JOINING", set()),
    (Trial.restart, "ACTIVE", {"writes", "reads"}),
    (Trial.pause, "UNHEALTHY", set()),
    (Trial.resume, "ACTIVE", {"writes", "reads"}),
    (Trial.kill, "UNHEALTHY", set()),
    (Trial.restart, "ACTIVE", {"writes", "reads"}),
    (Trial.sigterm, "LEAVING", {"reads"}),
    (Trial.restart, "ACTIVE", {"writes", "reads"}),
    (Trial.ring_shutdown, "LEAVING", {"reads"}),
)


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "has_zones"), [(3, True), *for_release((3, False), (1, True), (1, False))])
def test_each_state_gets_only_its_traffic(tmp_path: Path, server: Server, replicas: int, has_zones: bool) -> None:
    cluster = ManualCluster(
        tmp_path,
        f"unix://{server.socket}",
        PHLARE_REPLICATION_FACTOR=str(replicas),
        PHLARE_RING_ZONE_AWARENESS_ENABLED=str(int(has_zones)),
        PHLARE_RING_HEARTBEAT_PERIOD_SECONDS="0.5",
        PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS="6",
        PHLARE_PUSH_DEADLINE_SECONDS="20",
    )
    with closing(cluster), redis.Redis(unix_socket_path=str(server.socket), socket_timeout=60) as client:
        cluster.open(*("a0", "b0", "c0")[:replicas])
        history = [
            change["after"] for change in cluster.get("ring/history")["changes"] if change["instance_id"] == "a0"
        ]
        assert history[::-1][:3] == ["PENDING", "JOINING", "ACTIVE"]
        trial = Trial(cluster, client)
        for event, state, expected in RULES:
            event(trial)
            cluster.wait_for_state(state, SUBJECT)
            with trial.traffic() as traffic:
                is_available = replicas > 1 or state != "UNHEALTHY"
                assert (trial.pushes_succeed(), trial.queries_succeed()) == (is_available, is_available), event.__name__
            # Hints wait in the queue of an unhealthy replica. No push waits for them, and they count for no quorum.
            hints = {"writes"} if state == "UNHEALTHY" and replicas > 1 else set()
            assert traffic == expected | hints, event.__name__
            if "reads" in expected:
                assert held_by(client, SUBJECT, "shop"), event.__name__
        if replicas > 1:
            check_that_two_acks_suffice_beside_a_leaving_ingester(trial)


def check_that_two_acks_suffice_beside_a_leaving_ingester(trial: Trial) -> None:
    with trial.cluster.paused("b0"):
        assert trial.pushes_succeed()
        trial.client.delete(write_queue("b0"))
    trial.cluster.wait_for_state("ACTIVE", "b0")
    with trial.cluster.paused("c0"):  # only the substitute has the last pushes now
        assert trial.queries_succeed()
