"""A cluster with its blocks in S3 writes few objects for many profiles, and reads them back from S3 alone, also after
an outage.
"""

import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from ingest.operations.identity import METADATA_FOLDER
from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.s3_server import BUCKET, S3Server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

PREFIX = "clusters/one"
REPLICAS = 3
#: Six data files and meta.json.
OBJECTS_A_BLOCK = 7
#: Each ingester's first block has MANY_PROFILES profiles.
PROFILES, MANY_PROFILES = 20, 300


@pytest.fixture
def cluster(tmp_path: Path, s3: S3Server) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path / "data",
        environment={
            **s3.environment(PREFIX),
            "PHLARE_UPLOAD_INTERVAL_SECONDS": "1",
            "PHLARE_UPLOAD_RETRY_MAX_SECONDS": "2",
        },
    )
    made.start()
    made.wait_until_whole(REPLICAS)
    yield made
    made.kill_everything()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def push_marks(cluster: Cluster, first: int, profiles: int = PROFILES) -> dict[str, int]:
    marks = {f"mark-{number}": 1 for number in range(first, first + profiles)}
    for mark in marks:
        assert push(cluster, marked_profile(mark), {"service_name": "s3"}) == 200
    return marks


def found(cluster: Cluster) -> tuple[dict[str, int], bool]:
    return counted_marks(cluster, "s3", now_ms() - 600_000, now_ms())


def metric(cluster: Cluster, name: str) -> float | None:
    page = cluster.request("GET", "/metrics")[1].decode()
    return next((float(line.split()[-1]) for line in page.splitlines() if line.startswith(f"{name} ")), None)


def metas(s3: S3Server) -> list[str]:
    return [key for key in s3.stored() if key.endswith("/meta.json")]


def listed(cluster: Cluster) -> list[str]:
    """Return the catalogue listing, one line per block, without the final count."""
    return sorted(cluster.manage("catalogue", "list").splitlines()[:-1])


def forget_local_data(cluster: Cluster) -> None:
    """Delete all of the cluster's data except its catalogue and its bucket."""
    cluster.kill_everything()
    shutil.rmtree(cluster.data_dir / "ingesters")
    shutil.rmtree(cluster.data_dir / "block-cache", ignore_errors=True)
    cluster.start()
    cluster.wait_until_whole(REPLICAS)


@pytest.mark.release
def test_s3_data_survives_an_outage_and_the_loss_of_local_data_and_catalogue(cluster: Cluster, s3: S3Server) -> None:
    marks = push_marks(cluster, 0, MANY_PROFILES)
    assert metric(cluster, "phlare_uploaded_objects_per_profile") is None
    cluster.manage("flush")
    wait_for(lambda: metric(cluster, "phlare_uploaded_blocks_total") == REPLICAS, "every ingester uploads its block")
    objects = [key for key in s3.stored() if not key.startswith(f"{PREFIX}/{METADATA_FOLDER}/")]
    assert len(objects) == REPLICAS * OBJECTS_A_BLOCK
    assert metric(cluster, "phlare_uploaded_objects_per_profile") == REPLICAS * OBJECTS_A_BLOCK / MANY_PROFILES
    size = sum(s3.client.head_object(Bucket=BUCKET, Key=key)["ContentLength"] for key in objects)
    assert metric(cluster, "phlare_uploaded_bytes_per_profile") == pytest.approx(size / MANY_PROFILES)
    assert all(key.startswith(f"{PREFIX}/anonymous/") for key in objects)

    # S3 is down during another flush. Pushes and reads continue, and nothing reaches the catalogue.
    s3.gate.shut()
    marks |= push_marks(cluster, MANY_PROFILES)
    with pytest.raises(AssertionError, match="Nothing could be uploaded"):
        cluster.manage("flush")
    assert '"maintenance_failed"' in cluster.log()
    assert len(listed(cluster)) == REPLICAS
    marks |= push_marks(cluster, MANY_PROFILES + PROFILES)
    assert found(cluster)[0] == marks

    # An ingester that dies during the outage still has the blocks that it must upload.
    cluster.kill("ingester-1")
    cluster.wait_until_whole(REPLICAS)
    s3.gate.open()
    wait_for(lambda: len(metas(s3)) >= 2 * REPLICAS, "the uploads catch up")
    cluster.manage("flush")
    wait_for(lambda: len(metas(s3)) >= 3 * REPLICAS, "the last blocks are uploaded")
    wait_for(lambda: len(levels(cluster)) == len(metas(s3)), "the catalogue lists every block")
    assert found(cluster) == (marks, True)

    before = listed(cluster)
    forget_local_data(cluster)
    assert found(cluster) == (marks, True), "read from the bucket alone"
    assert any((cluster.data_dir / "block-cache").rglob("meta.json")), "by way of copies of the blocks"

    # The catalogue is an index: a new database is filled from the bucket.
    cluster.kill_everything()
    for path in cluster.data_dir.glob("phlareweb.sqlite3*"):
        path.unlink()
    cluster.start()
    cluster.wait_until_whole(REPLICAS)
    wait_for(lambda: listed(cluster) == before, "a worker adds the missing blocks to the catalogue")
    wait_for(lambda: found(cluster)[1], "the recovery ends")
    assert found(cluster) == (marks, True)
    damaged = f"{PREFIX}/anonymous/01ARZ3NDEKTSV4RRFFQ69G5FAV/meta.json"
    s3.client.put_object(Bucket=BUCKET, Key=damaged, Body=json.dumps({"version": 1}).encode())
    said = cluster.manage("catalogue", "rebuild")
    assert f"{len(before)} blocks in the catalogue, 1 left out, 0 removed" in said
    assert listed(cluster) == before
    assert found(cluster) == (marks, True)
