"""The client gets the exact numbers of floats and histograms that ingesters accepted."""

import math
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from ingest.distributor.types import PushResult
from ingest.metrics.sent_samples import STALE
from ingest.profiles.reasons import Reason
from tests.support.promql.histograms import Histogram
from tests.support.storage.stores import TENANT
from tests.support.writing.native_histograms import message
from tests.support.writing.one_store import WINDOW_MS, OneStore
from tests.support.writing.remote_write import field, series
from tests.support.writing.scripted_ingesters import NOW_NS

NOW_MS = NOW_NS // 10**6
ONE = Histogram.parse("{{count:1 sum:1 buckets:[1]}}")


@pytest.fixture
def ingester(tmp_path: Path) -> Iterator[OneStore]:
    made = OneStore(tmp_path)
    yield made
    made.batcher.close()


def push(ingester: OneStore, request: bytes) -> PushResult:
    return ingester.distributor().samples.push(TENANT, request, "push")


@pytest.mark.parametrize(("old", "new"), [(1, 0), (40, 0), (1, 1), (3, 2), (1, 300), (300, 1), (171, 130)])
def test_samples_that_are_too_old_are_counted_as_rejected_and_the_others_as_stored(
    ingester: OneStore, old: int, new: int
) -> None:
    push(ingester, series({"__name__": "newest"}, [(NOW_MS, 1.0)]))
    times_ms = range(NOW_MS - WINDOW_MS - old, NOW_MS - WINDOW_MS + new)
    floats = b"".join(series({"__name__": name}, [(one, 1.0) for one in times_ms]) for name in "ab")
    result = push(
        ingester, floats + series({"__name__": "h"}, [], b"".join(field(4, message(ONE, t)) for t in times_ms))
    )
    assert (sum(item.samples for item in result.items), result.histograms) == (3 * new, new)
    assert result.items[-1].dropped == {Reason.OUT_OF_ORDER: 3 * old}
    assert sum(map(len, ingester.held().values())) == 1 + 3 * new
    assert len(ingester.batches) <= 2 + 2 * 3, "a few rounds find the moment from which samples are taken"


def test_histograms_survive_a_kill_and_a_stale_histogram_becomes_a_stale_marker(ingester: OneStore) -> None:
    end = Histogram(sum=float(STALE.view(np.float64)), count=7)
    sent = field(4, message(ONE, NOW_MS)) + field(4, message(end, NOW_MS + 1))
    result = push(ingester, series({"__name__": "up"}, [(NOW_MS, 1.0)]) + series({"__name__": "h"}, [], sent))
    assert (result.ok, result.items[0].samples, result.histograms) == (True, 3, 2)
    assert sorted(payload[4] for payload in ingester.batches[0].payloads.values()) == [1, 2], "kinds travel apart"
    for _ in ("from the log", "from a block"):
        ingester.store = ingester.ingesters.open()
        (ended_ms, value), histogram = ingester.held()["h"]
        assert (ended_ms, math.isnan(value), np.float64(value).view(np.uint64)) == (NOW_MS + 1, True, STALE)
        assert histogram == (NOW_MS, ONE)
        ingester.store.seal_all("test")
        ingester.store.write_blocks()
        ingester.store.truncate_log()


def test_only_series_that_describe_a_target_may_have_long_values(ingester: OneStore) -> None:
    def is_taken(name: str, size_bytes: int) -> bool:
        return push(ingester, series({"__name__": name, "command": "x" * size_bytes}, [(NOW_MS, 1.0)])).ok

    assert [is_taken("target_info", 65_536), is_taken("target_info", 65_537), is_taken("up", 3000)] == [
        True,
        False,
        False,
    ]
    assert list(ingester.held()) == [f"target_info;command={'x' * 65_536}"]
