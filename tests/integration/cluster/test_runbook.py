"""For each shipped alert: cause its fault on a real cluster, run its runbook commands, and check that it resolves."""

import math
import os
import re
import shutil
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from ingest.operations.disk_forecast import BUCKET_DISK
from tests.support.cases import all_for_release_but
from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.cluster.alerts import RULES, commands_of, reading, run_shell_line, would_fire
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.fault_runs import QUICK
from tests.support.cluster.faults import disks_nearly_full, displaced, two_read_only
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.nearly_full_disk import may_fill_up
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.cluster.slow_ingesters import SlowIngesters
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

DAY_MS = 86_400_000
WEB_THREADS = 8
SETTINGS = {
    **OF_ANY_TIME,
    **QUICK,
    "PHLARE_HEAD_MAX_AGE_SECONDS": "3600",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_COMPACTION_INTERVAL_SECONDS": "2",
    "PHLARE_WEB_THREADS": str(WEB_THREADS),
}


@dataclass
class Scene:
    cluster: Cluster
    redis: QueueRedis  #: the queue Redis of ingester-0
    webhook: Script
    slow: SlowIngesters

    def push(self, time_ms: int | None = None, mark: str = "mark") -> int:
        raw = marked_profile(mark, None if time_ms is None else time_ms * 1_000_000)
        return push(self.cluster, raw, {"service_name": "shop"})

    def blocks_of(self, time_ms: int) -> list[Path]:
        """Store an old profile only in the bucket, and return the new blocks."""
        self.cluster.manage("flush")
        before = set(self.cluster.data_dir.glob("bucket/anonymous/0*"))
        assert self.push(time_ms) == 200
        self.cluster.manage("flush")
        wait_for(
            lambda: not any(self.cluster.data_dir.glob("ingesters/*/blocks/*/*")), "only the bucket has the blocks"
        )
        return sorted(set(self.cluster.data_dir.glob("bucket/anonymous/0*")) - before)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("alerts")
    with ExitStack() as stack:
        redis, webhook = stack.enter_context(QueueRedis()), stack.enter_context(serving(ScriptedResponse(200)))
        own = {"PHLARE_QUEUE_REDIS_URLS": f"zone-a={redis.url}", "PHLARE_ALERT_WEBHOOK": webhook.url}
        slow = SlowIngesters(folder / "python")
        faults = slow.environment | may_fill_up(folder / "python", folder / "data/full")
        cluster = Cluster(folder / "data", environment={**SETTINGS, **own, **faults})
        cluster.start()
        stack.callback(cluster.kill_everything)
        yield Scene(cluster, redis, webhook, slow)


