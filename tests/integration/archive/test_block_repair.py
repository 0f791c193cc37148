"""The rows of the failure table in docs/how-to/backup.md, in sequence on one cluster.

A damaged database and damaged blocks with replicas are tested in separate files in this folder.
"""

import json
import os
import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from ingest.storage.files.fs import TMP_SUFFIX
from tests.support.archive.stored import damage
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import PROFILE_TYPE, counted_marks, marked_profile, push
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
#: A midnight long ago. Each test uses a different day after it.
FIRST_MS = 20_000 * DAY_MS
SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_TICK_SECONDS": "2",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "2",
    "PHLARE_COMPACTION_INTERVAL_SECONDS": "2",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("harms") / "data", environment=SETTINGS)
    made.start()
    made.wait_until_whole(3)
    wait_for(lambda: status(made, "beat and worker")["health"] == "ok", "the worker has started")
    yield made
    made.kill_everything()


def store(cluster: Cluster, day: int) -> dict[str, int]:
    """Store three profiles of one day only in the bucket, and return their marks."""
    marks = {f"mark-{day}-{hour}": FIRST_MS + day * DAY_MS + hour * HOUR_MS for hour in (1, 2, 3)}
    for mark, time_ms in marks.items():
        assert push(cluster, marked_profile(mark, time_ms * 1_000_000), {"service_name": "shop"}) == 200
    cluster.manage("flush")
    wait_for(lambda: not any(cluster.data_dir.glob("ingesters/*/blocks/*/*")), "only the bucket has the blocks")
    return dict.fromkeys(marks, 1)


def sql(cluster: Cluster, statement: str, *values: object) -> list[Any]:
    with closing(sqlite3.connect(cluster.data_dir / "phlareweb.sqlite3", timeout=HANG_SECONDS)) as database, database:
        return database.execute(statement, values).fetchall()


