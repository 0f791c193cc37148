"""Shares reads between the rules of one evaluation cycle.

Rules often form a *family*: they read the same metric over the same range, for different services or thresholds. One
read with the family's common matchers serves all of these rules, and each rule filters its series from the result.
Families are learned from the rules' queries. Metrics that had few samples in the previous cycle, such as the output of
recording rules, are fetched together in one read.
"""

import re
import threading
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher, select_labels
from ingest.promql.pages import Alternatives, PagedSource, pages_of, summed
from ingest.promql.series import QueryError, Series, SeriesSource, TooManySamplesError
from ingest.scheduling.account import deferring_reservations
from ingest.storage.metrics.samples import in_order

#: Cache size per cycle, at 16 bytes per sample. Each series adds the equivalent of ``_SERIES_SAMPLES`` samples.
MAX_CACHED_SAMPLES: Final = 4_000_000
_SERIES_SAMPLES: Final = 20
#: The overhead of one read, expressed in samples. A family's read is not shared if it returns more samples than this
#: per selector.
_READ_SAMPLES: Final = 20_000
#: Longer ranges are read in pages instead of being shared, because they may span any number of blocks.
_LONGEST_MS: Final = 6 * 3_600_000
#: After this many writes to a metric, such as ``ALERTS``, reading it again is faster than merging the writes.
_MAX_WRITES: Final = 8
#: Limits for a combined read, which joins metric names in a regular expression: metrics, name syntax and range.
_MAX_METRICS: Final = 100
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9_:]{1,500}")
_LONGEST_JOINT_MS: Final = 15 * 60_000


class _Key(NamedTuple):
    tenant: str
    metric: str
    length_ms: int
    end_ms: int


@dataclass(slots=True)
class Family:
    """A group of selectors in a tenant's rules that all read the same metric with the same range length."""

    common: frozenset[Matcher]
    selectors: set[frozenset[Matcher]] = field(default_factory=set)
    is_large: bool = False
    whole_size: int = 0  #: size of the last read of the whole metric; 0 if there was none


#: (tenant, range length) -> metric name -> family.
Families = dict[tuple[str, int], dict[str, Family]]


@dataclass(slots=True)
class _Read:
    """One cached read. ``series`` is None while the read is in progress, or if the read failed."""

    matchers: frozenset[Matcher]
    family: Family | None  #: None if the read is not shared
    series: Series | None = None
    written: list[Series] = field(default_factory=list)  #: samples that rules have written since the read began
    lock: threading.Lock = field(default_factory=threading.Lock)
    _rows: dict[str, Mapping[str, list[int]]] = field(default_factory=dict)

    def satisfying(self, series: Series, matcher: Matcher) -> set[int]:
        """Return the rows that satisfy an additional matcher, testing each distinct label value once."""
        if matcher.name not in self._rows:
            self._rows[matcher.name] = _rows_by(matcher.name, series)
        by_value = self._rows[matcher.name]
        values = (matcher.value,) if matcher.op == "=" else filter(matcher.matches, by_value)
        return {row for value in values for row in by_value.get(value, ())}


