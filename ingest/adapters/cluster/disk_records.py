"""The hourly free space of the disks, in the database. All functions raise django.db.DatabaseError."""

from collections.abc import Mapping
from itertools import groupby
from typing import Final

from ingest.models import DiskRecord
from ingest.operations.disk_forecast import DiskForecast, DiskHour, forecast_disk
from phlareweb.common.time_units import MS_PER_HOUR

#: The forecast compares hours that are a day apart. The rest bridges a night in which the server was stopped.
_RETAINED_HOURS: Final = 48


def save_free_space(free_bytes: Mapping[str, int], now_ms: int) -> None:
    """Record the current free space of each disk, by name."""
    hour = now_ms // MS_PER_HOUR
    peaks = dict(DiskRecord.objects.filter(hour=hour).values_list("name", "peak_free_bytes"))
    rows = [
        DiskRecord(name=name, hour=hour, last_free_bytes=free, peak_free_bytes=max(free, peaks.get(name, 0)))
        for name, free in sorted(free_bytes.items())
    ]
    columns = ["last_free_bytes", "peak_free_bytes"]
    DiskRecord.objects.bulk_create(rows, update_conflicts=True, unique_fields=["name", "hour"], update_fields=columns)
    DiskRecord.objects.exclude(hour__range=(hour - _RETAINED_HOURS, hour + 1)).delete()


def disk_forecasts(now_ms: int) -> list[DiskForecast]:
    """Return the forecast of each disk that was measured in this hour or the previous one, by name."""
    current, forecasts = now_ms // MS_PER_HOUR, []
    rows = DiskRecord.objects.order_by("name", "hour").values_list("name", "hour", "peak_free_bytes", "last_free_bytes")
    for name, own in groupby(rows, lambda row: row[0]):
        hours = [DiskHour(*row[1:]) for row in own]
        if hours[-1].hour >= current - 1:
            forecasts.append(forecast_disk(name, hours))
    return forecasts
