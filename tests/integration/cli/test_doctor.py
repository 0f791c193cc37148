"""``phlare doctor`` against a healthy cluster, and against each fault of the cluster or its agents."""

import http.server
import json
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import pytest

from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.worker_groups import WorkerGroup
from tests.support.clients.command_line import Run
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


def verdicts(output: str) -> dict[str, str]:
    return {one["hop"]: one["verdict"] for one in json.loads(output)["findings"]}


def test_every_check_passes_on_a_healthy_cluster(cluster: Cluster, phlare: Run) -> None:
    token = (cluster.data_dir / "admin_token").read_text().strip()
    ended = phlare("doctor", "--json", "--flush", PHLARE_ADMIN_TOKEN=token)

    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = verdicts(ended.stdout)
    found.pop("this machine", None)  # other programs run here
    found.pop("profiler", None)  # other tests profile programs
    found.pop("agents", None)  # notes about other tests' pushes, which appear over time
    assert set(found.values()) == {"ok"}
    assert "bucket" in found


def test_doctor_says_what_the_profiler_costs(cluster: Cluster, phlare: Run) -> None:
    group = WorkerGroup(upload_seconds=10, now_ns=time.time_ns() - 200 * 10**9)
    group.budget.cpu_ns[()], group.sampler_ns, group.uploader_ns = 1000 * 10**9, 5 * 10**9, 15 * 10**9
    [cost] = group.end_upload([], time.time_ns())
    path = f"/api/v1/profiles?service_name=costly&__name__={cost.schema.name}"
    assert cluster.request("POST", path, encode_pprof(cost))[0] == 200

    notes = [
        finding for finding in json.loads(phlare("doctor", "--json").stdout)["findings"] if finding["hop"] == "profiler"
    ]

    assert notes[0]["message"].startswith("costly, last 15 minutes")
    assert "adds 2.0 % to the service's (threads 0.5 %, uploader 1.5 %)" in notes[0]["message"]
    assert "leaves out" in notes[-1]["advice"]


def test_doctor_can_run_again_immediately(phlare: Run) -> None:
    for _ in range(3):
        ended = phlare("doctor", "--json")
        assert ended.returncode == 0, ended.stdout
        assert verdicts(ended.stdout)["read from ingesters"] == "ok"


def test_doctor_reports_an_unreachable_server(phlare: Run) -> None:
    ended = phlare("doctor", "--url", "http://127.0.0.1:1")

    assert ended.returncode == 1
    assert "FAILED" in ended.stdout
    assert "phlareweb up" in ended.stdout
    assert "Traceback" not in ended.stderr


@pytest.fixture
def other_server() -> Iterator[str]:
    """A web server that is not phlareweb."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


def test_doctor_reports_a_different_server_at_the_url(phlare: Run, other_server: str) -> None:
    ended = phlare("doctor", "--json", "--url", other_server)

    assert ended.returncode == 1
    assert verdicts(ended.stdout) == {"server": "failed"}


def test_doctor_reports_unresponsive_ingesters(cluster: Cluster, phlare: Run) -> None:
    with cluster.halted("ingester-0", "ingester-1"):
        ended = phlare("doctor", "--json")

    assert ended.returncode == 1
    last = json.loads(ended.stdout)["findings"][-1]
    assert (last["hop"], last["verdict"]) == ("push", "failed")
    assert last["message"].startswith("deadline")
    assert "/ring" in last["advice"]


def test_doctor_reports_an_agent_that_misses_forked_processes(cluster: Cluster, phlare: Run) -> None:
    program = ROOT / "tests/integration/clients/programs/forking_app.py"
    command = [sys.executable, str(program), f"http://127.0.0.1:{cluster.port}", "forking"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as parent:
        message = f"process {parent.pid} is profiled, and 1 fork of it"

        def is_reported() -> bool:
            findings = json.loads(phlare("doctor", "--json").stdout)["findings"]
            return any(one["hop"] == "this machine" and message in one["message"] for one in findings)

        wait_for(is_reported, "the doctor does not name the fork")
