"""Catalogue queries about a tenant's blocks."""

import json
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

import pytest
from django.db import connection
from django.test.utils import CaptureQueriesContext

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord
from ingest.querier.ports import BlockTotals
from ingest.querier.types import UnavailableError
from ingest.storage.block.meta import FORMATS, BlockFile, BlockMeta, BlockStats

pytestmark = pytest.mark.django_db


def block(number: int, tenant: str, first_ns: int, last_ns: int) -> None:
    BlockRecord.objects.create(
        ulid=f"01J{number:023}", tenant=tenant, owner="a", prefix="p", min_time_ns=first_ns, max_time_ns=last_ns,
        series=number, profiles=10 * number, rows=20 * number, samples=100 * number, size_bytes=1000 * number,
        objects_count=7, created_at=datetime.now(UTC),
    )  # fmt: skip


def test_totals_cover_the_overlapping_blocks_of_the_tenant() -> None:
    block(1, "alice", 10, 20)
    block(2, "alice", 15, 40)
    block(4, "alice", 41, 50)
    block(8, "bob", 0, 100)
    catalogue = OrmCatalogue()
    assert catalogue.totals("alice", 20, 41) == BlockTotals(2, 10, 40, 3, 30, 300, 3000)
    assert catalogue.totals("alice", -(2**63), 2**63 - 1) == BlockTotals(3, 10, 50, 7, 70, 700, 7000)
    assert catalogue.totals("alice", 51, 60) == BlockTotals()
    assert catalogue.totals("nobody", 0, 100) == BlockTotals()


def uploaded(numbers: Iterable[int]) -> list[tuple[dict[str, Any], str]]:
    """Return metas as an ingester reports them, each for a different tenant."""
    files = tuple(BlockFile(path, 100, 1, "0" * 16) for path in FORMATS)
    stats = BlockStats(series=1, rows=2, profiles=1, samples=3)
    ulids = [f"01{number:024d}" for number in numbers]
    metas = [BlockMeta(1, ulid, f"of-{ulid}", "i", 10**18, 1, 5, 1, (ulid,), stats, files, FORMATS) for ulid in ulids]
    return [(json.loads(meta.to_json()), f"of-{meta.ulid.lower()}") for meta in metas]


def test_new_blocks_become_visible_and_a_block_pending_deletion_does_not() -> None:
    catalogue = OrmCatalogue()
    catalogue.add_all(uploaded([1]))
    BlockRecord.objects.update(state=BlockState.MARKED)
    catalogue.add_all(uploaded([1, 2, 3]))
    states = BlockRecord.objects.order_by("ulid").values_list("state", flat=True)
    assert list(states) == [BlockState.MARKED, BlockState.KEPT, BlockState.KEPT]
    assert [len(catalogue.blocks(f"of-01{number:024d}", 0, 10)) for number in (1, 2, 3)] == [0, 1, 1]


def test_many_blocks_take_no_more_queries_than_one() -> None:
    def queries(numbers: Iterable[int]) -> int:
        with CaptureQueriesContext(connection) as captured:
            OrmCatalogue().add_all(uploaded(numbers))
        return len(captured)

    assert queries(range(30)) == queries([100])


def test_a_database_failure_is_a_retryable_error() -> None:
    catalogue = OrmCatalogue()
    assert list(catalogue.blocks("anonymous", 0, 1)) == []
    with connection.cursor() as cursor:
        cursor.execute(f"ALTER TABLE {BlockRecord._meta.db_table} RENAME TO elsewhere")
    with pytest.raises(UnavailableError, match="catalogue"):
        catalogue.blocks("anonymous", 0, 1)
