"""The footprint of an idle ``make up``: three ingesters, web, worker, scheduler and Redis."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.memory import MIB, cluster_memory
from tests.support.waiting import wait_for

pytestmark = [
    pytest.mark.integration,
    pytest.mark.alone,
    pytest.mark.skipif(not Path("/proc/self/smaps_rollup").exists(), reason="only Linux tells shared pages apart"),
    pytest.mark.release,
]

MAX_BYTES = 10**9
#: Libraries that a process which only starts other processes does not need.
HEAVY = ("/numba/", "/llvmlite/", "/numpy/", "/pyarrow/")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    # structlog imports this library if it is installed. It comes with the test tools, so users of `make up` do not have
    # it.
    hidden = tmp_path_factory.mktemp("hidden")
    (hidden / "rich.py").write_text("raise ImportError('not among requirements.txt')\n")
    environment = {"PYTHONPATH": str(hidden)}
    data_dir = tmp_path_factory.mktemp("idle") / "data"
    usual = ("--web-workers=2",)
    made = Cluster(data_dir, grpc_port=free_port(), arguments=usual, environment=environment, loads_itself=True)
    made.start()
    try:
        # Both start once pushes are accepted.
        wait_for(lambda: all(one in made.log() for one in ("worker@", "beat: Starting")), "everything has started")
        yield made
    finally:
        made.stop()


def test_the_idle_cluster_uses_less_than_a_gigabyte(cluster: Cluster) -> None:
    memory = cluster_memory(cluster)
    total = sum(one.pss for one in memory.values())
    message = ", ".join(f"{name} {one.pss / MIB:.0f}" for name, one in sorted(memory.items()))
    print(f"idle: {total / MIB:.0f} MiB proportional set size ({message})")
    assert {
        "up",
        "fork_server",
        "redis",
        "web",
        "worker",
        "beat",
        "ingester-0",
        "ingester-1",
        "ingester-2",
    } <= memory.keys()
    assert total <= MAX_BYTES, message


def test_the_supervisor_imports_no_numerical_library(cluster: Cluster) -> None:
    mapped = Path("/proc", str(cluster.supervisor_pid), "maps").read_text(encoding="utf-8")
    assert not [word for word in HEAVY if word in mapped]
    for pid in cluster.processes()["ingester-0"]:
        mapped = Path("/proc", str(pid), "maps").read_text(encoding="utf-8")
        assert all(word in mapped for word in HEAVY), "what is looked for is where it should be"
