"""Recognises heads in a WAL that have been uploaded since, because the disk was restored from an earlier state."""

import structlog
from django.db import DatabaseError

from ingest.adapters.db.database import release_connection
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.storage.block.shipper import META_NAME, block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import StorageError

log = structlog.get_logger(__name__)


class UploadedBlocks:
    """Lookups for one WAL replay. After an error, all heads are replayed, so that an outage costs one timeout."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self._has_failed = False

    def has(self, ulid: str) -> bool:
        """Return whether both the catalogue and the bucket are known to have a block."""
        if self._has_failed:
            return False
        try:
            prefixes = (
                *BlockRecord.objects.filter(ulid=ulid).values_list("prefix", flat=True),
                *MetricBlockRecord.objects.filter(ulid=ulid).values_list("prefix", flat=True),
            )
            return any(self._bucket.exists(block_key(prefix, ulid, META_NAME)) for prefix in prefixes)
        except (DatabaseError, StorageError) as error:
            log.warning("uploaded_blocks_unknown", error=str(error))
            self._has_failed = True
            return False
        finally:
            release_connection()
