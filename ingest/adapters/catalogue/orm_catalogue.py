"""The block catalogue in the database.

The lookups that every query makes use raw SQL. Django takes longer to build a statement than SQLite takes to run it,
which would be half the CPU time of a small query.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

from django.db import DatabaseError
from django.db.models import Count, Max, Min, Sum

from ingest.adapters.catalogue.deletion_records import deletions_in, reopen_deletions
from ingest.adapters.catalogue.orm_metrics import add_metric_blocks
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.rollback_guard import GuardedReader
from ingest.adapters.db.database import release_connection, renew, rows_of
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.querier.ports import BlockTotals, Catalogue
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import BlockRef
from ingest.storage.block.meta import BlockMeta
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.deletions import Deletion

_IN_RANGE = f"FROM {BlockRecord._meta.db_table} WHERE tenant = %s AND max_time_ns >= %s AND min_time_ns < %s"
_IS_VISIBLE = f"state = '{BlockState.KEPT}'"
_COLUMNS = "ulid, prefix, size_bytes, owner, level, series, samples, min_time_ns, max_time_ns"
_BLOCKS = f"SELECT {_COLUMNS} {_IN_RANGE} AND {_IS_VISIBLE} ORDER BY ulid"
_SUPERSEDED = f"SELECT {_COLUMNS} {_IN_RANGE} AND NOT ({_IS_VISIBLE}) AND is_superseded AND level = 1"


class CatalogueUnavailableError(StorageError):
    """The catalogue is temporarily not writable."""


class OrmCatalogue(GuardedReader, Catalogue):
    """Reads and writes :class:`ingest.models.BlockRecord`. Safe to use from long-lived threads."""

    def add(self, meta: Mapping[str, Any], prefix: str) -> None:
        """Make a block visible to queriers, see :meth:`add_all`."""
        self.add_all([(meta, prefix)])

    def add_all(self, metas: Sequence[tuple[Mapping[str, Any], str]]) -> None:
        """Make blocks visible to queriers in one transaction. Takes ``(meta, prefix)`` pairs.

        Blocks that already have a row are skipped, so a block that is being deleted does not reappear.
        """
        every = [(BlockMeta.from_json(json.dumps(meta).encode(), str(meta["ulid"])), prefix) for meta, prefix in metas]
        blocks = [entry for entry in every if not entry[0].is_of_samples]
        try:
            renew()
            metrics = [entry for entry in every if entry[0].is_of_samples]
            add_metric_blocks(metrics)
            known = BlockRecord.objects.filter(ulid__in=[block.ulid for block, _ in blocks])
            known_ulids = set(known.values_list("ulid", flat=True))
            new = [(block, prefix) for block, prefix in blocks if block.ulid not in known_ulids]
            rows = [BlockRecord(ulid=block.ulid, **block_columns(block, prefix)) for block, prefix in new]
            BlockRecord.objects.bulk_create(rows, ignore_conflicts=True)  # a rebuild may insert them concurrently
            reopen_deletions(
                [(block.tenant, block.min_time_ns, block.max_time_ns + 1) for block, _ in (*new, *metrics)]
            )
        except DatabaseError as error:
            raise CatalogueUnavailableError(f"the catalogue cannot be written: {error}") from error
        finally:
            release_connection()

    def put_all(self, blocks: Sequence[tuple[BlockMeta, str]], is_superseded: bool = False) -> None:
        """Insert or update rows from ``(meta, prefix)`` pairs.

        New rows are visible, or superseded if `is_superseded` is set. The state of existing rows does not change.
        """
        state: dict[str, Any] = {}
        if is_superseded:
            since_ms = database_now_ns() // 1_000_000
            state = {"state": BlockState.SUPERSEDED, "state_since_ms": since_ms, "is_superseded": True}
        rows = [BlockRecord(ulid=block.ulid, **block_columns(block, prefix), **state) for block, prefix in blocks]
        if rows:
            columns = list(block_columns(*blocks[0]))
            BlockRecord.objects.bulk_create(rows, update_conflicts=True, unique_fields=["ulid"], update_fields=columns)

    def visible_sources(self) -> set[str]:
        """Return the ULIDs of the level-1 blocks that are visible to queries."""
        return set(BlockRecord.objects.filter(level=1, state=BlockState.KEPT).order_by().values_list("ulid", flat=True))

    def remove(self, ulid: str) -> None:
        """Delete a block's row, which hides the block from queries."""
        BlockRecord.objects.filter(ulid=ulid).delete()

    def everything(self) -> Sequence[tuple[str, str]]:
        """Return ``(ulid, prefix)`` for every block that must exist in the bucket."""
        rows = BlockRecord.objects.filter(state__in=[BlockState.KEPT, BlockState.MARKED])
        return list(rows.order_by("ulid").values_list("ulid", "prefix"))

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the tenant's blocks that overlap ``start_ns <= time < end_ns``.

        Raises UnavailableError if the catalogue cannot be read, because the query result could be incomplete.
        """
        with _reading():
            self._guard.check()
            rows = rows_of(_BLOCKS, tenant, start_ns, end_ns)
        release_connection()  # this is a read's last statement, and a long computation may follow
        return _block_refs(tenant, rows)

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the level-1 blocks in the range that compaction has replaced.

        A block is listed for as long as an ingester may still have a copy. Call this method before :meth:`blocks`. A
        block that is replaced between the two calls is then read twice. With the opposite order, the block's data would
        be missed. Raises UnavailableError if the catalogue cannot be read.
        """
        with _reading():
            return _block_refs(tenant, rows_of(_SUPERSEDED, tenant, start_ns, end_ns))

    def deletions(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[Deletion]:
        """Return the tenant's deletions in the range. Raises UnavailableError if the catalogue cannot be read."""
        with _reading():
            self._guard.check()
            return deletions_in(tenant, start_ns, end_ns)

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        """Return the totals of the tenant's blocks that overlap the range.

        Raises UnavailableError if the catalogue cannot be read.
        """
        sums = {name: Sum(name, default=0) for name in ("series", "profiles", "samples", "size_bytes")}
        overlapping = BlockRecord.objects.filter(
            tenant=tenant, state=BlockState.KEPT, max_time_ns__gte=start_ns, min_time_ns__lt=end_ns
        )
        with _reading():
            self._guard.check()
            found = overlapping.aggregate(
                blocks=Count("pk"), first=Min("min_time_ns", default=0), last=Max("max_time_ns", default=-1), **sums
            )
        return BlockTotals(
            found["blocks"],
            found["first"],
            found["last"],
            found["series"],
            found["profiles"],
            found["samples"],
            found["size_bytes"],
        )


def _block_refs(tenant: str, rows: Sequence[tuple[Any, ...]]) -> list[BlockRef]:
    return [
        BlockRef(ulid, tenant, prefix, size_bytes, owner if level == 1 else "", series, samples, False, *times_ns)
        for ulid, prefix, size_bytes, owner, level, series, samples, *times_ns in rows
    ]


@contextmanager
def _reading() -> Iterator[None]:
    """Convert database errors to UnavailableError."""
    try:
        yield
    except DatabaseError as error:
        raise UnavailableError(f"The catalogue of blocks cannot be read: {error}") from error


def tenants_of(records: type[BlockRecord] | type[MetricBlockRecord]) -> list[str]:
    """Return the tenants that have rows, with one index lookup each. DISTINCT would read every row."""
    table = records._meta.db_table
    rows = rows_of(f"""
        WITH RECURSIVE tenants (name) AS (
            SELECT min(tenant) FROM {table}
            UNION ALL SELECT (SELECT min(tenant) FROM {table} WHERE tenant > name) FROM tenants WHERE name IS NOT NULL
        )
        SELECT name FROM tenants WHERE name IS NOT NULL
    """)
    return [name for (name,) in rows]


def block_columns(block: BlockMeta, prefix: str) -> dict[str, Any]:
    return {
        "tenant": block.tenant,
        "owner": block.owner,
        "prefix": prefix,
        "min_time_ns": block.min_time_ns,
        "max_time_ns": block.max_time_ns,
        "series": block.stats.series,
        "profiles": block.stats.profiles,
        "rows": block.stats.rows,
        "samples": block.stats.samples,
        "size_bytes": block.size_bytes,
        "objects_count": len(block.files) + 1,
        "level": block.level,
        "retention_rule": block.retention_rule,
        "created_at": datetime.fromtimestamp(block.created_at_ns / 1e9, UTC),
    }
