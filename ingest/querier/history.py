"""History of a function over months: answered from roll-ups, which outlast the profiles."""

from __future__ import annotations

import io
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Final, Protocol, TypeVar

import structlog
from pyarrow import ArrowException

from ingest.profiles.coverage import Coverage
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, select_labels
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.reading.progress import current
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.parts.cancellation import QueryCancelledError, check_wanted
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.reader import HourSums, RollupQuery, read_function
from ingest.time_units import MS_PER_HOUR, NS_PER_HOUR, NS_PER_MS

log = structlog.get_logger(__name__)

T = TypeVar("T")

_SERVICE_LABELS: Final = (LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME)
#: Whole hours from 1970 until the largest time in int64 nanoseconds.
_MOST_HOURS: Final = (2**63 - 1) // (MS_PER_HOUR * NS_PER_MS)
#: Roll-ups that are fetched at once: what takes long is the way to the bucket and back.
_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True)
class StoredRollup:
    """A file of sums in the bucket. Times are those of its oldest and newest profile, in Unix nanoseconds."""

    key: str
    size_bytes: int
    min_time_ns: int
    max_time_ns: int
    deletions: tuple[Deletion, ...] = ()  #: that the sums may not reflect yet


class RollupCatalogue(Protocol):
    """List of the roll-ups. Raises UnavailableError."""

    def rollups(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[StoredRollup]:
        """Return the roll-ups with profiles of ``start_ns <= time < end_ns``."""

    def first_ns(self, tenant: str) -> int | None:
        """Return the time of the oldest profile that a roll-up of the tenant has; None without any."""

    def without_rollup(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[tuple[int, int]]:
        """Return the times of the oldest and newest profile of each block in the range that has no roll-up."""


@dataclass(frozen=True, slots=True)
class HistoryQuery:
    """A function of some profiles. Times are Unix milliseconds, the end is inclusive; a step is whole hours."""

    tenants: tuple[str, ...]
    function: str | None  #: None: the profiles as a whole
    matchers: tuple[Matcher, ...]
    profile_type: ProfileType
    start_ms: int
    end_ms: int
    step_ms: int
    group_by: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class HistoryPoint:
    """Sums of one step; of what is in use the average."""

    timestamp_ms: int  #: its start
    self_value: int
    total_value: int  #: with all that the function calls; recursion counts once
    whole: int  #: of all profiles, with or without the function
    profiles: int  #: in which the function is


@dataclass(frozen=True, slots=True)
class HistoryLine:
    """One line of a history; steps without profiles are left out."""

    labels: Labels
    points: list[HistoryPoint]


@dataclass(frozen=True, slots=True)
class Span:
    """Whole hours, in Unix milliseconds. The end is exclusive."""

    from_ms: int
    until_ms: int

    @property
    def from_ns(self) -> int:
        """Its start in Unix nanoseconds."""
        return self.from_ms * NS_PER_MS

    @property
    def until_ns(self) -> int:
        """Its end in Unix nanoseconds."""
        return self.until_ms * NS_PER_MS


@dataclass(frozen=True, slots=True)
class FunctionHistory:
    """The lines in which the function is, or all where none was asked for, by their labels."""

    lines: tuple[HistoryLine, ...]
    span: Span  #: what the sums are of
    missing: tuple[Span, ...]  #: hours of it whose sums may lack profiles, or all of them
    repeated: tuple[Span, ...] = ()  #: hours of it whose sums may have profiles twice


@dataclass(slots=True)
class _Step:
    """Sums while they grow; those of a gauge are multiplied by their holds in nanoseconds."""

    self_value: int = 0
    total_value: int = 0
    whole: int = 0
    profiles: int = 0


class _Copies:
    """Finds hours of a service of which two roll-ups tell whose profiles are from the same time.

    One of them may be of copies that an ingester uploaded when the others had been merged.
    """

    def __init__(self) -> None:
        #: Time of the newest profile in what tells of an hour.
        self._until_ns: dict[tuple[str, str, Labels, int], int] = {}

    def add(self, tenant: str, rollup: StoredRollup, found: Iterable[HourSums]) -> Iterator[Span]:
        """Yield the hours that an earlier roll-up told of; those of a tenant come ordered by their oldest profile."""
        for hour in {(tenant, sums.service, sums.labels, sums.time_ns) for sums in found if sums.is_whole}:
            until_ns = self._until_ns.get(hour, rollup.min_time_ns - 1)
            if until_ns >= rollup.min_time_ns:
                yield _hours_of(hour[-1], hour[-1])
            self._until_ns[hour] = max(until_ns, rollup.max_time_ns)


class History:
    """Answers questions about functions. Thread-safe."""

    def __init__(
        self,
        catalogue: RollupCatalogue,
        bucket: Bucket,
        labels: Collection[str],
        upload_ms: int,
        now_ms: Callable[[], int],
        deadline_seconds: float,
        monotonic: Callable[[], float],
    ) -> None:
        """``labels``: those that roll-ups keep beside the service. ``upload_ms``: how long profiles are in no block."""
        self._catalogue = catalogue
        self._bucket = bucket
        self._labels = frozenset((*_SERVICE_LABELS, *labels))
        self._upload_ms = upload_ms
        self._now_ms = now_ms
        self._deadline_seconds = deadline_seconds
        self._monotonic = monotonic

    @property
    def labels(self) -> frozenset[str]:
        """The labels by which a history can be selected and divided."""
        return self._labels

    def of(self, query: HistoryQuery) -> FunctionHistory:
        """Return the history of a function. Raises QueryRejectedError and UnavailableError."""
        self.check_labels([*(matcher.name for matcher in query.matchers), *query.group_by])
        asked = whole_hours(query.start_ms, query.end_ms)
        services = [one.value for one in query.matchers if one.op == "=" and one.name in _SERVICE_LABELS]
        wanted = RollupQuery(
            query.function, query.profile_type.id, services[0] if services else None, asked.from_ns, asked.until_ns
        )

        def read(file: io.IOBase) -> list[HourSums]:
            return [sums for sums in read_function(file, wanted) if select_labels(query.matchers, _labels_of(sums))]

        lines: dict[Labels, dict[int, _Step]] = {}
        present: dict[int, list[Coverage]] = defaultdict(list)  # of a gauge, by step
        missing: list[Span] = []
        repeated: list[Span] = []
        copies = _Copies()
        for tenant, rollup, stored in self.read_each(query.tenants, asked, read, missing):
            found = _without_deleted(stored, rollup, query.profile_type, missing)
            repeated += copies.add(tenant, rollup, found)
            if query.profile_type.is_gauge:
                found = _with_weights(found)
            for sums in found:
                _add(lines, sums, query)
                if sums.present is not None:
                    present[_step_of(sums, query)].append(sums.present)
        covered_ns = {start_ms: Coverage.union(spans).length_ns for start_ms, spans in present.items()}
        made = (HistoryLine(labels, _points(steps, covered_ns)) for labels, steps in sorted(lines.items()))
        shown = tuple(line for line in made if query.function is None or any(point.profiles for point in line.points))
        return FunctionHistory(shown, asked, join_spans(missing, asked), join_spans(repeated, asked))

    def read_each(
        self, tenants: Sequence[str], asked: Span, read: Callable[[io.IOBase], list[T]], missing: list[Span]
    ) -> Iterator[tuple[str, StoredRollup, list[T]]]:
        """Yield the roll-ups with profiles of these hours, each with its tenant and what ``read`` finds in it.

        Hours that no roll-up tells of are added to ``missing``. Raises UnavailableError.
        """
        # Before the roll-ups: what appears in between is there and said to be missing, never the other way around.
        missing += [span for tenant in tenants for span in self._missing(tenant, asked)]
        stored = [
            (tenant, one)
            for tenant in tenants
            for one in self._catalogue.rollups(tenant, asked.from_ns, asked.until_ns)
        ]
        until = self._monotonic() + self._deadline_seconds
        progress = current()
        progress.begin(len(stored))
        pool = ThreadPoolExecutor(_AT_ONCE, "history")
        try:
            each = pool.map(lambda one: self._read(one[1], read, until), stored)
            for (tenant, rollup), found in zip(stored, each, strict=True):
                check_wanted()
                progress.add(1)
                if found is None:
                    missing.append(_hours_of(rollup.min_time_ns, rollup.max_time_ns))
                else:
                    yield tenant, rollup, found
        except QueryCancelledError as error:
            raise UnavailableError("The client has stopped waiting.") from error
        finally:
            pool.shutdown(cancel_futures=True)

    def check_labels(self, names: Sequence[str]) -> None:
        """Raise QueryRejectedError if roll-ups do not keep one of these labels."""
        if unknown := sorted(set(names) - self._labels):
            kept = ", ".join(sorted(self._labels - {LABEL_PRIVATE_SERVICE_NAME}))
            message = f"The history of functions does not know the label {unknown[0]}. It keeps: {kept}."
            raise QueryRejectedError(Rejection(Reason.BAD_REQUEST, message))

    def _missing(self, tenant: str, asked: Span) -> Iterable[Span]:
        """Yield the times of a tenant without roll-ups: before the first one, and blocks that are not merged."""
        first_ns = self._catalogue.first_ns(tenant)
        first_ms = asked.until_ms if first_ns is None else first_ns // NS_PER_MS
        yield Span(asked.from_ms, first_ms // MS_PER_HOUR * MS_PER_HOUR)
        for times_ns in self._catalogue.without_rollup(tenant, asked.from_ns, asked.until_ns):
            yield _hours_of(*times_ns)
        yield whole_hours(self._now_ms() - self._upload_ms, asked.until_ms - 1)

    def _read(self, rollup: StoredRollup, read: Callable[[io.IOBase], list[T]], until: float) -> list[T] | None:
        """Return the rows that ``read`` finds in a roll-up; None if that is lost or damaged. Raises
        UnavailableError.
        """
        if self._monotonic() > until:
            raise UnavailableError("The history was not read in time. Choose a service or a shorter range.")
        try:
            return read(open_object(self._bucket, rollup.key, rollup.size_bytes))
        except (ObjectNotFoundError, ArrowException, OSError) as error:
            log.warning("rollup_left_out", key=rollup.key, problem=str(error))
            return None
        except StorageError as error:
            raise UnavailableError(f"The bucket cannot be read: {error}") from error


def whole_hours(first_ms: int, last_ms: int) -> Span:
    """Return the hours that hold these moments and what is between them, as far as their ends fit an int64."""
    return Span(first_ms // MS_PER_HOUR * MS_PER_HOUR, min(last_ms // MS_PER_HOUR + 1, _MOST_HOURS) * MS_PER_HOUR)


def _hours_of(min_time_ns: int, max_time_ns: int) -> Span:
    return whole_hours(min_time_ns // NS_PER_MS, max_time_ns // NS_PER_MS)


def join_spans(spans: Iterable[Span], within: Span) -> tuple[Span, ...]:
    """Return the hours ``within`` a range that any of the spans has, as few spans in the order of time."""
    joined: list[Span] = []
    for span in sorted(spans, key=lambda span: span.from_ms):
        from_ms, until_ms = max(span.from_ms, within.from_ms), min(span.until_ms, within.until_ms)
        if joined and from_ms <= joined[-1].until_ms:
            joined[-1] = Span(joined[-1].from_ms, max(joined[-1].until_ms, until_ms))
        elif from_ms < until_ms:
            joined.append(Span(from_ms, until_ms))
    return tuple(joined)


def _labels_of(sums: HourSums) -> Labels:
    return ((LABEL_PRIVATE_SERVICE_NAME, sums.service), (LABEL_SERVICE_NAME, sums.service), *sums.labels)


def _without_deleted(
    stored: Sequence[HourSums], rollup: StoredRollup, profile_type: ProfileType, missing: list[Span]
) -> list[HourSums]:
    """Return the sums that cannot include deleted profiles, and add the hours of the others to ``missing``.

    Deleted profiles cannot be subtracted from a sum. The hours return when compaction has rewritten the block.
    """
    found = []
    for sums in stored:
        labels = (*_labels_of(sums), (LABEL_PROFILE_TYPE, profile_type.id))
        if any(one.may_affect(labels, sums.time_ns, sums.time_ns + NS_PER_HOUR - 1) for one in rollup.deletions):
            missing.append(_hours_of(sums.time_ns, sums.time_ns))
        else:
            found.append(sums)
    return found


def _add(lines: dict[Labels, dict[int, _Step]], sums: HourSums, query: HistoryQuery) -> None:
    values = dict(_labels_of(sums))
    labels = tuple((name, values[name]) for name in query.group_by if name in values)
    step = lines.setdefault(labels, {}).setdefault(_step_of(sums, query), _Step())
    times = sums.stands_ns or 1
    if sums.is_whole:
        step.whole += sums.total_value * times
    else:
        step.self_value += sums.self_value * times
        step.total_value += sums.total_value * times
        step.profiles += sums.profiles


def _step_of(sums: HourSums, query: HistoryQuery) -> int:
    return sums.time_ns // NS_PER_MS // query.step_ms * query.step_ms


def _with_weights(found: Sequence[HourSums]) -> list[HourSums]:
    """Return the sums of a gauge in one roll-up with their weight and coverage.

    The oldest roll-ups have neither: their hours count as fully covered by the profiles of one process.
    """
    profiles = {(one.service, one.labels, one.time_ns): one.profiles for one in found if one.is_whole}
    return [
        one
        if one.present is not None
        else replace(
            one,
            stands_ns=NS_PER_HOUR // max(1, profiles.get((one.service, one.labels, one.time_ns), 1)),
            present=Coverage.from_pairs([one.time_ns, one.time_ns + NS_PER_HOUR]),
        )
        for one in found
    ]


def _points(steps: dict[int, _Step], covered_ns: Mapping[int, int]) -> list[HistoryPoint]:
    """Return the points of a line; for a gauge, ``covered_ns`` is the time that profiles cover in each step."""

    def point(start_ms: int, step: _Step) -> HistoryPoint:
        held = [step.self_value, step.total_value, step.whole]
        if start_ms in covered_ns:
            held = [round(one / covered_ns[start_ms]) for one in held]
        return HistoryPoint(start_ms, held[0], held[1], held[2], step.profiles)

    return [point(*one) for one in sorted(steps.items(), key=lambda one: one[0])]
