"""A worker that is stopped in the middle of evaluating rules does not delay any group."""

import json
import os
import signal
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

GROUP = b"{name: g, query_offset: 0s, rules: [{alert: Silent, expr: absent(heat)}]}"


def test_the_next_worker_evaluates_the_group_at_once(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "data", environment={"PHLARE_TICK_SECONDS": "1"})

    def is_taken() -> bool:
        with closing(sqlite3.connect(cluster.data_dir / "phlareweb.sqlite3", timeout=HANG_SECONDS)) as database:
            [(due_ms,)] = database.execute("SELECT due_ms FROM ingest_rulegroup")
        return due_ms > 1000 * (time.time() + 200)

    def fires() -> bool:
        return bool(json.loads(cluster.request("GET", "/prometheus/api/v1/alerts")[1])["data"]["alerts"])

    cluster.start()
    try:
        cluster.wait_until_whole(3)
        # The evaluation waits for the ingesters' responses.
        with cluster.halted("ingester-0", "ingester-1", "ingester-2"):
            assert cluster.request("POST", "/prometheus/config/v1/rules/n", GROUP)[0] == 202
            wait_for(is_taken, "the worker has claimed the group")
            [worker] = cluster.pids("worker")
            os.kill(worker, signal.SIGTERM)
            wait_for(lambda: worker not in cluster.processes().get("worker", []), "the worker has exited")

        wait_for(fires, "the next worker has evaluated the group")
    finally:
        cluster.kill_everything()
