"""``</`` and ``>/`` divide a native histogram's observations at a threshold."""

import pytest

from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from tests.support.promql.scripts import LoadedSeries

HISTOGRAMS = {
    "exponential": "{{schema:0 sum:99 count:15 z_bucket:2 z_bucket_w:0.25 buckets:[2 4 4] n_buckets:[1 2]}}",
    "custom": "{{schema:-53 sum:99 count:10 custom_values:[2 4 10] buckets:[2 3 4 1]}}",
}


def evaluated(query: str) -> tuple[list[float], list[str]]:
    series = LoadedSeries()
    series.load(60_000, [*(f"{name} {text}" for name, text in HISTOGRAMS.items()), "number 1"])
    evaluator = Evaluator(series, Range(0, 0, 0))
    vector = evaluator.evaluate(parse(query))
    return vector.values[vector.present].tolist(), list(evaluator.notes.infos)


@pytest.mark.parametrize("name", HISTOGRAMS)
@pytest.mark.parametrize("threshold", [-5, -1.5, -0.1, 0, 0.1, 1, 1.7, 3, 4, 7, 10, 50])
def test_both_sides_together_have_every_observation(name: str, threshold: float) -> None:
    if name == "custom" and threshold < 0:  # nothing shows on which side the first bucket's observations are
        threshold = 0
    both, _ = evaluated(f"histogram_count({name} </ {threshold}) + histogram_count({name} >/ {threshold})")
    assert both == pytest.approx(evaluated(f"histogram_count({name})")[0])


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("histogram_count(custom </ 3)", 2 + 1.5),
        ("histogram_sum(custom </ 3)", 2 * 1 + 1.5 * 2.5),
        ("histogram_count(exponential >/ 2 ^ 1.5)", 2),
        ("histogram_sum(exponential >/ 2)", 4 * 8**0.5),
        ("histogram_sum(exponential </ 100)", 99),
        ("histogram_count(custom >/ on() number)", 9),
    ],
)
def test_a_trimmed_histogram_has_its_count_and_sum(query: str, expected: float) -> None:
    assert evaluated(query) == ([pytest.approx(expected)], [])


@pytest.mark.parametrize("query", ["number </ 1", "1 >/ custom", "custom </ on() exponential"])
def test_other_operands_give_a_note_and_no_result(query: str) -> None:
    values, [note] = evaluated(query)
    assert (values, "incompatible sample types" in note) == ([], True)
