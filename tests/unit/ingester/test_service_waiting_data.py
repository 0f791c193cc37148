"""Queries look back as far as the oldest data that an ingester reports as not yet uploaded."""

from pathlib import Path

import pytest

from ingest.config import IngestConfig
from tests.support.storage.stores import TENANT, Ingesters, payload

SECOND_NS = 10**9


def test_oldest_unuploaded_time_covers_heads_and_blocks_awaiting_upload(tmp_path: Path) -> None:
    ingesters = Ingesters(tmp_path)
    ingesters.now_ns = 100 * SECOND_NS
    store = ingesters.open()
    assert store.status().oldest_unuploaded_ms is None

    store.commit([payload(1)])
    assert store.status().oldest_unuploaded_ms == 100_000

    ingesters.now_ns = 200 * SECOND_NS
    store.seal_all("test")
    store.write_blocks()
    store.commit([payload(2)])
    assert store.status().oldest_unuploaded_ms == 100_000, "a block that waits counts from its head's beginning"

    reopened = ingesters.open()
    assert reopened.status().oldest_unuploaded_ms == 100_000, "also after a restart"
    for block in reopened.blocks.to_upload():
        reopened.blocks.mark_uploaded(block.directory)
    assert reopened.status().oldest_unuploaded_ms == 200_000
    assert [part.tenant for part in reopened.parts(TENANT)] == [TENANT, TENANT]

    ingesters.now_ns = 300 * SECOND_NS
    assert ingesters.open().status().oldest_unuploaded_ms == 200_000, "what is uploaded stays uploaded"


@pytest.mark.parametrize(("lookback_seconds", "problems"), [(3915.0, 0), (3914.0, 1)])
def test_shard_lookback_shorter_than_the_maximum_upload_delay_is_rejected(
    tmp_path: Path, lookback_seconds: float, problems: int
) -> None:
    config = IngestConfig(
        tmp_path,
        head_max_age_seconds=3600,
        upload_interval_seconds=15,
        upload_retry_max_seconds=300,
        shard_lookback_seconds=lookback_seconds,
    )
    found = config.validate()
    assert len(found) == problems
    assert all("so queries could miss profiles" in sentence for sentence in found)


@pytest.mark.parametrize(("delay_seconds", "problems"), [(90.0, 0), (89.0, 1), (0.0, 1)])
def test_a_deletion_that_does_not_wait_for_queries_is_rejected(
    tmp_path: Path, delay_seconds: float, problems: int
) -> None:
    found = IngestConfig(
        tmp_path, query_deadline_seconds=30, retention_delay_seconds=delay_seconds
    ).validate_retention()
    assert len(found) == problems
    assert all("a running query may read a block" in sentence for sentence in found)
