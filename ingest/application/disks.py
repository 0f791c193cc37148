"""The forecasts of the disks, for pages."""

from __future__ import annotations

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.cluster.disk_records import disk_forecasts
from ingest.operations.disk_forecast import DiskForecast
from ingest.time_units import NS_PER_MS


def current_disk_forecasts() -> list[DiskForecast]:
    """Return the forecast of each disk that a worker has measured recently. Raises django.db.DatabaseError."""
    return disk_forecasts(database_now_ns() // NS_PER_MS)
