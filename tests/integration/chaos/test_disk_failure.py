"""The disk of one of three ingesters is full, or takes half a second to flush. Pushes are neither rejected
nor slower.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import PATIENT, QUICK, fault_seconds, run_fault
from tests.support.cluster.slow_ingesters import SlowIngesters
from tests.support.storage import small_disks

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600)]

VICTIM = "ingester-0"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the cluster and of the fault injection files."""
    return tmp_path_factory.mktemp("disks")


@pytest.fixture(scope="module")
def small_disk(folder: Path) -> Iterator[Path]:
    """A 48 MiB file system for the victim's WAL and blocks."""
    with small_disks.small_disk(folder / "data" / "ingesters" / VICTIM, 48) as mounted:
        yield mounted


@pytest.fixture(scope="module")
def slow(folder: Path) -> SlowIngesters:
    return SlowIngesters(folder / "python")


@pytest.fixture(scope="module")
def cluster(folder: Path, small_disk: Path, slow: SlowIngesters) -> Iterator[Cluster]:
    environment = {**QUICK, **PATIENT, "PHLARE_MIN_FREE_DISK_BYTES": "0", **slow.environment}
    made = Cluster(folder / "data", environment=environment)
    made.start()
    yield made
    made.kill_everything()


def test_pushes_survive_one_full_disk(cluster: Cluster, small_disk: Path) -> None:
    fill, free = partial(small_disks.fill, small_disk), (small_disk / "other.log").unlink
    outcome = run_fault(cluster, "a disk is full", fill, free, fault_seconds(8, 60), ingesters=3)
    assert outcome.rejected == 0, outcome


@pytest.mark.release
def test_pushes_survive_one_slow_disk(cluster: Cluster, slow: SlowIngesters) -> None:
    inject = partial(slow.delay, "disk", 0.5, VICTIM)
    outcome = run_fault(cluster, "a disk is slow", inject, slow.heal, fault_seconds(8, 60), ingesters=3)
    assert outcome.rejected == 0, outcome
