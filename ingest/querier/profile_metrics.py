"""Exposes profiles as PromQL time series, such as the cores of a service or the hourly cost of a function.

``profile_value`` is the per-second total of a profile type, such as cores. It has all labels of the profile series.
``profile_function_self`` and ``profile_function_total`` are the per-second values of one function, and have only the
labels that roll-ups store. ``profile_function_share`` is the function's share of the total. For gauges, such as memory
in use, the value is the amount rather than a rate.

A profile is spread over its duration instead of being counted at its timestamp. A series gets a staleness marker at the
first step without a value. Without the marker, PromQL would repeat the last value for five minutes, and a sum would
include both the ended series and the series that replaced it.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.profiles.gauges import LOOK_BACK_NS
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.promql.pages import Alternatives
from ingest.promql.series import F64, I64, STALE, Labels, QueryError, Series, with_label
from ingest.promql.syntax import are_of_profiles
from ingest.querier.call_metrics import CALL_METRICS, CallMetrics, ProcessStateSeries
from ingest.querier.history import History, HistoryPoint, HistoryQuery, Span
from ingest.querier.recent_functions import STEP_MS, recent_lines
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

VALUE: Final = "profile_value"
_SERVICE_VALUE: Final = "profile_service_value"
#: Metric name -> function that computes its value from a history point and the divisor ``units``.
_OF_FUNCTIONS: Final[Mapping[str, Callable[[HistoryPoint, float], float]]] = {
    "profile_function_self": lambda point, units: point.self_value / units,
    "profile_function_total": lambda point, units: point.total_value / units,
    "profile_function_share": lambda point, _: point.total_value / max(1, point.whole),
}
METRICS: Final[Mapping[str, str]] = {
    VALUE: (
        "The value of a profile type per second; for CPU time, this is the number of cores. For a gauge, "
        "such as memory in use, this is the gauge's value."
    ),
    _SERVICE_VALUE: "The sum of profile_value per service, which is much cheaper to compute for a large fleet.",
    "profile_function_self": "Like profile_value, but for one function excluding its callees.",
    "profile_function_total": "Like profile_value, but for one function including its callees.",
    "profile_function_share": "Share of the total, from 0 to 1, of one function including its callees.",
    **CALL_METRICS,
}
TYPE: Final = "profile_type"
FUNCTION: Final = "function"

#: PromQL's lookback. The value of a longer step is repeated at this interval.
_LOOKBACK_MS: Final = 5 * MS_PER_MINUTE
#: (maximum range, step) pairs that set the resolution of ``profile_value``.
_STEPS_MS: Final = ((24 * MS_PER_HOUR, MS_PER_MINUTE), (240 * MS_PER_HOUR, 5 * MS_PER_MINUTE))
#: For ranges up to this length, hours without a roll-up are read from raw profiles.
_RECENT_MS: Final = 2 * MS_PER_HOUR
_STALE_VALUE: Final = np.array([STALE], np.uint64).view(np.float64)
_UNITS_PER_SECOND: Final = {"nanoseconds": 1e9, "microseconds": 1e6, "milliseconds": 1e3}


class ProfileMetrics:
    """A per-request :class:`ingest.promql.series.SeriesSource` for profile metrics."""

    def __init__(
        self,
        querier: Querier,
        history: History,
        tenants: tuple[str, ...],
        process_state: ProcessStateSeries,
        is_retained: Callable[[str], bool] = lambda _name: True,
    ) -> None:
        self._querier = querier
        self._history = history
        self._tenants = tenants
        self._process_state = process_state
        self._is_retained = is_retained

    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """Return the series that match any of the matcher lists, with their samples in ``start_ms < time <= end_ms``.

        Raises QueryError, QueryRejectedError and UnavailableError.
        """
        found: dict[Labels, tuple[I64, F64]] = {}
        for matchers in alternatives:
            for labels, times_ms, values in self._matching(matchers, max(1, start_ms), end_ms):
                in_range = (times_ms > start_ms) & (times_ms <= end_ms)
                found[labels] = times_ms[in_range], values[in_range]
        columns = list(found.values())
        return Series(
            list(found),
            np.cumsum([0, *(len(times) for times, _ in columns)]),
            np.concatenate([np.zeros(0, np.int64), *(times for times, _ in columns)]),
            np.concatenate([np.zeros(0), *(values for _, values in columns)]),
        )

    def summed(self, is_retained: Callable[[str], bool]) -> ProfileMetrics:
        """Return a source whose ``profile_value`` is summed over the labels that ``is_retained`` rejects."""
        return ProfileMetrics(self._querier, self._history, self._tenants, self._process_state, is_retained)

    def label_sets(self, alternatives: Alternatives, start_ms: int, end_ms: int, limit: int = 0) -> set[Labels]:
        """Return the label sets of the matching series. See :meth:`Querier.series` for ``limit``.

        Function metrics are included only if the selector names a function, because there are too many functions to
        list.
        """
        label_sets, selections = self._list_series(alternatives, start_ms, end_ms)
        return label_sets.union(*(self._value_series(selection, (), limit) for selection in selections))

    def label_names(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> set[str]:
        """Return the label names in :meth:`label_sets`, without listing the series."""
        label_sets, selections = self._list_series(alternatives, start_ms, end_ms)
        names = {name for labels in label_sets for name, _ in labels}
        for selection in selections:
            if stored := whole(self._querier.label_names(selection)):
                names.update((METRIC_NAME_LABEL, TYPE), filter(_is_public, stored))
        return names

    def label_values(self, alternatives: Alternatives, start_ms: int, end_ms: int, name: str, limit: int) -> set[str]:
        """Return the values of one label in :meth:`label_sets`, without listing the series."""
        label_sets, selections = self._list_series(alternatives, start_ms, end_ms)
        values: set[str] = set()
        for selection in selections:
            if name in (METRIC_NAME_LABEL, TYPE):
                label_sets |= self._value_series(selection, (LABEL_PROFILE_TYPE,), 0)
            elif _is_public(name):
                values |= {*whole(self._querier.label_values(selection, name, limit))}
        values.update(value for labels in label_sets for label, value in labels if label == name)
        return values

    def _list_series(
        self, alternatives: Alternatives, start_ms: int, end_ms: int
    ) -> tuple[set[Labels], list[Selection]]:
        """Return the label sets of the metrics that must be computed, and the selections of ``profile_value``."""
        label_sets: set[Labels] = set()
        selections = []
        for matchers in alternatives:
            names = _metric_names(matchers)
            if _functions(matchers) or (VALUE not in names and names - _OF_FUNCTIONS.keys()):
                label_sets.update(labels for labels, _, _ in self._matching(matchers, start_ms, end_ms))
            elif _matches(matchers, METRIC_NAME_LABEL, VALUE):
                selections.append(Selection(self._tenants, _profile_matchers(matchers), None, start_ms, end_ms))
        return label_sets, selections

    def _value_series(self, selection: Selection, names: tuple[str, ...], limit: int) -> set[Labels]:
        listed = whole(self._querier.series(selection, names, limit))
        return {_public(labels, label_value(labels, LABEL_PROFILE_TYPE)) for labels in listed}

    def _matching(self, matchers: Sequence[Matcher], start_ms: int, end_ms: int) -> Iterator[tuple[Labels, I64, F64]]:
        names, functions = _metric_names(matchers), _functions(matchers)
        if not names or start_ms >= end_ms:
            return
        if not functions and not names - _OF_FUNCTIONS.keys():
            raise QueryError(f'{names[0]} requires a function, as in {names[0]}{{function="main"}}')
        if not functions and CALL_METRICS.keys() & names and _matches(matchers, TYPE, ""):
            yield from self._calls(names, matchers, start_ms, end_ms)
        if not names - CALL_METRICS.keys():
            return
        for profile_type in whole(self._querier.profile_types(self._tenants, _since_ms(start_ms, end_ms), end_ms)):
            if not _matches(matchers, TYPE, profile_type.id):
                continue
            if functions:
                yield from self._functions(profile_type, functions[0], names, matchers, start_ms, end_ms)
            elif names[0] in (VALUE, _SERVICE_VALUE):  # never both, which would count everything twice
                yield from self._values(names[0], profile_type, matchers, start_ms, end_ms)

    def _calls(
        self, names: Sequence[str], matchers: Sequence[Matcher], start_ms: int, end_ms: int
    ) -> Iterator[tuple[Labels, I64, F64]]:
        stored = _profile_matchers(matcher for matcher in matchers if matcher.name != TYPE)
        sel = Selection(self._tenants, stored, None, start_ms, end_ms)
        metrics = CallMetrics(self._querier, sel)
        for labels, points in (metrics.series(names) | self._process_state.series(names, sel, metrics.step_ms)).items():
            times_ms = sorted(points)
            samples = _samples(
                np.array(times_ms), np.array([points[time_ms] for time_ms in times_ms], float), metrics.step_ms
            )
            yield labels, *_with_stale_markers(*samples, min(metrics.step_ms, _LOOKBACK_MS))

    def _values(
        self, metric: str, profile_type: ProfileType, matchers: Sequence[Matcher], start_ms: int, end_ms: int
    ) -> Iterator[tuple[Labels, I64, F64]]:
        step_ms = next((step for longest, step in _STEPS_MS if end_ms - start_ms <= longest), MS_PER_HOUR)
        first_ms, last_ms = (start_ms // step_ms + 1) * step_ms, end_ms // step_ms * step_ms
        if first_ms > last_ms:
            return
        selection = Selection(
            self._tenants, _profile_matchers(matchers), profile_type, first_ms, last_ms, over_duration=True
        )
        if metric == VALUE:
            named = replace(selection, start_ms=_since_ms(first_ms - step_ms, last_ms))
            labels = [name for name in whole(self._querier.label_names(named)) if self._is_retained(name)]
        else:
            labels = sorted({LABEL_SERVICE_NAME, *(matcher.name for matcher in selection.matchers)})
        names = tuple(filter(_is_public, labels))
        lines = whole(self._querier.select_series(selection, step_ms, names, None, average=False))
        for line in lines:
            values = np.array(line.values) / _units(profile_type, step_ms)
            samples = _samples(np.array(line.timestamps_ms, np.int64), values, step_ms)
            yield (
                _public(line.labels, profile_type.id, metric),
                *_with_stale_markers(*samples, min(step_ms, _LOOKBACK_MS)),
            )

    def _functions(
        self,
        profile_type: ProfileType,
        function: str,
        names: Iterable[str],
        matchers: Sequence[Matcher],
        start_ms: int,
        end_ms: int,
    ) -> Iterator[tuple[Labels, I64, F64]]:
        group_by = tuple(sorted(filter(_is_public, self._history.labels)))
        stored = tuple(
            matcher for matcher in _profile_matchers(matchers) if matcher.name not in (FUNCTION, LABEL_PROFILE_TYPE)
        )
        query = HistoryQuery(self._tenants, function, stored, profile_type, start_ms, end_ms, MS_PER_HOUR, group_by)
        found = self._history.of(query)
        spans = found.missing if end_ms - start_ms <= _RECENT_MS else ()
        lines: dict[Labels, list[tuple[int, list[HistoryPoint]]]] = defaultdict(list)
        for line in found.lines:
            if summed := [point for point in line.points if not any(_lies_in(span, point) for span in spans)]:
                lines[line.labels].append((MS_PER_HOUR, summed))
        for line in recent_lines(self._querier, query, spans):
            lines[line.labels].append((STEP_MS, line.points))
        for labels, parts in lines.items():
            public = with_label(_public(labels, profile_type.id), FUNCTION, function)
            for name in names:
                if name in _OF_FUNCTIONS:
                    yield with_label(public, METRIC_NAME_LABEL, name), *_of_function(name, profile_type, parts)


def _since_ms(start_ms: int, end_ms: int) -> int:
    """Return the start time for looking up profile types and labels.

    The start is moved earlier than requested, because a short range may contain no profile.
    """
    return max(1, min(start_ms, end_ms - LOOK_BACK_NS // 10**6))


def _with_stale_markers(times_ms: I64, values: F64, step_ms: int) -> tuple[I64, F64]:
    """Return the samples with a staleness marker wherever the next step has no value."""
    if len(times_ms) and (times_ms[1:] - times_ms[:-1] <= step_ms).all():  # no gaps: several times faster
        return np.concatenate((times_ms, times_ms[-1:] + step_ms)), np.concatenate((values, _STALE_VALUE))
    last = np.flatnonzero(np.diff(times_ms, append=2**62) > step_ms)
    markers = np.insert(values.view(np.uint64), last + 1, STALE)
    return np.insert(times_ms, last + 1, times_ms[last] + step_ms), markers.view(np.float64)


def _lies_in(span: Span, point: HistoryPoint) -> bool:
    return span.from_ms <= point.timestamp_ms < span.until_ms


def _of_function(
    name: str, profile_type: ProfileType, parts: Iterable[tuple[int, Sequence[HistoryPoint]]]
) -> tuple[I64, F64]:
    """Return a function metric's samples in time order. Each entry of ``parts`` is a step length and its points."""
    value_at, columns = _OF_FUNCTIONS[name], []
    for step_ms, points in parts:
        ends = np.array([point.timestamp_ms + step_ms for point in points], np.int64)
        units = _units(profile_type, step_ms)
        values = np.array([value_at(point, units) for point in points], np.float64)
        columns.append(_samples(ends, values, step_ms))
    times_ms, samples = (np.concatenate(column) for column in zip(*columns, strict=True))
    order = np.argsort(times_ms, kind="stable")
    return _with_stale_markers(times_ms[order], samples[order], _LOOKBACK_MS)


