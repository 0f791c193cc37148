"""Each run of a job arrives exactly once, or is counted as lost where its user sees it.

The server restarts behind a proxy with random statuses, uploaders are killed, and modes and clocks change.
``SPOOL_JOBS=200`` runs the ledger at its full size.
"""

import json
import os
import random
import shutil
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from subprocess import PIPE, Popen
from urllib.parse import urlencode

import psutil
import pytest

from phlareweb.agent.delivery.push_contents import runs_by_service
from phlareweb.agent.delivery.spool import spool_folder
from tests.integration.agent.receiver import environment, run
from tests.support.cluster.cluster import Cluster, is_running
from tests.support.hosts.wrong_clock import wrong_clock
from tests.support.waiting import wait_for

JOBS = int(os.environ.get("SPOOL_JOBS", "12"))
#: The server is away once in each round of this many jobs.
JOBS_PER_ROUND = 20
ROUNDS_PER_RESTART = 5
DAY_SECONDS = 86_400
OUTAGE_STATUSES = (200, 202, 204, 301, 302, 400, 401, 403, 404, 405, 408, 413, 429, 500, 501, 502, 503, 504)

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300 + 5 * JOBS), pytest.mark.release]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    started = Cluster(tmp_path / "data", arguments=("--ingesters=1",))
    started.start()
    yield started
    started.kill_everything()


