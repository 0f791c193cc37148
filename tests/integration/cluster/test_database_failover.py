"""PostgreSQL fails over to a standby that is behind, while profiles are pushed, uploaded, compacted and deleted."""

import json
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, free_port
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.postgresql import USER, ReplicatedDatabase, pooler, skip_reason
from tests.support.cluster.series_pusher import SERVICE, Pusher
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

#: Ingesters upload every few seconds and keep no copy, so the catalogue alone knows where most profiles are.
SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_HEAD_MAX_AGE_SECONDS": "4",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "1",
    "PHLARE_LOCAL_RETENTION_SECONDS": "1",
    "PHLARE_TICK_SECONDS": "3",
    "PHLARE_COMPACTION_INTERVAL_SECONDS": "3",
}


@pytest.fixture
def database() -> Iterator[ReplicatedDatabase]:
    if reason := skip_reason():
        pytest.skip(reason)
    with closing(ReplicatedDatabase()) as started:
        yield started


@pytest.fixture
def cluster(database: ReplicatedDatabase, tmp_path: Path) -> Iterator[Cluster]:
    started = Cluster(tmp_path / "data", environment={**SETTINGS, "PHLARE_DATABASE_URL": database.url})
    started.start()
    try:
        yield started
    finally:
        started.kill_everything()


def causes(cluster: Cluster) -> list[str]:
    return [cause["kind"] for cause in json.loads(cluster.request("GET", "/api/v1/health")[1])["causes"]]


def delete(cluster: Cluster, selector: str) -> None:
    token = (cluster.data_dir / "admin_token").read_text().strip()
    path = "/api/v1/deletions?" + urlencode({"query": selector, "from": "now-1d", "until": "now"})
    assert cluster.request("POST", path, b"", {"Authorization": f"Bearer {token}"})[0] < 300


@pytest.mark.release
def test_every_result_is_complete_and_no_operator_is_needed(database: ReplicatedDatabase, cluster: Cluster) -> None:
    old_ms = time.time_ns() // 1_000_000 - 4 * 3_600_000  # due for compaction at once

    def query_succeeds() -> bool:
        acknowledged = {"mark-old", *pusher.acknowledged}
        marks, succeeded = counted_marks(cluster, SERVICE, old_ms, time.time_ns() // 1_000_000 + 60_000)
        if succeeded:
            assert acknowledged <= marks.keys()
            assert set(marks.values()) == {1}
            assert "mark-deleted" not in marks
        return succeeded

    def push_more() -> None:
        wanted = len(pusher.acknowledged) + 60
        wait_for(lambda: query_succeeds() and len(pusher.acknowledged) >= wanted, "pushes and queries succeed")

    pusher = Pusher(cluster)
    try:
        wait_for(lambda: "block_uploaded" in cluster.log() and not causes(cluster), "blocks are uploaded")
        database.replicate()
        jobs = cluster.log().count("compaction_job")
        for mark in ("mark-old", "mark-deleted"):
            assert push(cluster, marked_profile(mark, old_ms * 10**6), {"service_name": SERVICE, "pod": mark}) == 200
        wait_for(lambda: cluster.log().count("compaction_job") > jobs, "blocks are compacted")
        delete(cluster, '{pod="mark-deleted"}')
        push_more()

        with cluster.halted("worker"):
            database.fail_over()
            wait_for(lambda: not query_succeeds() and "recovering" in causes(cluster), "health names the cause")
        push_more()
        wait_for(lambda: query_succeeds() and not causes(cluster), "health is ok again")
    finally:
        pusher.stop()


def test_a_standby_that_is_promoted_behind_pgbouncer_is_found(database: ReplicatedDatabase, tmp_path: Path) -> None:
    Cluster(tmp_path, environment={"PHLARE_DATABASE_URL": database.url}).manage("migrate")
    database.replicate()
    database.switch_to_standby()
    with pooler(database.url) as second_host:
        url = f"postgresql://{USER}@127.0.0.1:{free_port()},{second_host}/postgres"
        commands = Cluster(tmp_path, environment={"PHLARE_DATABASE_URL": url})
        with pytest.raises(AssertionError, match="accepts no writes"):
            commands.manage("tenant", "list")
        database.promote()
        commands.manage("tenant", "set", "anonymous", "retention-period", "30d")
        assert "The backup is complete" in commands.manage("backup", str(tmp_path / "backup"))
