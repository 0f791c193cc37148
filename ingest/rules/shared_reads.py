"""Reads once what several rules of a round read.

Rules come in families: the same metric over the same range for each service, or with several thresholds. What all
selectors of a family have in common is read, and each takes its series from that. Families are learnt as rules ask.
"""

from __future__ import annotations

import threading
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.promql.pages import Alternatives, PagedSource, pages_of
from ingest.promql.series import QueryError, Series, SeriesSource, TooManySamples

#: What a round keeps, 16 bytes a sample; a series counts as so many samples.
MAX_KEPT_SAMPLES: Final = 4_000_000
_SERIES_SAMPLES: Final = 20
#: So many samples cost about as much as a read. A family with more for each of its selectors is read by selector.
_READ_SAMPLES: Final = 20_000
#: Longer ranges are not shared but read in pages: they may lie in any number of blocks.
_LONGEST_MS: Final = 6 * 3_600_000


class _Key(NamedTuple):
    tenant: str
    metric: str
    length_ms: int
    end_ms: int


@dataclass(slots=True)
class Family:
    """The selectors by which a tenant's rules ask for a metric over ranges of one length."""

    common: frozenset[Matcher]
    selectors: set[frozenset[Matcher]] = field(default_factory=set)
    is_large: bool = False


#: By tenant, metric and length.
Families = dict[tuple[str, str, int], Family]


@dataclass(slots=True)
class _Read:
    """The series that satisfy some matchers; None while they are read, and if that failed."""

    matchers: frozenset[Matcher]
    family: Family | None  #: None for one selector
    series: Series | None = None
    lock: threading.Lock = field(default_factory=threading.Lock)
    _rows: dict[str, Mapping[str, list[int]]] = field(default_factory=dict)

    def satisfying(self, series: Series, matcher: Matcher) -> set[int]:
        """Return the rows of the series that satisfy a further matcher, which is tried once for each value."""
        if matcher.name not in self._rows:
            rows = defaultdict(list)
            for row, labels in enumerate(series.labels):
                rows[dict(labels).get(matcher.name, "")].append(row)
            self._rows[matcher.name] = dict(rows)
        by_value = self._rows[matcher.name]
        values = (matcher.value,) if matcher.op == "=" else filter(matcher.matches, by_value)
        return {row for value in values for row in by_value.get(value, ())}


class SharedReads:
    """What the rules of one round have read. Thread-safe."""

    def __init__(self, source: Callable[[str], SeriesSource], computed: Collection[str], families: Families) -> None:
        """``source`` is given the tenant. The series of ``computed`` metrics depend on their selector. ``families``
        grows, and is meant for the next round too.
        """
        self._source = source
        self._computed = computed
        self._families = families
        self._reads: OrderedDict[_Key, list[_Read]] = OrderedDict()
        self._sizes: dict[_Key, int] = {}
        self._lock = threading.Lock()

    def of(self, tenant: str) -> SeriesSource:
        """Return the source for the rules of a tenant."""
        return _OfTenant(self, tenant)

    def forget(self, tenant: str, metrics: Collection[str]) -> None:
        """Have metrics read anew, because rules wrote to them."""
        with self._lock:
            for key in [key for key in self._reads if key.metric in metrics and key.tenant == tenant]:
                del self._reads[key]
                self._sizes.pop(key, None)

    def select(self, tenant: str, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        """Return and raise what the tenant's source does."""
        names = [one.value for one in alternatives[0] if (one.name, one.op) == (METRIC_NAME_LABEL, "=")]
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
        further = [read.satisfying(series, one) for one in wanted - read.matchers]
        return series.selected(np.array(sorted(set.intersection(*further)), np.int64)) if further else series

    def pages(
        self, tenant: str, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the same in one page, or in those of the tenant's source if it is much."""
        if end_ms - start_ms <= _LONGEST_MS:
            with suppress(TooManySamples):
                return iter([self.select(tenant, alternatives, start_ms, end_ms)])
        return pages_of(self._source(tenant), alternatives, start_ms, end_ms, step_ms, length_ms)

    def _read_for(self, key: _Key, wanted: frozenset[Matcher]) -> _Read:
        """Return the read that has the wanted series, which may still have to be done."""
        with self._lock:
            family = self._families.setdefault(key[:3], Family(wanted, is_large=key.metric in self._computed))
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

    def _series(self, key: _Key, read: _Read) -> Series:
        with read.lock:  # whoever wants the same waits for it
            if read.series is None:
                matchers = sorted(read.matchers, key=lambda one: (one.name != METRIC_NAME_LABEL, one.name, one.value))
                read.series = self._source(key.tenant).select([matchers], key.end_ms - key.length_ms, key.end_ms)
                size = len(read.series.times_ms) + _SERIES_SAMPLES * (1 + len(read.series.labels))
                if read.family is not None and size > _READ_SAMPLES * len(read.family.selectors):
                    read.family.is_large = True
                self._count(key, size)
            return read.series

    def _count(self, key: _Key, size: int) -> None:
        """Note the size of a read, and forget what was used longest ago until all fits."""
        with self._lock:
            if key in self._reads:
                self._sizes[key] = self._sizes.get(key, 0) + size
            beyond = sum(self._sizes.values()) - MAX_KEPT_SAMPLES
            while beyond > 0:
                beyond -= self._sizes.pop(self._reads.popitem(last=False)[0], 0)


@dataclass(frozen=True, slots=True)
class _OfTenant(PagedSource):
    reads: SharedReads
    tenant: str

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        return self.reads.select(self.tenant, alternatives, start_ms, end_ms)

    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        return self.reads.pages(self.tenant, alternatives, start_ms, end_ms, step_ms, length_ms)
