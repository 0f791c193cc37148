"""Adds uploaded blocks to the catalogue in such a way that the database cannot lose them unnoticed."""

from __future__ import annotations

from collections.abc import Sequence

import structlog

from ingest.adapters.catalogue.identity_records import record_change
from ingest.adapters.catalogue.orm_catalogue import CatalogueUnavailableError, OrmCatalogue
from ingest.adapters.db.database import database
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.storage.block.shipper import Meta
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError

log = structlog.get_logger(__name__)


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
            self._record_change()
            # A failover between the two steps would have left the number without the rows.
            listed = sum(records.objects.filter(ulid__in=ulids).count() for records in (BlockRecord, MetricBlockRecord))
        if listed < len(ulids):
            raise CatalogueUnavailableError("the database lost the rows of blocks that were just added")

    def _record_change(self) -> None:
        try:
            record_change(self._bucket)
        except BucketError as error:
            if error.transient:
                raise
            # A policy may confine ingesters to the tenants' folders. The next retention run advances the number.
            log.warning("bucket_metadata_not_written", error=str(error))
