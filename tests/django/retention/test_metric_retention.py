"""Metric blocks have their own catalogue, which a rebuild restores, and are deleted when they expire."""

import time
from dataclasses import replace
from pathlib import Path

import pytest

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention, OrmMetrics
from ingest.maintenance.retention.service import Retention
from ingest.models import MetricBlockRecord
from ingest.storage.block.meta import metrics_folder
from ingest.storage.block.shipper import ship_block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics.block import write_samples
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.writing.remote_write import named

ULID = "01" + "0" * 24
EVER = (-(2**62), 2**62)


@pytest.mark.django_db
def test_a_block_is_found_after_its_upload_and_a_rebuild_until_retention_deletes_it(tmp_path: Path, settings) -> None:  # type: ignore[no-untyped-def]
    now_ms = time.time_ns() // 10**6
    samples = named({"up": [(now_ms - 2 * NS_PER_DAY // 10**6, 1.0)]})
    meta = write_samples(samples, BlockIdentity(ULID, "team-a", "ingester-1", 7), tmp_path)
    bucket, catalogue = MemoryBucket(), OrmCatalogue()
    ship_block(tmp_path / ULID, bucket, meta.folder, lambda meta: catalogue.add(meta, "team-a/metrics"))
    assert sorted(bucket.objects) == [f"team-a/metrics/{ULID}/{name}" for name in ("meta.json", "samples.parquet")]
    assert [block.part_id for block in OrmMetrics().blocks("team-a", *EVER)] == [ULID]
    assert list(catalogue.blocks("team-a", *EVER)) == [], "queries of profiles do not see it"

    assert rebuild_catalogue(MemoryBucket(), catalogue, lambda keys: keys).left_out == ()
    assert not MetricBlockRecord.objects.exists(), "a block that was lost is not asked for any more"
    assert rebuild_catalogue(bucket, catalogue, lambda keys: keys).left_out == ()
    assert [block.part_id for block in OrmMetrics().blocks("team-a", *EVER)] == [ULID]

    retention = Retention(OrmMetricRetention(), bucket, 0, 0, time.time_ns, 0, metrics_folder)
    assert retention.round(10**10).marked == 0, "everything is kept by default"
    settings.LIMITS = replace(settings.LIMITS, compactor_blocks_retention_period_ns=NS_PER_DAY)
    assert retention.round(10**10).marked == 1
    assert list(OrmMetrics().blocks("team-a", *EVER)) == []
    assert (retention.round(10**10).deleted, bucket.objects) == (1, {})
