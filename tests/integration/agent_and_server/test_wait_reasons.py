"""The endpoint page says what a real program's calls waited for."""

from __future__ import annotations

import re
import sys
from urllib.parse import urlencode

import pytest

from tests.integration.agent.receiver import run
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

REASONS = {
    "sleep": "sleeping",
    "task_sleep": "sleeping",
    "lock": "waiting for a lock or pool",
    "network": "waiting",
    "gil": "waiting for the GIL",
    "core": "waiting for a core",
}
_PART = re.compile(r'<span class="key kind-wait">(\D+) ([\d.]+) (ns|µs|ms|s)</span>')
_SECONDS = {"ns": 1e-9, "µs": 1e-6, "ms": 1e-3, "s": 1.0}


@pytest.mark.release
def test_each_kind_of_waiting_has_its_reason(shared_cluster: Cluster) -> None:
    def waits(task: str) -> dict[str, float]:
        query = urlencode({"service": "wait-reasons", "task": task})
        html = shared_cluster.request("GET", f"/endpoint?{query}")[1].decode()
        return {name: float(value) * _SECONDS[unit] for name, value, unit in _PART.findall(html)}

    url = f"http://127.0.0.1:{shared_cluster.port}"
    phlare_run = [sys.executable, "-m", "phlareweb.cli", "run", "--url", url, "--service", "wait-reasons"]
    done = run([*phlare_run, "--", sys.executable, "wait_reasons.py"])
    assert done.returncode == 0, done.stderr
    wait_for(lambda: bool(waits("core")), "the last call arrives")

    for task, reason in REASONS.items():
        seconds = waits(task)
        assert max(seconds, key=seconds.__getitem__) == reason, (task, seconds)
    assert 0.8 <= waits("core")["waiting for a core"] / float(done.stdout) <= 1.1
