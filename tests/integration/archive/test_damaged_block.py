"""A damaged block loses no data while its profiles have replicas, and one command quarantines it."""

import json
from pathlib import Path

import pytest

from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MARKS = {f"mark-{number}": 1 for number in range(3)}
TIME_MS = 1_797_753_600_000
QUICK = {
    **OF_ANY_TIME,
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_COMPACTION_ENABLED": "0",
}


def damage(block: Path) -> None:
    for name in ("series.parquet", "profiles.parquet"):
        (block / name).write_bytes(b"PAR1")


@pytest.mark.release
def test_a_damaged_block_is_listed_with_the_command_that_quarantines_it(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, environment=QUICK)
    cluster.start()
    try:
        cluster.wait_until_whole(3)
        for mark in MARKS:
            assert push(cluster, marked_profile(mark, TIME_MS * 1_000_000), {"service_name": "shop"}) == 200
        cluster.manage("flush")
        wait_for(lambda: not any(tmp_path.glob("ingesters/*/blocks/*/*")), "only the bucket has the blocks")

        def found() -> tuple[dict[str, int], bool]:
            return counted_marks(cluster, "shop", TIME_MS - 1000, TIME_MS + 1000)

        first, second, _ = sorted((tmp_path / "bucket" / "anonymous").iterdir())
        damage(first)
        damage(second)
        assert found() == ({}, False), "what only these two have may be missing"

        token = (tmp_path / "admin_token").read_text().strip()
        _, body, _ = cluster.request("GET", "/api/v1/status", headers={"Authorization": f"Bearer {token}"})
        [said] = [one for one in json.loads(body)["components"] if one["name"] == "blocks"]
        assert said["health"] != "ok"
        assert "phlareweb catalogue set-aside" in said["detail"]
        assert first.name in said["detail"]
        assert second.name in said["detail"]

        cluster.manage("catalogue", "set-aside", first.name)
        assert found() == (MARKS, True), "the others have copies of what is in the second"
    finally:
        cluster.kill_everything()
