"""``up`` forks its processes from a preloaded fork server, and works without the fork server if necessary."""

import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.cluster.cluster import ROOT, Cluster, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration


def children(cluster: Cluster) -> list[psutil.Process]:
    return psutil.Process(cluster.supervisor_pid).children()


@pytest.mark.release
def test_a_killed_process_is_restarted_even_without_the_fork_server(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "data", arguments=("--ingesters=1",), loads_itself=True)
    cluster.start()
    try:
        cluster.wait_until_whole(1)
        # A new fork has the server's command line until it sets its own title.
        candidates = [child for child in children(cluster) if "fork_server" in " ".join(child.cmdline())]
        server = min(candidates, key=psutil.Process.create_time)
        assert server.num_threads() == 1, "a fork takes one along, and the locks of all"
        (redis,) = cluster.pids("redis")
        assert server.create_time() < psutil.Process(redis).create_time() - 0.3, "it loads while the supervisor does"
        forked = cluster.processes()["ingester-0"]
        assert forked[0] in [child.pid for child in children(cluster)]

        cluster.kill("ingester-0")
        cluster.wait_until_whole(1)
        server.kill()
        cluster.kill("ingester-0")
        cluster.kill("web")
        cluster.wait_until_whole(1)

        assert cluster.log().count("was killed by signal 9") == 4
        wait_for(
            lambda: all(child.status() != psutil.STATUS_ZOMBIE for child in children(cluster)),
            "the leftovers of the killed process are cleaned up",
        )
        assert cluster.stop() == 0
    finally:
        cluster.kill_everything()


@pytest.mark.release
def test_an_interrupt_during_loading_starts_no_more_processes(tmp_path: Path) -> None:
    log = tmp_path / "up.log"
    with log.open("wb") as output:
        up = subprocess.Popen(
            [sys.executable, "manage.py", "up", f"--port={free_port()}", "--grpc-port=0"],
            cwd=ROOT,
            env={**clean_environment(), "PHLARE_DATA_DIR": str(tmp_path / "data")},
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        wait_for((tmp_path / "data" / "redis" / "redis.sock").exists, "the first processes are started")
        up.send_signal(signal.SIGINT)
        assert up.wait(HANG_SECONDS) == 0
        assert b"ingester-0 " not in log.read_bytes()
    finally:
        up.kill()
