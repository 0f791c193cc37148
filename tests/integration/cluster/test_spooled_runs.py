"""Each run of a job arrives exactly once, whenever the server restarts and uploaders are killed.

``SPOOL_JOBS=200`` runs the ledger at its full size.
"""

import json
import os
import random
import shutil
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlencode

import psutil
import pytest

from phlareweb.agent.delivery.spool import spool_folder
from tests.integration.agent.receiver import run
from tests.support.cluster.cluster import Cluster, is_running, wait_for
from tests.support.hosts.wrong_clock import wrong_clock

JOBS = int(os.environ.get("SPOOL_JOBS", "12"))
#: The server is away once in each round of this many jobs.
JOBS_PER_ROUND = 20
DAY_SECONDS = 86_400

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300 + 5 * JOBS)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    started = Cluster(tmp_path / "data", arguments=("--ingesters=1",))
    started.start()
    yield started
    started.kill_everything()


def run_job(cluster: Cluster, number: int, **variables: str) -> None:
    """The exit status identifies the run."""
    launcher = [sys.executable, "-m", "phlareweb.cli", "run", "--url", f"http://127.0.0.1:{cluster.port}"]
    done = run([*launcher, "--service", "nightly", "--", sys.executable, "-c", f"exit({number})"], **variables)
    assert done.returncode == number, done.stderr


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
    wait_for(lambda: not any(map(is_running, victims)), 30, "the killed uploaders are gone")
    return len(victims)


def stored_runs(cluster: Cluster) -> Counter[str]:
    query = urlencode({"service": "nightly", "from": "now-2d", "until": "now+1m", "limit": 1000})
    status, body, _ = cluster.request("GET", f"/api/v1/runs?{query}")
    assert status == 200, body
    return Counter(stored["outcome"] for stored in json.loads(body)["runs"])


def stored_total(cluster: Cluster) -> int:
    """Return the number of runs as a sum, in which a repeated profile would show."""
    now_ms = time.time_ns() // 10**6
    request = {
        "profileTypeID": "calls:calls:count::",
        "labelSelector": '{service_name="nightly"}',
        "start": now_ms - 2000 * DAY_SECONDS,
        "end": now_ms + 60_000,
    }
    path, headers = "/querier.v1.QuerierService/SelectMergeStacktraces", {"Content-Type": "application/json"}
    status, body, _ = cluster.request("POST", path, json.dumps(request).encode(), headers)
    assert status == 200, body
    return int(json.loads(body)["flamegraph"]["total"])


def test_each_run_arrives_exactly_once(cluster: Cluster, tmp_path: Path) -> None:
    choices, kills, copies = random.Random(0), 0, tmp_path / "copies"
    for first in range(0, JOBS, JOBS_PER_ROUND):
        numbers = range(first, min(first + JOBS_PER_ROUND, JOBS))
        outage_begins = choices.choice(numbers[1 : len(numbers) // 3])
        outage_ends = choices.choice(numbers[len(numbers) // 2 : -2])
        for number in numbers:
            if number == outage_begins:
                choices.choice([cluster.kill_everything, cluster.stop])()
            elif number == outage_ends:
                shutil.copytree(spool_folder(), copies, dirs_exist_ok=True)
                cluster.start()
            # The first job of an outage ran yesterday, so it is outside the ingestion and out-of-order windows.
            run_job(cluster, number, **(wrong_clock(tmp_path, -DAY_SECONDS) if number == outage_begins else {}))
            if number >= outage_ends and choices.random() < 0.7:
                kills += kill_uploaders()
    # As if every uploader had been killed between the server's response and the deletion of the file.
    shutil.copytree(copies, spool_folder(), dirs_exist_ok=True)
    runs = JOBS
    while os.listdir(spool_folder()):  # an uploader sends only for a limited time after its program's exit
        assert runs < JOBS + 10, "the spool does not become empty"
        run_job(cluster, runs)
        runs += 1
        wait_for(lambda: not uploaders(), 120, "the uploader has ended")

    print(f"{runs} runs, {len(os.listdir(copies))} spooled requests, {kills} uploaders killed")
    assert stored_runs(cluster) == Counter(f"exit status {number}" for number in range(runs))
    assert stored_total(cluster) == runs
