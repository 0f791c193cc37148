"""Another program fills a volume that the server writes to. Reads and health go on, and the advice works there."""

import http.client
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from prometheus_client.mmap_dict import MmapedDict

from ingest.adapters.read_path.block_copies import BlockCopies
from ingest.query_executor.messages import BlockRef
from ingest.storage.files.bucket import LocalBucket
from phlareweb.server.probes.metric_files import MetricFile
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.storage.small_disks import fill, small_disk
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.alone]

DAY_MS = 86_400_000
SERVICE = {"service_name": "shop"}
STORED = {"mark-old": 1, "mark-uploaded": 1, "mark-in-head": 1}
SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_MIN_FREE_DISK_BYTES": "32MiB",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_COMPACTION_ENABLED": "false",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_TICK_SECONDS": "2",
}
#: The delay must be three times the deadline, which a query can miss on a busy machine.
SHORT_DELAY = {"PHLARE_RETENTION_DELAY_SECONDS": "12", "PHLARE_QUERY_DEADLINE_SECONDS": "4"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A server whose data directory, bucket and temporary folder are three volumes. It has the profiles STORED."""
    with ExitStack() as stack:
        data, bucket, scratch = (
            stack.enter_context(small_disk(tmp_path / name, 128)) for name in ("data", "bucket", "tmp")
        )
        (data / "up.log").symlink_to(tmp_path / "up.log")
        environment = SETTINGS | {"PHLARE_BUCKET_DIR": str(bucket / "blocks"), "TMPDIR": str(scratch)}
        made = Cluster(data, arguments=("--ingesters=1", "--zones=1"), environment=environment)
        made.start()
        stack.callback(made.kill_everything)
        for mark, age_days in (("mark-old", 40), ("mark-uploaded", 0)):
            assert push(made, marked_profile(mark, time.time_ns() - age_days * DAY_MS * 10**6), SERVICE) == 200
            made.manage("flush")
        assert push(made, marked_profile("mark-in-head"), SERVICE) == 200
        yield made


def marks(cluster: Cluster) -> dict[str, int]:
    now_ms = time.time_ns() // 10**6
    with suppress(OSError, http.client.HTTPException):
        return counted_marks(cluster, "shop", now_ms - 60 * DAY_MS, now_ms)[0]
    return {}


def assert_serves_reads(cluster: Cluster) -> None:
    wait_for(lambda: marks(cluster) == STORED, "a query has all profiles")
    for path in ("/api/v1/health", "/status", "/ring", "/metrics", "/api/v1/labels", "/ready/pages", "/"):
        assert cluster.request("GET", path)[0] == 200, path
    assert "killed by signal 7" not in cluster.log()


@pytest.mark.release
def test_reads_go_on_and_the_advice_works_on_full_volumes(cluster: Cluster, tmp_path: Path) -> None:
    old_block = min((tmp_path / "bucket/blocks/anonymous").glob("0*"))
    for volume in ("tmp", "bucket", "data"):
        fill(tmp_path / volume)
        assert_serves_reads(cluster)
    wait_for(lambda: cluster.request("GET", "/ready")[0] == 503, "pushes are rejected")
    cluster.kill("web")
    assert_serves_reads(cluster)

    def status() -> Any:
        fill(cluster.data_dir)
        return json.loads(cluster.request("GET", "/api/v1/status")[1])

    wait_for(lambda: [disk["summary"] for disk in status()["disks"]] == ["full", "full"], "both disks are full")
    assert "tenant set TENANT retention-period 30d" in status()["disk_advice"]
    cluster.manage("tenant", "set", "anonymous", "retention-period", "30d")
    cluster.stop()
    cluster.environment = {**cluster.environment, **SHORT_DELAY}
    cluster.ready_path = "/ready/pages"
    cluster.start()
    # The free space would not show it: an upload that has been waiting takes that at once.
    wait_for(lambda: not old_block.exists(), "the old block's files are deleted")

    for volume in ("bucket", "data"):
        (tmp_path / volume / "other.log").unlink()
    profile = marked_profile("mark-later")
    wait_for(lambda: push(cluster, profile, SERVICE) == 200, "pushes are accepted again")
    remaining = {"mark-uploaded": 1, "mark-in-head": 1, "mark-later": 1}
    wait_for(lambda: marks(cluster) == remaining, "a query has the remaining profiles")


@pytest.mark.release
def test_a_metric_without_space_has_its_whole_value_once_there_is_space(tmp_path: Path) -> None:
    keys = [f"{number:0{number % 300 + 1}}" for number in range(3000)]
    with small_disk(tmp_path / "metrics", 2) as disk:
        early, late = MetricFile(str(disk / "early.db")), MetricFile(str(disk / "late.db"))
        early.write_value("first", 1, 0)
        other = fill(disk)
        for key in keys:
            early.write_value(key, 1, 0)
            late.write_value(key, 1, 0)
        assert [path.name for path in disk.glob("*.db*")] == ["early.db"]
        other.unlink()
        for name, file in (("early.db", early), ("late.db", late)):
            for key in keys:
                file.write_value(key, 2, 0)
            file.close()
            stored = {key: value for key, value, *_ in MmapedDict.read_all_values_from_file(disk / name)}
            assert stored.items() >= dict.fromkeys(keys, 2).items()


@pytest.mark.release
def test_a_worker_evicts_cached_blocks_to_read_others_on_a_full_disk(tmp_path: Path) -> None:
    bucket, refs = LocalBucket(tmp_path / "remote"), [BlockRef(f"block-{n}", "a", "a", 1 << 20) for n in range(4)]
    for ref in refs:
        bucket.put(f"a/{ref.part_id}/file", bytes(1 << 20))
    with small_disk(tmp_path / "cache", 4) as disk:
        copies = BlockCopies(bucket, disk / "blocks", max_bytes=1 << 30)
        copies.fetch(refs[0], "file")
        fill(disk)
        for ref in refs:
            copies.fetch(ref, "file")
            assert (copies.folder / ref.part_id / "file").stat().st_size == 1 << 20
