"""The catalogue of metric blocks in the database."""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from ingest.adapters.catalogue.deletion_records import metric_deletions_in
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.retention_preview import limits_of_metrics
from ingest.adapters.catalogue.rollback_guard import GuardedReader
from ingest.adapters.db.database import database, rows_of
from ingest.maintenance.retention.plan import BlockState
from ingest.models import MetricBlockRecord, ProfileDeletion
from ingest.profiles.limits import Limits
from ingest.querier.ports import BlockTotals, Catalogue
from ingest.querier.results_cache import Stored
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import BlockRef
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.shipper import block_key
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_MS

_BLOCKS = (
    f"SELECT ulid, prefix, size_bytes FROM {MetricBlockRecord._meta.db_table} WHERE tenant = %s AND max_time_ns >= %s"
    f" AND min_time_ns < %s AND state = '{BlockState.KEPT}' ORDER BY ulid"
)
_STORED = (
    f"SELECT ulid, min_time_ns, max_time_ns FROM {MetricBlockRecord._meta.db_table} WHERE tenant = %s"
    f" AND max_time_ns >= %s AND min_time_ns < %s AND state = '{BlockState.KEPT}'"
    f" UNION ALL SELECT selector, start_ns, end_ns FROM {ProfileDeletion._meta.db_table}"
    " WHERE tenant = %s AND end_ns > %s AND start_ns < %s"
)


class OrmMetrics(GuardedReader, Catalogue):
    """Implements :class:`~ingest.querier.ports.Catalogue` on :class:`ingest.models.MetricBlockRecord`."""

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the tenant's blocks that overlap ``start_ns <= time < end_ns``."""
        with database(UnavailableError):
            self._guard.check()
            rows = rows_of(_BLOCKS, tenant, start_ns, end_ns)
        return [BlockRef(ulid, tenant, prefix, size_bytes) for ulid, prefix, size_bytes in rows]

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return no blocks.

        Queries do not need to know which metric blocks were replaced, because duplicate samples are merged anyway.
        """
        return ()

    def deletions(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[Deletion]:
        """Return the deletions of the tenant's metrics in the range."""
        with database(UnavailableError):
            self._guard.check()
            return metric_deletions_in(tenant, start_ns, end_ns)

    def blocks_and_deletions(self, tenant: str, start_ms: int, end_ms: int) -> frozenset[Stored]:
        """Return the tenant's blocks and deletions that overlap a time range. Both ends are inclusive."""
        with database(UnavailableError):
            rows = rows_of(_STORED, *(tenant, start_ms * NS_PER_MS, (end_ms + 1) * NS_PER_MS) * 2)
        return frozenset([(name, first_ns // NS_PER_MS, last_ns // NS_PER_MS) for name, first_ns, last_ns in rows])

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        """Return empty totals: the cost of a metrics query is not estimated in advance."""
        return BlockTotals()


def metric_columns(block: BlockMeta, prefix: str) -> dict[str, Any]:
    """Return the column values of a metric block's catalogue row."""
    return {
        "tenant": block.tenant,
        "prefix": prefix,
        "min_time_ns": block.min_time_ns,
        "max_time_ns": block.max_time_ns,
        "size_bytes": block.size_bytes,
        "level": block.level,
        "retention_rule": block.retention_rule,
    }


def add_metric_blocks(blocks: Sequence[tuple[BlockMeta, str]]) -> None:
    """Make blocks visible to queries. Takes ``(meta, prefix)`` pairs, and skips blocks that already have a row.

    Raises django.db.DatabaseError.
    """
    rows = [MetricBlockRecord(ulid=block.ulid, **metric_columns(block, prefix)) for block, prefix in blocks]
    if rows:
        MetricBlockRecord.objects.bulk_create(rows, ignore_conflicts=True)


def remove_lost_metrics(found: Collection[str], is_there: Callable[[str], bool]) -> None:
    """Remove the rows of blocks that are not in ``found`` and whose ``meta.json`` no longer exists.

    ``is_there`` checks whether a key exists; its errors propagate. Raises django.db.DatabaseError.
    """
    for row in MetricBlockRecord.objects.filter(state__in=[BlockState.KEPT, BlockState.MARKED]):
        if row.ulid not in found and not is_there(block_key(row.prefix, row.ulid, META_FILE)):
            row.delete()


class OrmMetricRetention(OrmRetention):
    """Retention of metric blocks, using the tenant's period and the rules that apply to metrics."""

    _records = MetricBlockRecord
    _noun = "block of metrics"

    def _for_these(self, limits: Limits) -> Limits:
        return limits_of_metrics(limits)