def _metric_names(matchers: Sequence[Matcher]) -> list[str]:
    """Return the profile metrics that the matchers name, in the order of ``METRICS``."""
    if not are_of_profiles(matchers):
        return []
    return [name for name in METRICS if _matches(matchers, METRIC_NAME_LABEL, name)]


def _functions(matchers: Iterable[Matcher]) -> list[str]:
    """Return the function names in the equality matchers."""
    return [matcher.value for matcher in matchers if (matcher.name, matcher.op) == (FUNCTION, "=")]


def _matches(matchers: Iterable[Matcher], name: str, value: str) -> bool:
    return all(matcher.matches(value) for matcher in matchers if matcher.name == name)


def _profile_matchers(matchers: Iterable[Matcher]) -> tuple[Matcher, ...]:
    """Translate PromQL matchers into matchers on the stored profile labels."""
    renamed = (
        Matcher(LABEL_PROFILE_TYPE, matcher.op, matcher.value) if matcher.name == TYPE else matcher
        for matcher in matchers
    )
    return tuple(matcher for matcher in renamed if matcher.name != METRIC_NAME_LABEL)


def _is_public(name: str) -> bool:
    return not name.startswith("__")


def _public(labels: Iterable[tuple[str, str]], type_id: str, metric: str = VALUE) -> Labels:
    visible = {name: value for name, value in labels if value and _is_public(name)}
    return tuple(sorted({**visible, TYPE: type_id, METRIC_NAME_LABEL: metric}.items()))


def _units(profile_type: ProfileType, step_ms: int) -> float:
    """Return the divisor that converts a step's total into the metric's value.

    For CPU time, the division gives CPU seconds per second, that is, cores. For a gauge, the divisor is 1.
    """
    return 1.0 if profile_type.is_gauge else _UNITS_PER_SECOND.get(profile_type.sample_unit, 1.0) * step_ms / 1000


def _samples(ends_ms: I64, values: F64, step_ms: int) -> tuple[I64, F64]:
    """Return the values as samples, repeating each value once per PromQL lookback interval.

    A step can be longer than the lookback interval, and without repetition its value would disappear before the step
    ends.
    """
    if step_ms <= _LOOKBACK_MS:
        return ends_ms, values
    within = np.arange(_LOOKBACK_MS, step_ms + 1, _LOOKBACK_MS) - step_ms
    return (ends_ms[:, None] + within).ravel(), np.repeat(values, len(within))
