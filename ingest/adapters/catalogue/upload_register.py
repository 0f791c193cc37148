"""Adds uploaded blocks to the catalogue in such a way that the database cannot lose them unnoticed."""

from collections.abc import Sequence

from ingest.adapters.catalogue.identity_records import record_change_or_defer
from ingest.adapters.catalogue.orm_catalogue import CatalogueUnavailableError, OrmCatalogue
from ingest.adapters.db.database import database
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.storage.block.shipper import Meta
from ingest.storage.files.bucket import Bucket


class UploadRegister:
    """Implements :class:`ingest.ingester.maintenance.BlockRegister`. Methods raise StorageError, and can be retried."""

    def __init__(self, catalogue: OrmCatalogue, bucket: Bucket) -> None:
        self._catalogue = catalogue
        self._bucket = bucket

    def add(self, meta: Meta, prefix: str) -> None:
        self.add_all([(meta, prefix)])

    def add_all(self, blocks: Sequence[tuple[Meta, str]]) -> None:
        """Add the rows, and advance the sequence number. A database that loses the rows then loses that number too."""
        self._catalogue.add_all(blocks)
        ulids = {meta["ulid"] for meta, _ in blocks}
        with database(CatalogueUnavailableError):
            record_change_or_defer(self._bucket, [f"{prefix}/{meta['ulid']}" for meta, prefix in blocks])
            # A failover between the two steps would have left the number without the rows.
            listed = sum(records.objects.filter(ulid__in=ulids).count() for records in (BlockRecord, MetricBlockRecord))
        if listed < len(ulids):
            raise CatalogueUnavailableError("the database lost the rows of blocks that were just added")
