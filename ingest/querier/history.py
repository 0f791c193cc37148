"""Long-term history of a function, read from roll-ups, which are retained longer than profiles."""

import io
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import dataclass, replace
from functools import partial
from operator import call
from typing import Any, Final, Protocol

import structlog
from cachetools import LRUCache
from pyarrow import ArrowException

from ingest.profiles.coverage import Coverage
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, select_labels
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels
from ingest.querier.history_estimate import HistoryEstimate
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.query_executor.progress import current
from ingest.scheduling.account import call_and_charge
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.reader import HourSums, RollupQuery, read_function
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_HOUR, NS_PER_MS

log = structlog.get_logger(__name__)


_SERVICE_LABELS: Final = (LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME)
#: Whole hours from 1970 until the largest time in int64 nanoseconds.
_MAX_HOURS: Final = (2**63 - 1) // (MS_PER_HOUR * NS_PER_MS)
#: Number of roll-ups fetched concurrently. Round trips to the bucket dominate the latency.
_AT_ONCE: Final = 8
#: Hourly totals that are cached, about 10 MiB. The check for unusual load reads the same earlier weeks with every run.
_CACHED_TOTALS: Final = 20_000


@dataclass(frozen=True, slots=True)
class StoredRollup:
    """A roll-up file in the bucket, with the timestamps of its oldest and newest profile in Unix nanoseconds."""

    key: str
    size_bytes: int
    min_time_ns: int
    max_time_ns: int
    deletions: tuple[Deletion, ...] = ()  #: deletions that the file may not reflect yet


