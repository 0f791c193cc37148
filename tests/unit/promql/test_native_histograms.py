"""Native histogram cases that Prometheus' test scripts do not cover: differing layouts, hints, parts and limits."""

import random
from collections import Counter
from collections.abc import Sequence

import numpy as np
import pytest

from ingest.metrics.histograms import KEY_BASE
from ingest.profiles.labels.selector import Matcher
from ingest.promql import histogram_math, series
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.pages import PagedSource
from ingest.promql.parser import parse
from ingest.promql.series import Series, TooManySamplesError, Vector
from tests.support.promql.histograms import Histogram, listed, table_of, values_of
from tests.support.promql.scripts import LoadedSeries

MINUTE_MS = 60_000
GROWING = "{{count:3 sum:4 buckets:[1 2]}}+{{count:3 sum:4 buckets:[1 0 2]}}x40"


def evaluated(query: str, lines: Sequence[str], when: Range, loaded: LoadedSeries | None = None) -> list[list[object]]:
    loaded = loaded or LoadedSeries()
    loaded.load(MINUTE_MS, lines)
    found = Evaluator(loaded, when).evaluate(parse(query))
    assert isinstance(found, Vector)
    rows: list[list[object]] = np.where(found.present, values_of(found), None).tolist()
    return rows


def observed(values: Sequence[float], schema: int, threshold: float) -> Histogram:
    """The histogram that a program makes of these values."""
    outside = [one for one in values if abs(one) > threshold]
    keys = Counter(float(np.sign(one) * (KEY_BASE + np.ceil(np.log2(abs(one)) * 2.0**schema))) for one in outside)
    return Histogram(schema, 0, threshold, len(values) - len(outside), len(values), sum(values), dict(keys))


def test_a_sum_is_the_histogram_of_all_observations_in_the_coarsest_schema_and_widest_zero_bucket() -> None:
    chance = random.Random(4)
    terms, wanted, bounds = [], [], [0]
    for _ in range(200):
        layouts = [(chance.randint(-2, 8), chance.choice((0, 1 / 16, 1))) for _ in range(chance.randint(1, 4))]
        values = [[chance.choice((-1, 1)) * chance.lognormvariate(0, 3) for _ in range(30)] for _ in layouts]
        terms += [observed(some, *layout) for some, layout in zip(values, layouts, strict=True)]
        schemas, thresholds = zip(*layouts, strict=True)
        wanted.append(observed([one for some in values for one in some], min(schemas), max(thresholds)))
        bounds.append(len(terms))
    sums = histogram_math.totals(table_of(terms), np.arange(len(terms)), np.array(bounds[:-1]), np.array(bounds[1:]))
    assert all(one.is_like(other, 1e-9) for one, other in zip(listed(sums.histograms), wanted, strict=True))


def test_a_zero_bucket_that_would_cut_through_a_bucket_takes_all_of_it() -> None:
    lines = ["a {{count:1 z_bucket:1 z_bucket_w:1.5}}", "b {{count:7 offset:1 buckets:[2 4] n_buckets:[1]}}"]
    wanted = Histogram.parse("{{count:8 z_bucket:4 z_bucket_w:2 offset:2 buckets:[4]}}")
    assert evaluated("a + b", lines, Range(0, 0)) == [[wanted]]


@pytest.mark.parametrize(
    ("after", "resets"),
    [
        ("schema:1 count:9 z_bucket_w:0.5 buckets:[4 5]", 0),
        ("schema:0 count:9 z_bucket_w:0.5 buckets:[4 5]", 0),
        ("schema:1 count:9 z_bucket_w:1 z_bucket:4 buckets:[0 5]", 0),
        ("schema:1 count:9 z_bucket_w:0.5 buckets:[4 5] counter_reset_hint:reset", 1),
        ("schema:1 count:9 z_bucket_w:0.5 buckets:[9]", 1),
        ("schema:2 count:90 z_bucket_w:0.5 buckets:[30 30 30]", 1),
        ("schema:1 count:9 z_bucket_w:0.25 buckets:[4 5]", 1),
        ("schema:1 count:9 z_bucket_w:0.9 z_bucket:4 buckets:[0 5]", 1),
    ],
)
def test_counter_reset_is_detected_from_a_hint_a_lower_bucket_or_a_finer_schema(after: str, resets: int) -> None:
    line = f"h {{{{schema:1 count:3 z_bucket_w:0.5 buckets:[1 2]}}}} {{{{{after}}}}}"
    assert evaluated("resets(h[2m])", [line], Range(MINUTE_MS, MINUTE_MS)) == [[resets]]


