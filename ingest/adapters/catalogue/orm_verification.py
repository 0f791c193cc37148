"""Catalogue access for block verification."""

from collections.abc import Collection, Mapping, Sequence

from ingest.adapters.catalogue.orm_catalogue import block_columns
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.retention.service import RetentionDatabaseError
from ingest.maintenance.verification.service import CatalogueRow, VerificationCatalogue
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.storage.block.meta import BlockMeta

#: Columns that are compared with a block's meta.json. The other columns, such as the level, may only have a default.
_DESCRIBED: Mapping[type[BlockRecord] | type[MetricBlockRecord], tuple[str, ...]] = {
    BlockRecord: ("tenant", "min_time_ns", "max_time_ns", "series", "profiles", "rows", "samples", "size_bytes"),
    MetricBlockRecord: ("tenant", "min_time_ns", "max_time_ns", "size_bytes"),
}


class OrmVerification(VerificationCatalogue):
    """Reads the catalogue rows of profile blocks and metric blocks."""

    def now_ns(self) -> int:
        """Return the database's current time."""
        with database(RetentionDatabaseError):
            return database_now_ns()

    def rows(self, ulids: Collection[str]) -> Mapping[str, CatalogueRow]:
        """Return the rows of these blocks."""
        with database(RetentionDatabaseError):
            return {
                row.ulid: _to_catalogue_row(row)
                for records in _DESCRIBED
                for row in records.objects.filter(ulid__in=ulids)
            }

    def readable(self, after: str, most: int) -> Sequence[str]:
        """Return one page of block ULIDs. Only blocks that are visible, or may become visible again, are listed.

        `most` is the page size, and `after` is the ULID after which the page starts.
        """
        found: list[str] = []
        with database(RetentionDatabaseError):
            for records in _DESCRIBED:
                rows = records.objects.filter(ulid__gt=after, state__in=[BlockState.KEPT, BlockState.MARKED])
                found += rows.order_by("ulid").values_list("ulid", flat=True)[:most]
        return sorted(found)[:most]


def expected_columns(meta: BlockMeta) -> Mapping[str, object]:
    """Return the column values that the catalogue should have for a block."""
    columns = block_columns(meta, meta.folder)
    return {name: columns[name] for name in _DESCRIBED[MetricBlockRecord if meta.is_of_samples else BlockRecord]}


def _to_catalogue_row(row: BlockRecord | MetricBlockRecord) -> CatalogueRow:
    return CatalogueRow(
        f"{row.prefix}/{row.ulid}",
        BlockState(row.state),
        row.state_since_ms * 10**6,
        {name: getattr(row, name) for name in _DESCRIBED[type(row)]},
    )
