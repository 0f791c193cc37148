"""The demo against a real cluster: everything that it reports as stored is queryable, and a second run adds nothing."""

import json
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from urllib.parse import urlencode

import pytest

from ingest.demo.library import load_recordings
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.cluster.launcher import clean_environment, manage
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

#: A short history and few pushes. The command works the same for an hour.
RANGE = ("--hours", "0.2", "--interval", "30")
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("demo") / "data")
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


def demo(url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return manage(["demo", "--url", url, *arguments], clean_environment())


def url_of(cluster: Cluster) -> str:
    return f"http://127.0.0.1:{cluster.port}"


def stored_count(output: str) -> int:
    match = re.match(r"(\d+) profiles stored", output)
    assert match is not None, output
    return int(match.group(1))


def merged(cluster: Cluster, until_ms: int) -> tuple[int, int]:
    """Return the sum and count of all CPU profiles up to a timestamp. Retries until the result is complete."""
    query = urlencode({"profile_type": CPU, "until": until_ms})
    response: dict[str, object] = {}

    def is_complete() -> bool:
        status, body, _ = cluster.request("GET", f"/api/v1/flamegraph?{query}")
        response.update(json.loads(body))
        return status == 200 and bool(json.loads(body)["sources"]["complete"])

    wait_for(is_complete, "a query returns a complete result")
    return int(str(response["total"])), int(str(response["profiles"]))


@pytest.mark.release
def test_a_second_run_stores_nothing_new(cluster: Cluster) -> None:
    first = demo(url_of(cluster), *RANGE)
    until_ms = time.time_ns() // 1_000_000 - 60_000
    before = merged(cluster, until_ms)

    second = demo(url_of(cluster), *RANGE, "--hours", "0.15")  # on its own, it would put the releases later

    assert (first.returncode, second.returncode) == (0, 0), first.stdout + first.stderr + second.stdout + second.stderr
    assert stored_count(first.stdout) > 100
    assert f"{stored_count(first.stdout)} of {stored_count(first.stdout)}" in first.stderr
    assert merged(cluster, until_ms) == before
    assert before[1] > 0


def test_every_service_is_stored_with_its_labels(cluster: Cluster) -> None:
    assert demo(url_of(cluster), *RANGE).returncode == 0

    def values(name: str) -> set[str]:
        status, body, _ = cluster.request("GET", f"/api/v1/labels/{name}/values")
        assert status == 200
        return set(json.loads(body)["names"])

    assert {recording.service for recording in load_recordings()} <= values("service_name")
    assert values("region") >= {"eu-west", "us-east"}
    assert values("route") >= {"/cart", "/checkout", "/product", "/search"}


@pytest.mark.release
def test_profiles_that_are_too_old_are_counted_with_their_reason(cluster: Cluster) -> None:
    ended = demo(url_of(cluster), "--hours", "1.1", "--interval", "300")

    assert ended.returncode == 1
    assert "rejected as not_in_ingestion_window" in ended.stdout


@pytest.mark.release
def test_ctrl_c_stops_the_demo_with_a_summary(cluster: Cluster) -> None:
    def count() -> int:
        return merged(cluster, time.time_ns() // 1_000_000)[1]

    before = count()
    process = subprocess.Popen(
        [
            sys.executable,
            "manage.py",
            "demo",
            "--url",
            url_of(cluster),
            "--hours",
            "0.04",
            "--interval",
            "1",
            "--follow",
        ],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    try:
        wait_for(lambda: count() > before, "something is pushed")
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate(timeout=HANG_SECONDS)
    finally:
        process.kill()

    assert process.returncode == 0
    assert stored_count(output) > 0


def test_without_a_server_the_demo_explains_how_to_start_one() -> None:
    ended = demo("http://127.0.0.1:1")

    assert ended.returncode == 1
    assert "start it with: make up" in ended.stderr
    assert "Traceback" not in ended.stderr