class SharedReads:
    """The read cache of one evaluation cycle. Thread-safe."""

    def __init__(self, source: Callable[[str], SeriesSource], computed: Collection[str], families: Families) -> None:
        """Create the cache. ``source`` returns the series source of a tenant.

        Reads of the metrics listed in ``computed`` are not shared, because the series of those metrics depend on the
        selector. ``families`` is updated in place and should be reused for the next cycle.
        """
        self._source = source
        self._computed = computed
        self._families = families
        self._reads: OrderedDict[_Key, list[_Read]] = OrderedDict()
        self._sizes: dict[_Key, int] = {}
        self._lock = threading.Lock()

    def of(self, tenant: str) -> SeriesSource:
        """Return the source for the rules of a tenant."""
        return _TenantSource(self, tenant)

    def wrote(self, tenant: str, samples: Series, is_stored: bool) -> None:
        """Update the cached reads of a metric with samples that a recording rule has just written.

        If ``is_stored`` is false, the write may have failed, and those cached reads are invalidated instead.
        """
        by_metric = _rows_by(METRIC_NAME_LABEL, samples)
        with self._lock:
            for key in [key for key in self._reads if key.metric in by_metric and key.tenant == tenant]:
                if is_stored and samples.histograms is None and len(self._reads[key][0].written) < _MAX_WRITES:
                    own = samples.selected(np.array(by_metric[key.metric]))
                    self._sizes[key] = self._sizes.get(key, 0) + _size(own)
                    for read in self._reads[key]:
                        read.written.append(own)
                else:
                    del self._reads[key]
                    self._sizes.pop(key, None)

    def select(self, tenant: str, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        """Like ``select`` of the tenant's source, but served from a shared read where possible."""
        names = [matcher.value for matcher in alternatives[0] if (matcher.name, matcher.op) == (METRIC_NAME_LABEL, "=")]
        if len(alternatives) > 1 or len(names) != 1:
            return self._source(tenant).select(alternatives, start_ms, end_ms)
        key, wanted = _Key(tenant, names[0], end_ms - start_ms, end_ms), frozenset(alternatives[0])
        read = self._read_for(key, wanted)
        try:
            series = self._series(key, read)
        except QueryError:
            if read.family is None:
                raise
            read.family.is_large = True
            return self.select(tenant, alternatives, start_ms, end_ms)
        further = [read.satisfying(series, matcher) for matcher in wanted - read.matchers]
        if further:
            series = series.selected(np.array(sorted(set.intersection(*further)), np.int64))
        if read.written and series.histograms is not None:
            return self._source(tenant).select(alternatives, start_ms, end_ms)
        return _with_written(series, tuple(read.written), alternatives[0], start_ms, end_ms) if read.written else series

    def pages(
        self, tenant: str, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the result of :meth:`select` as one page, or the source's own pages if the result is large."""
        if end_ms - start_ms <= _LONGEST_MS:
            with suppress(TooManySamplesError):
                return iter([self.select(tenant, alternatives, start_ms, end_ms)])
        return pages_of(self._source(tenant), alternatives, start_ms, end_ms, step_ms, length_ms)

    def summed(self, tenant: str, matchers: Sequence[Matcher], is_retained: Callable[[str], bool]) -> SeriesSource:
        """Return the source for a sum. Sums of computed metrics are not shared, because their series differ."""
        if any(matcher.name == METRIC_NAME_LABEL and matcher.value in self._computed for matcher in matchers):
            return summed(self._source(tenant), [matchers], is_retained)
        return self.of(tenant)

    def _read_for(self, key: _Key, wanted: frozenset[Matcher]) -> _Read:
        """Return a shared read that covers the ``wanted`` series. The read may not have been executed yet."""
        with self._lock:
            family = self._beside(key).setdefault(key.metric, Family(wanted, is_large=key.metric in self._computed))
            family.selectors.add(wanted)
            family.common &= wanted
            reads = self._reads.setdefault(key, [])
            self._reads.move_to_end(key)
            is_shared = len(family.selectors) > 1 and not family.is_large
            for read in reads:
                if read.matchers <= wanted if is_shared else read.family is None and read.matchers == wanted:
                    return read
            reads.append(_Read(family.common, family) if is_shared else _Read(wanted, None))
            return reads[-1]

    def _beside(self, key: _Key) -> dict[str, Family]:
        """Return the selector families that have the same tenant and range length as the family ``key``."""
        return self._families.setdefault((key.tenant, key.length_ms), {})

    def _series(self, key: _Key, read: _Read) -> Series:
        with deferring_reservations(), read.lock:  # other threads that need this read wait for it
            if read.series is None and len(read.matchers) == 1:
                with suppress(QueryError):  # another metric in the combined read has grown too large
                    self._read_with_others(key, read)
            if read.series is None:
                matchers = sorted(
                    read.matchers, key=lambda matcher: (matcher.name != METRIC_NAME_LABEL, matcher.name, matcher.value)
                )
                self._store(
                    key, read, self._source(key.tenant).select([matchers], key.end_ms - key.length_ms, key.end_ms)
                )
            assert read.series is not None
            return read.series

    def _read_with_others(self, key: _Key, read: _Read) -> None:
        """Read a small metric together with any other small metrics that rules are expected to need."""
        with ExitStack() as held:
            reads = {key: read}
            with self._lock:
                for other, family in self._companions(key):
                    reads[other] = _Read(family.common, family if len(family.selectors) > 1 else None)
                    held.enter_context(reads[other].lock)
                    self._reads[other] = [reads[other]]
            if len(reads) == 1:
                return
            for request in reads:  # if this read fails, each metric is read alone next time
                self._beside(request)[request.metric].whole_size = 0
            names = Matcher(METRIC_NAME_LABEL, "=~", "|".join(request.metric for request in reads))
            found = self._source(key.tenant).select([[names]], key.end_ms - key.length_ms, key.end_ms)
            by_metric = _rows_by(METRIC_NAME_LABEL, found)
            for request, own in reads.items():
                self._store(request, own, found.selected(np.array(by_metric.get(request.metric, []), np.int64)))

    def _companions(self, key: _Key) -> Iterator[tuple[_Key, Family]]:
        """Yield the other metrics to fetch in the same read as the metric of ``key``.

        Metrics are fetched together only if they are all small, and rules read every series of each metric over the
        same range. Metrics that have already been read are skipped.
        """

        def is_small(metric: str, family: Family) -> bool:
            is_whole = family.whole_size > 0 and len(family.common) == 1 and not family.is_large
            return is_whole and family.whole_size <= budget and _PLAIN_NAME.fullmatch(metric) is not None

        families, budget, count = self._beside(key), _READ_SAMPLES, 1
        if key.length_ms > _LONGEST_JOINT_MS or not is_small(key.metric, families[key.metric]):
            return
        budget -= families[key.metric].whole_size
        for metric, family in list(families.items()):  # copied because another cycle may add entries
            if is_small(metric, family) and (other := key._replace(metric=metric)) not in self._reads:
                yield other, family
                budget, count = budget - family.whole_size, count + 1
                if count == _MAX_METRICS:
                    return

    def _store(self, key: _Key, read: _Read, series: Series) -> None:
        read.series, size = series, _size(series)
        if len(read.matchers) == 1:
            self._beside(key)[key.metric].whole_size = size
        if read.family is not None and size > _READ_SAMPLES * len(read.family.selectors):
            read.family.is_large = True
        self._count(key, size)

    def _count(self, key: _Key, size: int) -> None:
        """Record the size of a read, and evict the least recently used reads until the cache fits its limit."""
        with self._lock:
            if key in self._reads:
                self._sizes[key] = self._sizes.get(key, 0) + size
            beyond = sum(self._sizes.values()) - MAX_CACHED_SAMPLES
            while beyond > 0:
                beyond -= self._sizes.pop(self._reads.popitem(last=False)[0], 0)


def _size(series: Series) -> int:
    return len(series.times_ms) + _SERIES_SAMPLES * (1 + len(series.labels))


def _rows_by(name: str, series: Series) -> dict[str, list[int]]:
    """Group the row numbers of the series by the value of one label."""
    rows = defaultdict(list)
    for row, labels in enumerate(series.labels):
        rows[label_value(labels, name)].append(row)
    return dict(rows)


def _with_written(
    read: Series, written: Sequence[Series], matchers: Sequence[Matcher], start_ms: int, end_ms: int
) -> Series:
    """Merge newly written samples into the float samples of a cached read, as an ingester would merge them."""
    numbers = {labels: row for row, labels in enumerate(read.labels)}
    columns = [(np.arange(len(numbers)).repeat(np.diff(read.offsets)), read.times_ms, read.values)]
    for samples in written:
        own = samples.where((samples.times_ms > start_ms) & (samples.times_ms <= end_ms))
        counts = np.diff(own.offsets)
        targets = [
            numbers.setdefault(labels, len(numbers)) if count and select_labels(matchers, labels) else -1
            for labels, count in zip(own.labels, counts.tolist(), strict=True)
        ]
        rows = np.array(targets, np.int64).repeat(counts)
        columns.append((rows[rows >= 0], own.times_ms[rows >= 0], own.values[rows >= 0]))
    return Series(list(numbers), *in_order(len(numbers), *map(np.concatenate, zip(*columns, strict=True))))


@dataclass(frozen=True, slots=True)
class _TenantSource(PagedSource):
    reads: SharedReads
    tenant: str

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        return self.reads.select(self.tenant, alternatives, start_ms, end_ms)

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        return self.reads.pages(self.tenant, alternatives, start_ms, end_ms, step_ms, length_ms)

    def summed(self, matchers: Sequence[Matcher], is_retained: Callable[[str], bool]) -> SeriesSource:
        return self.reads.summed(self.tenant, matchers, is_retained)
