"""A large query works in batches, stops when it is cancelled, and reserves the memory that it uses."""

from dataclasses import dataclass
from itertools import count

import msgspec
import numpy as np
import pytest

from ingest.api.prometheus import responses
from ingest.promql import range_functions
from ingest.promql.evaluate import Evaluator, Range, Settings
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, Series
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.errors import QueryCancelledError
from tests.support.querying.recording_pool import allocated_and_reserved_bytes

MINUTE_MS = 60_000
#: One for each kernel that works in batches.
BATCHED = (
    "avg_over_time(x[9m])",
    "rate(x[9m])",
    "deriv(x[9m])",
    "predict_linear(x[9m], 60)",
    "quantile_over_time(0.3, x[9m])",
    "double_exponential_smoothing(x[9m], 0.5, 0.2)",
    # One series, with parameters that differ between steps.
    "avg_over_time(sum(x)[9m:10s])",
    "rate(sum(x)[9m:10s])",
    "predict_linear(sum(x)[9m:10s], time())",
    "quantile_over_time(time() / 1800, sum(x)[9m:10s])",
    "double_exponential_smoothing(sum(x)[9m:10s], time() / 1800, 1 - time() / 1800)",
)


@dataclass
class Source:
    """Series with a random value in ``share`` of their minutes."""

    series: int
    minutes: int
    share: float

    def select(self, *_selection: object) -> Series:
        drawn = np.random.default_rng(1)
        has_sample = drawn.random((self.series, self.minutes)) < self.share
        times_ms = MINUTE_MS * np.nonzero(has_sample)[1].astype(np.int64)
        labels = [(("__name__", "x"), ("pod", str(number))) for number in range(self.series)]
        return Series(labels, np.cumsum([0, *has_sample.sum(axis=1)]), times_ms, drawn.random(len(times_ms)))

    @property
    def every_minute(self) -> Range:
        return Range(0, self.minutes * MINUTE_MS, MINUTE_MS)

    def response(self, text: str) -> bytes:
        value = Evaluator(self, self.every_minute).evaluate(parse(text))
        return msgspec.json.encode(responses.over_time(value, self.every_minute))


UNEVEN = Source(series=40, minutes=30, share=0.3)


def use_small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(range_functions, "_SAMPLES_PER_BATCH", 250)
    monkeypatch.setattr(responses, "_POINTS_PER_BATCH", 100)


@pytest.mark.parametrize("text", BATCHED)
def test_batches_do_not_change_the_response(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    at_once = UNEVEN.response(text)
    use_small_batches(monkeypatch)
    assert UNEVEN.response(text) == at_once


@pytest.mark.parametrize("text", BATCHED)
def test_a_cancelled_query_ends_within_its_kernel(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    evaluator, checks = Evaluator(UNEVEN, UNEVEN.every_minute), count()
    with reading_while(lambda: next(checks) >= 0):
        evaluator.evaluate(parse(text))
    checks_outside_kernel, checks = next(checks), count()

    use_small_batches(monkeypatch)
    with pytest.raises(QueryCancelledError), reading_while(lambda: next(checks) < checks_outside_kernel):
        evaluator.evaluate(parse(text))


def test_the_timeout_ends_a_query_within_its_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_batches(monkeypatch)
    evaluator = Evaluator(UNEVEN, UNEVEN.every_minute, Settings(max_seconds=20), count().__next__)
    with pytest.raises(QueryError, match="longer than 20 seconds"):
        evaluator.evaluate(parse("avg_over_time(vector(1)[9m:1s])"))


def test_batches_do_not_change_raw_samples(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_batches(monkeypatch)
    samples = UNEVEN.select()
    result = msgspec.json.decode(msgspec.json.encode(responses.instant(samples, 0)))["result"]
    points = [(round(1000 * time), float(value)) for one in result for time, value in one["values"]]
    rows = sorted(range(UNEVEN.series), key=str)
    indexes = [index for row in rows for index in range(samples.offsets[row], samples.offsets[row + 1])]
    assert points == [(samples.times_ms[index], samples.values[index]) for index in indexes]
    assert [len(one["values"]) for one in result] == np.diff(samples.offsets)[rows].tolist()


def test_the_limit_of_a_result_counts_its_digits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(responses, "_MAX_POINTS_BYTES", 50_000)
    assert UNEVEN.response("x")
    with pytest.raises(QueryError, match="result is larger"):
        UNEVEN.response("x * 1e300")
    with pytest.raises(QueryError, match="result is larger"):
        responses.instant(Evaluator(UNEVEN, UNEVEN.every_minute).samples(parse("(x * 1e300)[1h:]")), 0)


def test_a_cancelled_query_does_not_format_its_result() -> None:
    value = Evaluator(UNEVEN, UNEVEN.every_minute).evaluate(parse("x"))
    with pytest.raises(QueryCancelledError), reading_while(lambda: False):
        responses.over_time(value, UNEVEN.every_minute)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('count_values("value", x)', "too many values"),
        ("x" + " + (x" * 9 + ")" * 9, "operands of the query"),
        ("x or " + " or ".join(f'label_replace(x, "copy", "{n}", "", "")' for n in range(3)), "too many values"),
        # At each step only one series is on either side, but over the range each could match each.
        ("topk(1, x) * on () group_left topk(1, x)", "too many values"),
        ("label_join(" * 9 + "x" + ', "pod", "", "pod", "pod", "pod", "pod")' * 9, "more than 65536 characters"),
    ],
)
def test_a_result_that_outgrows_its_input_is_rejected(text: str, message: str) -> None:
    evaluator = Evaluator(UNEVEN, UNEVEN.every_minute, Settings(max_values=2 * 40 * 31))
    with pytest.raises(QueryError, match=message):
        evaluator.evaluate(parse(text))


def test_operands_that_are_done_with_do_not_count_towards_the_limit() -> None:
    Evaluator(UNEVEN, UNEVEN.every_minute, Settings(max_values=40 * 31)).evaluate(parse("x" + " + x" * 20))


@pytest.mark.slow
@pytest.mark.parametrize("text", ["x / 3", "sum(rate(x[9m]))"])
def test_a_large_query_reserves_about_the_memory_that_it_allocates(text: str) -> None:
    source = Source(series=400, minutes=1_000, share=0.3)
    UNEVEN.response(text)  # loads the kernels
    allocated_bytes, reserved_bytes = allocated_and_reserved_bytes(lambda: source.response(text))
    assert allocated_bytes < reserved_bytes < 2 * allocated_bytes
