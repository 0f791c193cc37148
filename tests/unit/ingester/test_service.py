"""An ingester's status, uploads and reads."""

from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue

import pytest

from ingest.ingester.block_work import THREADS
from ingest.ingester.maintenance import MAX_TRANSIENT_FAILURES
from ingest.query_executor.messages import PartSelection, ReadOp, ReadRequest
from tests.support.storage.ingester import Scene
from tests.support.storage.stores import TENANT
from tests.support.waiting import HANG_SECONDS, wait_for


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    made = Scene(tmp_path)
    yield made
    made.ingester.close()


def test_duplicate_profiles_count_once(scene: Scene) -> None:
    assert scene.ingester.status().stored_profiles == 0
    scene.write(1, 2, 3)
    scene.write(3)
    scene.write(4)
    status = scene.ingester.status()
    assert status.stored_profiles == 4
    assert status.stored_profiles_per_second > 0


def test_failed_upload_is_reported_until_an_upload_succeeds(scene: Scene) -> None:
    def said() -> tuple[bool, bool]:
        status = scene.ingester.status()
        return status.last_upload_seconds is not None, status.is_upload_failing

    assert said() == (False, False)
    scene.write(1)
    scene.catalogue.is_down = True
    assert not scene.ingester.flush()
    assert said() == (False, True)
    assert scene.ingester.status().last_error == "StorageError: the catalogue is away"
    scene.catalogue.is_down = False
    assert scene.ingester.flush()
    assert said() == (True, False)


@pytest.mark.parametrize("is_transient", [False, True])
def test_tenants_whose_uploads_fail_hold_up_no_other_and_are_named(scene: Scene, is_transient: bool) -> None:
    scene.denied, scene.is_denial_transient = {f"denied-{n}" for n in range(2 * MAX_TRANSIENT_FAILURES)}, is_transient
    for number in range(2):
        scene.write(number, tenants=sorted(scene.denied))
        assert not scene.ingester.flush()
    scene.write(1, tenants=["allowed"])
    assert not scene.ingester.flush()
    assert scene.catalogue.tenants == ["allowed"]
    assert set(scene.ingester.status().failing_tenants) == scene.denied
    assert scene.ingester.maintenance.is_failure_confined is not is_transient, "a cycle that gave up proves nothing"
    repaired = scene.ingester.status().failing_tenants[-1]
    scene.denied.remove(repaired)
    for _ in range(2):
        assert not scene.ingester.flush()
    assert scene.catalogue.tenants == ["allowed", repaired, repaired]
    scene.denied.clear()
    assert scene.ingester.flush()
    assert scene.ingester.status().failing_tenants == ()


@pytest.mark.parametrize("outage", ["catalogue", "bucket", "bucket, and one tenant stays denied"])
def test_a_failure_is_not_reported_while_its_backlog_is_uploaded(
    scene: Scene, outage: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ingest.ingester.block_work.BATCH_BLOCKS", 1)
    still_denied = {"other"} if "denied" in outage else set()
    scene.catalogue.is_down = outage == "catalogue"
    scene.denied = set() if scene.catalogue.is_down else {TENANT, *still_denied}
    for number in range(3):
        scene.write(number, tenants=[TENANT, *still_denied])
        assert not scene.ingester.flush()

    failing_at_each_batch = []
    monkeypatch.setattr(
        scene.catalogue, "add_all", lambda _: failing_at_each_batch.append(scene.ingester.status().is_upload_failing)
    )
    scene.denied = still_denied
    scene.ingester.flush()
    assert failing_at_each_batch == [True, bool(still_denied), bool(still_denied)]


def test_a_flush_makes_one_block_however_often_its_upload_is_tried(scene: Scene) -> None:
    scene.write(1)
    scene.catalogue.is_down = True
    maintenance = scene.ingester.maintenance
    maintenance.wake(flush=True)
    maintenance.start()
    wait_for(lambda: maintenance.is_upload_failing, "the upload fails")
    scene.write(2)
    scene.catalogue.is_down = False
    maintenance.wake()
    wait_for(lambda: not maintenance.is_upload_failing, "the upload goes through")
    assert scene.catalogue.tenants == [TENANT]


def test_stop_meets_its_deadline_and_the_next_stop_uploads_the_rest(tmp_path: Path) -> None:
    hasty = Scene(tmp_path, leave_timeout_seconds=0)
    hasty.write(1, 2)
    assert not hasty.ingester.leave(flush=True)
    assert hasty.ingester.status().last_error.startswith("DeadlineExceededError: ")
    assert hasty.catalogue.tenants == []
    hasty.ingester.close()

    patient = Scene(tmp_path)
    assert patient.ingester.leave(flush=True)
    assert patient.catalogue.tenants == [TENANT]
    patient.ingester.close()


def test_one_flush_uploads_the_blocks_of_many_tenants(scene: Scene) -> None:
    tenants = [f"team-{number}" for number in range(3 * THREADS)]
    scene.write(1, tenants=tenants)
    assert scene.ingester.leave(flush=True)
    assert sorted(scene.catalogue.tenants) == sorted(tenants)


@pytest.mark.parametrize("is_evicted", [True, False])
def test_a_block_that_is_evicted_during_a_read_is_gone_and_not_damaged(scene, monkeypatch, is_evicted) -> None:
    scene.write(1)
    assert scene.ingester.flush()
    [block] = scene.store.parts(TENANT)
    select_series, replies = block.select_series, SimpleQueue()

    def without_files(matchers):
        if is_evicted:
            scene.store.evict([block.part_id])
        else:
            (block.directory / "series.parquet").unlink()
        return select_series(matchers)

    monkeypatch.setattr(block, "select_series", without_files)
    request = ReadRequest(ReadOp.MERGE, TENANT, "[]", 0, 2**62, parts=[PartSelection(block.part_id)])
    scene.ingester.read(request, lambda reply, _cpu_seconds: replies.put(reply), lambda: True, lambda: "")
    reply = replies.get(timeout=HANG_SECONDS)
    assert (reply.gone, len(reply.damaged)) == (([block.part_id], 0) if is_evicted else ([], 1))
