"""A real cluster compacts three ingesters' blocks into one replica, while queries keep returning the same results.

Deleted profiles disappear from queries at once, and neither replicas nor a WAL replay bring them back.
"""

import json
import sqlite3
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest

from ingest.profiles.labels.labels import label_value
from ingest.storage.block.reader import Block
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import PROFILE_TYPE, counted_marks, marked_profile, push
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

HOUR_MS = 3_600_000
PROFILES = 12
LEAKY = '{service_name="leaky"}'


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path / "data",
        environment={**OF_ANY_TIME, "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5", "PHLARE_COMPACTION_INTERVAL_SECONDS": "1"},
    )
    made.start()
    try:
        made.wait_until_whole(3)
        yield made
    finally:
        made.kill_everything()


def live_blocks(cluster: Cluster) -> list[tuple[int, Block]]:
    """Return the blocks that queries read, with their levels."""
    connection = sqlite3.connect(
        f"file:{cluster.data_dir / 'phlareweb.sqlite3'}?mode=ro", uri=True, timeout=HANG_SECONDS
    )
    try:
        found = connection.execute("SELECT level, prefix, ulid FROM ingest_blockrecord WHERE state = 'kept'").fetchall()
    finally:
        connection.close()
    return [(level, Block.open(cluster.data_dir / "bucket" / prefix / ulid)) for level, prefix, ulid in found]


def test_compaction_deduplicates_three_replicas_and_drops_deleted_profiles(cluster: Cluster) -> None:
    # Hourly blocks are not compacted into days for two days.
    morning_ms = (time.time_ns() // 1_000_000 // (24 * HOUR_MS) - 4) * 24 * HOUR_MS + 5 * HOUR_MS

    def push_all() -> None:
        for number in range(PROFILES):
            time_ns = (morning_ms + number * HOUR_MS // 4) * 1_000_000
            for service in ("leaky", "sound"):
                labels = {"service_name": service, "n": str(number)}
                assert push(cluster, marked_profile(f"mark-{service}", time_ns), labels) == 200

    def marks() -> tuple[dict[str, int], dict[str, int], list[str]]:
        times = morning_ms - HOUR_MS, time.time_ns() // 1_000_000
        found = [counted_marks(cluster, service, *times) for service in ("leaky", "sound")]
        assert all(complete for _, complete in found)
        address = f"/api/v1/labels/service_name/values?from={times[0]}&until={times[1]}"
        return found[0][0], found[1][0], json.loads(cluster.request("GET", address)[1])["names"]

    push_all()
    assert marks() == ({"mark-leaky": PROFILES}, {"mark-sound": PROFILES}, ["leaky", "sound"])
    delete = ("deletions", "create", "anonymous", LEAKY, "--from", str(morning_ms))
    assert cluster.manage(*delete, "--dry-run").startswith(f"{PROFILES} profiles")
    cluster.manage(*delete)
    without = ({}, {"mark-sound": PROFILES}, ["sound"])
    assert marks() == without, "it is hidden in the heads of ingesters"
    push_all()
    assert marks() == without, "copies that come later are hidden too"
    cluster.kill_everything()
    cluster.start()
    cluster.wait_until_whole(3)
    assert marks() == without, "the logs were replayed"
    cluster.manage("flush")
    results = []

    def is_merged() -> bool:
        results.append(marks())
        return [level for level, _ in live_blocks(cluster)] == [3]

    wait_for(is_merged, "the day is one block")
    assert all(body == without for body in [*results, marks()])
    [(_, day)] = live_blocks(cluster)
    assert {label_value(labels, "service_name") for labels in day.series.all_labels()} == {"sound"}
    parameters = {
        "function": "mark-sound",
        "profile_type": PROFILE_TYPE,
        "query": '{service_name="sound"}',
        "from": "now-5d",
    }
    status, body, _ = cluster.request("GET", f"/api/v1/history?{urlencode(parameters)}")
    assert status == 200, body
    [line] = json.loads(body)["series"]
    assert sum(point["total_value"] for point in line["points"]) == PROFILES
    push_all()
    assert marks() == without, "nor do copies of what is no longer stored count"
