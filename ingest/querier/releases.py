"""Finds releases: values of a label that appear where another one was before."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Final, NamedTuple

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.history import History, HistoryQuery, Span
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, SourceReport
from ingest.time_units import MS_PER_HOUR

#: Ranges longer than this are answered from sums by hour, as far as there are any.
_BY_HOUR_MS: Final = 3 * 24 * MS_PER_HOUR
#: Parts of a range in which profiles are looked for, and how many of these a value must have been away to begin again.
_STEPS, _QUIET_STEPS = 120, 6
_LEAST_STEP_MS: Final = 1000
#: Ranges without sums that are worth a query each; with more of them one query reads all.
_MOST_GAPS: Final = 4


@dataclass(frozen=True, slots=True)
class Release:
    """A value that began to be seen, and the one it follows."""

    service_name: str
    value: str
    first_seen_ms: int  #: start of the step in which it appears, in Unix milliseconds
    before: str


class _Run(NamedTuple):
    """A time in which a value was seen without a long break; the end is the start of its last step."""

    start_ms: int
    end_ms: int
    value: str
    quiet_since_ms: int  #: end of the run before it; -1 for the first


#: Starts of the steps in which a value of a service has profiles, in Unix milliseconds.
Seen = Mapping[tuple[str, str], Collection[int]]


def releases_in(seen: Seen, quiet_ms: int) -> tuple[Release, ...]:
    """Return the releases in the order of time.

    A value begins where it was away for more than ``quiet_ms`` while another one was there. So neither what runs from
    the start of the range is a release, nor a service that pauses, nor two versions that run side by side.
    """
    runs: dict[str, list[_Run]] = defaultdict(list)
    for (service, value), times in seen.items():
        runs[service] += _runs(value, sorted(times), quiet_ms)
    found = [
        Release(service, run.value, run.start_ms, before)
        for service, of_service in runs.items()
        for run, before in _begun(sorted(of_service), quiet_ms)
    ]
    return tuple(sorted(found, key=attrgetter("first_seen_ms", "service_name", "value")))


def _runs(value: str, times: Sequence[int], quiet_ms: int) -> Iterator[_Run]:
    start = before = -1
    for at, time in enumerate(times):
        if at == 0 or time - times[at - 1] > quiet_ms:
            start = time
        if at == len(times) - 1 or times[at + 1] - time > quiet_ms:
            yield _Run(start, time, value, before)
            before = time


def _begun(runs: Sequence[_Run], quiet_ms: int) -> Iterator[tuple[_Run, str]]:
    """Yield the runs that begin a release, each with the newest of the other values that filled its absence."""
    for at, run in enumerate(runs):

        def filled_it(one: _Run, run: _Run = run) -> bool:
            return one.value != run.value and one.end_ms > run.quiet_since_ms

        oldest = next((one for one in runs[:at] if filled_it(one)), None)
        if oldest is not None and oldest.start_ms <= run.start_ms - quiet_ms:
            yield run, next(runs[number].value for number in range(at - 1, -1, -1) if filled_it(runs[number]))


class Releases:
    """Finds the releases of services. Thread-safe."""

    def __init__(self, querier: Querier, history: History) -> None:
        self._querier = querier
        self._history = history

    def of(self, sel: Selection, label: str) -> QueryResult[tuple[Release, ...]]:
        """Return the releases in a range, by the values of ``label``. Raises QueryRejectedError and
        UnavailableError.
        """
        if sel.end_ms - sel.start_ms > _BY_HOUR_MS and (found := self._from_sums(sel, label)) is not None:
            return found
        step_ms = max(_LEAST_STEP_MS, (sel.end_ms - sel.start_ms) // _STEPS)
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        answer = self._look(sel, label, step_ms, seen)
        return QueryResult(releases_in(seen, _QUIET_STEPS * step_ms), answer.sources, answer.profiles)

    def _from_sums(self, sel: Selection, label: str) -> QueryResult[tuple[Release, ...]] | None:
        """Answer from sums by hour, and from profiles where there are none yet; None if that would not be quicker."""
        names = [matcher.name for matcher in sel.matchers]
        if sel.profile_type is None or LABEL_SERVICE_NAME not in names or not self._history.labels >= {*names, label}:
            return None
        by = (LABEL_SERVICE_NAME, label)
        sums = self._history.of(
            HistoryQuery(sel.tenants, None, sel.matchers, sel.profile_type, sel.start_ms, sel.end_ms, MS_PER_HOUR, by)
        )
        if len(sums.missing) > _MOST_GAPS:
            return None
        seen: dict[tuple[str, str], set[int]] = defaultdict(set)
        for line in sums.lines:
            if value := label_value(line.labels, label):
                times = (point.timestamp_ms for point in line.points)
                seen[label_value(line.labels, LABEL_SERVICE_NAME), value].update(times)
        answers = [QueryResult((), SourceReport(), 0)]
        for span in sums.missing:
            with suppress(QueryRejectedError):  # before what the tenant's limits let queries read
                answers.append(self._look(_within(sel, span), label, MS_PER_HOUR, seen))
        sources, profiles = together([one.sources for one in answers]), sum(one.profiles for one in answers)
        quiet_ms = max(MS_PER_HOUR, (sel.end_ms - sel.start_ms) // _STEPS) * _QUIET_STEPS
        return QueryResult(releases_in(seen, quiet_ms), sources, profiles)

    def _look(
        self, sel: Selection, label: str, step_ms: int, seen: dict[tuple[str, str], set[int]]
    ) -> QueryResult[tuple[()]]:
        """Add the steps in which profiles have a value."""
        answer = self._querier.select_series(
            replace(sel, adds_up=True), step_ms, (LABEL_SERVICE_NAME, label), None, False
        )
        for line in answer.value:
            if value := label_value(line.labels, label):
                # A point sums what precedes it; the first one is of the time before the range.
                times = (time - step_ms for time in line.timestamps_ms if time > sel.start_ms)
                seen[label_value(line.labels, LABEL_SERVICE_NAME), value].update(times)
        return QueryResult((), answer.sources, answer.profiles)


def _within(sel: Selection, span: Span) -> Selection:
    return replace(sel, start_ms=max(sel.start_ms, span.from_ms), end_ms=min(sel.end_ms, span.until_ms - 1))
