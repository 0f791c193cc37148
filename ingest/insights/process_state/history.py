"""Reads the past durations of the handlers whose running calls are old enough to be stuck."""

import re
import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from functools import cache
from typing import Final

from cachetools import LRUCache

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.snapshots import RunningGroup
from ingest.insights.process_state.stuck import StuckLimit, stuck_limit, without_ended
from ingest.insights.process_state.thresholds import HISTORY_DAYS, MIN_STUCK_SECONDS, RECENT_PERIOD_MINUTES
from ingest.profiles.calls import HANDLER_LABELS, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.duration_histograms import histograms_of
from ingest.querier.totals import Totals
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.call_types import BUCKET_CALLS, BUCKET_DURATION, FAILURES
from phlareweb.common.profiles.durations import DurationHistogram
from phlareweb.common.profiles.process_state import ENDED_PREFIX, FAILURE_DURATION
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE

_PERIOD_MS: Final = RECENT_PERIOD_MINUTES * MS_PER_MINUTE
_MAX_CACHED: Final = 500
#: For more handlers, the whole service is read, because the expression that selects them would be too large.
_MAX_SELECTED: Final = 20

#: A service and one of its routes or tasks.
_Key = tuple[str, Handler | None]
#: The durations in each period, by the number of the period.
_Periods = dict[int, DurationHistogram]
#: Returns the limit for a group of running calls.
StuckLimits = Callable[[RunningGroup], StuckLimit]


class DurationHistory:
    """Finds the limits of stuck calls. One per process: it caches the days that are over. Thread-safe."""

    def __init__(self) -> None:
        self._days: LRUCache[tuple[tuple[str, ...], _Key, int], _Periods] = LRUCache(_MAX_CACHED)
        self._lock = threading.Lock()

    def limits(
        self, reader: ProcessStateReader, tenants: tuple[str, ...], groups: Iterable[RunningGroup]
    ) -> StuckLimits:
        """Return a function that judges each of ``groups``, by the calls of all releases and hosts until its time.

        No query runs unless a call is old enough to be stuck.
        """
        suspects = [group for group in groups if _may_be_stuck(group)]
        if not suspects:
            return lambda _: StuckLimit()
        keys, times_ms = {(group.service, group.handler) for group in suspects}, [group.time_ms for group in suspects]
        border_ms = (min(times_ms) // MS_PER_HOUR - 1) * MS_PER_HOUR
        recent = reader.bounded(Selection(tenants, (), None, border_ms, max(times_ms) - 1))
        periods, days = _read(reader, recent, keys, _PERIOD_MS), self._earlier_days(reader, tenants, keys, border_ms)

        @cache
        def limit(service: str, handler: Handler, last: int) -> StuckLimit:
            known = [histogram for number, histogram in periods[service, handler].items() if number <= last]
            return stuck_limit(handler, [*days[service, handler].values(), *known])

        def limit_of(group: RunningGroup) -> StuckLimit:
            if (handler := group.handler) is None or not _may_be_stuck(group):
                return StuckLimit()
            return limit(group.service, handler, (group.time_ms - recent.start_ms) // _PERIOD_MS)

        return limit_of

    def _earlier_days(
        self, reader: ProcessStateReader, tenants: tuple[str, ...], keys: Collection[_Key], end_ms: int
    ) -> dict[_Key, _Periods]:
        with self._lock:
            days = {key: self._days[tenants, key, end_ms] for key in keys if (tenants, key, end_ms) in self._days}
        ranges = (Selection(tenants, (), None, end_ms - n * MS_PER_DAY, end_ms - 1) for n in range(HISTORY_DAYS, 0, -1))
        missing, sel = {*keys} - days.keys(), next(filter(reader.querier.reads_all_of, ranges), None)
        if missing and sel is not None:
            # A partial history would make calls look stuck, and must not be cached.
            read = _read(replace(reader, value=whole), sel, missing, MS_PER_DAY)
            days |= {key: read[key] for key in missing}
            with self._lock:
                self._days.update({(tenants, key, end_ms): days[key] for key in missing})
        return defaultdict(dict, days)


def _may_be_stuck(group: RunningGroup) -> bool:
    return group.age_seconds >= MIN_STUCK_SECONDS and not group.is_stream and group.handler is not None


def _read(reader: ProcessStateReader, sel: Selection, keys: Collection[_Key], step_ms: int) -> dict[_Key, _Periods]:
    """Return the durations of the calls that ended by themselves, for at least the handlers in ``keys``."""
    names: dict[tuple[str, str], set[str]] = defaultdict(set)
    for service, handler in keys:
        assert handler is not None
        names[service, handler.label].add(handler.name)
    periods: dict[_Key, _Periods] = defaultdict(dict)
    for (service, label), values in names.items():
        pattern = "|".join(map(re.escape, sorted(values))) if len(values) <= _MAX_SELECTED else ".+"
        own = replace(sel, matchers=(Matcher(LABEL_SERVICE_NAME, "=", service), Matcher(label, "=~", pattern)))
        kinds = BUCKET_CALLS, BUCKET_DURATION, FAILURES, FAILURE_DURATION
        _, (calls, sums, *failures) = reader.totals(own, kinds, {LABEL_SERVICE_NAME, *HANDLER_LABELS}, step_ms)
        ended, ended_ns = map(_of_ended_calls, failures)
        for (key, step), histogram in histograms_of(calls, sums, _key_of).items():
            periods[key][step] = without_ended(histogram, ended[key, step], ended_ns[key, step])
    return periods


def _key_of(labels: Labels) -> _Key:
    return label_value(labels, LABEL_SERVICE_NAME), handler_of(dict(labels))


def _of_ended_calls(failures: Totals) -> Counter[tuple[_Key, int]]:
    sums: Counter[tuple[_Key, int]] = Counter()
    columns = (column.tolist() for column in (failures.group, failures.step, failures.leaf, failures.total))
    for group, step, leaf, total in zip(*columns, strict=True):
        if failures.leaves[leaf].startswith(ENDED_PREFIX):
            sums[_key_of(failures.groups[group]), step] += total
    return sums
