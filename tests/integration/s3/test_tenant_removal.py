"""After ``tenant remove``, no store has a tenant's data, and tenants with similar ids have all of theirs."""

import json
import os
import signal
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
import redis
from botocore.exceptions import ClientError

from phlareweb.host.data_dir import redis_socket
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.launcher import clean_environment, launch
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.marked_samples import counted_samples, marked_sample
from tests.support.cluster.s3_server import BUCKET, S3Server
from tests.support.cluster.sender import Sender
from tests.support.findings.stored_incidents import store_cascade
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

#: The id has a wildcard of Redis, and the others begin with it, match it or differ only in case.
LEAVING, STAYING = "team*", ("team*2", "team", "Team*")
#: Each tenant has its marker in all its names. They do not compress, so a search finds them in every format.
MARKERS = dict(zip((LEAVING, *STAYING), ("q7xk3vz9wj", "h2mb8ry4dn", "f6tc1pu5gs", "l9ae0io7zq"), strict=True))
SETTINGS = {
    "PHLARE_MULTITENANCY_ENABLED": "1",
    "PHLARE_ACCESS_ENABLED": "1",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_TICK_SECONDS": "2",
}


class Team:
    """A tenant that uses most features."""

    def __init__(self, cluster: Cluster, tenant: str) -> None:
        self.cluster, self.tenant, self.marker = cluster, tenant, MARKERS[tenant]
        scopes = ("--scope=push", "--scope=query", "--scope=admin")
        token = cluster.manage("tokens", "create", tenant, f"--name={self.marker}", *scopes, "--yes").strip()
        self.client = Sender(cluster, {"Authorization": f"Bearer {token}"})
        self.pushes = 0

    def configure(self) -> None:
        rule = {"record": f"rule_{self.marker}", "expr": "vector(1)"}
        group = json.dumps({"name": self.marker, "interval": "5s", "rules": [rule]}).encode()
        deletion = f"/api/v1/deletions?query=%7Bpod%3D%22{self.marker}%22%7D&from=now-2h&until=now-1h"
        for path, body in (("/prometheus/config/v1/rules/all", group), (deletion, b"")):
            assert self.client.request("POST", path, body, {"Content-Type": "application/yaml"})[0] < 300
        self.cluster.manage("tenant", "set", self.tenant, "retention-rules", f'{{pod="{self.marker}"}} 30d', "--yes")
        self.cluster.call(store_cascade, self.tenant)

    def push(self) -> None:
        self.pushes += 1
        profile = marked_profile(f"mark-{self.marker}")
        wait_for(lambda: push(self.client, profile, {"service_name": self.marker}) == 200, "a push is accepted")
        sample = marked_sample(self.marker, "a", self.pushes, time.time_ns() // 10**6)
        headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        assert self.client.request("POST", "/api/v1/write", sample, headers)[0] < 300

    def has_its_data(self) -> bool:
        now_ms = time.time_ns() // 10**6
        query = (self.client, self.marker, now_ms - 1_800_000, now_ms)
        samples = {f"sample-a-{number + 1}": 1 for number in range(self.pushes)}
        marks = {f"mark-{self.marker}": self.pushes}
        return counted_marks(*query) == (marks, True) and counted_samples(*query) == (samples, True)


@pytest.fixture
def cluster(s3: S3Server, tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path / "data", arguments=("--ingesters=2", "--zones=2"), environment=SETTINGS | s3.environment())
    cached_before_restart = made.data_dir / "block-cache/3/blocks/block"
    cached_before_restart.mkdir(parents=True)
    (cached_before_restart / "series.parquet").write_text(MARKERS[LEAVING])
    made.start()
    yield made
    made.kill_everything()


def files_with(marker: str, folder: Path) -> Iterator[Path]:
    """Search a folder that the server is changing. ``Path.rglob`` would raise if a subfolder disappears."""
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                if path.is_file() and marker.encode() in path.read_bytes():
                    yield path


def stores_with(marker: str, cluster: Cluster, s3: S3Server) -> set[str]:
    """Search the bytes of every file, object and Redis value.

    Left out are the log, and replies that came too late for their query, which expire after a minute.
    """
    needle, found = marker.encode(), set()
    for path in files_with(marker, cluster.data_dir):
        place = path.relative_to(cluster.data_dir).parts
        if place[0] not in ("up.log", "static"):
            found.add(place[2] if place[0] == "ingesters" else place[0].partition("-wal")[0])
    for key in s3.stored():
        with suppress(ClientError):
            if needle in s3.client.get_object(Bucket=BUCKET, Key=key)["Body"].read():
                found.add("bucket")
    with redis.Redis(unix_socket_path=str(redis_socket(cluster.data_dir))) as client:
        client.config_set("rdbcompression", "no")
        keys = (key for key in client.scan_iter() if not key.startswith(b"phlare:reply:"))
        if any(needle in key + (client.dump(key) or b"") for key in keys):
            found.add("redis")
    return found


def configuration_of(tenant: str, cluster: Cluster) -> list[int]:
    with closing(sqlite3.connect(cluster.data_dir / "phlareweb.sqlite3", timeout=HANG_SECONDS)) as database:
        tables = ("apitoken", "rulegroup", "incidentrecord", "profiledeletion", "tenantchange")
        query = "SELECT count(*) FROM ingest_{} WHERE tenant = ?"
        return [database.execute(query.format(table), [tenant]).fetchone()[0] for table in tables]


def test_a_killed_removal_is_resumed_and_leaves_no_trace(cluster: Cluster, s3: S3Server, tmp_path: Path) -> None:
    leaving, *others = teams = [Team(cluster, tenant) for tenant in MARKERS]
    for team in teams:
        team.push()
        team.configure()
    cluster.manage("flush")
    cache = cluster.data_dir / "block-cache"
    wait_for(lambda: leaving.has_its_data() and any(files_with(leaving.marker, cache)), "a worker caches its blocks")
    for team in teams:
        team.push()
    stores = {"wal", "metrics", "block-cache", "phlareweb.sqlite3", "bucket", "redis"}
    assert stores_with(leaving.marker, cluster, s3) >= stores

    assert "1  API tokens" in cluster.manage("tenant", "remove", LEAVING, "--dry-run")
    with pytest.raises(AssertionError, match="Nothing was deleted"):
        cluster.manage("tenant", "remove", LEAVING)
    assert leaving.has_its_data()

    variables = {**clean_environment(), **cluster.environment, "PHLARE_DATA_DIR": str(cluster.data_dir)}
    with (tmp_path / "killed.log").open("wb") as log:
        killed = launch(["manage.py", "tenant", "remove", LEAVING, "--yes"], variables, log)
    wait_for(lambda: configuration_of(LEAVING, cluster)[0] == 0, "the removal has begun")
    killed.kill()
    assert killed.wait() == -signal.SIGKILL
    assert "The last copy of team*'s data is gone" in cluster.manage("tenant", "remove", LEAVING, "--yes")

    assert stores_with(leaving.marker, cluster, s3) == set()
    assert not any(key.startswith("team%2a/") for key in s3.stored())
    assert configuration_of(LEAVING, cluster) == [0, 0, 0, 1, 0]
    assert push(leaving.client, marked_profile("mark-late"), {"service_name": "late"}) == 401
    for team in others:
        assert team.has_its_data()
        assert configuration_of(team.tenant, cluster) == [1, 1, 1, 1, 1]
        assert team.marker.encode() in team.client.request("GET", "/api/v1/inbox")[1]
    cluster.manage("verify", "--quick")

    successor = Team(cluster, LEAVING)
    successor.push()
    assert successor.has_its_data()
