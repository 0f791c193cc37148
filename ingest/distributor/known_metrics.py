"""What a distributor keeps of the series of metrics that it has seen: senders repeat the labels with each request."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import Final, Generic, NamedTuple

import numpy as np

from ingest.distributor.metric_places import metric_token
from ingest.distributor.replicas import Elections, Replica
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.byte_strings import ByteStrings, Numbering
from ingest.profiles.stacks.columns import I64
from ingest.storage.metrics.samples import Flags, V, left_of

#: What a series takes beside its key and its identity: the object and a row of columns.
_SERIES_BYTES: Final = 100
_LEAST_ROWS: Final = 64
#: What a process keeps of all tenants' series, some 600 bytes each; beyond it all are worked out once more.
MAX_KNOWN_BYTES: Final = 128 << 20
#: Columns: whether the series may be stored; its place on the ring; number of the replica that sends it, or
#: ``_NOBODY``; era in which the registry of series counted it (:meth:`ingest.distributor.series.SeriesLimiter.era`).
_IS_GOOD, _TOKEN, _REPLICA, _ERA = range(4)
_NOBODY: Final = -1


class Identified(NamedTuple):
    """A series that may be stored."""

    identity: bytes  #: under which it is, see :mod:`ingest.storage.metrics.samples`
    replica: Replica | None = None  #: who sends it, if others send the same


@dataclass(frozen=True, slots=True)
class NumberedSamples(Generic[V]):
    """Samples whose series have their numbers in a :class:`KnownMetrics`."""

    numbers: I64  #: int64[series]
    offsets: I64  #: int64[series + 1]: where the samples of each begin
    times_ms: I64
    values: V
    periods: I64 | None = None  #: of each sample: 0, or it is a delta and this tells its period from others

    def __len__(self) -> int:
        return len(self.times_ms)

    @property
    def counts(self) -> I64:
        """int64[series], samples of each."""
        return np.diff(self.offsets)

    def where(self, kept: Flags) -> NumberedSamples[V]:
        """Return these of the samples, and the series that have any of them."""
        if kept.all() and self.counts.all():
            return self
        rows, offsets = left_of(self.offsets, kept)
        periods = None if self.periods is None else self.periods[kept]
        return NumberedSamples(self.numbers[rows], offsets, self.times_ms[kept], self.values[kept], periods)

    def of_series(self, kept: Flags) -> NumberedSamples[V]:
        """Return the samples of these of the series."""
        return self if kept.all() else self.where(np.repeat(kept, self.counts))


class KnownMetrics:
    """Series of one tenant. What follows from their labels alone is worked out once. Thread-safe."""

    def __init__(self, tenant: str, identify: Callable[[bytes], Identified | Rejection], hash_seed: int = 0) -> None:
        """``identify`` says what a key stands for, or why it is refused."""
        self._tenant = tenant
        self._identify = identify
        self._lock = threading.Lock()
        self._keys = Numbering(hash_seed)
        self._identities: list[bytes] = []  # empty where refused
        self._identities_bytes = 0
        self._columns = np.zeros((4, _LEAST_ROWS), np.int64)
        self._refusals: dict[int, Rejection] = {}
        self._replicas: dict[Replica, int] = {}

    @property
    def memory_bytes(self) -> int:
        """Bytes that it occupies, about."""
        return self._keys.memory_bytes + self._identities_bytes + _SERIES_BYTES * len(self._identities)

    def numbers(self, keys: Sequence[bytes]) -> I64:
        """Return the number of the series that each key stands for."""
        with self._lock:
            numbers = self._keys.numbers(ByteStrings.of(keys))
            while len(self._identities) < len(self._keys):
                self._add(len(self._identities))
            return numbers

    def is_good(self, numbers: I64) -> Flags:
        """Return which of these series may be stored."""
        is_good: Flags = self._columns[_IS_GOOD][numbers] > 0
        return is_good

    def refusal(self, number: int) -> Rejection:
        """Return why a series may not be stored."""
        return self._refusals[number]

    def identities(self, numbers: I64) -> list[bytes]:
        """Return the identities of these series."""
        return list(map(self._identities.__getitem__, numbers.tolist()))

    def tokens(self, numbers: I64) -> I64:
        """Return where these series lie on the ring."""
        tokens: I64 = self._columns[_TOKEN][numbers]
        return tokens

    def heard(self, samples: NumberedSamples[V], elections: Elections) -> NumberedSamples[V]:
        """Return the samples of replicas that are listened to, and those that have none."""
        whose = self._columns[_REPLICA][samples.numbers]
        present = np.unique(whose[whose != _NOBODY]).tolist()
        if not present:
            return samples
        replicas = list(self._replicas)
        elected = elections.elect(self._tenant, sorted(replicas[number] for number in present))
        silent = [number for number in present if replicas[number] not in elected]
        return samples.of_series(~np.isin(whose, silent))

    def uncounted(self, numbers: I64, era: int) -> I64:
        """Return the rows of ``numbers`` with series that were not counted in this era."""
        return np.flatnonzero((self._columns[_ERA][numbers] != era) | (era == 0))

    def count(self, numbers: I64, era: int) -> None:
        """Remember that these series were counted."""
        with self._lock:
            self._columns[_ERA][numbers] = era

    def _add(self, number: int) -> None:
        found = self._identify(self._keys[number])
        if number == self._columns.shape[1]:
            self._columns = np.concatenate((self._columns, np.zeros_like(self._columns)), axis=1)
        if isinstance(found, Rejection):
            self._refusals[number] = found
            identity, replica = b"", _NOBODY
        else:
            identity = found.identity
            replica = (
                _NOBODY if found.replica is None else self._replicas.setdefault(found.replica, len(self._replicas))
            )
        self._columns[:, number] = bool(identity), metric_token(self._tenant, identity), replica, 0
        self._identities_bytes += len(identity)
        self._identities.append(identity)  # last: a series that could not be added is tried again


class MetricsMemory:
    """The series of all tenants in one process. Thread-safe: what two threads forget at once is worked out again."""

    def __init__(self, hash_seed: int, max_bytes: int = MAX_KNOWN_BYTES) -> None:
        self._hash_seed = hash_seed
        self._max_bytes = max_bytes
        #: by tenant and form of the keys, with the limits they were checked by and the bytes that were counted
        self._known: dict[tuple[str, Hashable], tuple[Limits, KnownMetrics, int]] = {}
        self._held_bytes = 0

    def series(
        self, tenant: str, form: Hashable, limits: Limits, identify: Callable[[bytes], Identified | Rejection]
    ) -> KnownMetrics:
        """Return the known series of a tenant whose keys have this form, as long as its limits hold.

        What one request adds is counted at the next.
        """
        since, known, counted_bytes = self._known.get((tenant, form), (None, None, 0))
        if known is None or since is not limits:
            known = KnownMetrics(tenant, identify, self._hash_seed)
        size_bytes = known.memory_bytes
        self._held_bytes += size_bytes - counted_bytes
        if self._held_bytes > self._max_bytes:
            self._known, self._held_bytes = {}, size_bytes
            if size_bytes > self._max_bytes // 2:  # a smaller one is not why
                return self.series(tenant, form, limits, identify)
        self._known[tenant, form] = limits, known, size_bytes
        return known
