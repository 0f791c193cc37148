"""Evaluates an expression at all steps of a query at once."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any, Final

import numpy as np

from ingest.metrics.histograms import HINT, NO_HINT, RESET, Histograms
from ingest.promql import (
    binary,
    classic_histograms,
    histogram_functions,
    histogram_math,
    histogram_ranges,
    label_functions,
    nodes,
    range_functions,
    value_functions,
)
from ingest.promql.aggregate import FOLDED, aggregate, aggregate_pages, count_values, grouping, number_text
from ingest.promql.durations import Duration, resolved_ms
from ingest.promql.extended_windows import FUNCTIONS, SMOOTHED, ExtendedWindows, look_ahead_ms
from ingest.promql.formatting import format_expression
from ingest.promql.nodes import Expression
from ingest.promql.notes import Notes
from ingest.promql.pages import pages_of, summed
from ingest.promql.range_functions import Windows, windows_of
from ingest.promql.series import (
    I64,
    STALE,
    IndexedHistograms,
    Labels,
    QueryError,
    Scalar,
    Series,
    SeriesSource,
    TooManySamplesError,
    Vector,
    check_buckets,
    empty_vector,
    stacked,
    with_label,
)
from ingest.promql.signatures import AGGREGATIONS
from ingest.promql.syntax import bare, conditions, fixed_labels, metric_name
from ingest.scheduling.account import reserve_memory
from ingest.scheduling.cancellation import check_wanted, reading_while
from ingest.scheduling.errors import QueryCancelledError
from phlareweb.common.time_units import MS_PER_SECOND

Value = Vector | Scalar | str


def _steps(start_ms: int, end_ms: int, step_ms: int) -> I64:
    count = max(0, (end_ms - start_ms) // step_ms + 1)
    return start_ms + step_ms * np.arange(count, dtype=np.int64)


@dataclass(frozen=True, slots=True)
class Range:
    """The evaluation timestamps of a query in Unix milliseconds: evenly spaced steps from the start to the end."""

    start_ms: int
    end_ms: int
    step_ms: int = 0  #: 0 for an instant query

    @property
    def steps(self) -> I64:
        """The evaluation timestamps, as an array."""
        return _steps(self.start_ms, self.end_ms, self.step_ms or 1 + self.end_ms - self.start_ms)


@dataclass(frozen=True, slots=True)
class Settings:
    """Server-side defaults and limits for queries."""

    lookback_ms: int = 300_000  #: how far back an instant selector looks for a sample
    subquery_step_ms: int = 60_000  #: default step of subqueries
    max_values: int = 20_000_000  #: limit for series times steps in one vector
    max_seconds: float = 120.0  #: timeout of a query; Prometheus' default
    #: Takes the start and the end of a window in Unix milliseconds, and raises an error if the window is too long.
    check_window: Callable[[int, int], object] = lambda _start_ms, _end_ms: None


DEFAULTS: Final = Settings()
#: A range with too many samples is retried in parts. The first part is this fraction (1/n) of the steps.
_FIRST_PARTS: Final = 8
#: Peak memory per series and step of a vector: its value and its window, and the temporary copies of an operation.
_BYTES_PER_VALUE: Final = 48
#: Memory per series and step of a finished operand: its value, and whether it is present.
_BYTES_PER_HELD_VALUE: Final = 9
#: The finished operands of a query may have this many times the values of one vector.
_MAX_HELD_VECTORS: Final = 3
#: Name suffixes of counters. The rate of any other metric may be meaningless.
_OF_COUNTERS: Final = ("_total", "_sum", "_count", "_bucket")


class Evaluator:
    """Evaluates expressions over one range."""

    def __init__(
        self,
        source: SeriesSource,
        when: Range,
        settings: Settings = DEFAULTS,
        seconds: Callable[[], float] = time.monotonic,
    ) -> None:
        self._source = source
        self.when = when
        self._settings = settings
        self._seconds = seconds
        self._until = seconds() + settings.max_seconds
        #: The values of the operands that wait while the current subexpression is evaluated.
        self._held_values = 0
        self.notes = Notes()

    def evaluate(self, expression: Expression, known: Vector | None = None) -> Value:
        """Evaluate the expression at every step.

        ``known`` contains cached results for the first steps, and must leave at least one step to evaluate. Raises
        QueryError, or any error of the source.
        """
        if known is None:
            return self._of_steps(expression, self.when.steps)
        steps = self.when.steps[known.values.shape[1] :]
        return self._joined([known, self._of_steps(expression, steps)])

    def _of_steps(self, expression: Expression, steps: I64) -> Value:
        try:
            return self._whole(expression, steps)
        except TooManySamplesError:
            if len(steps) == 1:
                raise
        return self._joined(list(self._in_parts(expression, steps)))

    def _in_parts(self, expression: Expression, steps: I64) -> Iterator[Value]:
        """Evaluate the query in batches of consecutive steps. The batch size adapts to the source's sample limit."""
        at, size, may_grow = 0, max(1, len(steps) // _FIRST_PARTS), True
        while at < len(steps):
            try:
                value = self._whole(expression, steps[at : at + size])
            except TooManySamplesError:
                if size == 1:
                    raise
                size, may_grow = size // 2, False
                continue
            yield value
            at += size
            size *= 2 if may_grow else 1

    def _whole(self, expression: Expression, steps: I64) -> Value:
        try:
            with reading_while(lambda: self._seconds() <= self._until):
                return self._at(expression, steps)
        except QueryCancelledError:
            self._check_time()  # a timeout has its own message
            raise
        finally:
            self._held_values = 0

    def _check_time(self) -> None:
        check_wanted()
        if self._seconds() > self._until:
            limit = self._settings.max_seconds
            raise QueryError(f"the query took longer than {limit:g} seconds; choose fewer series or a shorter range")

    def _joined(self, parts: Sequence[Value]) -> Value:
        """Concatenate the results of consecutive batches of steps."""
        if isinstance(parts[0], str):
            return parts[0]
        if isinstance(parts[0], np.ndarray):
            return np.concatenate([part for part in parts if isinstance(part, np.ndarray)])
        vectors = [part for part in parts if isinstance(part, Vector)]
        rows: dict[Labels, int] = {}
        places = [[rows.setdefault(labels, len(rows)) for labels in vector.labels] for vector in vectors]
        ends = np.cumsum([0, *(vector.values.shape[1] for vector in vectors)]).tolist()
        self._check_size(len(rows), ends[-1])
        values, present = np.zeros((len(rows), ends[-1])), np.zeros((len(rows), ends[-1]), np.bool_)
        for vector, place, (first, last) in zip(vectors, places, pairwise(ends), strict=True):
            values[place, first:last], present[place, first:last] = vector.values, vector.present
        if not any(vector.histograms for vector in vectors):
            return Vector(list(rows), values, present)
        tables = [vector.table_of(vector.present) for vector in vectors]
        check_buckets(sum(len(table.keys) for table in tables))
        numbers, before = np.full(values.shape, -1), 0
        for vector, table, place, (first, last) in zip(vectors, tables, places, pairwise(ends), strict=True):
            own = IndexedHistograms.of(vector.is_histogram, table)
            numbers[place, first:last], before = np.where(own.flags, own.rows + before, -1), before + len(table)
        return Vector(list(rows), values, present, IndexedHistograms(numbers, Histograms.joined(tables)))

    def samples(self, expression: Expression) -> Series:
        """Return the raw samples of a range vector, such as ``x[5m]`` or ``x[5m:30s]``, at the query's last step."""
        if isinstance(node := bare(expression), nodes.MatrixSelector) and node.selector.boundaries:
            [extended] = self._extended(
                node.selector, self._length_ms(node.range_ms), self.when.steps[-1:], at_once=True
            )
            return extended.samples()
        [windows] = self._windows(expression, self.when.steps[-1:], at_once=True)
        low, high = windows.low[:, 0], windows.high[:, 0]
        chosen = [np.arange(start, stop) for start, stop in zip(low, high, strict=True)]
        places = np.concatenate(chosen) if chosen else np.zeros(0, np.int64)
        offsets = np.concatenate(([0], np.cumsum(high - low)))
        histograms = windows.histograms and windows.histograms[places].in_order()
        return Series(windows.labels, offsets, windows.times_ms[places], windows.values[places], histograms)

    # ------------------------------------------------------------------------------------------------ expressions

    def _at(self, node: Expression, steps: I64) -> Value:
        check_wanted()
        held_values = self._held_values
        value: Value
        match node:
            case nodes.NumberLiteral():
                value = np.full(len(steps), node.value)
            case nodes.StringLiteral():
                value = node.value
            case nodes.Parentheses():
                value = self._at(node.operand, steps)
            case nodes.VectorSelector():
                value = self._stacked(self._latest(node, steps))
            case nodes.Negation():
                value = self._at(node.operand, steps)
                assert not isinstance(value, str)
                value = _negated(value)
            case nodes.BinaryOperation():
                value = self._binary(node, steps)
            case nodes.Aggregation():
                value = self._aggregation(node, steps)
            case nodes.Call():
                value = self._call(node.name, node.arguments, steps)
            case _:
                raise QueryError(f"{format_expression(node)} is a range vector: wrap it in a function such as rate()")
        # The node's operands are released now, and its result is held until its parent is done.
        self._held_values = held_values + (value.values.size if isinstance(value, Vector) else len(value))
        if self._held_values > (limit := _MAX_HELD_VECTORS * self._settings.max_values):
            raise QueryError(
                f"the operands of the query have more than {limit} values together; choose fewer series or a "
                "longer step"
            )
        return value

    def _vector(self, node: Expression, steps: I64) -> Vector:
        value = self._at(node, steps)
        if isinstance(value, Vector):
            return value
        raise QueryError(f"expected an instant vector, got {format_expression(node)}")

    def _scalar(self, node: Expression, steps: I64) -> Scalar:
        value = self._at(node, steps)
        if isinstance(value, np.ndarray):
            return value
        raise QueryError(f"expected a number, got {format_expression(node)}")

    def _text(self, node: Expression, steps: I64) -> str:
        value = self._at(node, steps)
        if isinstance(value, str):
            return value
        raise QueryError(f"expected a string, got {format_expression(node)}")

    def _binary(self, node: nodes.BinaryOperation, steps: I64) -> Value:
        operator = node.operator
        left, right = self._at(node.left, steps), self._at(node.right, steps)
        assert not isinstance(left, str)
        assert not isinstance(right, str)
        as_number = node.returns_bool
        if isinstance(left, Vector) and isinstance(right, Vector):
            pairs = node.matching
            if operator == "or":
                self._check_size(len(left.labels) + len(right.labels), len(steps))
            if operator in binary.SETS:
                return binary.of_sets(operator, left, right, pairs)
            return binary.between_vectors(
                operator, left, right, pairs, self.notes, self._check_size, as_number=as_number
            )
        if isinstance(left, Vector):
            assert not isinstance(right, Vector)
            return binary.with_number(operator, left, right, self.notes, is_left=False, as_number=as_number)
        if isinstance(right, Vector):
            return binary.with_number(operator, right, left, self.notes, is_left=True, as_number=as_number)
        return binary.between_numbers(operator, left, right)

    def _aggregation(self, node: nodes.Aggregation, steps: I64) -> Vector:
        parameter = None if node.parameter is None else self._at(node.parameter, steps)
        assert not isinstance(parameter, Vector)
        if node.operator == "quantile" and isinstance(parameter, np.ndarray):
            self._check_quantile(parameter)
        if node.operator == "limit_ratio" and isinstance(parameter, np.ndarray):
            self._check_ratio(parameter)
        names, are_dropped = node.labels, node.is_without
        group_of = grouping(names, are_dropped=are_dropped)
        if isinstance(parameter, str):
            return count_values(parameter, self._vector(node.operand, steps), group_of, self._check_size)
        if node.operator == "sum" and isinstance(selector := bare(node.operand), nodes.VectorSelector):
            source = summed(self._source, conditions(selector), lambda name: (name in names) != are_dropped)
            return aggregate_pages(
                "sum", self._latest(selector, steps, source=source), group_of, self.notes, self._stacked
            )
        if node.operator in FOLDED:
            return aggregate_pages(node.operator, self._parts(node.operand, steps), group_of, self.notes, self._stacked)
        return aggregate(node.operator, parameter, self._vector(node.operand, steps), group_of, self.notes)

    def _parts(self, node: Expression, steps: I64) -> Iterable[Vector]:
        """Evaluate a vector expression, as one or more pages of series. Pages are computed lazily where possible."""
        node = bare(node)
        if isinstance(node, nodes.VectorSelector):
            return self._latest(node, steps)
        if isinstance(node, nodes.Call) and node.name in range_functions.OF_ONE_RANGE:
            name = node.name
            return (_drop_metric_names(name, windows) for windows in self._of_range(name, node.arguments[0], steps))
        return [self._vector(node, steps)]

    def _stacked(self, parts: Iterable[Vector]) -> Vector:
        """Concatenate the series of one or more pages, enforcing the size limits."""
        found, series, buckets = [], 0, 0
        for part in parts:
            found.append(part)
            series += len(part.labels)
            buckets += len(part.histograms.table.keys) if part.histograms else 0
            self._check_size(series, part.values.shape[1])
            if len(found) > 1:
                check_buckets(buckets)
        return found[0] if len(found) == 1 else stacked(found)

    # -------------------------------------------------------------------------------------------------- selectors

    def _latest(
        self, node: nodes.VectorSelector, steps: I64, *, are_times: bool = False, source: SeriesSource | None = None
    ) -> Iterator[Vector]:
        """Evaluate an instant selector page by page. At each step, a series has the value of its latest sample.

        If ``are_times`` is true, the values are the samples' timestamps in seconds. ``source`` replaces the query's.
        """
        if node.boundaries == SMOOTHED and not are_times:
            yield from (windows.at_ends() for windows in self._extended(node, 0, steps))
            return
        ends = self._shifted_times(node, steps)
        self._check_window(ends, 0)
        lookback_ms = self._settings.lookback_ms
        for series in self._pages(source or self._source, node, ends, lookback_ms):
            windows = windows_of(series, ends, lookback_ms, steps)
            values, present = np.zeros(windows.low.shape), windows.filled
            last = windows.high[present] - 1
            values[present] = series.values[last]
            is_there = present & (values.view(np.uint64) != STALE)
            if are_times:
                values[present] = series.times_ms[last] / MS_PER_SECOND
                yield Vector(series.labels, values, is_there)
                continue
            histograms = series.histograms and _without_resets(series.histograms.at(windows.high - 1, is_there))
            yield Vector(series.labels, values, is_there, histograms)

    def _windows(self, node: Expression, steps: I64, *, at_once: bool = False) -> Iterator[Windows]:
        """Yield a range vector's windows at each step, page by page."""
        node = bare(node)
        if isinstance(node, nodes.Subquery):
            yield self._subquery(node, steps)
            return
        if not isinstance(node, nodes.MatrixSelector):
            raise QueryError(f"expected a range such as x[5m], got {format_expression(node)}")
        selector, length_ms = node.selector, self._length_ms(node.range_ms)
        if modifier := selector.boundaries:
            raise QueryError(f"the modifier {modifier} can only be used with {', '.join(FUNCTIONS[modifier])}")
        ends = self._shifted_times(selector, steps)
        self._check_window(ends, length_ms)
        for series in self._pages(self._source, selector, ends, length_ms, at_once=at_once):
            yield windows_of(series.without_stale(), ends, length_ms, steps)

    def _extended(
        self, node: nodes.VectorSelector, length_ms: int, steps: I64, *, at_once: bool = False
    ) -> Iterator[ExtendedWindows]:
        """Yield the windows of an anchored or smoothed selector, page by page."""
        ends, lookback_ms = self._shifted_times(node, steps), self._settings.lookback_ms
        self._check_window(ends, length_ms)
        ahead_ms = look_ahead_ms(node.boundaries, lookback_ms)
        read_ms = lookback_ms + length_ms + ahead_ms
        for series in self._pages(self._source, node, ends + ahead_ms, read_ms, at_once=at_once):
            yield ExtendedWindows(series.without_stale(), node.boundaries, ends, length_ms, lookback_ms)

    def _of_floats(self, node: Expression, steps: I64, function: Callable[[Windows], Vector]) -> Vector:
        """Evaluate a range function that supports only floats. Histograms are ignored."""
        floats = (histogram_ranges.floats_of(windows, self.notes) for windows in self._windows(node, steps))
        return self._stacked(map(function, floats)).unnamed()

    def _pages(
        self, source: SeriesSource, node: nodes.VectorSelector, ends: I64, length_ms: int, *, at_once: bool = False
    ) -> Iterator[Series]:
        """Yield a selector's series, with the samples that its windows need, in one or more pages."""
        selection = conditions(node), int(ends[0]) - length_ms, int(ends[-1])
        step_ms = int(ends[1] - ends[0]) if len(ends) > 1 else 0
        pages = [source.select(*selection)] if at_once else pages_of(source, *selection, step_ms, length_ms)
        for series in pages:
            check_wanted()
            self._check_size(len(series.labels), len(ends))
            yield series

    def _check_size(self, series: int, steps: int) -> None:
        if series * steps > self._settings.max_values:
            message = (
                f"the query has too many values ({series} series at {steps} steps); choose fewer series or a "
                "longer step"
            )
            raise QueryError(message)
        reserve_memory(series * steps * _BYTES_PER_VALUE + self._held_values * _BYTES_PER_HELD_VALUE)

    def _check_window(self, ends: I64, length_ms: int) -> None:
        """Check how far a selector reads beyond the length of the query's range, through its window and subqueries."""
        subqueries_ms = max(0, int(ends[-1] - ends[0]) - (self.when.end_ms - self.when.start_ms))
        if window_ms := subqueries_ms + length_ms:
            self._settings.check_window(int(ends[-1]) - window_ms, int(ends[-1]))

    def _subquery(self, node: nodes.Subquery, steps: I64) -> Windows:
        ends = self._shifted_times(node, steps)
        length_ms = self._length_ms(node.range_ms)
        step_ms = self._length_ms(node.step_ms or self._settings.subquery_step_ms)
        first = (int(ends[0]) - length_ms) // step_ms + 1  # subquery steps are aligned to multiples of the step
        self._check_size(1, (int(ends[-1]) - first * step_ms) // step_ms)
        inner = _steps(first * step_ms, int(ends[-1]), step_ms)
        if not len(inner):
            return windows_of(Series([], np.zeros(1, np.int64), inner, np.zeros(0)), ends, length_ms, steps)
        value = self._at(node.operand, inner)
        assert not isinstance(value, str)
        vector = value if isinstance(value, Vector) else _as_vector(value)
        offsets = np.concatenate(([0], np.cumsum(vector.present.sum(axis=1))))
        times = np.broadcast_to(inner, vector.present.shape)[vector.present]
        histograms = vector.histograms_at(vector.present)
        series = Series(vector.labels, offsets, times, vector.values[vector.present], histograms)
        return windows_of(series, ends, length_ms, steps)

    def _shifted_times(self, node: nodes.VectorSelector | nodes.Subquery, steps: I64) -> I64:
        """Return the evaluation timestamps after applying the node's ``@`` and ``offset``."""
        if node.at is not None:
            at_ms = self.when.start_ms if node.at == "start" else self.when.end_ms if node.at == "end" else node.at
            steps = np.full(len(steps), at_ms, np.int64)
        return steps - self._duration_ms(node.offset_ms)

    def _duration_ms(self, duration: Duration) -> int:
        try:
            return resolved_ms(duration, self.when.step_ms, self.when.end_ms - self.when.start_ms)
        except ValueError as error:
            raise QueryError(str(error)) from None

    def _length_ms(self, duration: Duration) -> int:
        if (length_ms := self._duration_ms(duration)) <= 0:
            raise QueryError("the duration must be greater than 0")
        return length_ms

    # -------------------------------------------------------------------------------------------------- functions

    def _call(self, name: str, arguments: Sequence[Expression], steps: I64) -> Value:
        if name in range_functions.OF_ONE_RANGE:
            return _drop_metric_names(name, self._stacked(self._of_range(name, arguments[0], steps)))
        if name in value_functions.OF_VALUES:
            return self._of_values(name, arguments, steps)
        if name in value_functions.OF_TIMES:
            vector = self._vector(arguments[0], steps).floats() if arguments else _as_vector(steps / MS_PER_SECOND)
            return Vector(vector.labels, value_functions.of_time(name, vector.values), vector.present).unnamed()
        if name in histogram_functions.OF_HISTOGRAMS:
            return histogram_functions.of_histograms(name, self._vector(arguments[0], steps))
        known: Callable[[Sequence[Expression], I64], Value] | None = getattr(self, f"_call_{name}", None)
        if known is None:
            raise QueryError(f"the function {name} is not supported")
        with np.errstate(all="ignore"):
            return known(arguments, steps)

    def _of_range(self, name: str, node: Expression, steps: I64) -> Iterator[Vector]:
        """Evaluate a single-argument range function page by page. The results still have their metric names."""
        if isinstance(node := bare(node), nodes.MatrixSelector) and name in FUNCTIONS.get(node.selector.boundaries, ()):
            for extended in self._extended(node.selector, self._length_ms(node.range_ms), steps):
                with np.errstate(all="ignore"):
                    found = extended.of_function(name)
                yield found
            return
        for windows in self._windows(node, steps):
            if name in ("rate", "increase") and windows.labels and windows.histograms is None:
                self._check_counter(node)
            with np.errstate(all="ignore"):
                found = histogram_ranges.of_range(name, windows, self.notes)
            yield found

    def _check_counter(self, node: Expression) -> None:
        if isinstance(node, nodes.MatrixSelector):
            name = metric_name(node.selector)
            if name and not name.endswith(_OF_COUNTERS):
                ends = "/".join(_OF_COUNTERS)
                self.notes.inform(f'metric might not be a counter, name does not end in {ends}: "{name}"')

    def _quantile(self, node: Expression, steps: I64) -> Scalar:
        part = self._scalar(node, steps)
        self._check_quantile(part)
        return part

    def _check_quantile(self, part: Scalar) -> None:
        for value in (*part[np.isnan(part)][:1], *_extremes_outside(part, 0, 1)):
            self.notes.warn(f"quantile value should be between 0 and 1, got {number_text(value)}")

    def _check_ratio(self, ratio: Scalar) -> None:
        for value in _extremes_outside(ratio, -1, 1):
            used = number_text(np.sign(value))
            self.notes.warn(f"ratio value should be between -1 and 1, got {number_text(value)}, capping to {used}")

    def _of_values(self, name: str, arguments: Sequence[Expression], steps: I64) -> Vector:
        vector = self._vector(arguments[0], steps).floats()
        numbers = [self._scalar(argument, steps) for argument in arguments[1:]]
        present = vector.present
        if name == "round" and not numbers:
            numbers = [np.ones(len(steps))]
        if name == "clamp":
            present = present & ~(numbers[0] > numbers[1])
        with np.errstate(all="ignore"):
            values = value_functions.OF_VALUES[name](vector.values, *numbers)
        return Vector(vector.labels, values, present).unnamed()

    def _call_time(self, _: Sequence[Expression], steps: I64) -> Value:
        return steps / MS_PER_SECOND

    def _call_pi(self, _: Sequence[Expression], steps: I64) -> Value:
        return np.full(len(steps), np.pi)

    def _call_start(self, _: Sequence[Expression], steps: I64) -> Value:
        return np.full(len(steps), self.when.start_ms / MS_PER_SECOND)

    def _call_end(self, _: Sequence[Expression], steps: I64) -> Value:
        return np.full(len(steps), self.when.end_ms / MS_PER_SECOND)

    def _call_step(self, _: Sequence[Expression], steps: I64) -> Value:
        return np.full(len(steps), self.when.step_ms / MS_PER_SECOND)

    def _call_range(self, _: Sequence[Expression], steps: I64) -> Value:
        return np.full(len(steps), (self.when.end_ms - self.when.start_ms) / MS_PER_SECOND)

    def _call_min_of(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return value_functions.lesser(self._scalar(arguments[0], steps), self._scalar(arguments[1], steps))

    def _call_max_of(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return value_functions.greater(self._scalar(arguments[0], steps), self._scalar(arguments[1], steps))

    def _call_vector(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return _as_vector(self._scalar(arguments[0], steps))

    def _call_scalar(self, arguments: Sequence[Expression], steps: I64) -> Value:
        vector = self._vector(arguments[0], steps).floats()
        if not len(vector.labels):
            return np.full(len(steps), np.nan)
        found = vector.values[vector.present.argmax(axis=0), np.arange(len(steps))]
        return np.where(vector.present.sum(axis=0) == 1, found, np.nan)

    def _call_timestamp(self, arguments: Sequence[Expression], steps: I64) -> Value:
        node = arguments[0]
        node = bare(node)
        if isinstance(node, nodes.VectorSelector):
            return self._stacked(self._latest(node, steps, are_times=True)).unnamed()
        vector = self._vector(node, steps)
        times = np.broadcast_to(steps / MS_PER_SECOND, vector.present.shape)
        return Vector(vector.labels, times, vector.present).unnamed()

    def _call_absent(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return _absence(fixed_labels(arguments[0]), self._vector(arguments[0], steps).present.any(axis=0))

    def _call_absent_over_time(self, arguments: Sequence[Expression], steps: I64) -> Value:
        filled = [windows.filled.any(axis=0) for windows in self._windows(arguments[0], steps)]
        return _absence(fixed_labels(arguments[0]), np.logical_or.reduce(filled))

    def _call_quantile_over_time(self, arguments: Sequence[Expression], steps: I64) -> Value:
        part = self._quantile(arguments[0], steps)
        return self._of_floats(arguments[1], steps, lambda windows: range_functions.quantile_over_time(part, windows))

    def _call_predict_linear(self, arguments: Sequence[Expression], steps: I64) -> Value:
        seconds = self._scalar(arguments[1], steps)
        return self._of_floats(arguments[0], steps, lambda windows: range_functions.predict_linear(windows, seconds))

    def _call_double_exponential_smoothing(self, arguments: Sequence[Expression], steps: I64) -> Value:
        factors = [self._scalar(argument, steps) for argument in arguments[1:]]
        return self._of_floats(
            arguments[0], steps, lambda windows: range_functions.double_exponential_smoothing(windows, *factors)
        )

    _call_holt_winters = _call_double_exponential_smoothing

    def _call_label_replace(self, arguments: Sequence[Expression], steps: I64) -> Value:
        target, replacement, source, regex = (self._text(argument, steps) for argument in arguments[1:])
        vector = self._vector(arguments[0], steps)
        return label_functions.label_replace(vector, target, replacement, source, regex)

    def _call_label_join(self, arguments: Sequence[Expression], steps: I64) -> Value:
        target, separator, *sources = (self._text(argument, steps) for argument in arguments[1:])
        return label_functions.label_join(self._vector(arguments[0], steps), target, separator, sources)

    def _call_sort(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return self._sorted(self._vector(arguments[0], steps).floats(), 1)

    def _call_sort_desc(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return self._sorted(self._vector(arguments[0], steps).floats(), -1)

    def _sorted(self, vector: Vector, sign: int) -> Vector:
        """Sort an instant query's result by value. Range query results are always ordered by labels."""
        return vector.selected(np.argsort(sign * vector.values[:, 0], kind="stable")) if self._can_sort() else vector

    def _call_sort_by_label(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return self._sorted_by_label(arguments, steps, descending=False)

    def _call_sort_by_label_desc(self, arguments: Sequence[Expression], steps: I64) -> Value:
        return self._sorted_by_label(arguments, steps, descending=True)

    def _sorted_by_label(self, arguments: Sequence[Expression], steps: I64, *, descending: bool) -> Value:
        vector = self._vector(arguments[0], steps)
        names = [self._text(argument, steps) for argument in arguments[1:]]
        return label_functions.sorted_by_label(vector, names, descending=descending) if self._can_sort() else vector

    def _can_sort(self) -> bool:
        """Return whether the query is an instant query, and warn if it is not."""
        if self.when.step_ms:
            self.notes.warn("sort is ineffective for range queries since results are always ordered by labels")
        return self.when.step_ms == 0

    def _call_histogram_quantile(self, arguments: Sequence[Expression], steps: I64) -> Value:
        part = self._quantile(arguments[0], steps)
        return histogram_functions.histogram_quantile(part, self._vector(arguments[1], steps), self.notes)

    def _call_histogram_quantiles(self, arguments: Sequence[Expression], steps: I64) -> Value:
        vector, name = self._vector(arguments[0], steps), self._text(arguments[1], steps)
        if classic_histograms.has_label(vector, name):
            raise QueryError(f"the label {name} of histogram_quantiles() exists already")
        found = empty_vector(len(steps))
        for argument in arguments[2:]:
            part = self._quantile(argument, steps)
            quantile = histogram_functions.histogram_quantile(part, vector, self.notes)
            text = _float_text(float(part[0]))
            labels = [with_label(labels, name, text) for labels in quantile.labels]
            found = stacked([found, Vector(labels, quantile.values, quantile.present)])
        return found

    def _call_histogram_fraction(self, arguments: Sequence[Expression], steps: I64) -> Value:
        low, high = (self._scalar(argument, steps) for argument in arguments[:2])
        return histogram_functions.histogram_fraction(low, high, self._vector(arguments[2], steps), self.notes)


def function_names() -> list[str]:
    """Return the sorted names of the supported functions and aggregation operators."""
    methods = (name.removeprefix("_call_") for name in vars(Evaluator) if name.startswith("_call_"))
    tables = (
        range_functions.OF_ONE_RANGE,
        value_functions.OF_VALUES,
        value_functions.OF_TIMES,
        histogram_functions.OF_HISTOGRAMS,
    )
    return sorted(set(AGGREGATIONS).union(methods, *tables))


def _extremes_outside(values: Scalar, low: float, high: float) -> list[float]:
    """Return the most extreme of the ``values`` that are outside the range from ``low`` to ``high``.

    The list contains the maximum if it is above ``high``, and the minimum if it is below ``low``.
    """
    above, below = values[values > high], values[values < low]
    return [*np.sort(above)[-1:].tolist(), *np.sort(below)[:1].tolist()]


def _float_text(value: float) -> str:
    """Format a number for a label value. Whole numbers get a trailing ``.0``."""
    return repr(value) if np.isfinite(value) else number_text(value)


def _negated(value: Vector | Scalar) -> Vector | Scalar:
    if not isinstance(value, Vector):
        return -value
    if placed := value.histograms:
        placed = IndexedHistograms(
            placed.rows, histogram_math.multiplied(placed.table, np.full(len(placed.table), -1.0))
        )
    return Vector(value.labels, -value.values, value.present, placed).unnamed()


def _drop_metric_names(function: str, found: Vector) -> Vector:
    """Drop the metric names from a range function's result, unless the function preserves them."""
    if function not in range_functions.NAME_PRESERVING:
        return found.unnamed()
    return replace(found, histograms=found.histograms and _without_resets(found.histograms))


def _without_resets(placed: IndexedHistograms) -> IndexedHistograms:
    """Clear the counter reset hints of histograms.

    An instant selector can return the same sample at many steps. If the hint were not cleared, it would wrongly signal
    a reset at each of those steps.
    """
    hints = placed.table.heads[:, HINT]
    return IndexedHistograms(placed.rows, placed.table.with_hints(np.where(hints == RESET, NO_HINT, hints)))


def _as_vector(number: Scalar) -> Vector:
    """Convert a scalar to a vector with one unlabelled series."""
    return Vector([()], number[None, :], np.ones((1, len(number)), np.bool_))


def _absence(labels: Labels, is_there: Any) -> Vector:
    """Return a series with the value 1 at the steps where ``is_there`` is false."""
    return Vector([labels], np.ones((1, len(is_there))), ~is_there[None, :])
