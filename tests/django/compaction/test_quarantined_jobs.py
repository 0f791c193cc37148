"""How an administrator sees jobs that failed too often."""

import json
from pathlib import Path

import pytest

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.unreadable_blocks import quarantined_blocks
from ingest.adapters.cluster.service_checks import check_compaction
from ingest.models import BlockRecord, CompactionJob
from tests.support.storage.merging import block_of
from tests.support.storage.pushes import Group, samples


@pytest.mark.django_db
def test_the_compaction_check_reports_a_quarantined_job_with_its_reason() -> None:
    assert check_compaction() == "0 jobs pending"
    row = {"tenant": "ours", "level": 2, "sources": ["a", "b"], "size_bytes": 9, "turn_ms": 1}
    hour_ns = 1_728_000_000 * 10**9
    CompactionJob.objects.create(**row, window_start_ns=0)
    aside = CompactionJob.objects.create(
        **row, window_start_ns=hour_ns, state="set aside", failures=3, reason="no room"
    )
    message = f"job {aside.id} set aside: 2 blocks of 9 B of ours, hour 2024-10-04 00:00:00, failed 3 times: no room"
    assert check_compaction() == f"1 job pending; {message}"


def test_quarantined_blocks_are_reported_while_queries_read_them(db: None, tmp_path: Path) -> None:
    block = block_of([Group(samples(main=(1, 10)), 1, 1)], tmp_path, "01J" + "0" * 23)
    OrmCatalogue().add(json.loads(block.meta.to_json()), "team-a")
    row = {"tenant": "team-a", "level": 2, "window_start_ns": 0, "size_bytes": 9, "turn_ms": 1}
    CompactionJob.objects.create(**row, sources=[block.part_id])
    assert quarantined_blocks() == {}
    CompactionJob.objects.update(state="set aside")
    assert quarantined_blocks() == {block.part_id: block.tenant}
    BlockRecord.objects.update(state="marked")
    assert quarantined_blocks() == {}
