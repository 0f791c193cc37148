"""A worker's periodic checks of the bucket and the catalogue."""

from __future__ import annotations

import time
from typing import Final

import redis
import structlog
from django.db import DatabaseError

from ingest.adapters.catalogue.bucket_metadata import recover_deletions
from ingest.adapters.catalogue.catalogue_rebuild import add_unlisted
from ingest.adapters.catalogue.damage_monitor import DamageMonitor
from ingest.adapters.catalogue.identity_records import (
    read_pairing,
    record_change,
    update_database_identity,
    upload_bucket,
)
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.rollup_rebuild import rebuild_rollups
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.database import release_connection, renew
from ingest.application import installation
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.errors import BucketError, StorageError
from ingest.wiring import processes
from ingest.wiring.singleton import singleton

log = structlog.get_logger(__name__)

#: A partial file of this age cannot belong to a running upload.
_STALE_NS: Final = 24 * 3600 * 10**9
_UNAVAILABLE: Final = (StorageError, DatabaseError, redis.RedisError)


class StorageMaintenance:
    """Runs the checks and decides whether retention and compaction may run. Failures are logged."""

    def __init__(self) -> None:
        self._damage = DamageMonitor(blocks_bucket(), processes.get_redis(), time.monotonic)
        self._has_recorded_variables = False
        #: Whether the last check found that the database and the bucket belong together.
        self.is_consistent = False

    def check(self) -> bool:
        """Synchronize the database and the bucket, and recheck damaged blocks. Not thread-safe.

        Returns whether the bucket or a block needs repair.
        """
        try:
            renew()
            pairing = installation.synchronize_if_writable()
            processes.get_rollback_guard().observe(pairing)
            self.is_consistent = pairing.is_consistent
            if self.is_consistent and not self._has_recorded_variables:
                update_database_identity(worker_variables=installation.shared_variables())
                self._has_recorded_variables = True
            return not pairing.is_own_bucket or self._recheck_blocks()
        except redis.RedisError as error:
            log.debug("damaged_blocks_not_checked", error=str(error))
        except (StorageError, DatabaseError) as error:
            self.is_consistent = False
            log.warning("storage_not_checked", error=str(error))
        finally:
            release_connection()
        return False

    def _recheck_blocks(self) -> bool:
        try:
            return self._damage.recheck()
        except BucketError as error:  # one tenant's block must not stop compaction and retention for all
            log.warning("damaged_blocks_not_checked", error=str(error))
            return False

    def prepare_retention(self) -> bool:
        """Return whether retention may run now. If so, first mark existing copies of the database as outdated."""
        problem = "The database and the bucket may not belong together: see `phlareweb installation status`."
        # Access the bucket only if the last check passed. Otherwise a request could hang and block this thread's other
        # tasks.
        if self.is_consistent:
            bucket = upload_bucket()
            try:
                renew()
                try:
                    record_change(bucket)
                except BucketError as error:  # the bucket may be full, and only retention frees space
                    log.warning("bucket_metadata_not_written", error=str(error))
                if read_pairing(bucket).is_consistent:
                    return True
            except _UNAVAILABLE as error:
                problem = str(error)
            finally:
                release_connection()
        log.warning("retention_not_run", problem=problem)
        return False

    def compare_with_catalogue(self) -> None:
        """Update the catalogue from the bucket, report missing blocks, and remove stale uploads.

        The update adds the blocks and deletions that exist only in the bucket.
        """
        bucket = blocks_bucket()
        try:
            pairing = read_pairing(bucket)
            if pairing.is_behind or not pairing.is_own_bucket:  # `check` recovers an outdated database
                return
            if isinstance(bucket, LocalBucket) and (stale := bucket.remove_stale_uploads(time.time_ns(), _STALE_NS)):
                log.info("stale_uploads_removed", files=stale)
            recover_deletions(bucket)
            added = add_unlisted(bucket, OrmCatalogue())
            if added.blocks:
                log.warning(
                    "catalogue_mended",
                    blocks=added.blocks,
                    reason="the bucket had blocks that were missing from the catalogue",
                )
                rebuild_rollups(bucket)
            for one in added.left_out:
                log.warning("block_not_listed", block=one)
            self._damage.scan()
        except _UNAVAILABLE as error:
            log.warning("catalogue_not_compared", error=str(error))


@singleton
def get_storage_maintenance() -> StorageMaintenance:
    return StorageMaintenance()
