"""A server with its blocks in Azure Blob Storage, from the first push to retention and a restored backup."""

import json
import shutil
import time
from pathlib import Path

import pytest

from tests.support.cluster.azurite import KEY, Azurite
from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

DAY_NS = 86_400 * 10**9
SINGLE = ("--ingesters=1", "--zones=1")
QUICK_JOBS = {
    **OF_ANY_TIME,
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_QUERY_DEADLINE_SECONDS": "4",
    "PHLARE_COMPACTION_INTERVAL_SECONDS": "1",
    "PHLARE_COMPACTION_GRACE_SECONDS": "12",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_RETENTION_DELAY_SECONDS": "12",
}


def marks(cluster: Cluster) -> dict[str, int]:
    now_ms = time.time_ns() // 10**6
    return counted_marks(cluster, "shop", now_ms - 60 * DAY_NS // 10**6, now_ms)[0]


def test_profiles_are_uploaded_compacted_read_backed_up_and_expired(azurite: Azurite, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "data", arguments=SINGLE, environment=QUICK_JOBS | azurite.environment("one"))
    restored = Cluster(tmp_path / "new", arguments=SINGLE, environment=QUICK_JOBS | azurite.environment("two"))
    pushed, old_ns = {"mark-1": 1, "mark-2": 1}, time.time_ns() // DAY_NS * DAY_NS - 40 * DAY_NS + 10**11
    cluster.start()
    try:
        for number, mark in enumerate(pushed):
            assert push(cluster, marked_profile(mark, old_ns + number * 10**9), {"service_name": "shop"}) == 200
            cluster.manage("flush")
        wait_for(lambda: len(levels(cluster)) == 1, "the two blocks are compacted")
        wait_for(lambda: marks(cluster) == pushed, "a query reads the compacted block")
        assert "The backup is complete" in cluster.manage("backup", str(tmp_path / "backup"))
        status = cluster.request("GET", "/status", headers={"Accept": "application/json"})[1].decode()
        assert "Azure, container profiles" in json.dumps(json.loads(status))
        assert KEY not in status + cluster.log()
        assert not (cluster.data_dir / "bucket").exists()

        cluster.manage("tenant", "set", "anonymous", "retention-period", "30d", "--yes")
        wait_for(lambda: not any(name.startswith("one/anonymous/0") for name in azurite.stored()), "retention deletes")
        assert marks(cluster) == {}
    finally:
        cluster.kill_everything()
    shutil.rmtree(cluster.data_dir)

    restored.manage("restore", str(tmp_path / "backup"))
    restored.start()
    try:
        wait_for(lambda: marks(restored) == pushed, "a query reads the restored block")
        restored.manage("verify")
    finally:
        restored.kill_everything()