def blocks(cluster: Cluster, day: int, level: int) -> list[Path]:
    """Return the folders of the blocks of a day and level that queries read."""
    query = "SELECT ulid FROM ingest_blockrecord WHERE state = 'kept' AND level = ? AND min_time_ns / ? = ?"
    rows = sql(cluster, query, level, DAY_MS * 1_000_000, FIRST_MS // DAY_MS + day)
    return [cluster.data_dir / "bucket" / "anonymous" / ulid for (ulid,) in rows]


def merged(cluster: Cluster, day: int) -> Path:
    """Wait until a day is compacted into one block."""
    wait_for(lambda: bool(blocks(cluster, day, 3)) and not blocks(cluster, day, 1), "the day is compacted")
    (block,) = blocks(cluster, day, 3)
    return block


def found(cluster: Cluster, day: int, days: int = 1) -> tuple[dict[str, int], bool]:
    return counted_marks(cluster, "shop", FIRST_MS + day * DAY_MS, FIRST_MS + (day + days) * DAY_MS - 1)


def status(cluster: Cluster, name: str) -> dict[str, Any]:
    [said] = [
        one for one in json.loads(cluster.request("GET", "/api/v1/status")[1])["components"] if one["name"] == name
    ]
    return dict(said)


def troubles(cluster: Cluster) -> set[str]:
    """Return the components that the status reports as unhealthy."""
    components = json.loads(cluster.request("GET", "/api/v1/status")[1])["components"]
    return {one["name"] for one in components if one["health"] != "ok"}


@pytest.mark.release
def test_a_compaction_resumes_after_its_worker_is_killed(cluster: Cluster) -> None:
    with cluster.halted("beat"):
        marks = store(cluster, 0)
        meta = blocks(cluster, 0, 1)[0] / "meta.json"
        moved = meta.rename(meta.with_name("kept"))
        os.mkfifo(meta)  # opening the pipe blocks, so the kill lands in the middle of the compaction
    wait_for(
        lambda: sql(cluster, "SELECT state FROM ingest_compactionjob") == [("running",)],
        "the compaction is running",
    )
    cluster.kill("worker")
    killed = time.monotonic()
    moved.replace(meta)

    assert status(cluster, "compaction")["detail"] == "1 job pending"
    merged(cluster, 0)
    print(f"merged {time.monotonic() - killed:.0f} s after the kill")
    assert found(cluster, 0) == (marks, True)
    assert not blocks(cluster, 0, 2), "a day that comes late is not cut into hours first"


@pytest.mark.release
def test_a_stale_catalogue_and_partial_files_are_repaired_when_a_worker_starts(cluster: Cluster) -> None:
    with cluster.halted("beat"):
        marks = store(cluster, 1)
        for block in blocks(cluster, 1, 1):
            sql(cluster, "DELETE FROM ingest_blockrecord WHERE ulid = ?", block.name)
        stale, fresh = (cluster.data_dir / "bucket" / "anonymous" / f".{name}{TMP_SUFFIX}" for name in ("old", "new"))
        for partial in (stale, fresh):
            partial.write_bytes(b"PAR1")
        os.utime(stale, (0, 0))
        assert found(cluster, 1) == ({}, True)
        assert troubles(cluster) <= {"beat and worker"}, "nothing but the beat that this test halts"
        cluster.kill("worker")

    wait_for(lambda: "catalogue_mended" in cluster.log(), "the first repair is logged")
    wait_for(lambda: "stale_uploads_removed" in cluster.log(), "the second repair is logged")
    merged(cluster, 1)
    assert found(cluster, 1) == (marks, True)
    assert (stale.exists(), fresh.exists()) == (False, True)


def test_a_missing_block_is_listed_allows_partial_results_and_can_be_quarantined(cluster: Cluster) -> None:
    store(cluster, 2)
    lost = merged(cluster, 2)
    rest = store(cluster, 3)
    merged(cluster, 3)
    shutil.rmtree(lost)

    assert found(cluster, 2, days=2) == ({}, False)
    said = status(cluster, "blocks")
    assert said["health"] != "ok"
    assert lost.name in said["detail"]
    assert "phlareweb catalogue set-aside BLOCK" in said["detail"]

    start_ms, end_ms = FIRST_MS + 2 * DAY_MS, FIRST_MS + 4 * DAY_MS - 1
    body = json.dumps({"profileTypeID": PROFILE_TYPE, "labelSelector": "{}", "start": start_ms, "end": end_ms}).encode()
    headers = {"Content-Type": "application/json", "Phlare-Partial": "true"}
    response = cluster.request("POST", "/querier.v1.QuerierService/SelectMergeStacktraces", body, headers)[1]
    root, *names = json.loads(response)["flamegraph"]["names"]
    assert root.startswith("INCOMPLETE total. Part of the result is missing: ")
    assert set(names) == {"main", *rest}

    query = urlencode({"query": "profile_value", "start": start_ms // 1000, "end": end_ms // 1000, "step": "5m"})
    assert cluster.request("GET", f"/prometheus/api/v1/query_range?{query}")[0] == 503
    allowed = json.loads(cluster.request("GET", f"/prometheus/api/v1/query_range?{query}&partial_response=true")[1])
    assert allowed["data"]["result"]
    assert allowed["warnings"][0].startswith("Part of the result is missing: ")

    cluster.manage("catalogue", "set-aside", lost.name)
    assert found(cluster, 2, days=2) == (rest, True)
    assert status(cluster, "blocks")["health"] == "ok"


def health(cluster: Cluster) -> tuple[str, list[str]]:
    """Return the state and the kinds of its causes."""
    verdict = json.loads(cluster.request("GET", "/api/v1/health")[1])
    return verdict["state"], [cause["kind"] for cause in verdict["causes"]]


def await_health(cluster: Cluster, *causes: str) -> None:
    expected = ("degraded" if causes else "ok", list(causes))
    wait_for(lambda: health(cluster) == expected, f"health is {expected}")


def test_health_shows_a_damaged_block_until_it_is_repaired(cluster: Cluster) -> None:
    marks = store(cluster, 4)
    file = merged(cluster, 4) / "profiles.parquet"
    good = file.read_bytes()
    damage(file)
    assert found(cluster, 4) == ({}, False)
    await_health(cluster, "damaged-blocks")
    file.write_bytes(good)
    await_health(cluster)
    assert found(cluster, 4) == (marks, True)


def test_health_shows_failing_uploads_and_nothing_is_written_below_a_missing_mount(cluster: Cluster) -> None:
    bucket = cluster.data_dir / "bucket"
    moved = bucket.rename(bucket.with_name("away"))
    await_health(cluster, "bucket-missing")
    assert push(cluster, marked_profile("mark-5", (FIRST_MS + 5 * DAY_MS) * 1_000_000), {"service_name": "shop"}) == 200
    with pytest.raises(AssertionError, match="Nothing could be uploaded"):
        cluster.manage("flush")
    assert not bucket.exists()

    with cluster.halted("beat"):
        tenant = (moved / "anonymous").rename(moved.with_name("tenant"))
        (moved / "anonymous").touch()
        moved.rename(bucket)
        wait_for(lambda: "uploads" in health(cluster)[1], "health shows the failing uploads")
        assert "Uploads of ingester-" in status(cluster, "bucket")["detail"]
        (bucket / "anonymous").unlink()
        tenant.rename(bucket / "anonymous")
    await_health(cluster)
    assert found(cluster, 5) == ({"mark-5": 1}, True)


@pytest.mark.release
def test_a_lost_database_pauses_retention_until_the_operator_accepts_it(cluster: Cluster) -> None:
    marks = store(cluster, 6)
    cluster.kill_everything()
    for file in cluster.data_dir.glob("phlareweb.sqlite3*"):
        file.unlink()
    # an empty file, because tests replace a missing database with a migrated one
    (cluster.data_dir / "phlareweb.sqlite3").touch()
    cluster.environment = {**SETTINGS, "PHLARE_LIMIT_COMPACTOR_BLOCKS_RETENTION_PERIOD": "30d"}
    logged = len(cluster.log())
    cluster.start()
    cluster.wait_until_whole(3)

    await_health(cluster, "database-replaced")
    wait_for(lambda: cluster.log()[logged:].count("retention_not_run") > 1, "retention waits")
    assert found(cluster, 6) == (marks, True)

    cluster.manage("installation", "accept")
    await_health(cluster)
    wait_for(lambda: found(cluster, 6) == ({}, True), "retention runs again")