class Watched:
    """Watches one alert while ``use`` is called repeatedly."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.use: Callable[[], object] = lambda: None
        self._cluster = cluster
        self._name = name
        self._lines = commands_of(name)
        self._seconds = 0.0

    def fires(self) -> None:
        """Wait until the alert fires."""
        first, began = reading(self._cluster), time.monotonic()
        wait_for(lambda: self._fires_since(first), f"{self._name} fires")
        self._seconds = time.monotonic() - began

    def ends(self) -> None:
        """Wait until the alert stays inactive for an interval long enough to have shown the fault."""

        def has_ended() -> bool:
            first = reading(self._cluster)
            threading.Event().wait(min(self._seconds, 5.0))
            return bool(first) and not self._fires_since(first)

        wait_for(has_ended, f"{self._name} ends")

    def type(self, count: int | None = None, **names: str) -> str:
        """Run the next lines of the alert's runbook section, or all remaining lines. ``names`` replace the example
        names.
        """
        lines, self._lines = self._lines[:count], self._lines[count:] if count else []
        assert lines
        for example, name in names.items():
            lines = [line.replace(example.replace("_", "-"), name) for line in lines]
        return "\n".join(run_shell_line(self._cluster, line) for line in lines)

    def _fires_since(self, first: Mapping[str, float]) -> bool:
        self.use()
        return would_fire(self._name, first, reading(self._cluster))


def requests_fail(scene: Scene, alert: Watched) -> None:
    alert.use = scene.push
    with two_read_only(scene.cluster):
        alert.fires()
        run_shell_line(scene.cluster, re.findall(r'Run "(phlareweb .+?)"', alert.type())[0])
        alert.ends()


def overloaded(scene: Scene, alert: Watched) -> None:
    def push_at_once(pushes: int = 12 * WEB_THREADS) -> None:
        with ThreadPoolExecutor(pushes) as pool:
            list(pool.map(lambda _: scene.push(), range(pushes)))

    def is_named() -> bool:
        push_at_once()
        return b'"overload"' in scene.cluster.request("GET", "/api/v1/health")[1]

    alert.use = push_at_once
    scene.slow.delay("disk", 1.5, "ingester-0", "ingester-1", "ingester-2")
    try:
        alert.fires()
        wait_for(is_named, "health names the overload")
        assert "overloaded" in alert.type()
    finally:
        scene.slow.heal()
    alert.ends()


def ingester_stalled(scene: Scene, alert: Watched) -> None:
    alert.use = scene.push
    scene.slow.delay("disk", math.inf, "ingester-0")
    try:
        alert.fires()
        assert re.search(r"^ingester-0 +[1-9]", alert.type(1), re.MULTILINE)
        assert "ingester-0 can be taken down" in alert.type()
    finally:
        scene.slow.heal()
    alert.ends()


def ingester_read_only(scene: Scene, alert: Watched) -> None:
    with disks_nearly_full(scene.cluster):
        alert.fires()
        assert "ingester-0 has uploaded all its data" in alert.type()
    alert.ends()


def disk_fills_up(scene: Scene, alert: Watched) -> None:
    """The bucket's disk had twice its free space a day ago. The runbook's period then deletes an old block."""
    hour, free_bytes = int(time.time()) // 3600, shutil.disk_usage(scene.cluster.data_dir).free

    def pretend(free_a_day_ago: int) -> None:
        earlier = [(BUCKET_DISK, hour - 25, free_a_day_ago), (BUCKET_DISK, hour - 1, free_bytes)]
        with (
            closing(sqlite3.connect(scene.cluster.data_dir / "phlareweb.sqlite3", timeout=HANG_SECONDS)) as database,
            database,
        ):
            columns = "name, hour, peak_free_bytes, last_free_bytes"
            database.executemany(f"REPLACE INTO ingest_diskrecord ({columns}) VALUES (?, ?, ?, 0)", earlier)

    scene.blocks_of(time.time_ns() // 1_000_000 - 40 * DAY_MS)
    pretend(2 * free_bytes)
    alert.fires()
    assert re.search(rb"\(bucket\)[^}]+ per day; [^}]+ left", scene.cluster.request("GET", "/api/v1/status")[1])
    alert.type()
    wait_for(lambda: "marked" in scene.cluster.manage("catalogue", "list"), "retention hides the old block")
    scene.cluster.manage("tenant", "set", "anonymous", "retention-period", "0")
    pretend(free_bytes // 2)
    alert.ends()


def redis_fills_up(scene: Scene, alert: Watched) -> None:
    alert.use = lambda: [scene.push(mark=os.urandom(500).hex()) for _ in range(50)]
    with scene.redis.client() as client:
        with scene.cluster.halted("ingester-0"):
            used_bytes = client.info("memory")["used_memory"]
            client.config_set("maxmemory", 2 * used_bytes + 600_000)
            alert.fires()
            assert re.search(r"^ingester-0 +[1-9]\d* .* zone-a$", alert.type(2), re.MULTILINE)
        alert.use = lambda: None
        alert.ends()
        client.config_set("maxmemory", 0)


def database_away(scene: Scene, alert: Watched) -> None:
    with displaced(scene.cluster, "phlareweb.sqlite3", Path.mkdir):
        scene.cluster.kill("web")  # its connection to the file would stay open
        alert.fires()
        # One failure is enough for the extrapolated rule, but the health status waits for a second failure.
        wait_for(lambda: b"does not respond" in scene.cluster.request("GET", "/ready")[1], "the outage is detected")
        assert "The database does not respond" in alert.type()
    alert.ends()


def ingester_away(scene: Scene, alert: Watched) -> None:
    alert.use = scene.push
    with scene.cluster.halted("ingester-2"):
        alert.fires()
        assert re.search(r"ingester-2 .*UNHEALTHY", alert.type(ingester_7="ingester-2"))
        alert.ends()


def ingester_not_ready(scene: Scene, alert: Watched) -> None:
    with scene.redis.lost():
        alert.fires()
        wait_for(lambda: b"cannot be read" in scene.cluster.request("GET", "/api/v1/ring")[1], "the ring says why")
        assert "The ingester's queue on Redis zone-a cannot be read" in alert.type()
    alert.ends()


def uploads_stopped(scene: Scene, alert: Watched) -> None:
    alert.use = lambda: (scene.push(), run_shell_line(scene.cluster, "phlareweb flush"))
    alert.use()
    with displaced(scene.cluster, "bucket", Path.touch):
        alert.fires()
        assert "could not upload" in alert.type()
    alert.ends()


def bucket_reads_fail(scene: Scene, alert: Watched) -> None:
    then_ms = time.time_ns() // 1_000_000 - 20 * DAY_MS
    alert.use = lambda: counted_marks(scene.cluster, "shop", then_ms - 1, then_ms + 1)
    with scene.cluster.halted("beat"):
        blocks = scene.blocks_of(then_ms)
        for block in blocks:
            (block / "series.parquet").unlink()
        alert.fires()
        message = alert.type(1)
        assert all(block.name in message for block in blocks)
        for block in blocks:
            run_shell_line(scene.cluster, commands_of("PhlareBucketReadsFail")[1].replace("BLOCK", block.name))
        alert.ends()


def merges_fail(scene: Scene, alert: Watched) -> None:
    with scene.cluster.halted("beat"):
        block = scene.blocks_of(time.time_ns() // 1_000_000 - 10 * DAY_MS)[0]
        moved = (block / "profiles.parquet").rename(scene.cluster.data_dir / "kept")
    alert.fires()
    assert block.name in alert.type(1)
    # Before the repair, only the command can release the job. Afterwards, the worker's check of damaged blocks would.
    with scene.cluster.halted("beat"):
        assert "1 job will be planned again" in alert.type()
        moved.rename(block / "profiles.parquet")
    alert.ends()


def duty_overdue(scene: Scene, alert: Watched) -> None:
    with scene.cluster.halted("worker"):
        alert.fires()
        assert "Start a worker" in alert.type()
    alert.ends()


def retention_stopped(scene: Scene, alert: Watched) -> None:
    wait_for(lambda: any(v for k, v in reading(scene.cluster).items() if "retention" in k), "retention has run")
    with scene.cluster.halted("beat"):
        wait_for(
            lambda: b"Start beat" in scene.cluster.request("GET", "/ready")[1],
            "the outage is detected",
        )
        alert.fires()
        assert "Start beat" in alert.type()
    alert.ends()


def blocks_damaged(scene: Scene, alert: Watched) -> None:
    with scene.cluster.halted("ingester-1"):
        block = scene.cluster.data_dir / "ingesters/ingester-1/blocks/other" / f"01{0:024d}"
        block.mkdir(parents=True)
        (block / "meta.json").write_bytes(bytes(100))
    scene.cluster.kill("ingester-1")
    alert.fires()
    assert f"{block.name}.damaged" in alert.type()
    scene.cluster.kill("ingester-1")
    alert.ends()


def profiles_rejected(scene: Scene, alert: Watched) -> None:
    alert.use = lambda: [scene.push(mark="x" * 30_000) for _ in range(10)]
    low = {"max-profile-size-bytes": "40KiB", "ingestion-burst-bytes": "1MiB", "ingestion-rate-bytes-per-second": "100"}
    for limit, value in low.items():
        scene.cluster.manage("tenant", "set", "anonymous", limit, value)
    alert.fires()
    assert "send more than 100 per second" in alert.type(team_a="anonymous")
    alert.ends()


def messages_fail(scene: Scene, alert: Watched) -> None:
    scene.webhook.answers[:] = [ScriptedResponse(500)]
    file = scene.cluster.data_dir / "always.yaml"
    file.write_text("groups: [{name: own, interval: 10s, rules: [{alert: Always, expr: vector(1)}]}]")
    scene.cluster.manage("rules", "load", str(file))
    alert.fires()
    assert "500" in alert.type(1)
    scene.webhook.answers[:] = [ScriptedResponse(200)]
    alert.type()
    alert.ends()


def no_metrics(scene: Scene, alert: Watched) -> None:
    scene.cluster.kill_everything()
    alert.fires()
    assert f"127.0.0.1:{scene.cluster.port}" in alert.type(1)
    assert commands_of("PhlareNoMetrics")[1].startswith("phlareweb up ")
    scene.cluster.start()
    alert.ends()


STORIES = {
    "Phlare" + story.__name__.title().replace("_", ""): story
    for story in (
        requests_fail, ingester_read_only, redis_fills_up, ingester_away, ingester_not_ready, uploads_stopped,
        merges_fail, bucket_reads_fail, retention_stopped, blocks_damaged, database_away, messages_fail,
        overloaded, ingester_stalled, profiles_rejected, disk_fills_up, duty_overdue, no_metrics,
    )
}  # fmt: skip


def test_every_alert_has_a_scenario() -> None:
    assert STORIES.keys() == set(re.findall(r"- alert: (\w+)", RULES.read_text("utf-8")))


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
@pytest.mark.parametrize("name", all_for_release_but(STORIES, "PhlareIngesterAway"))
def test_an_alert_fires_on_its_fault_and_resolves_by_its_runbook(scene: Scene, name: str) -> None:
    scene.cluster.wait_until_whole(3)
    wait_for(
        lambda: b'"state":"ok"' in scene.cluster.request("GET", "/api/v1/health")[1],
        "the cluster is healthy",
    )
    STORIES[name](scene, Watched(scene.cluster, name))
