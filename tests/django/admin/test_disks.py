"""The recorded free space of a disk becomes its forecast on the admin's overview."""

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.cluster.disk_records import save_free_space
from ingest.models import DiskRecord
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_MS
from tests.support.site.admin_overview import words
from tests.support.site.admin_site import Admin

GIB = 1 << 30


def test_the_overview_shows_the_days_left_of_the_disks_that_are_still_measured(site: Admin) -> None:
    hour_ms = database_now_ns() // NS_PER_MS // MS_PER_HOUR * MS_PER_HOUR
    for age in range(60, -1, -1):
        free = {"ingester-0": 30 * GIB + age * GIB // 4} | ({"removed": GIB} if age > 2 else {})
        save_free_space(free, hour_ms - age * MS_PER_HOUR)
        if age:  # a compaction job takes space for a moment
            save_free_space({"ingester-0": age % 5 * GIB}, hour_ms - age * MS_PER_HOUR + 60_000)
    text = words(site.text("/admin/"))
    assert "ingester-0 30 GiB free; grows by 6 GiB per day; 5 days left" in text
    assert "A shorter retention would free nothing there" in text
    assert "removed" not in text
    assert DiskRecord.objects.filter(name="ingester-0").count() == 49
