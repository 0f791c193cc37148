"""The disk of one of three ingesters is full, or takes half a second to flush. Pushes are neither rejected
nor slower.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK, fault_seconds, run_fault

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600)]

VICTIM = "ingester-0"
#: Python imports a module of this name at start-up. This module slows down flushes while a trigger file exists.
SLOW_DISK = """
import os, time
def slowed(flush):
    def slow(fd):  # ingesters are forked from a process that has none of their variables yet
        is_victim = os.environ.get("PHLARE_INSTANCE_ID") == os.environ["SLOW_DISK_OF"]
        if is_victim and os.path.exists(os.environ["SLOW_DISK_WHILE"]):
            time.sleep(0.5)
        return flush(fd)
    return slow
os.fsync, os.fdatasync = slowed(os.fsync), slowed(os.fdatasync)
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the cluster and of the fault injection files."""
    return tmp_path_factory.mktemp("disks")


@pytest.fixture(scope="module")
def small_disk(folder: Path) -> Iterator[Path]:
    """A 48 MiB file system for the victim's WAL and blocks."""
    if os.geteuid() != 0:
        pytest.skip("mounting a small file system needs root")
    mounted = folder / "data" / "ingesters" / VICTIM
    mounted.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "tmpfs", str(mounted)], check=True)
    yield mounted
    subprocess.run(["umount", "--lazy", str(mounted)], check=True)


@pytest.fixture(scope="module")
def cluster(folder: Path, small_disk: Path) -> Iterator[Cluster]:
    (folder / "python").mkdir()
    (folder / "python" / "sitecustomize.py").write_text(SLOW_DISK)
    environment = {
        **QUICK,
        "PHLARE_MIN_FREE_DISK_BYTES": "0",
        "PYTHONPATH": str(folder / "python"),
        "SLOW_DISK_OF": VICTIM,
        "SLOW_DISK_WHILE": str(folder / "slow"),
    }
    made = Cluster(folder / "data", environment=environment)
    made.start()
    yield made
    made.kill_everything()


def test_pushes_survive_one_full_disk(cluster: Cluster, small_disk: Path) -> None:
    ballast = small_disk / "ballast"

    def fill() -> None:
        with ballast.open("wb") as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
                    file.flush()
            except OSError:
                return

    outcome = run_fault(cluster, "a disk is full", fill, ballast.unlink, fault_seconds(8, 60), ingesters=3)
    assert outcome.rejected == 0, outcome


def test_pushes_survive_one_slow_disk(cluster: Cluster, folder: Path) -> None:
    switch = folder / "slow"
    outcome = run_fault(cluster, "a disk is slow", switch.touch, switch.unlink, fault_seconds(8, 60), ingesters=3)
    assert outcome.rejected == 0, outcome
