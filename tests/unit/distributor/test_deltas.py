"""OpenTelemetry deltas become counters. Each delta counts once, regardless of retries and receiving process."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ingest.distributor.deltas import TotalsUnavailableError
from ingest.distributor.types import PushResult
from ingest.metrics.otlp.metrics import read_metrics
from ingest.profiles.reasons import Reason
from tests.support.formats.otlp.metrics import request
from tests.support.promql.histograms import Histogram
from tests.support.storage.stores import TENANT
from tests.support.writing.one_store import MemoryTotals, OneStore
from tests.support.writing.scripted_ingesters import NOW_NS

NOW_MS = NOW_NS // 10**6


class Scene(OneStore):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.totals = MemoryTotals()

    def push(self, *metrics: dict[str, Any]) -> PushResult:
        """Each push goes through a new distributor, as if in another web process."""
        return self.distributor(totals=self.totals).samples.push(TENANT, request(*metrics), "push", read_metrics)

    def by_second(self, name: str = "sold_total") -> dict[int, Any]:
        return {(time_ms - NOW_MS) // 1000: value for time_ms, value in self.held()[name]}


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    made = Scene(tmp_path)
    yield made
    made.batcher.close()


def period(second: int) -> dict[str, int]:
    return {"start_time_unix_nano": NOW_NS + (second - 1) * 10**9, "time_unix_nano": NOW_NS + second * 10**9}


def sold(counts: dict[int, int], name: str = "sold") -> dict[str, Any]:
    points = [{**period(second), "as_int": count} for second, count in counts.items()]
    return {"name": name, "sum": {"aggregation_temporality": 1, "is_monotonic": True, "data_points": points}}


def test_deltas_are_summed_in_time_order_and_duplicates_count_once(scene: Scene) -> None:
    pushes = [{1: 5}, {1: 5}, {4: 1, 2: 7, 3: 0}, {4: 1, 2: 7, 3: 0}, {1: 5}, {4: 1, 5: 100}]
    results = [scene.push(sold(counts)) for counts in pushes]
    assert all(result.ok for result in results)
    assert [sum(item.samples for item in one.items) + one.passed_over for one in results] == list(map(len, pushes))
    assert scene.by_second() == {1: 5, 2: 12, 3: 12, 4: 13, 5: 113}


def test_a_push_that_failed_stores_its_total_when_it_is_repeated(scene: Scene) -> None:
    scene.push(sold({1: 5}))
    scene.is_down = True
    assert scene.push(sold({2: 1})).failed
    scene.is_down = False
    assert scene.push(sold({2: 1})).ok
    assert scene.by_second() == {1: 5, 2: 6}


def test_late_or_conflicting_delta_is_rejected_and_not_added(scene: Scene) -> None:
    scene.push(sold({2: 5}))
    [rejected] = scene.push(sold({1: 1, 2: 6})).items
    assert (rejected.dropped, "were rejected" in rejected.message) == ({Reason.OUT_OF_ORDER: 2}, True)
    scene.push(sold({3: 1}))
    assert scene.by_second() == {2: 5, 3: 6}


def test_concurrent_update_by_another_process_is_not_lost(scene: Scene) -> None:
    scene.totals.meanwhile = [lambda: scene.push(sold({1: 5}))]
    assert scene.push(sold({2: 1}), sold({2: 3}, "other")).ok
    assert (scene.by_second(), scene.by_second("other_total")) == ({1: 5, 2: 6}, {2: 3})


def test_without_the_totals_the_sender_has_to_try_again(scene: Scene) -> None:
    def fail() -> None:
        raise TotalsUnavailableError("no Redis")

    scene.totals.meanwhile = [fail]
    assert (scene.push(sold({1: 5})).failed, scene.held()) == (True, {})


def test_histograms_of_both_kinds_are_summed_in_buckets_that_all_deltas_fit_into(scene: Scene) -> None:
    def waits(*points: tuple[int, int, int]) -> list[dict[str, Any]]:
        common = [({**period(second), "count": 2, "sum": 3}, scale, offset) for second, scale, offset in points]
        native = [
            {**one, "scale": scale, "positive": {"offset": at, "bucket_counts": [2]}} for one, scale, at in common
        ]
        classic = [{**one, "explicit_bounds": [1], "bucket_counts": [1, 1]} for one, _, _ in common]
        return [
            {"name": "native", "exponential_histogram": {"aggregation_temporality": 1, "data_points": native}},
            {"name": "classic", "histogram": {"aggregation_temporality": 1, "data_points": classic}},
        ]

    for points in ([(1, 1, 0)], [(2, 1, 1), (3, 1, 1), (4, 0, 1)], [(4, 0, 1)]):
        assert scene.push(*waits(*points)).histograms == len(points)
    texts = ("schema:1 count:2 sum:3 buckets:[2]", "schema:1 count:4 sum:6 buckets:[2 2]")
    texts += ("schema:1 count:6 sum:9 buckets:[2 4]", "schema:0 count:8 sum:12 buckets:[6 2]")
    expected = [Histogram.parse(f"z_bucket_w:1e-128 offset:1 {text}") for text in texts]
    assert scene.by_second("native") == dict(enumerate(expected, 1))
    last = [scene.by_second(f"classic_{name}")[4] for name in ("bucket;le=1", "bucket;le=+Inf", "count", "sum")]
    assert last == [4, 8, 8, 12]
