"""Six ingesters in three zones. Clients are unaffected when one zone is suspended or repeatedly killed."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster, suspend
from tests.support.cluster.fault_runs import PATIENT, QUICK, fault_seconds, run_fault

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600)]

INGESTERS = 6
#: ``up`` assigns zones round-robin, so ingesters 0 and 3 are in the first of three zones.
ZONE_A = ("ingester-0", "ingester-3")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder: Path = tmp_path_factory.mktemp("zones")
    made = Cluster(folder / "data", arguments=(f"--ingesters={INGESTERS}", "--zones=3"), environment=QUICK | PATIENT)
    made.start()
    yield made
    made.kill_everything()


@pytest.mark.release
def test_pushes_survive_a_zone_that_hangs_beyond_its_heartbeat_timeout(cluster: Cluster) -> None:
    pids = [pid for role in ZONE_A for pid in cluster.pids(role)]

    def resume() -> None:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)

    outcome = run_fault(
        cluster,
        "a zone hangs",
        inject=lambda: suspend(cluster.data_dir, *pids),
        heal=resume,
        lasting_seconds=fault_seconds(12, 90),
        ingesters=INGESTERS,
    )
    assert outcome.rejected == 0, outcome


def test_pushes_survive_a_killed_zone(cluster: Cluster) -> None:
    outcome = run_fault(
        cluster,
        "a zone is killed",
        inject=lambda: [cluster.kill(role) for role in ZONE_A],
        heal=lambda: None,
        lasting_seconds=fault_seconds(2, 10),
        ingesters=INGESTERS,
    )
    assert outcome.rejected == 0, outcome
