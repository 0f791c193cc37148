"""Queries have to know which blocks compaction replaced, as ingesters may still hold them."""

from datetime import UTC, datetime

import pytest

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.models import BlockRecord


def block(number: int, state: str, tenant: str = "alice") -> str:
    ulid = f"01J{number:023}"
    BlockRecord.objects.create(
        ulid=ulid, tenant=tenant, owner="a", prefix="p", min_time_ns=10 * number, max_time_ns=10 * number + 5, series=1,
        profiles=1, rows=1, samples=1, size_bytes=1, objects_count=7, created_at=datetime.now(UTC), state=state,
        is_superseded=state != "kept",
    )  # fmt: skip
    return ulid


@pytest.mark.django_db
def test_superseded_returns_only_the_replaced_blocks_of_the_tenant() -> None:
    live, replaced, _ = block(1, "kept"), block(2, "superseded"), block(3, "superseded")
    block(4, "superseded", "bob")
    catalogue = OrmCatalogue()
    assert [block.part_id for block in catalogue.superseded("alice", 0, 30)] == [replaced]
    assert [ref.part_id for ref in catalogue.blocks("alice", 0, 100)] == [live]