@pytest.mark.parametrize("inner", ["h", "last_over_time(h[1m])"])
def test_sample_that_spans_many_steps_is_not_a_reset_at_each_step(inner: str) -> None:
    line = "h {{count:5 buckets:[5]}} {{count:1 buckets:[1] counter_reset_hint:reset}}"
    assert evaluated(f"resets({inner}[2m:10s])", [line], Range(110_000, 110_000)) == [[1]]


def test_histogram_wins_over_a_float_with_the_same_timestamp() -> None:
    floats = Series([(("a", "1"),)], np.array([0, 3]), np.array([1, 2, 3]), np.array([1.0, 2.0, 3.0]))
    found = floats.with_histograms(floats.labels, np.array([0, 1]), np.array([2]), table_of(["{{}}"]))
    assert (found.times_ms.tolist(), values_of(found).tolist()) == ([1, 2, 3], [1.0, Histogram(), 3.0])


class Small(LoadedSeries):
    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        if end_ms - start_ms > 9 * MINUTE_MS:
            raise TooManySamplesError("too many")
        return super().select(alternatives, start_ms, end_ms)


def test_a_range_in_parts_has_the_results_of_the_whole() -> None:
    lines, when = [f"h{{pod='a'}} {GROWING}", f"h{{pod='b'}} 1+1x15 {GROWING}"], Range(0, 40 * MINUTE_MS, MINUTE_MS)
    whole = evaluated("rate(h[3m])", lines, when)
    assert evaluated("rate(h[3m])", lines, when, Small()) == whole
    assert [type(whole[1][step]) for step in (5, 16, 30)] == [float, type(None), Histogram]


class OneByOne(LoadedSeries, PagedSource):
    """Has a page for each series."""

    sent = 0

    def pages(self, alternatives, start_ms, end_ms, _step_ms, _length_ms):
        found = self.select(alternatives, start_ms, end_ms)
        for row in range(len(found.labels)):
            self.sent += 1
            yield found.selected(np.array([row]))


@pytest.mark.parametrize("query", ["sum(h)", "sum by (pod) (rate(h[3m]))", "count(h)", "max(h)"])
def test_pages_of_floats_and_histograms_have_the_results_of_the_whole(query: str) -> None:
    lines = [
        "h{pod='a'} 1+1x9",
        "h{pod='b'} 2+2x9",
        f"h{{pod='c'}} {GROWING}",
        f"h{{pod='d'}} {GROWING}",
        "h{pod='e'} 5",
    ]
    when = Range(0, 40 * MINUTE_MS, MINUTE_MS)
    assert evaluated(query, lines, when, OneByOne()) == evaluated(query, lines, when)


@pytest.mark.parametrize("query", ["sum(h)", "h"])
def test_no_more_pages_are_read_once_their_buckets_are_too_many(query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(series, "MAX_BUCKETS", 50)
    source = OneByOne()
    with pytest.raises(TooManySamplesError, match="more than 50 buckets"):
        evaluated(query, [f"h{{pod='{pod}'}} {GROWING}" for pod in range(100)], Range(MINUTE_MS, MINUTE_MS), source)
    assert source.sent < 30


def test_buckets_are_bounded_in_a_result_but_not_on_the_way_to_it(monkeypatch: pytest.MonkeyPatch) -> None:
    lines, when = [f"h {GROWING}"], Range(5 * MINUTE_MS, 40 * MINUTE_MS, 1000)
    whole = evaluated("histogram_count(rate(h[3m]))", lines, when)
    for module in (series, histogram_math):
        monkeypatch.setattr(module, "MAX_BUCKETS", 2000)
    assert evaluated("histogram_count(rate(h[3m]))", lines, when) == whole
    with pytest.raises(TooManySamplesError, match="more than 2000 buckets"):
        evaluated("rate(h[3m])", lines, when)
