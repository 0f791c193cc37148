"""Evaluation annotates likely mistakes, and splits long ranges into parts."""

import re
from itertools import count

import numpy as np
import pytest

from ingest.promql.evaluate import Evaluator, Range, Settings
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, Series, TooManySamplesError


class Stored:
    """Two series: a gauge and a counter."""

    def select(self, alternatives: object, start_ms: int, end_ms: int) -> Series:
        """Return the series with the requested name."""
        names = [name for name in ("heat", "sold_total") if all(one.matches(name) for one in alternatives[0])]
        labels = [(("__name__", name),) for name in names]
        times = np.tile(np.array([1000, 2000]), len(names))
        return Series(labels, 2 * np.arange(len(names) + 1), times, times / 1000.0)


@pytest.mark.parametrize(
    ("text", "infos", "warnings"),
    [
        ("rate(sold_total[1m]) + quantile(0.5, heat)", [], []),
        ("rate(heat[1m]) + increase({__name__='heat'}[1m])", ['not be a counter.*: "heat"'], []),
        ("rate(nothing[1m])", [], []),
        ("limit_ratio(1, heat) or limit_ratio(-1, heat)", [], []),
        ("limit_ratio(1.5, heat) or limit_ratio(-2, heat)", [], ["got 1.5, capping to 1$", "got -2, capping to -1$"]),
        ("quantile(2, heat)", [], ["between 0 and 1, got 2"]),
        (
            "histogram_quantile(-1, heat) or quantile_over_time(NaN, heat[1m])",
            [],
            ["got -1", '"le" is missing', "got NaN"],
        ),
    ],
)
def test_rate_of_a_non_counter_and_invalid_quantile_are_annotated(
    text: str, infos: list[str], warnings: list[str]
) -> None:
    evaluator = Evaluator(Stored(), Range(3000, 3000))
    evaluator.evaluate(parse(text))
    for said, wanted in ((evaluator.notes.infos, infos), (evaluator.notes.warnings, warnings)):
        assert len(said) == len(wanted)
        for one, pattern in zip(said, wanted, strict=True):
            assert re.search(pattern, one)


class Many:
    """One counter for each of three pods, one of which starts later. Returns at most ``most`` samples per call."""

    def __init__(self, most: int) -> None:
        self.most = most
        self.calls = 0

    def select(self, _alternatives: object, start_ms: int, end_ms: int) -> Series:
        """Return the samples of a range, one a second."""
        self.calls += 1
        found = [np.arange(max(start_ms // 1000 + 1, first), end_ms // 1000 + 1) for first in (1, 1, 300)]
        if sum(map(len, found)) > self.most:
            raise TooManySamplesError("too many")
        labels = [(("__name__", "x_total"), ("pod", str(pod))) for pod in range(3)]
        times = np.concatenate(found)
        offsets = np.cumsum([0, *map(len, found)])
        return Series(labels, offsets, 1000 * times, times.astype(float) ** 2)


@pytest.mark.parametrize("text", ["sum(rate(x_total[60s]))", "x_total", "scalar(sum(x_total))", "topk(1, x_total)"])
def test_a_range_with_too_many_samples_is_evaluated_in_parts(text: str) -> None:
    def value(source: Many) -> object:
        found = Evaluator(source, Range(100_000, 900_000, 10_000)).evaluate(parse(text))
        if isinstance(found, np.ndarray):
            return found.tolist()
        rows = np.where(found.present, found.values, -1).tolist()
        return dict(zip(found.labels, rows, strict=True))

    source = Many(1100)
    assert value(source) == value(Many(10**9))
    assert 1 < source.calls < 20


@pytest.mark.parametrize(("most", "says"), [(100, "too many"), (190, "longer than 9 seconds")])
def test_range_query_is_rejected_for_too_many_samples_in_one_step_or_on_timeout(most: int, says: str) -> None:
    ticks = count()
    evaluator = Evaluator(Many(most), Range(100_000, 900_000, 10_000), Settings(max_seconds=9), lambda: next(ticks))
    with pytest.raises(QueryError, match=says):
        evaluator.evaluate(parse("rate(x_total[60s])"))