class RollupCatalogue(Protocol):
    """Lists the stored roll-ups. All methods may raise UnavailableError."""

    def rollups(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[StoredRollup]:
        """Return the roll-ups that have profiles in ``start_ns <= time < end_ns``."""

    def first_ns(self, tenant: str) -> int | None:
        """Return the timestamp of the oldest profile in the tenant's roll-ups, or None if there are no roll-ups."""

    def without_rollup(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[tuple[int, int]]:
        """Return the oldest and newest profile timestamp of each block that is in the range and has no roll-up."""


@dataclass(frozen=True, slots=True)
class HistoryQuery:
    """A query for the history of a function.

    Times are Unix milliseconds and the end is inclusive. The step is a whole number of hours.
    """

    tenants: tuple[str, ...]
    function: str | None  #: None selects the totals of the profiles
    matchers: tuple[Matcher, ...]
    profile_type: ProfileType
    start_ms: int
    end_ms: int
    step_ms: int
    group_by: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class HistoryPoint:
    """The sums for one step, or the time-weighted averages for a gauge."""

    timestamp_ms: int  #: start of the step
    self_value: int
    total_value: int  #: includes callees; recursive calls are counted once
    whole: int  #: total of all profiles, with or without the function
    profiles: int  #: number of profiles that contain the function


@dataclass(frozen=True, slots=True)
class HistoryLine:
    """One time series of a history. Steps without profiles are omitted."""

    labels: Labels
    points: list[HistoryPoint]


@dataclass(frozen=True, slots=True)
class Span:
    """A range of whole hours, in Unix milliseconds. The end is exclusive."""

    from_ms: int
    until_ms: int

    @property
    def from_ns(self) -> int:
        """The start in Unix nanoseconds."""
        return self.from_ms * NS_PER_MS

    @property
    def until_ns(self) -> int:
        """The end in Unix nanoseconds."""
        return self.until_ms * NS_PER_MS


@dataclass(frozen=True, slots=True)
class FunctionHistory:
    """The time series that contain the function, sorted by labels.

    If the query names no function, all series are included.
    """

    lines: tuple[HistoryLine, ...]
    span: Span  #: the queried range
    missing: tuple[Span, ...]  #: hours for which some or all profiles may be missing
    repeated: tuple[Span, ...] = ()  #: hours in which profiles may be counted twice


@dataclass(slots=True)
class _Step:
    """Running sums for one step. Each gauge value is multiplied by the nanoseconds for which it was valid."""

    self_value: int = 0
    total_value: int = 0
    whole: int = 0
    profiles: int = 0


class _Copies:
    """Detects the hours in which a service's profiles may be counted twice.

    This can happen if two roll-ups cover the same service and hour, and overlap in time. One of the two roll-ups may
    then contain replicas that an ingester uploaded after the other replicas had been compacted.
    """

    def __init__(self) -> None:
        #: Newest profile timestamp among the roll-ups seen so far for each hour.
        self._until_ns: dict[tuple[str, str, Labels, int], int] = {}

    def add(self, tenant: str, rollup: StoredRollup, found: Iterable[HourSums]) -> Iterator[Span]:
        """Record a roll-up, and yield the hours in which it overlaps a roll-up that was added earlier.

        Each tenant's roll-ups must be added in order of ``min_time_ns``.
        """
        for hour in {(tenant, sums.service, sums.labels, sums.time_ns) for sums in found if sums.is_whole}:
            until_ns = self._until_ns.get(hour, rollup.min_time_ns - 1)
            if until_ns >= rollup.min_time_ns:
                yield _hours_of(hour[-1], hour[-1])
            self._until_ns[hour] = max(until_ns, rollup.max_time_ns)


class History:
    """Runs function history queries against the roll-ups. Thread-safe."""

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
        """Create the reader. ``labels`` names the labels that roll-ups store in addition to the service name.

        ``upload_ms`` is how long it can take for a profile to reach a block.
        """
        self._catalogue = catalogue
        self._bucket = bucket
        self._labels = frozenset((*_SERVICE_LABELS, *labels))
        self._upload_ms = upload_ms
        self._now_ms = now_ms
        self._deadline_seconds = deadline_seconds
        self._monotonic = monotonic
        self._cache: LRUCache[Hashable, list[Any]] = LRUCache(_CACHED_TOTALS, getsizeof=lambda rows: 1 + len(rows))
        self._cache_lock = threading.Lock()

    @property
    def labels(self) -> frozenset[str]:
        """The labels that a history query can filter and group by."""
        return self._labels

    def of(self, query: HistoryQuery) -> FunctionHistory:
        """Return the history of a function. Raises QueryRejectedError and UnavailableError."""
        self.check_labels([*(matcher.name for matcher in query.matchers), *query.group_by])
        requested = whole_hours(query.start_ms, query.end_ms)
        services = [
            matcher.value for matcher in query.matchers if matcher.op == "=" and matcher.name in _SERVICE_LABELS
        ]
        wanted = RollupQuery(
            query.function,
            query.profile_type.id,
            services[0] if services else None,
            requested.from_ns,
            requested.until_ns,
        )
        estimate = None
        if query.profile_type == CPU_TIME and query.function is not None:
            estimate = HistoryEstimate(query.function)
            wanted = estimate.extended(wanted)

        def read(file: io.IOBase) -> list[HourSums]:
            return [sums for sums in read_function(file, wanted) if select_labels(query.matchers, _labels_of(sums))]

        lines: dict[Labels, dict[int, _Step]] = {}
        present: dict[int, list[Coverage]] = defaultdict(list)  # gauge coverage by step
        missing: list[Span] = []
        repeated: list[Span] = []
        copies = _Copies()
        is_cacheable = query.function is None and not query.profile_type.is_gauge
        cache_key = (query.profile_type, query.matchers) if is_cacheable else None
        for tenant, rollup, stored in self.read_each(query.tenants, requested, read, missing, cache_key):
            found = _without_deleted(stored, rollup, query.profile_type, missing)
            if estimate is not None:
                found = [sums for sums in found if estimate.add(sums, _step_of(sums, query))]
            repeated += copies.add(tenant, rollup, found)
            if query.profile_type.is_gauge:
                found = _with_weights(found)
            for sums in found:
                _add(lines, sums, query)
                if sums.present is not None:
                    present[_step_of(sums, query)].append(sums.present)
        if estimate is not None:
            for correction in estimate.corrections():
                _add(lines, correction, query)
        covered_ns = {start_ms: Coverage.union(spans).length_ns for start_ms, spans in present.items()}
        made = (HistoryLine(labels, _points(steps, covered_ns)) for labels, steps in sorted(lines.items()))
        shown = tuple(line for line in made if query.function is None or _has_function(line))
        return FunctionHistory(shown, requested, join_spans(missing, requested), join_spans(repeated, requested))

    def read_each[T](
        self,
        tenants: Sequence[str],
        requested: Span,
        read: Callable[[io.IOBase], list[T]],
        missing: list[Span],
        cache_key: Hashable = None,
    ) -> Iterator[tuple[str, StoredRollup, list[T]]]:
        """Yield the tenant, the roll-up and the result of ``read`` for each roll-up in the requested hours.

        Hours without a readable roll-up are appended to ``missing``. With a ``cache_key``, which identifies ``read``
        apart from its range, the results for whole roll-ups are cached. Raises UnavailableError.
        """
        # List the gaps before the roll-ups. If a roll-up is written between the two calls, it is read but also reported
        # as missing. In the opposite order, it would be silently omitted.
        missing += [span for tenant in tenants for span in self._missing(tenant, requested)]
        stored = [
            (tenant, rollup)
            for tenant in tenants
            for rollup in self._catalogue.rollups(tenant, requested.from_ns, requested.until_ns)
        ]
        until = self._monotonic() + self._deadline_seconds
        progress = current()
        progress.begin(len(stored))

        def read_rollup(rollup: StoredRollup) -> list[T] | None:
            is_whole = requested.from_ns <= rollup.min_time_ns and rollup.max_time_ns < requested.until_ns
            if cache_key is None or not is_whole:
                return self._read(rollup, read, until)
            return self._read_through_cache((cache_key, rollup.key), lambda: self._read(rollup, read, until))

        pool = ThreadPoolExecutor(_AT_ONCE, "history")
        try:
            reads = [partial(copy_context().run, call_and_charge, partial(read_rollup, rollup)) for _, rollup in stored]
            each = pool.map(call, reads, buffersize=2 * _AT_ONCE)
            for (tenant, rollup), found in zip(stored, each, strict=True):
                check_wanted()
                progress.add(1)
                if found is None:
                    missing.append(_hours_of(rollup.min_time_ns, rollup.max_time_ns))
                else:
                    yield tenant, rollup, found
        finally:
            pool.shutdown(cancel_futures=True)

    def check_labels(self, names: Sequence[str]) -> None:
        """Raise QueryRejectedError if one of the labels is not stored in roll-ups."""
        if unknown := sorted(set(names) - self._labels):
            available = ", ".join(sorted(self._labels - {LABEL_PRIVATE_SERVICE_NAME}))
            message = f"Function history does not store the label {unknown[0]}. Available labels: {available}."
            raise QueryRejectedError(Rejection(Reason.BAD_REQUEST, message))

    def _missing(self, tenant: str, requested: Span) -> Iterable[Span]:
        """Yield the time ranges that roll-ups do not cover.

        These are the time before the first roll-up, the ranges of uncompacted blocks, and the most recent period.
        """
        first_ns = self._catalogue.first_ns(tenant)
        first_ms = requested.until_ms if first_ns is None else first_ns // NS_PER_MS
        yield Span(requested.from_ms, first_ms // MS_PER_HOUR * MS_PER_HOUR)
        for times_ns in self._catalogue.without_rollup(tenant, requested.from_ns, requested.until_ns):
            yield _hours_of(*times_ns)
        yield whole_hours(self._now_ms() - self._upload_ms, requested.until_ms - 1)

    def _read_through_cache[T](self, key: Hashable, read: Callable[[], list[T] | None]) -> list[T] | None:
        with self._cache_lock:
            rows = self._cache.get(key)
        if rows is None and (rows := read()) is not None and len(rows) < _CACHED_TOTALS:
            with self._cache_lock:
                self._cache[key] = rows
        return rows

    def _read[T](self, rollup: StoredRollup, read: Callable[[io.IOBase], list[T]], until: float) -> list[T] | None:
        """Return the result of ``read`` for a roll-up, or None if the file is missing or corrupt.

        Raises UnavailableError after the deadline or if the bucket is unavailable.
        """
        if self._monotonic() > until:
            raise UnavailableError("Reading the history timed out. Choose a service or a shorter range.")
        try:
            return read(open_object(self._bucket, rollup.key, rollup.size_bytes))
        except (ObjectNotFoundError, ArrowException, OSError) as error:
            log.warning("rollup_left_out", key=rollup.key, problem=str(error))
            return None
        except StorageError as error:
            raise UnavailableError(f"The bucket cannot be read: {error}") from error


def whole_hours(first_ms: int, last_ms: int) -> Span:
    """Round an inclusive range outward to whole hours. The end is capped to fit int64 nanoseconds."""
    return Span(first_ms // MS_PER_HOUR * MS_PER_HOUR, min(last_ms // MS_PER_HOUR + 1, _MAX_HOURS) * MS_PER_HOUR)


def _hours_of(min_time_ns: int, max_time_ns: int) -> Span:
    return whole_hours(min_time_ns // NS_PER_MS, max_time_ns // NS_PER_MS)


def join_spans(spans: Iterable[Span], within: Span) -> tuple[Span, ...]:
    """Return the union of ``spans``, clipped to ``within``, as disjoint spans in time order."""
    joined: list[Span] = []
    for span in sorted(spans, key=lambda span: span.from_ms):
        from_ms, until_ms = max(span.from_ms, within.from_ms), min(span.until_ms, within.until_ms)
        if joined and from_ms <= joined[-1].until_ms:
            joined[-1] = Span(joined[-1].from_ms, max(joined[-1].until_ms, until_ms))
        elif from_ms < until_ms:
            joined.append(Span(from_ms, until_ms))
    return tuple(joined)


def _has_function(line: HistoryLine) -> bool:
    return any(point.profiles or point.total_value for point in line.points)


def _labels_of(sums: HourSums) -> Labels:
    return ((LABEL_PRIVATE_SERVICE_NAME, sums.service), (LABEL_SERVICE_NAME, sums.service), *sums.labels)


def _without_deleted(
    stored: Sequence[HourSums], rollup: StoredRollup, profile_type: ProfileType, missing: list[Span]
) -> list[HourSums]:
    """Return the hourly sums that no deletion affects, and add the affected hours to ``missing``.

    Deleted profiles cannot be subtracted from a sum, so the whole hour is omitted until compaction has rewritten the
    block.
    """
    found = []
    for sums in stored:
        labels = (*_labels_of(sums), (LABEL_PROFILE_TYPE, profile_type.id))
        if any(
            deletion.may_affect(labels, sums.time_ns, sums.time_ns + NS_PER_HOUR - 1) for deletion in rollup.deletions
        ):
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
    """Fill in the time weight and coverage of a gauge's hourly sums where missing. ``found`` is from one roll-up.

    A roll-up may lack both columns. Each hour of such a roll-up is treated as fully covered by the profiles of
    a single process.
    """
    profiles = {(sums.service, sums.labels, sums.time_ns): sums.profiles for sums in found if sums.is_whole}
    return [
        sums
        if sums.present is not None
        else replace(
            sums,
            stands_ns=NS_PER_HOUR // max(1, profiles.get((sums.service, sums.labels, sums.time_ns), 1)),
            present=Coverage.from_pairs([sums.time_ns, sums.time_ns + NS_PER_HOUR]),
        )
        for sums in found
    ]


def _points(steps: dict[int, _Step], covered_ns: Mapping[int, int]) -> list[HistoryPoint]:
    """Return the points of one time series.

    For a gauge, ``covered_ns`` gives the length of time that profiles cover in each step.
    """

    def point(start_ms: int, step: _Step) -> HistoryPoint:
        held = [step.self_value, step.total_value, step.whole]
        if start_ms in covered_ns:
            held = [round(value / covered_ns[start_ms]) for value in held]
        return HistoryPoint(start_ms, held[0], held[1], held[2], step.profiles)

    return [point(*entry) for entry in sorted(steps.items(), key=lambda entry: entry[0])]
