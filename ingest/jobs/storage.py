"""A worker's periodic checks of the bucket and the catalogue."""

import time

import redis
import structlog
from cachetools import TTLCache
from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.catalogue.damage_monitor import DamageMonitor
from ingest.adapters.catalogue.identity_records import (
    read_pairing,
    record_deferred_changes,
    update_database_identity,
    upload_bucket,
)
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.database import release_connection, renew
from ingest.application import installation
from ingest.storage.files.errors import BucketError, StorageError
from ingest.wiring import processes
from ingest.wiring.singleton import singleton

log = structlog.get_logger(__name__)

#: While the settings are unchanged, their copies in the bucket are checked for damage once in this many ticks.
_COPY_CHECK_TICKS = 4


class StorageMaintenance:
    """Runs the checks and decides whether retention and compaction may run. Failures are logged."""

    def __init__(self) -> None:
        self._damage = DamageMonitor(blocks_bucket(), processes.get_redis(), time.monotonic)
        self._copied: installation.CopiedSettings = TTLCache(1, _COPY_CHECK_TICKS * settings.INGEST.tick_seconds)
        self._has_recorded_variables = False
        #: Whether the last check found that the database and the bucket belong together.
        self.is_consistent = False

    def check(self) -> bool:
        """Synchronize the database and the bucket, and recheck damaged blocks. Not thread-safe.

        Returns whether the bucket or a block needs repair.
        """
        try:
            renew()
            pairing = installation.synchronize_if_writable(self._copied)
            processes.get_rollback_guard().observe(pairing)
            record_deferred_changes(upload_bucket(), pairing)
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
        """Return whether retention may run now."""
        problem = "The database and the bucket may not belong together: see `phlareweb installation status`."
        # Access the bucket only if the last check passed. Otherwise a request could hang and block this thread's other
        # tasks.
        if self.is_consistent:
            try:
                renew()
                if read_pairing(blocks_bucket()).is_consistent:
                    return True
            except (StorageError, DatabaseError) as error:
                problem = str(error)
            finally:
                release_connection()
        log.warning("retention_not_run", problem=problem)
        return False


@singleton
def get_storage_maintenance() -> StorageMaintenance:
    return StorageMaintenance()
