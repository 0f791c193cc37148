"""Cached steps never differ from freshly evaluated steps."""

import random

import numpy as np
import pytest

from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.promql.series import Series
from ingest.querier.results_cache import MAX_AGE_SECONDS, DataVersion, ResultsCache

MINUTE_MS = 60_000
NOW_MS = 1000 * MINUTE_MS
HOUR = Range(NOW_MS - 60 * MINUTE_MS, NOW_MS, MINUTE_MS)


class Tenant:
    """Samples of the metric ``x``, a source of them and of their states."""

    def __init__(self) -> None:
        self.samples = {(pod, at): at / 1000 for pod in "ab" for at in range(NOW_MS // 2, NOW_MS, 30_000)}
        self.written: list[int] = [0]
        self.stored = set()
        self.ring, self.seconds, self.reads = 1, 0.0, 0
        self.cache = ResultsCache(self.state, lambda: self.seconds)

    def write(self, pod: str, time_ms: int, value: float) -> None:
        self.samples[pod, time_ms] = value
        self.written.append(time_ms)

    def delete(self, pod: str, first_ms: int, last_ms: int) -> None:
        self.samples = {
            (one, at): value for (one, at), value in self.samples.items() if one != pod or not first_ms <= at <= last_ms
        }
        self.stored.add((len(self.stored), first_ms, last_ms))

    def state(self, _tenant: str, start_ms: int, end_ms: int, mark: int) -> DataVersion | None:
        stored = frozenset(one for one in self.stored if one[2] >= start_ms and one[1] <= end_ms)
        return DataVersion(self.ring, stored, len(self.written), min(self.written[mark:], default=None))

    def select(self, _alternatives: object, start_ms: int, end_ms: int) -> Series:
        self.reads += 1
        keys = sorted(key for key in self.samples if start_ms < key[1] <= end_ms)
        pods, counts = np.unique([pod for pod, _ in keys], return_counts=True)
        return Series(
            [(("__name__", "x"), ("pod", str(pod))) for pod in pods],
            np.cumsum([0, *counts]),
            np.array([at for _, at in keys], np.int64),
            np.array([self.samples[key] for key in keys], np.float64),
        )

    def query(self, query: str, when: Range = HOUR, tenant: str = "shop") -> int:
        """Return the number of cached steps, after comparing result and infos with a fresh evaluation."""
        evaluator, fresh = Evaluator(self, when), Evaluator(self, when)
        expected = fresh.evaluate(parse(query))
        self.reads = 0
        found, known = self.cache.evaluate(tenant, query, parse, evaluator)
        assert points(found) == points(expected)
        assert (evaluator.notes.infos, evaluator.notes.warnings) == (fresh.notes.infos, fresh.notes.warnings)
        return known


def points(vector) -> dict:
    return {(vector.labels[row], step): vector.values[row, step] for row, step in np.argwhere(vector.present).tolist()}


@pytest.mark.parametrize(
    "query",
    [
        "x",
        "sum(rate(x[5m]))",
        "topk(1, x) - x offset 20m",
        "max_over_time(count(x offset 3m)[25m:2m] offset 7m)",
        "absent(x) or count_over_time(x[10m]) > 19",
    ],
)
def test_moving_dashboard_matches_a_fresh_one_under_any_writes_and_deletions(query: str) -> None:
    tenant, chance, now_ms, known = Tenant(), random.Random(query), NOW_MS, 0
    for _ in range(80):
        now_ms += chance.choice([0, 0, 1, 3]) * MINUTE_MS
        earlier_ms = now_ms - chance.randrange(240) * 30_000
        match chance.randrange(8):
            case 0:
                tenant.write(chance.choice("abc"), earlier_ms, chance.random())
            case 1:
                tenant.delete(chance.choice("abc"), earlier_ms, earlier_ms + 4 * MINUTE_MS)
            case 2 | 3 | 4:
                tenant.write("a", now_ms - chance.choice([0, 1, 30_000]), now_ms / 1000)
        length_ms = chance.choice([60, 60, 60, 60, 30, 90]) * MINUTE_MS
        known += tenant.query(query, Range(now_ms - length_ms, now_ms, MINUTE_MS))
    assert known > 80 * 20


def test_repeated_query_reads_nothing_and_a_moved_query_reads_only_new_steps() -> None:
    tenant = Tenant()
    assert (tenant.query("x"), tenant.query("x"), tenant.reads) == (0, 61, 0)
    tenant.write("a", NOW_MS + 1, 1.0)
    assert tenant.query("x", Range(HOUR.start_ms + MINUTE_MS, NOW_MS + MINUTE_MS, MINUTE_MS)) == 60


@pytest.mark.parametrize(
    "query",
    [
        "x @ end()",
        "x offset -5m",
        "max_over_time(x[5m:] @ start())",
        "x * range()",
        "quantile(2, x)",
        'profile_value{profile_type="cpu"}',
        "vector(1)",
    ],
)
def test_results_that_depend_on_the_range_or_profiles_or_have_warnings_are_not_cached(query: str) -> None:
    tenant = Tenant()
    assert [tenant.query(query), tenant.query(query)] == [0, 0]


def test_cache_misses_for_other_tenants_steps_and_rings_and_for_old_results() -> None:
    tenant = Tenant()
    tenant.query("x")
    assert tenant.query("x", tenant="other") == 0
    assert tenant.query("x", Range(HOUR.start_ms + 1, NOW_MS, MINUTE_MS)) == 0
    assert tenant.query("x", Range(HOUR.start_ms, NOW_MS, 2 * MINUTE_MS)) == 0
    tenant.ring += 1
    assert [tenant.query("x"), tenant.query("x")] == [0, 61]
    tenant.seconds += MAX_AGE_SECONDS - 1
    tenant.write("a", NOW_MS, 1.0)
    assert tenant.query("x") == 60
    tenant.seconds += 1
    assert tenant.query("x") == 0


def test_full_cache_evicts_the_oldest_results() -> None:
    tenant = Tenant()
    tenant.cache = ResultsCache(tenant.state, lambda: 0.0, max_bytes=8000)
    assert [tenant.query(query) for query in ("x", "x + 1", "x + 2", "x + 2", "x")] == [0, 0, 0, 61, 0]
