"""Retention on a real cluster removes old profiles from queries, then from the bucket, and leaves other profiles
unchanged.
"""

import json
import re
import sqlite3
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.sender import Sender
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

DAY_MS = 86_400_000
ENVIRONMENT = {
    **OF_ANY_TIME,
    "PHLARE_MULTITENANCY_ENABLED": "1",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_QUERY_DEADLINE_SECONDS": "4",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_RETENTION_DELAY_SECONDS": "25",  # leaves time to start the command that reverts the deletion mark
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("retention") / "data",
        arguments=("--ingesters=1", "--replication-factor=1"),
        environment=ENVIRONMENT,
    )
    made.start()
    try:
        made.wait_until_whole(1)
        yield made
    finally:
        made.kill_everything()


@dataclass(frozen=True)
class Tenant:
    """A client of one tenant, using the shared endpoint."""

    cluster: Cluster
    name: str

    @property
    def sender(self) -> Sender:
        return Sender(self.cluster, {"X-Scope-OrgID": self.name})

    @property
    def folder(self) -> Path:
        return self.cluster.data_dir / "bucket" / self.name

    def push_block(self, mark: str, age_days: int, profiles: int) -> str:
        """Push profiles of this age and have them uploaded; returns the ULID of their block."""
        before = self.blocks()
        for number in range(profiles):
            time_ns = time.time_ns() - age_days * DAY_MS * 1_000_000 + number * 1_000_000
            labels = {"service_name": "kept", "number": str(number)}
            assert push(self.sender, marked_profile(mark, time_ns), labels) == 200
        self.cluster.manage("flush")
        wait_for(lambda: len(self.blocks()) > len(before), "the block is in the catalogue")
        (made,) = self.blocks().keys() - before.keys()
        return made

    def blocks(self) -> dict[str, str]:
        """Return the state of each block in the catalogue."""
        connection = sqlite3.connect(
            f"file:{self.cluster.data_dir / 'phlareweb.sqlite3'}?mode=ro", uri=True, timeout=HANG_SECONDS
        )
        try:
            found = connection.execute("SELECT ulid, state FROM ingest_blockrecord WHERE tenant = ?", [self.name])
            return dict(found.fetchall())
        finally:
            connection.close()

    def marks(self) -> dict[str, int]:
        """Return the mark counts over all time. Empty while results are incomplete, for example without a worker."""
        now_ms = time.time_ns() // 1_000_000
        try:
            found, complete = counted_marks(self.sender, "kept", now_ms - 300 * DAY_MS, now_ms + DAY_MS)
        except AssertionError:
            return {}
        return found if complete else {}

    def set_period(self, period: str) -> None:
        self.cluster.manage("tenant", "set", self.name, "retention-period", period)


def deleted_blocks(cluster: Cluster) -> float:
    found = re.search(r'^phlare_retention_blocks_total\{outcome="deleted"\} (\S+)', metrics(cluster), re.MULTILINE)
    return float(found[1]) if found else 0.0


def metrics(cluster: Cluster) -> str:
    return cluster.request("GET", "/metrics")[1].decode()


def test_expired_blocks_are_hidden_can_be_restored_and_are_finally_deleted(cluster: Cluster) -> None:
    ours, theirs = Tenant(cluster, "ours"), Tenant(cluster, "theirs")
    old = ours.push_block("mark-old", 40, 3)
    young = ours.push_block("mark-young", 1, 4)
    others = theirs.push_block("mark-old", 40, 2)
    everything = {"mark-old": 3, "mark-young": 4}
    wait_for(lambda: ours.marks() == everything, "all profiles are queryable")

    output = cluster.manage("retention", "preview", "--tenant", "ours", "--period", "30d")
    assert "The next run hides 1 block of" in output
    wait_for(lambda: ours.marks() == everything, "a preview changes nothing")

    ours.set_period("30d")
    wait_for(lambda: ours.marks() == {"mark-young": 4}, "the old profiles are hidden")
    ours.set_period("default")
    wait_for(lambda: ours.marks() == everything, "a longer period restores the old profiles")

    ours.set_period("30d")
    wait_for(lambda: ours.blocks()[old] == "marked", "the block is marked")
    cluster.kill("worker")
    wait_for(lambda: not (ours.folder / old).exists(), "the objects are deleted by the next worker")
    wait_for(lambda: ours.marks() == {"mark-young": 4}, "the retained profiles are unchanged")
    wait_for(lambda: theirs.marks() == {"mark-old": 2}, "the other tenant lost nothing")
    assert len(list((ours.folder / young).iterdir())) == len(list((theirs.folder / others).iterdir())) == 7
    wait_for(lambda: deleted_blocks(cluster) == 1, "the deletion is counted")
    assert "phlare_retention_last_success_timestamp_seconds" in metrics(cluster)

    assert cluster.manage("catalogue", "rebuild").strip().endswith("0 left out, 0 removed")
    assert ours.blocks() == {young: "kept", old: "gone"}
    wait_for(lambda: ours.marks() == {"mark-young": 4}, "a rebuild brings nothing back")
    lines = [json.loads(line[line.index("{") :]) for line in cluster.log().splitlines() if '"retention_round"' in line]
    assert sum(line["deleted"] for line in lines) == 1
