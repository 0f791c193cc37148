"""All ingesters are restarted one after the other under load, whether they stay in the ring meanwhile or leave it."""

import os
import signal
from collections.abc import Iterator

import psutil
import pytest

from tests.support.cases import for_release
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK, has_caught_up, run_fault
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

INGESTERS = 3
STAY_REGISTERED = {"PHLARE_RING_UNREGISTER_ON_SHUTDOWN": "0", "PHLARE_FLUSH_ON_SHUTDOWN": "0"}
LEAVE = {"PHLARE_RING_UNREGISTER_ON_SHUTDOWN": "1", "PHLARE_FLUSH_ON_SHUTDOWN": "1"}


@pytest.fixture(params=[STAY_REGISTERED, *for_release(LEAVE)], ids=["they stay in the ring", "they leave the ring"])
def cluster(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    # Two of three ingesters accept every push while the third restarts; on a busy machine they may need longer than
    # five seconds.
    settings = {**QUICK, **request.param, "PHLARE_PUSH_DEADLINE_SECONDS": "10"}
    made = Cluster(tmp_path_factory.mktemp("rolling") / "data", environment=settings)
    made.start()
    yield made
    made.kill_everything()


def test_a_rolling_restart_rejects_loses_and_duplicates_nothing(cluster: Cluster) -> None:
    def restart_all() -> None:
        for number in range(INGESTERS):
            (pid,) = cluster.processes()[f"ingester-{number}"]
            os.kill(pid, signal.SIGTERM)
            wait_for(lambda pid=pid: not psutil.pid_exists(pid), f"ingester-{number} ends")  # type: ignore[misc]
            cluster.wait_until_whole(INGESTERS)
            wait_for(lambda: has_caught_up(cluster), "the ingester drains its queue")

    outcome = run_fault(cluster, "rolling restart", restart_all, lambda: None, 0.0, INGESTERS)
    assert outcome.rejected == 0, outcome
    assert "killing it" not in cluster.log(), "every ingester ended by itself"
