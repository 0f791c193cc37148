"""Records the free space of the disks for their forecast."""

import json
import math
from contextlib import suppress
from pathlib import Path

from django.conf import settings
from django.db import DatabaseError

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.cluster.disk_records import disk_forecasts, save_free_space
from ingest.adapters.db.database import release_connection, renew
from ingest.adapters.redis.keys import UNSAVED_DISKS_KEY
from ingest.adapters.write_path.metrics import show_disks
from ingest.operations.disk_forecast import BUCKET_DISK, DiskForecast
from ingest.operations.identity import IDENTITY_KEY
from ingest.storage.files.fs import free_bytes
from ingest.wiring import processes
from phlareweb.common.time_units import NS_PER_MS


def measure_disks() -> None:
    """Measure the disks of the ingesters and of a local bucket. Raises redis.RedisError and django.db.DatabaseError."""
    statuses = {card.member.id: card.status for card in processes.get_ring_view().instances()}
    reported = {name: status.get("disk_free_bytes") for name, status in statuses.items()}
    free = {name: size_bytes for name, size_bytes in reported.items() if isinstance(size_bytes, int)}
    if settings.BUCKET_IS_LOCAL:
        with suppress(OSError):  # without its identity, the folder is not on the bucket's volume
            free[BUCKET_DISK] = free_bytes(Path(settings.BUCKET_DIR, IDENTITY_KEY))
    client = processes.get_redis()
    try:
        renew()
        now_ms = database_now_ns() // NS_PER_MS
        save_free_space(free, now_ms)
        show_disks(disk_forecasts(now_ms))
        client.delete(UNSAVED_DISKS_KEY)
    except DatabaseError:  # SQLite may be on the disk that is full
        show_disks([DiskForecast(name, size_bytes, None) for name, size_bytes in free.items()])
        client.set(UNSAVED_DISKS_KEY, json.dumps(free), ex=math.ceil(3 * settings.INGEST.retention_interval_seconds))
        raise
    finally:
        release_connection()
