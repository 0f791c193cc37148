"""The distributor's cache of metric series, which pays off because senders repeat the same labels in every request.

A single call to a compiled kernel maps the label bytes of each series to an integer id, as an ingester's head does. The
bytes are compared rather than their hashes, so two series can never collide.
"""

import threading
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from ingest.distributor.ha_tracker import HATracker, Replica
from ingest.distributor.metric_placement import metric_token
from ingest.metrics.histograms import Histograms
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.byte_strings import ByteStrings, Numbering
from ingest.profiles.stacks.columns import I64
from ingest.storage.metrics.samples import Flags, left_of
from ingest.storage.metrics.union import F64

#: Memory per series, excluding its key and identity. It covers one Python object and one row of the columns.
_SERIES_BYTES: Final = 100
_MIN_ROWS: Final = 64
#: Size limit of a process's cache across all tenants. A series takes about 600 bytes. The cache is cleared when it
#: exceeds the limit.
MAX_KNOWN_BYTES: Final = 128 << 20
#: The columns of a series: ``_STATE`` says whether it is valid, and ``_TOKEN`` is its ring token. ``_REPLICA`` is the
#: number of the HA replica that sends it, or ``_NO_REPLICA``. The last column is the generation in which the series
#: registry counted it (:meth:`ingest.distributor.series.SeriesLimiter.era`).
_STATE, _TOKEN, _REPLICA, _GENERATION = range(4)
_UNREAD, _VALID, _REJECTED = range(3)
_NO_REPLICA: Final = -1


class IdentifiedSeries(NamedTuple):
    """A valid series."""

    identity: bytes  #: see :mod:`ingest.storage.metrics.samples`
    replica: Replica | None = None  #: the HA replica that sends it, if any


@dataclass(frozen=True, slots=True)
class NumberedSamples[V: (F64, Histograms) = F64]:
    """Samples whose series are identified by their numbers in a :class:`TenantMetricCache`."""

    numbers: I64  #: int64[series]
    offsets: I64  #: int64[series + 1]: the offset of each series' first sample
    times_ms: I64
    values: V
    periods: I64 | None = None  #: per sample: 0, or for a delta an identifier of its period

    def __len__(self) -> int:
        return len(self.times_ms)

    @property
    def counts(self) -> I64:
        """The number of samples in each series, as an int64 array."""
        return np.diff(self.offsets)

    def where(self, mask: Flags) -> NumberedSamples[V]:
        """Return the samples selected by the mask, without the series that become empty."""
        if mask.all() and self.counts.all():
            return self
        rows, offsets = left_of(self.offsets, mask)
        periods = None if self.periods is None else self.periods[mask]
        return NumberedSamples(self.numbers[rows], offsets, self.times_ms[mask], self.values[mask], periods)

    def of_series(self, mask: Flags) -> NumberedSamples[V]:
        """Return the samples of the series selected by the mask."""
        return self if mask.all() else self.where(np.repeat(mask, self.counts))


