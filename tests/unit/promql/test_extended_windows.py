"""``anchored`` and ``smoothed`` find a series' values at the edges of a window."""

import random

import numpy as np
import pytest

from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.promql.series import QueryError
from tests.support.promql.scripts import LoadedSeries

MINUTE_MS = 60_000


def loaded(*lines: str) -> LoadedSeries:
    series = LoadedSeries()
    series.load(MINUTE_MS, lines)
    return series


def values_of(query: str, series: LoadedSeries, when: Range) -> list[float | None]:
    vector = Evaluator(series, when).evaluate(parse(query))
    return np.where(vector.present, vector.values, None).ravel().tolist()


@pytest.mark.parametrize(
    ("query", "second", "expected"),
    [
        ("increase(x[2m] anchored)", 150, 30),
        ("increase(x[2m] smoothed)", 150, 27),
        ("rate(x[2m] anchored)", 270, (4 + 6) / 120),
        ("delta(x[2m] anchored)", 270, -20),
        ("delta(x[2m] smoothed)", 270, 10 - 17),
        ("increase(x[20s] anchored)", 50, None),
        ("increase(x[30s] smoothed)", 50, 5),
        ("increase(x[1m] smoothed offset 10m)", 150, None),
        ("changes(x[1m] anchored)", 90, 1),
        ("resets(x[1m] anchored)", 210, 1),
        ("x smoothed", 90, 20),
        ("sum(x smoothed)", 400, 10),
        ("x smoothed", 700, None),
    ],
)
def test_a_query_has_its_value(query: str, second: int, expected: float | None) -> None:
    when = Range(1000 * second, 1000 * second, 0)
    found = values_of(query, loaded("x 0 10 30 4 10"), when) or [None]
    assert found == [expected and pytest.approx(expected)]


@pytest.mark.parametrize("modifier", ["anchored", "smoothed"])
@pytest.mark.parametrize("seed", range(10))
def test_the_increases_of_adjacent_windows_add_up_to_that_of_the_counter(modifier: str, seed: int) -> None:
    rng, value, total, samples = random.Random(seed), 0, 0, ["0"]
    for _ in range(30):
        growth = rng.randint(0, 9)
        value = growth if growth < value and rng.random() < 0.2 else value + growth
        total += growth
        samples += [str(value), "_"][: rng.randint(1, 2)]
    step_ms = 1000 * rng.randint(25, 200)
    when = Range(step_ms, (len(samples) * MINUTE_MS // step_ms + 1) * step_ms, step_ms)
    increases = values_of(f"increase(x[step()] {modifier})", loaded(f"x {' '.join(samples)}"), when)
    assert sum(filter(None, increases)) == pytest.approx(total)


@pytest.mark.parametrize(("modifier", "expected"), [("anchored", [0, 10, 30, 30]), ("smoothed", [5, 10, 30, 17])])
def test_a_bare_range_has_a_sample_at_each_edge(modifier: str, expected: list[int]) -> None:
    samples = Evaluator(loaded("x 0 10 30 4"), Range(150_000, 150_000, 0)).samples(parse(f"x[2m] {modifier}"))
    assert (samples.times_ms.tolist(), samples.values.tolist()) == ([30_000, 60_000, 120_000, 150_000], expected)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("sum_over_time(x[1m] anchored)", "can only be used with changes, "),
        ("changes(x[1m] smoothed)", "can only be used with delta, "),
        ("rate(h[1m] anchored)", "not supported for native histograms"),
    ],
)
def test_what_has_no_meaning_at_an_edge_is_rejected(query: str, message: str) -> None:
    with pytest.raises(QueryError, match=message):
        values_of(query, loaded("x 1 2", "h {{count:1 buckets:[1]}}x1"), Range(MINUTE_MS, MINUTE_MS, 0))
