"""Real Celery workers that must not become ingesters: each prints the reason and exits with an error."""

import pytest

from ingest.storage.wal.writer import WalWriter
from tests.support.cluster.ingester_workers import Machine
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


def test_a_process_pool_is_rejected_because_it_would_split_the_heads(machine: Machine) -> None:
    worker = machine.start("-P", "prefork", "-c", "2")
    assert worker.end() != 0
    said = worker.path.read_text()
    assert "An ingester cannot run in the prefork pool" in said
    assert "-P solo" in said
    assert not (machine.folder / "data" / "ingesters").exists(), "nothing was opened"


def test_an_ingester_without_a_name_is_rejected(machine: Machine) -> None:
    worker = machine.start("-P", "solo", instance="")
    assert worker.end() != 0
    assert "set PHLARE_INSTANCE_ID" in worker.path.read_text()
    assert not (machine.folder / "data" / "ingesters").exists(), "nothing was opened"


def test_a_second_ingester_on_the_same_data_is_rejected_until_the_first_is_killed(machine: Machine) -> None:
    first = machine.start("-P", "solo")
    wait_for(first.serves, "the first ingester serves")
    second = machine.start("-P", "solo")
    assert second.end() != 0
    said = second.path.read_text()
    assert f"{machine.folder / 'data' / 'ingesters' / 'ingester-0'} is in use by process {first.process.pid}" in said
    assert not second.serves()
    assert first.process.poll() is None, "the first goes on"
    first.process.kill()
    first.process.wait()
    third = machine.start("-P", "solo")
    wait_for(third.serves, "an ingester serves after the kill")


def test_an_ingester_stops_at_a_record_of_a_later_release(machine: Machine) -> None:
    wal = machine.folder / "data" / "ingesters" / "ingester-0" / "wal"
    writer = WalWriter(wal, 1 << 20)
    writer.append([(200, b"acknowledged")])
    writer.close()
    worker = machine.start("-P", "solo")
    assert worker.end() == 1
    [event] = [event for event in worker.events() if event["event"] == "newer_format"]
    assert "unknown kind 200. Nothing was deleted. Start the release" in str(event["error"])
    assert b"acknowledged" in (wal / "00000001.wal").read_bytes()
