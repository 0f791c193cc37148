"""Runs the scenario of the model test against real processes: ``make model ARGS="--seed 7 --episodes 3"``.

An episode takes several minutes, because it waits for real retention. Exits with 1 on a difference.
"""

import argparse
import json
import random
import shutil
import sqlite3
import sys
import tempfile
import time
from collections.abc import Mapping
from contextlib import AbstractContextManager, closing, nullcontext
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlencode

from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, suspend
from tests.support.model.deployment import INGESTERS
from tests.support.model.reference import Query
from tests.support.model.scenario import EPISODE_MS, Scenario
from tests.support.model.workload import DAY_MS, MINUTE_MS
from tests.support.waiting import wait_for

_SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_COMPACTION_ENABLED": "0",  # the scenario triggers compaction itself
    "PHLARE_COMPACTION_GRACE_SECONDS": "45",
    "PHLARE_LOCAL_RETENTION_SECONDS": "20",
    "PHLARE_QUERY_DEADLINE_SECONDS": "15",
    "PHLARE_QUERY_HEDGE_SECONDS": "0.2",
    "PHLARE_RETENTION_DELAY_SECONDS": "45",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "5",
}
_TENANT = "anonymous"
_PATIENCE_SECONDS = 300


class RealDeployment:
    """See :class:`tests.support.model.deployment.Deployment`. The workload lies in the past of the real clock."""

    def __init__(self, cluster: Cluster) -> None:
        self.bucket = cluster.data_dir / "bucket"
        self._cluster = cluster
        self._replica = sqlite3.connect(":memory:")

    def get(self, path: str, parameters: Mapping[str, object]) -> bytes:
        return self._request("GET", f"{path}?{urlencode(parameters)}")

    def push(self, body: bytes) -> None:
        self._request("POST", "/push.v1.PusherService/Push", body, {"Content-Type": "application/proto"})

    def delete(self, deletion: Query) -> None:
        self._admin("deletions", {"query": deletion.selector, "from": deletion.first_ms, "until": deletion.last_ms + 1})

    def advance_to(self, time_ms: int) -> None:
        assert time_ms < 1000 * time.time()

    def flush(self, ingester: str, *, evict: bool) -> None:
        """Ingesters evict their local blocks by themselves."""
        self._admin(f"ring/instances/{ingester}/flush", {"wait": "true"})

    def stop(self, ingester: str) -> None:
        suspend(self._cluster.data_dir, *self._cluster.pids(ingester))

    def restart(self, ingester: str, *, loses_writes: bool, loses_disk: bool) -> None:
        """Redis keeps the pushes that an ingester missed until they expire."""
        if loses_disk:
            for name in ("wal", "wbl", "blocks"):
                shutil.rmtree(self._cluster.data_dir / "ingesters" / ingester / name, ignore_errors=True)
        self._cluster.kill(ingester)
        self._cluster.wait_until_whole(len(INGESTERS))

    def compact(self) -> None:
        output = self._cluster.manage("compaction", "run")
        assert all(": done" in line for line in output.splitlines()), output

    def wait_until_due(self, time_ms: int) -> None:
        self.advance_to(time_ms)

    def expire(self, before_ms: int) -> None:
        period_seconds = round(time.time() - before_ms / 1000)
        self._cluster.manage("tenant", "set", _TENANT, "retention-period", f"{period_seconds}s", "--yes")
        wait_for(lambda: not self._has_blocks_before(before_ms), "retention deletes the blocks", _PATIENCE_SECONDS)
        self._cluster.manage("tenant", "set", _TENANT, "retention-period", "default", "--yes")

    def copy_database(self) -> None:
        with self._database() as primary:
            primary.backup(self._replica)

    def fail_over(self) -> None:
        recoveries = self._cluster.log().count("database_recovered")
        with self._database() as primary:
            self._replica.backup(primary)
        wait_for(lambda: self._cluster.log().count("database_recovered") > recoveries, "a recovery", _PATIENCE_SECONDS)

    def clock_ahead(self, lead_ms: int) -> AbstractContextManager[None]:
        return nullcontext()

    def _database(self) -> closing[sqlite3.Connection]:
        return closing(sqlite3.connect(self._cluster.data_dir / "phlareweb.sqlite3", timeout=_PATIENCE_SECONDS))

    def _has_blocks_before(self, time_ms: int) -> bool:
        try:
            metas = [json.loads(path.read_bytes()) for path in self.bucket.glob("*/*/meta.json")]
        except FileNotFoundError:  # retention is deleting blocks
            return True
        return any(meta["max_time_ns"] < time_ms * 10**6 for meta in metas)

    def _admin(self, path: str, parameters: Mapping[str, object]) -> None:
        token = (self._cluster.data_dir / "admin_token").read_text().strip()
        self._request("POST", f"/api/v1/{path}?{urlencode(parameters)}", b"", {"Authorization": f"Bearer {token}"})

    def _request(self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}) -> bytes:
        """Send a request, and repeat it while the server responds that it is unavailable."""
        responses: list[tuple[int, bytes]] = []

        def is_served() -> bool:
            responses.append(self._cluster.request(method, path, body, headers, _PATIENCE_SECONDS)[:2])
            return responses[-1][0] not in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)

        wait_for(is_served, f"{path} is served", _PATIENCE_SECONDS)
        status, content = responses[-1]
        assert status < HTTPStatus.MULTIPLE_CHOICES, (path, status, content)
        return content


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--episodes", type=int, default=3)
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    today_ms = time.time_ns() // 10**6 // DAY_MS * DAY_MS
    start_ms = today_ms - arguments.episodes * EPISODE_MS - 40 * MINUTE_MS - DAY_MS
    with tempfile.TemporaryDirectory(prefix="phlareweb-model-") as folder:
        cluster = Cluster(Path(folder), environment=_SETTINGS, loads_itself=True)
        cluster.start()
        try:
            cluster.wait_until_whole(len(INGESTERS))
            scenario = Scenario(RealDeployment(cluster), arguments.seed, start_ms)
            readers, shown = scenario.readers, 0
            for _ in range(arguments.episodes):
                for operation in scenario.episode():
                    print(operation, *readers.differences[shown:], sep="\n    ", flush=True)
                    shown = len(readers.differences)
        finally:
            cluster.kill_everything()
    print(json.dumps({"seed": arguments.seed, "comparisons": readers.compared.total(), "differences": shown}))
    return 1 if shown else 0


if __name__ == "__main__":
    sys.exit(main())
