"""Results match Prometheus' own test scripts, which are stored beside the project."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from numba.core.dispatcher import Dispatcher

from ingest.promql import histogram_kernels, window_kernels
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.notes import Notes
from ingest.promql.parser import parse
from ingest.promql.range_functions import OF_ONE_RANGE
from ingest.promql.series import Labels, QueryError, Scalar, Series, Vector
from tests.support.promql.histograms import Histogram, values_of
from tests.support.promql.scripts import Case, LoadedSeries, Point, cases, is_number, labelled, points

ROOT = Path(__file__).resolve().parents[3]
CORPUS = Path(os.environ.get("PHLARE_CORPUS_DIR") or ROOT.parent / "shared" / "corpus")
SCRIPTS = sorted((CORPUS.parent / "promql").glob("*.test"))
#: The tolerance that Prometheus uses in its own tests.
TOLERANCE = 1e-6

#: An annotation that we do not emit. Prometheus emits it only where it happens to check for resets while reading.
UNSAID = re.compile("conflicting counter resets")

Row = tuple[Labels, list[Point | None]]


def rows_of(result: Vector | Series | Scalar, case: Case) -> list[Row]:
    """Return a result's value at each step, or None where it has no value."""
    if isinstance(result, np.ndarray):
        return [((), result.tolist())]
    if isinstance(result, Series):
        parts = zip(result.offsets[:-1], result.offsets[1:], strict=True)
        values = [
            dict(zip(result.times_ms[a:b].tolist(), values_of(result)[a:b].tolist(), strict=True)) for a, b in parts
        ]
        found = [[one.get(time) for time in case.times] for one in values]
    else:
        masked = np.where(result.present, values_of(result), None)
        found = masked.tolist()
    return [(labels, row) for labels, row in zip(result.labels, found, strict=True) if row.count(None) < len(row)]


def expected(case: Case) -> list[Row]:
    rows = [((), line) if is_number(line) else labelled(line) for line in case.answer]
    length = len(case.times)
    return [(labels, (points(text) + [None] * length)[:length]) for labels, text in rows]


def is_equal(one: Point | None, other: Point | None) -> bool:
    if isinstance(one, Histogram) and isinstance(other, Histogram):
        return one.is_like(other, TOLERANCE)
    if not isinstance(one, float) or not isinstance(other, float):
        return one is other
    return bool(np.isclose(one, other, rtol=TOLERANCE, atol=0, equal_nan=True))


def are_equal(found: list[Row], wanted: list[Row]) -> bool:
    return [labels for labels, _ in found] == [labels for labels, _ in wanted] and all(
        all(map(is_equal, row, other, strict=False)) for (_, row), (_, other) in zip(found, wanted, strict=True)
    )


def why_noted_wrong(case: Case, notes: Notes) -> str | None:
    """Return which expectation of warnings or infos is not met. Positions in the query are not compared."""
    for kind, said in (("warn", notes.warnings), ("info", notes.infos)):
        for line in case.lines:
            wanted = re.fullmatch(rf"expect (no_)?{kind}(?: msg: (.*?)(?: \(\d+:\d+\))?| regex: .*)?", line)
            if (
                wanted
                and not UNSAID.search(line)
                and (wanted[2] not in said if wanted[2] else bool(said) == bool(wanted[1]))
            ):
                return f"{said}, not `{line}`"
    return None


def why_wrong(case: Case, loaded: LoadedSeries) -> str | None:
    """Describe how a result differs from the expected result."""
    evaluator = Evaluator(loaded, case.when)
    try:
        expression = parse(case.query)
        result = evaluator.samples(expression) if case.is_of_samples else evaluator.evaluate(expression)
    except QueryError as error:
        return None if case.fails else f"refused: {error}"
    if case.fails:
        return f"{result}, not a rejection"
    if isinstance(result, str):
        return None if result == case.text else f"{result!r}, not {case.text!r}"
    found, wanted = rows_of(result, case), expected(case)
    if not case.is_ordered:
        found, wanted = (sorted(rows, key=lambda row: row[0]) for rows in (found, wanted))
    if not are_equal(found, wanted):
        return f"{found}, not {wanted}"
    return why_noted_wrong(case, evaluator.notes)


def judged() -> Iterator[tuple[Case, str | None]]:
    """Yield the cases, each with what is wrong."""
    for path in SCRIPTS:
        for case, loaded in cases(path):
            yield case, why_wrong(case, loaded)


@pytest.mark.external
def test_results_match_prometheus() -> None:
    if not SCRIPTS:
        pytest.skip(f"no scripts of Prometheus beside {CORPUS}; set PHLARE_CORPUS_DIR")
    verdicts = list(judged())
    assert len(verdicts) > 1350
    wrong = {case.place: f"{case.query} gives {why}"[:600] for case, why in verdicts if why is not None}
    assert not wrong, "\n".join(f"{place}: {why}" for place, why in wrong.items())


def test_no_query_waits_for_the_compiler() -> None:
    """Uses several series and steps, because an array with one row or column matches any memory layout."""
    modules = (window_kernels, histogram_kernels)
    for module in modules:
        module.warm_up()
    kernels = [one for module in modules for one in vars(module).values() if isinstance(one, Dispatcher)]
    warm = {one.__name__: list(one.signatures) for one in kernels}
    loaded = LoadedSeries()
    loaded.load(60_000, ["up{pod='a'} 1+1x9", "up{pod='b'} 1+2x9"])
    loaded.load(60_000, [f"up{{pod='{pod}'}} " + "{{count:1 buckets:[1]}}+{{count:2 buckets:[1 1]}}x9" for pod in "cd"])
    expressions = [f"{name}(up[3m])" for name in OF_ONE_RANGE]
    expressions += ["histogram_quantile(0.9, sum by (pod) (up - up offset 1m))", "avg(-up{pod=~'c|d'} / 2)"]
    for query in (*expressions, "predict_linear(up[3m], 60)", "quantile_over_time(0.5, up[3m])", "topk(1, up)"):
        result = Evaluator(loaded, Range(180_000, 540_000, 60_000)).evaluate(parse(query))
        assert isinstance(result, Vector)
        assert result.present.any(), query
    assert {one.__name__: list(one.signatures) for one in kernels} == warm
