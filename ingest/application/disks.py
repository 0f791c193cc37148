"""The forecasts of the disks, for pages."""

import json
from contextlib import suppress
from typing import Any

import redis

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.cluster.disk_records import disk_forecasts
from ingest.adapters.redis.keys import UNSAVED_DISKS_KEY
from ingest.operations.disk_forecast import DiskForecast
from ingest.wiring.tenants import get_redis_of_copies
from phlareweb.common.time_units import NS_PER_MS


def current_disk_forecasts() -> list[DiskForecast]:
    """Return the forecast of each disk that a worker has measured recently. Raises django.db.DatabaseError.

    While a full disk keeps the database from storing measurements, the result has only the current free space.
    """
    with suppress(redis.RedisError):
        unsaved: Any = get_redis_of_copies().get(UNSAVED_DISKS_KEY)
        if unsaved is not None:
            return [DiskForecast(name, size_bytes, None) for name, size_bytes in sorted(json.loads(unsaved).items())]
    return disk_forecasts(database_now_ns() // NS_PER_MS)
