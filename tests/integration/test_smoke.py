"""One real cluster from end to end: push, query, kill -9 and ``phlare run``. Part of ``make test``."""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import Cluster, clean_environment
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

PHLARE = Path(sys.executable).with_name("phlare")
BUSY_PROGRAM = """
import time

def compute():
    end = time.process_time() + 0.1
    while time.process_time() < end:
        pass

def rest():
    time.sleep(0.1)

for _ in range(10):
    compute()
    rest()
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("smoke") / "data")
    cluster.start()
    try:
        cluster.wait_until_whole(3)
        yield cluster
    finally:
        cluster.kill_everything()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def test_a_retried_push_is_deduplicated_before_and_after_a_flush(cluster: Cluster) -> None:
    start_ms = now_ms() - 1000
    profiles = [marked_profile("mark-a", value=3), marked_profile("mark-b", value=5)]
    assert [push(cluster, profile, {"service_name": "shop"}) for profile in profiles * 2] == [200] * 4

    expected = ({"mark-a": 3, "mark-b": 5}, True)
    assert counted_marks(cluster, "shop", start_ms, now_ms() + 1000) == expected
    cluster.manage("flush")
    assert counted_marks(cluster, "shop", start_ms, now_ms() + 1000) == expected


def test_phlare_run_shows_the_function_that_used_the_cpu(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "busy.py").write_text(BUSY_PROGRAM, encoding="utf-8")
    command = [PHLARE, "run", f"--url=http://127.0.0.1:{cluster.port}", "--", sys.executable, "busy.py"]
    subprocess.run(command, cwd=tmp_path, env=clean_environment(), check=True, timeout=HANG_SECONDS)

    query = urlencode({"query": '{service_name="busy"}', "profile_type": "process_cpu:cpu:nanoseconds:cpu:nanoseconds"})

    def seconds(function: str) -> float:
        status, body, _ = cluster.request("GET", f"/api/v1/top?{query}")
        assert status == 200, body
        return sum(row["total"] for row in json.loads(body)["functions"] if row["name"].endswith(function)) / 1e9

    wait_for(lambda: seconds("compute") > 0, "the profile arrives")
    assert seconds("compute") == pytest.approx(1.0, abs=0.3)
    assert seconds("rest") < 0.3


def test_kill_nine_of_every_process_loses_and_duplicates_nothing(cluster: Cluster) -> None:
    book, start_ms = PushLedger(service="killed"), now_ms() - 1000
    with Pushers(cluster, book, "smoke", pushers=8) as pushers:
        pushers.wait_for_more(16)
        cluster.kill_everything()
        cluster.start()
        pushers.wait_for_more(16)

    found = audit(cluster, book, start_ms)
    assert found.is_clean, found
