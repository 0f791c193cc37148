"""After lost disks and changed replication, a query of profiles or metrics is complete, or it fails."""

import json
import os
import shutil
import signal
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from ingest.ingester.replica_files import ReplicaFiles
from tests.support.cluster.cluster import Cluster, suspend
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.marked_samples import counted_samples, marked_sample
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

SINGLE = ("--ingesters=1", "--zones=1", "--replication-factor=1")


class Scenario:
    """A cluster, and the profiles and samples that it has acknowledged."""

    def __init__(self, folder: Path) -> None:
        self.cluster = Cluster(folder / "data")
        self._started_ms = time.time_ns() // 1_000_000 - 1000
        self._pushes = 0

    def start(self, *arguments: str) -> None:
        self.cluster.arguments = arguments
        self.cluster.start()

    def push(self) -> None:
        profile = marked_profile(f"mark-{self._pushes}")
        sample = marked_sample("shop", "a", self._pushes, time.time_ns() // 1_000_000)
        wait_for(lambda: push(self.cluster, profile, {"service_name": "shop"}) == 200, "a push")
        wait_for(lambda: self.cluster.request("POST", "/api/v1/push", sample)[0] < 300, "a remote write")
        self._pushes += 1

    def push_without(self, name: str) -> None:
        """Store data on only the two other ingesters."""
        self.act("POST", name, "read-only")
        wait_for(lambda: self.member(name)["read_only"], "the distributor sees the change")
        self.push()
        self.act("DELETE", name, "read-only")

    def queries_succeed(self) -> bool:
        """Query every pair of zones. Each result must be complete."""
        outcomes = []
        for count, prefix in 3 * [(counted_marks, "mark")] + 3 * [(counted_samples, "sample-a")]:
            marks, has_succeeded = count(self.cluster, "shop", self._started_ms, time.time_ns() // 1_000_000 + 1000)
            if has_succeeded:
                assert marks == {f"{prefix}-{number}": 1 for number in range(self._pushes)}
            outcomes.append(has_succeeded)
        return all(outcomes)

    def wait_until_ok(self) -> None:
        wait_for(lambda: self.queries_succeed() and self.ring()["verdict"]["state"] == "ok", "health ok")

    def replace_disk(self, name: str, backup: Path | None = None) -> None:
        [pid] = self.cluster.pids(name)
        suspend(self.cluster.data_dir, pid)
        shutil.rmtree(self.directory(name))
        if backup is not None:
            shutil.copytree(backup, self.directory(name))
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: self.member(name)["status"].get("pid", pid) != pid, "a new process")

    def directory(self, name: str) -> Path:
        return self.cluster.data_dir / "ingesters" / name

    def act(self, method: str, name: str, action: str) -> None:
        headers = {"Authorization": f"Bearer {(self.cluster.data_dir / 'admin_token').read_text().strip()}"}
        assert self.cluster.request(method, f"/api/v1/ring/instances/{name}/{action}", headers=headers)[0] == 200

    def ring(self) -> dict[str, Any]:
        return json.loads(self.cluster.request("GET", "/api/v1/ring")[1])

    def member(self, name: str) -> dict[str, Any]:
        return next(member for member in self.ring()["instances"] if member["id"] == name)


@pytest.fixture
def scenario(tmp_path: Path) -> Iterator[Scenario]:
    made = Scenario(tmp_path)
    yield made
    made.cluster.kill_everything()


def test_replication_is_raised_after_a_crash_and_all_disks_are_replaced_in_turn(
    scenario: Scenario, tmp_path: Path
) -> None:
    scenario.start(*SINGLE)
    scenario.push()
    scenario.cluster.kill_everything()
    scenario.start()
    scenario.wait_until_ok()
    scenario.push()
    backup = shutil.copytree(scenario.directory("ingester-0"), tmp_path / "backup")
    for lost, skipped, last, disk in ((0, 1, 2, backup), (1, 2, 0, None), (2, 0, 1, None)):
        scenario.push_without(f"ingester-{skipped}")
        with scenario.cluster.halted(f"ingester-{last}"):
            scenario.replace_disk(f"ingester-{lost}", disk)
            wait_for(partial(has_only_copy, scenario, f"ingester-{last}"), "the ring shows the risk")
            verdict = scenario.ring()["verdict"]
            assert "repair" in [cause["kind"] for cause in verdict["causes"]]
        scenario.cluster.wait_until_whole(3)
        scenario.wait_until_ok()
    assert "can be taken down" in scenario.cluster.manage("ring", "can-stop", "ingester-0")


def has_only_copy(scenario: Scenario, name: str) -> bool:
    return "no other copy" in scenario.member(name)["stop_risk"]


def test_a_single_ingester_survives_a_lost_wal_folder_and_a_restored_disk(scenario: Scenario, tmp_path: Path) -> None:
    scenario.start(*SINGLE)
    scenario.push()
    backup = shutil.copytree(scenario.directory("ingester-0"), tmp_path / "backup")
    scenario.push()
    (scenario.directory("ingester-0") / "wal").rename(tmp_path / "lost")
    wait_for(lambda: scenario.cluster.log().count("block_uploaded") == 2, "both heads are uploaded")
    scenario.push()
    scenario.act("POST", "ingester-0", "flush?wait=true")
    # The backup has an earlier state of two heads that are now blocks.
    scenario.replace_disk("ingester-0", backup)
    scenario.push()
    scenario.wait_until_ok()


@pytest.mark.release
def test_up_retires_a_left_over_ingester_but_never_forgets_one_whose_folder_is_missing(
    scenario: Scenario, tmp_path: Path
) -> None:
    scenario.start("--ingesters=2", "--zones=1", "--replication-factor=1")
    scenario.cluster.wait_until_whole(2)
    scenario.push_without("ingester-0")
    copy = ReplicaFiles(scenario.directory("ingester-0"))
    wait_for(lambda: bool(copy.load()[0].members["ingester-1"].replications), "the roster is copied")
    scenario.cluster.kill_everything()
    unmounted = scenario.directory("ingester-1").rename(tmp_path / "unmounted")
    for _ in range(2):
        scenario.start(*SINGLE)
        assert scenario.ring()["absent"] == [{"id": "ingester-1", "zone": "zone-a"}]
        assert not scenario.queries_succeed()
        assert scenario.cluster.stop() == 0
    unmounted.rename(scenario.directory("ingester-1"))
    scenario.start(*SINGLE)
    scenario.wait_until_ok()
    wait_for(lambda: "ingester-1 is retired" in scenario.cluster.log(), "up reports the retirement")