class TenantMetricCache:
    """A cache of one tenant's metric series. Values that depend only on a series' labels are computed once.
    Thread-safe.
    """

    def __init__(
        self, tenant: str, identify: Callable[[bytes], IdentifiedSeries | Rejection], hash_seed: int = 0
    ) -> None:
        """Create the cache. ``identify`` maps a series key to the validated series, or to the reason for
        rejecting it.
        """
        self._tenant = tenant
        self._identify = identify
        self._lock = threading.Lock()
        self._keys = Numbering(hash_seed)
        self._identities: list[bytes] = []  # empty if unread or rejected
        self._read_series = 0  # those that are not _UNREAD
        self._texts_bytes = 0  # of identities and rejections
        self._columns = np.zeros((4, _MIN_ROWS), np.int64)
        self._rejections: dict[int, Rejection] = {}
        self._replicas: dict[Replica, int] = {}

    @property
    def memory_bytes(self) -> int:
        """Approximate memory in use."""
        return self._keys.memory_bytes + self._texts_bytes + _SERIES_BYTES * len(self._identities)

    def numbers(self, keys: Sequence[bytes]) -> I64:
        """Return the series number of each key, adding new series.

        The labels are read outside the lock, and only those of ``keys``. So a request with expensive labels delays no
        other request, and can be stopped without leaving work for the next.
        """
        strings = ByteStrings.of(keys)
        with self._lock:
            numbers = self._keys.numbers(strings)
            if self._read_series == len(self._keys):
                return numbers
            self._grow()
            new_rows = np.flatnonzero(self._columns[_STATE][numbers] == _UNREAD)
        for number, row in dict(zip(numbers[new_rows].tolist(), new_rows.tolist(), strict=True)).items():
            self._add(number, self._identify(keys[row]))
        return numbers

    def is_good(self, numbers: I64) -> Flags:
        """Return a mask of the valid series."""
        is_good: Flags = self._columns[_STATE][numbers] == _VALID
        return is_good

    def rejection(self, number: int) -> Rejection:
        """Return why a series is invalid."""
        return self._rejections[number]

    def identities(self, numbers: I64) -> list[bytes]:
        """Return the identities of these series."""
        return list(map(self._identities.__getitem__, numbers.tolist()))

    def tokens(self, numbers: I64) -> I64:
        """Return the ring tokens of these series."""
        tokens: I64 = self._columns[_TOKEN][numbers]
        return tokens

    def from_elected[V: (F64, Histograms)](
        self, samples: NumberedSamples[V], elections: HATracker
    ) -> NumberedSamples[V]:
        """Return the samples that come from an elected HA replica, or from a sender without a replica label."""
        whose = self._columns[_REPLICA][samples.numbers]
        present = np.unique(whose[whose != _NO_REPLICA]).tolist()
        if not present:
            return samples
        replicas = list(self._replicas)
        elected = elections.elect(self._tenant, sorted(replicas[number] for number in present))
        unelected = [number for number in present if replicas[number] not in elected]
        return samples.of_series(~np.isin(whose, unelected))

    def uncounted(self, numbers: I64, generation: int) -> I64:
        """Return the series that have not been counted towards the series limit, as indexes into ``numbers``.

        All series have to be counted again whenever the series limiter's cache starts a new generation.
        """
        return np.flatnonzero((self._columns[_GENERATION][numbers] != generation) | (generation == 0))

    def count(self, numbers: I64, generation: int) -> None:
        """Record that these series were counted towards the series limit, in the given generation of the limiter's
        cache.
        """
        with self._lock:
            self._columns[_GENERATION][numbers] = generation

    def _grow(self) -> None:
        """Add a row for each new key. The caller holds the lock."""
        self._identities += [b""] * (len(self._keys) - len(self._identities))
        while len(self._identities) > self._columns.shape[1]:
            self._columns = np.concatenate((self._columns, np.zeros_like(self._columns)), axis=1)

    def _add(self, number: int, found: IdentifiedSeries | Rejection) -> None:
        identity = b"" if isinstance(found, Rejection) else found.identity
        token = metric_token(self._tenant, identity)
        with self._lock:
            if self._columns[_STATE, number] != _UNREAD:  # another request has read it meanwhile
                return
            state, replica = _VALID, _NO_REPLICA
            if isinstance(found, Rejection):
                state, self._rejections[number] = _REJECTED, found
                self._texts_bytes += len(found.message)
            elif found.replica is not None:
                replica = self._replicas.setdefault(found.replica, len(self._replicas))
            self._read_series += 1
            self._identities[number] = identity
            self._texts_bytes += len(identity)
            self._columns[:, number] = state, token, replica, 0


class MetricSeriesCache:
    """The series caches of all tenants in one process. Thread-safe: a race only causes recomputation."""

    def __init__(self, hash_seed: int, max_bytes: int = MAX_KNOWN_BYTES) -> None:
        self._hash_seed = hash_seed
        self._max_bytes = max_bytes
        #: (tenant, key format) -> (limits used for validation, cache, bytes accounted)
        self._known: dict[tuple[str, Hashable], tuple[Limits, TenantMetricCache, int]] = {}
        self._held_bytes = 0

    def series(
        self, tenant: str, form: Hashable, limits: Limits, identify: Callable[[bytes], IdentifiedSeries | Rejection]
    ) -> TenantMetricCache:
        """Return a tenant's cache for series keys of the given format.

        The cache is reset when the tenant's limits change. Call :meth:`count_growth` after adding series to it.
        """
        since, known, counted_bytes = self._known.get((tenant, form), (None, None, 0))
        if known is None or since is not limits:
            known = TenantMetricCache(tenant, identify, self._hash_seed)
            self._known[tenant, form] = limits, known, counted_bytes
        return known

    def count_growth(self, tenant: str, form: Hashable) -> None:
        """Count the memory of a tenant's cache, and clear the caches if they exceed their limit."""
        if (entry := self._known.get((tenant, form))) is None:
            return
        limits, known, counted_bytes = entry
        size_bytes = known.memory_bytes
        self._held_bytes += size_bytes - counted_bytes
        if self._held_bytes > self._max_bytes:
            self._known, self._held_bytes = {}, 0
            if size_bytes > self._max_bytes // 2:  # this cache caused the overflow, so reset it too
                return
            self._held_bytes = size_bytes
        self._known[tenant, form] = limits, known, size_bytes