class Proxy(ThreadingHTTPServer):
    """Passes pushes on, except during an outage."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.cluster, self.choices, self.has_outage = cluster, random.Random(1), False


class ProxyHandler(BaseHTTPRequestHandler):
    server: Proxy

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, headers = self.server.choices.choice(OUTAGE_STATUSES), {}
        with suppress(OSError, HTTPException):  # the uploader or the server was killed
            if not self.server.has_outage:
                with closing(HTTPConnection("127.0.0.1", self.server.cluster.port)) as server:
                    server.request("POST", self.path, body, dict(self.headers))
                    response = server.getresponse()
                    status, headers = response.status, response.headers
            self.send_response(status)
            for name in filter(headers.get, ("Phlare-Reason", "Phlare-Push-Id")):
                self.send_header(name, headers[name])
            self.end_headers()

    def log_message(self, *_arguments: object) -> None:
        pass


@pytest.fixture
def proxy(cluster: Cluster) -> Iterator[Proxy]:
    with Proxy(cluster) as started:
        threading.Thread(target=started.serve_forever).start()
        yield started
        started.shutdown()


def run_job(proxy: Proxy, number: int, loses_uploader: bool = False, **variables: str) -> str:
    """Return the job's stderr. Its service identifies the run."""
    launcher = [sys.executable, "-m", "phlareweb.cli", "run", "--url", f"http://127.0.0.1:{proxy.server_port}"]
    command = [*launcher, "--service", f"job-{number}", "--", sys.executable, "-c", "print(flush=True); input()"]
    with Popen(command, env=environment(**variables), stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as job:
        job.stdout.readline()
        if loses_uploader:
            kill_uploaders()
        _, stderr = job.communicate("\n")
    assert job.returncode == 0, stderr
    return stderr


def uploaders() -> list[psutil.Process]:
    """Return the uploaders of this test's jobs."""
    own = []
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            is_uploader = any(word.endswith("uploader_main.py") for word in process.cmdline())
            if is_uploader and process.environ().get("XDG_STATE_HOME") == os.environ["XDG_STATE_HOME"]:
                own.append(process)
    return own


def kill_uploaders() -> int:
    """Return how many there were."""
    victims = uploaders()
    for victim in victims:
        with suppress(psutil.NoSuchProcess):
            victim.kill()
    wait_for(lambda: not any(map(is_running, victims)), "the killed uploaders are gone")
    return len(victims)


def totals(cluster: Cluster, profile_type: str) -> Counter[str]:
    """Return the sum for each service, in which a repeated profile would show."""
    query = {"query": "{}", "profile_type": profile_type, "from": "now-2d", "until": "now+1m", "step": "1h"}
    found: Counter[str] = Counter()
    for digit in range(10):  # a timeline has a limited number of groups
        parameters = {**query, "query": f'{{service_name=~".*{digit}"}}', "group_by": "service_name"}
        status, body, _ = cluster.request("GET", f"/api/v1/timeline?{urlencode(parameters)}")
        assert status == 200, body
        found.update({one["labels"]["service_name"]: round(sum(one["values"])) for one in json.loads(body)["series"]})
    return +found


def change_modes() -> None:
    """As Kubernetes does at each mount of a volume with ``fsGroup``."""
    for path in spool_folder().parent.rglob("*"):
        with suppress(FileNotFoundError):
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


def test_each_run_arrives_exactly_once_or_is_counted(cluster: Cluster, proxy: Proxy, tmp_path: Path) -> None:
    choices, kills, copies, printed, doomed = random.Random(0), 0, tmp_path / "copies", [], set()
    yesterday, next_week = (wrong_clock(tmp_path, days * DAY_SECONDS) for days in (-1, 8))
    for first in range(0, JOBS, JOBS_PER_ROUND):
        numbers = range(first, min(first + JOBS_PER_ROUND, JOBS))
        outage_begins = choices.choice(numbers[1 : len(numbers) // 3])
        outage_ends = outage_begins + 4
        has_restart = first % (JOBS_PER_ROUND * ROUNDS_PER_RESTART) == 0
        # One job ran yesterday, so it is outside the ingestion and out-of-order windows. The server rejects the job
        # whose clock is ahead.
        clocks = {outage_begins: yesterday, choices.choice([outage_begins + 1, outage_ends + 1]): next_week}
        without_uploader = {number for number in (outage_begins + 2, outage_ends + 2) if number in numbers}
        doomed |= {f"job-{number}" for number in (*without_uploader, *clocks) if number != outage_begins}
        for number in numbers:
            if number == outage_begins:
                proxy.has_outage = True
                if has_restart:
                    choices.choice([cluster.kill_everything, cluster.stop])()
            elif number == outage_ends:
                # Those of doomed jobs would be rejected, and counted, once more.
                for path in spool_folder().iterdir():
                    if doomed.isdisjoint(runs_by_service(path.read_bytes())):
                        copies.mkdir(exist_ok=True)
                        shutil.copy(path, copies)
                if has_restart:
                    cluster.start()
                proxy.has_outage = False
            change_modes()
            printed.append(run_job(proxy, number, number in without_uploader, **clocks.get(number, {})))
            if choices.random() < 0.7:
                kills += kill_uploaders()
    # As if every uploader had been killed between the server's response and the deletion of the file.
    shutil.copytree(copies, spool_folder(), dirs_exist_ok=True)
    runs = JOBS
    while os.listdir(spool_folder()) or runs < JOBS + 2:  # an uploader sends only for a limited time after its exit
        assert runs < JOBS + 10, "the spool does not become empty"
        printed.append(run_job(proxy, runs))
        runs += 1
        wait_for(lambda: not uploaders(), "the uploader has ended")

    stored, lost = totals(cluster, "calls:calls:count::"), totals(cluster, "profiler_losses:lost_runs:count::")
    print(f"{runs} runs, {lost.total()} lost, {len(os.listdir(copies))} spooled requests, {kills} uploaders killed")
    assert stored == Counter({f"job-{number}" for number in range(runs)} - doomed)
    assert lost == Counter(doomed)
    for service in doomed:
        assert f"{service} has lost" in "".join(printed) or "cannot upload" in printed[int(service[4:])]
    assert b"it has lost" in cluster.request("GET", f"/service?service={min(doomed)}")[1]
    doctor = run([sys.executable, "-m", "phlareweb.cli", "doctor", "--url", f"http://127.0.0.1:{cluster.port}"])
    assert f"reported in the last day: {min(doomed)} has lost" in doctor.stdout
