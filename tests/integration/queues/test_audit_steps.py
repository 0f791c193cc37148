"""The workers of a cluster share one audit, and a step returns normally only if it succeeded or none was due."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from ingest.adapters.catalogue import bucket_audit
from ingest.adapters.catalogue.bucket_audit import BucketAudit
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.jobs.audit import AuditSteps
from ingest.models import BlockRecord
from ingest.storage.files.errors import BucketError
from tests.support.catalogue.block_metas import key_of, meta
from tests.support.singletons import override

pytestmark = [pytest.mark.integration, pytest.mark.django_db]


@pytest.fixture
def positions(client: redis.Redis, settings: Any, tmp_path: Path, monkeypatch) -> Iterator[list[str]]:
    """Where each step begins, in a bucket with five blocks that have no rows."""
    settings.STORAGES = {
        **settings.STORAGES,
        "blocks": {**settings.STORAGES["blocks"], "OPTIONS": {"location": tmp_path}},
    }
    monkeypatch.setattr(bucket_audit, "PAGE_KEYS", 3)
    begun, compare = list[str](), BucketAudit.compare_history
    monkeypatch.setattr(
        BucketAudit, "compare_history", lambda audit, after: begun.append(after) or compare(audit, after)
    )
    installation.synchronize()
    for block in map(meta, range(5)):
        blocks_bucket().put(key_of(block), block.to_json())
    with override(redis=client):
        yield begun


def test_any_worker_continues_the_sweep_which_then_rests_until_a_worker_starts(positions: list[str]) -> None:
    worker = AuditSteps()
    AuditSteps().run_step()
    worker.run_step()
    assert BlockRecord.objects.count() == 4
    for _ in range(10):
        worker.run_step()
    assert (BlockRecord.objects.count(), len(set(positions))) == (5, len(positions))
    AuditSteps().run_step()
    assert positions[-1] == ""


def test_a_step_that_fails_raises_and_is_repeated(positions: list[str], monkeypatch) -> None:
    def fail(*_: object) -> None:
        raise BucketError("timeout", transient=True)

    monkeypatch.setattr(bucket_audit, "add_unlisted", fail)
    worker = AuditSteps()
    for _ in range(2):
        with pytest.raises(BucketError):
            worker.run_step()
    assert positions == ["", ""]
