"""Compaction from the scheduler's message to the block swap: the tasks, a real Redis between them, and the command."""

import base64
import json
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import redis
from celery.exceptions import Ignore
from django.conf import settings
from django.core.management import call_command
from django.test import override_settings

from ingest import tasks
from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.application import installation
from ingest.jobs import compaction, storage
from ingest.maintenance.compaction.rollups import RollupBuilder
from ingest.models import CompactionJob
from ingest.wiring import compaction as compaction_wiring
from tests.support.catalogue.compaction import Scene, SetMerger
from tests.support.ring.real_redis import Server
from tests.support.singletons import override

pytestmark = [pytest.mark.integration, pytest.mark.django_db]
PROFILES = list(range(40, 100))


@pytest.fixture
def client() -> Iterator[redis.Redis]:
    with tempfile.TemporaryDirectory(prefix="compaction-") as folder:  # the path of a socket must be short
        server = Server(Path(folder))
        server.start()
        yield server.client()
        server.kill()


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, client: redis.Redis) -> Iterator[Scene]:
    made = Scene(tmp_path)
    for number in range(3):
        made.upload(PROFILES, f"ingester-{number}")
    for module in (compaction, compaction_wiring, storage, installation):
        monkeypatch.setattr(module, "upload_bucket", lambda: made.bucket)
    for module in (storage, installation):
        monkeypatch.setattr(module, "blocks_bucket", lambda: made.bucket)
    monkeypatch.setattr(RollupBuilder, "make", lambda *_: None)  # these blocks have nothing to roll up
    monkeypatch.setattr(compaction, "update_sums", lambda: 0)  # nor anything to sum
    config = replace(settings.INGEST, data_dir=tmp_path, min_free_disk_bytes=0)
    with override(redis=client, merger=SetMerger()), override_settings(INGEST=config):
        yield made


def sent(client: redis.Redis) -> list[tuple[str, Any]]:
    """Take the messages from the queue of general workers: task and arguments."""
    found: Any = client.lrange(GENERAL_QUEUE, 0, -1)
    client.delete(GENERAL_QUEUE)
    messages = [json.loads(message) for message in found]
    return [(one["headers"]["task"], json.loads(base64.b64decode(one["body"]))[0]) for one in messages]


def test_a_planning_run_sends_a_job_id_and_each_finished_job_sends_the_next(scene: Scene, client: redis.Redis) -> None:
    with pytest.raises(Ignore):
        tasks.compact()
    assert sent(client) == [], "not before the database is known to belong to the bucket"
    storage.get_storage_maintenance().check()
    tasks.compact()
    first = sent(client)
    assert [task for task, _ in first] == [tasks.compact_job.name]
    CompactionJob.objects.create(
        tenant="other", level=2, window_start_ns=0, sources=["gone"], size_bytes=1, turn_ms=2**50
    )
    tasks.compact_job(*first[0][1])
    assert scene.visible() == PROFILES
    (second,) = sent(client)
    tasks.compact_job(*second[1])
    assert sent(client) == []
    assert not CompactionJob.objects.exists()


def test_without_redis_a_job_stays_pending_and_is_sent_again(scene: Scene) -> None:
    with override(redis=redis.Redis(unix_socket_path="/nowhere/redis.sock")):
        compaction.plan()
    assert [row.state for row in CompactionJob.objects.all()] == ["sent"]


def test_nothing_is_planned_while_compaction_is_disabled(scene: Scene) -> None:
    with override_settings(INGEST=replace(settings.INGEST, compaction_enabled=False)):
        storage.get_storage_maintenance().check()
        tasks.compact()
    assert not CompactionJob.objects.exists()


def test_the_command_compacts_hours_and_days_immediately(scene: Scene, capsys: pytest.CaptureFixture[str]) -> None:
    call_command("compaction", "run")
    assert capsys.readouterr().out.splitlines()[0].endswith("3 blocks of ours: done, 2 blocks")
    assert scene.visible() == PROFILES
    assert len(set(scene.states().values()) - {"superseded"}) == 1
    call_command("compaction", "retry")
    assert capsys.readouterr().out == "0 jobs will be planned again\n"
