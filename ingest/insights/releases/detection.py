"""Detects releases: new values of a version label that follow an earlier value."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice, pairwise, takewhile
from operator import attrgetter
from statistics import median_low
from typing import Final, NamedTuple

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.querier.history import History, HistoryQuery, Span
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, SourceReport
from phlareweb.common.time_units import MS_PER_HOUR

#: Longer ranges are read from hourly roll-ups where those exist.
_BY_HOUR_MS: Final = 3 * 24 * MS_PER_HOUR
#: Number of steps per range, and the number of steps a value must be absent for its return to count as a release.
_STEPS, _QUIET_STEPS = 120, 6
_MIN_STEP_MS: Final = 1000
_FINE_STEP_MS: Final = 15_000
#: Each gap in the roll-ups costs one query. With more gaps than this, a single query reads the whole range.
_MAX_GAPS: Final = 4
#: A release has missed an upload once it is silent for this many of its intervals.
MISSED_INTERVALS: Final = 1.5
#: Each brief release costs one more query, with steps of at least this length, and at most this many steps.
_MAX_BRIEF_RELEASES, _BRIEF_STEP_MS, _BRIEF_STEPS = 8, 5000, 2000


@dataclass(frozen=True, slots=True)
class Release:
    """A new value of the release label, and the value that preceded it."""

    service_name: str
    value: str
    first_seen_ms: int  #: start of the step in which it appears, in Unix milliseconds
    before: str


class _Run(NamedTuple):
    """A period in which one label value was seen without a long gap. ``end_ms`` is the start of the
    period's last step.
    """

    start_ms: int
    end_ms: int
    value: str
    quiet_since_ms: int  #: end of the value's previous run; -1 for the first run


#: (service, label value) -> start times of the steps that have profiles, in Unix milliseconds.
Seen = Mapping[tuple[str, str], Collection[int]]


def releases_in(seen: Seen, quiet_ms: int) -> tuple[Release, ...]:
    """Return the releases in time order.

    A label value counts as a release if it appears after being absent for more than ``quiet_ms``, and another value was
    present in the meantime. Three cases therefore do not count: a value that is present from the start of the range, a
    service that resumes after a pause, and versions that run side by side.
    """
    runs: dict[str, list[_Run]] = defaultdict(list)
    for (service, value), times in seen.items():
        runs[service] += _runs(value, sorted(times), quiet_ms)
    releases = [
        Release(service, run.value, run.start_ms, before)
        for service, of_service in runs.items()
        for run, before in _begun(sorted(of_service), quiet_ms)
    ]
    return _in_order(releases)


def _in_order(releases: Collection[Release]) -> tuple[Release, ...]:
    return tuple(sorted(set(releases), key=attrgetter("first_seen_ms", "service_name", "value")))


def _runs(value: str, times: Sequence[int], quiet_ms: int) -> Iterator[_Run]:
    start = before = -1
    for at, time in enumerate(times):
        if at == 0 or time - times[at - 1] > quiet_ms:
            start = time
        if at == len(times) - 1 or times[at + 1] - time > quiet_ms:
            yield _Run(start, time, value, before)
            before = time


def _begun(runs: Sequence[_Run], quiet_ms: int) -> Iterator[tuple[_Run, str]]:
    """Yield each period (:class:`_Run`) that starts a release, together with the previous release.

    The previous release is the newest label value that had profiles in the gap before that period. Values that are
    already present at the start of the range have an unknown age. Among those, the value that was seen last is chosen.
    """
    initial_ms = min((run.start_ms for run in runs), default=0) + quiet_ms
    for at, run in enumerate(runs):

        def filled_it(other: _Run, run: _Run = run) -> bool:
            return other.value != run.value and other.end_ms > run.quiet_since_ms

        oldest = next((earlier for earlier in islice(runs, at) if filled_it(earlier)), None)
        # Versions that start at about the same time run side by side, unless the first had ended by then.
        if oldest is not None and (oldest.start_ms <= run.start_ms - quiet_ms or oldest.end_ms < run.start_ms):
            newest = next(runs[number] for number in range(at - 1, -1, -1) if filled_it(runs[number]))
            if newest.start_ms < initial_ms:
                initial = takewhile(lambda span: span.start_ms < initial_ms, islice(runs, at))
                newest = max(filter(filled_it, initial), key=attrgetter("end_ms", "start_ms"))
            yield run, newest.value


def upload_interval_ms(old_times: Sequence[int], new_times: Sequence[int], step_ms: int) -> int:
    """Return the usual time between the steps in which one of two releases has profiles."""
    return median_low([later - at for times in (new_times, old_times) for at, later in pairwise(times)] or [step_ms])


def resumption_ms(old_times: Sequence[int], new_times: Sequence[int], interval_ms: int) -> int | None:
    """Return when a release resumed that had paused just while a newer one ran. None if they did not take turns."""
    resumed = bisect_right(old_times, (new_times[0] + new_times[-1]) // 2)
    if not 0 < resumed < len(old_times):
        return None
    paused_ms, resumed_ms = old_times[resumed - 1], old_times[resumed]
    has_paused = resumed_ms - paused_ms > MISSED_INTERVALS * interval_ms
    # At each change, the two releases may upload side by side for one interval.
    has_taken_turns = paused_ms <= new_times[0] + interval_ms and resumed_ms >= new_times[-1] - interval_ms
    return resumed_ms if has_paused and has_taken_turns else None


def _brief_runs(seen: Seen, quiet_ms: int) -> list[tuple[str, _Run]]:
    """Return the service and run of each value that may have replaced another too briefly to split its run.

    The newest come first.
    """
    runs: dict[str, list[_Run]] = defaultdict(list)
    for (service, value), times in seen.items():
        runs[service] += _runs(value, sorted(times), quiet_ms)
    brief = [
        (service, run)
        for service, of_service in runs.items()
        for run in of_service
        if run.quiet_since_ms < 0
        and run.end_ms - run.start_ms <= quiet_ms
        and any(other != run and other.start_ms <= run.start_ms <= run.end_ms <= other.end_ms for other in of_service)
    ]
    return sorted(brief, key=lambda item: item[1], reverse=True)


class Releases:
    """Finds the releases of services. Thread-safe."""

    def __init__(self, querier: Querier, history: History) -> None:
        self._querier = querier
        self._history = history

    def of(self, sel: Selection, label: str, with_quick_rollbacks: bool = False) -> QueryResult[tuple[Release, ...]]:
        """Return the releases in a range, identified by the values of ``label``.

        ``with_quick_rollbacks`` adds the releases that were withdrawn within a few steps, and the returns from them.
        Raises QueryRejectedError and UnavailableError.
        """
        if sel.end_ms - sel.start_ms > _BY_HOUR_MS and (summed := self._from_sums(sel, label)) is not None:
            return summed
        step_ms = max(_MIN_STEP_MS, (sel.until_ms - sel.start_ms) // _STEPS)
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        result = self._collect_steps(sel, label, step_ms, seen)
        quiet_ms, sources = _QUIET_STEPS * step_ms, [result.sources]
        releases = list(releases_in(seen, quiet_ms))
        for service, run in _brief_runs(seen, quiet_ms)[:_MAX_BRIEF_RELEASES] if with_quick_rollbacks else ():
            around = _within(sel, Span(run.start_ms - quiet_ms, run.end_ms + step_ms + quiet_ms))
            turns = self._turns(around, label, service, run.value)
            sources.append(turns.sources)
            if turns.value:
                coarse = service, run.value, run.start_ms
                releases = [one for one in releases if (one.service_name, one.value, one.first_seen_ms) != coarse]
                releases += turns.value
        return QueryResult(_in_order(releases), together(sources), result.profiles)

    def successions(self, sel: Selection, label: str) -> QueryResult[tuple[Release, ...]]:
        """Return the releases in a short range that began when their predecessor ended, however briefly it ran."""
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        result = self._collect_steps(sel, label, _FINE_STEP_MS, seen)
        runs = sorted(
            (service, _Run(min(times), max(times), value, -1)) for (service, value), times in seen.items() if times
        )
        releases = tuple(
            Release(service, new.value, new.start_ms, old.value)
            for (other, old), (service, new) in pairwise(runs)
            if service == other and old.start_ms < new.start_ms and old.end_ms <= new.start_ms
        )
        return QueryResult(releases, result.sources, result.profiles)

    def _turns(self, sel: Selection, label: str, service: str, value: str) -> QueryResult[tuple[Release, ...]]:
        """Return the release ``value`` and the return to its predecessor, or nothing unless they took turns."""
        step_ms = max(_BRIEF_STEP_MS, (sel.end_ms - sel.start_ms) // _BRIEF_STEPS)
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        of_service = replace(sel, matchers=(*sel.matchers, Matcher(LABEL_SERVICE_NAME, "=", service)))
        result = self._collect_steps(of_service, label, step_ms, seen)
        turns: tuple[Release, ...] = ()
        if new_times := sorted(seen.pop((service, value), ())):
            for (_, before), times in sorted(seen.items()):
                old_times = sorted(times)
                resumed_ms = resumption_ms(old_times, new_times, upload_interval_ms(old_times, new_times, step_ms))
                if resumed_ms is not None:
                    turns = Release(service, value, new_times[0], before), Release(service, before, resumed_ms, value)
        return QueryResult(turns, result.sources, result.profiles)

    def _from_sums(self, sel: Selection, label: str) -> QueryResult[tuple[Release, ...]] | None:
        """Find releases in the roll-ups, and use raw profiles for periods without roll-ups.

        Returns None if this would not be faster than reading only raw profiles.
        """
        names = [matcher.name for matcher in sel.matchers]
        if sel.profile_type is None or LABEL_SERVICE_NAME not in names or not self._history.labels >= {*names, label}:
            return None
        by = (LABEL_SERVICE_NAME, label)
        sums = self._history.of(
            HistoryQuery(sel.tenants, None, sel.matchers, sel.profile_type, sel.start_ms, sel.end_ms, MS_PER_HOUR, by)
        )
        if len(sums.missing) > _MAX_GAPS:
            return None
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        for line in sums.lines:
            if value := label_value(line.labels, label):
                times = (point.timestamp_ms for point in line.points)
                seen[label_value(line.labels, LABEL_SERVICE_NAME), value].update(times)
        results = [QueryResult((), SourceReport(), 0)]
        for span in sums.missing:
            with suppress(QueryRejectedError):  # the gap is outside the tenant's query limits
                results.append(self._collect_steps(_within(sel, span), label, MS_PER_HOUR, seen))
        sources, profiles = together([result.sources for result in results]), sum(result.profiles for result in results)
        quiet_ms = max(MS_PER_HOUR, (sel.until_ms - sel.start_ms) // _STEPS) * _QUIET_STEPS
        return QueryResult(releases_in(seen, quiet_ms), sources, profiles)

    def _collect_steps(
        self, sel: Selection, label: str, step_ms: int, seen: dict[tuple[str, str], set[int]]
    ) -> QueryResult[tuple[()]]:
        """Record in ``seen``, for each value of ``label``, the steps in which that value has profiles."""
        result = self._querier.select_series(
            replace(sel, adds_up=True), step_ms, (LABEL_SERVICE_NAME, label), None, False
        )
        for line in result.value:
            if value := label_value(line.labels, label):
                # A point covers the step that ends at its timestamp, so the first point is before the range.
                times = (time - step_ms for time in line.timestamps_ms if time > sel.start_ms)
                seen[label_value(line.labels, LABEL_SERVICE_NAME), value].update(times)
        return QueryResult((), result.sources, result.profiles)


def _within(sel: Selection, span: Span) -> Selection:
    return replace(sel, start_ms=max(sel.start_ms, span.from_ms), end_ms=min(sel.end_ms, span.until_ms - 1))
