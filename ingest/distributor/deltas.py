"""Converts OpenTelemetry deltas to cumulative counters, as Prometheus' OTLP receiver does.

Any web process may receive the next delta of a series, so the running totals are shared and updated by
compare-and-swap. Each total is stored with checksums of its last deltas, so that a retried delta is not added twice. A
lost total restarts at zero, which queries treat as a counter reset.

Summing deltas at query time instead would make a counter's value depend on the query range.
"""

import zlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

import msgspec
import numpy as np
import xxhash

from ingest.distributor.metric_series_cache import NumberedSamples
from ingest.metrics.histograms import Histograms
from ingest.profiles.stacks.columns import I64
from ingest.promql.histogram_math import pairwise_sums
from ingest.storage.metrics.union import F64

#: A total expires after this long without a delta.
TTL_SECONDS: Final = 3600
#: How many recent deltas per series can be recognized as retries. The OpenTelemetry Collector retries for five minutes,
#: and sends one delta every ten seconds.
_MAX_RECENT_DELTAS: Final = 32
_ATTEMPTS: Final = 5


class TotalsUnavailableError(Exception):
    """The totals cannot be read or changed now."""


class DeltaTotals(Protocol):
    """The totals that all web processes share. Both methods may raise :class:`TotalsUnavailableError`."""

    def read(self, tenant: str, names: Sequence[str]) -> list[bytes]:
        """Return the current value stored under each name, or an empty value if there is none. Never returns stale
        data.
        """
        ...

    def swap(self, tenant: str, changes: Sequence[tuple[str, bytes, bytes]]) -> list[bool]:
        """Perform a compare-and-swap for each (name, old value, new value). Return which swaps succeeded."""
        ...


class AccumulatedDeltas(NamedTuple):
    """Result of adding deltas to their totals."""

    totals: list[NumberedSamples[Any]]  #: the samples to store
    repeated: int  #: deltas without a sample, because a later total already includes them
    late: int  #: deltas that were not added, because a later delta arrived first


class _Total(msgspec.Struct, array_like=True):
    time_ms: int = -1
    marks: list[int] = []  #: checksums of the last deltas added
    value: bytes = b""  #: a little-endian float, or a histogram


_decoder: Final = msgspec.msgpack.Decoder(_Total)


@dataclass(slots=True)
class _Stream:
    """The deltas of one series in a request."""

    name: str
    places: list[int]  #: indexes of its samples, sorted by time
    read: bytes = b""
    total: _Total = field(default_factory=_Total)
    added: list[int] = field(default_factory=list)  #: indexes of the new deltas
    again: list[int] = field(default_factory=list)  #: index of the total's last delta, if it is retried
    late: int = 0

    def sort_out(self, read: bytes, times_ms: Sequence[int], marks: Sequence[int]) -> None:
        """Classify each delta as new, retried or late, by comparing it with the stored total. The total is not
        modified.
        """
        self.read, self.added, self.again, self.late = read, [], [], 0
        total = self.total = _decoder.decode(read) if read else _Total()
        known = set(total.marks)
        for place in self.places:
            if times_ms[place] > total.time_ms:
                self.added.append(place)
                total.time_ms = times_ms[place]
                total.marks.append(marks[place])
                known.add(marks[place])
            elif marks[place] not in known:
                self.late += 1
            elif times_ms[place] == total.time_ms and not self.added:
                self.again = [place]  # its sample may not have been stored
        del total.marks[:-_MAX_RECENT_DELTAS]


def accumulate(
    totals: DeltaTotals, tenant: str, deltas: NumberedSamples[Any], identities: Sequence[bytes]
) -> AccumulatedDeltas:
    """Add deltas to the running totals of their series.

    ``identities`` has the identity of each series. Raises TotalsUnavailableError or TooManySamplesError.
    """
    assert deltas.periods is not None
    are_histograms = isinstance(deltas.values, Histograms)
    contents = deltas.values.digests() if are_histograms else deltas.values.view(np.uint64)
    marks = list(map(zlib.crc32, np.column_stack((deltas.periods, contents.view(np.int64)))))
    rows, times_ms = np.repeat(np.arange(len(identities)), deltas.counts), deltas.times_ms.tolist()
    streams: dict[bytes, _Stream] = {}
    for place in np.argsort(deltas.times_ms, kind="stable").tolist():
        identity = identities[rows[place]]
        if identity not in streams:
            streams[identity] = _Stream(xxhash.xxh128_hexdigest(identity, are_histograms), [])
        streams[identity].places.append(place)
    waiting, found = list(streams.values()), []
    for _ in range(_ATTEMPTS):
        for stream, read in zip(waiting, totals.read(tenant, [stream.name for stream in waiting]), strict=True):
            stream.sort_out(read, times_ms, marks)
        places, owners, values = _add(waiting, deltas.values)
        changes = [(stream.name, stream.read, msgspec.msgpack.encode(stream.total)) for stream in waiting]
        is_done = np.array(totals.swap(tenant, changes))
        samples = NumberedSamples(
            deltas.numbers[rows[places]], np.arange(len(places) + 1), deltas.times_ms[places], values
        )
        found.append(samples.where(is_done[owners] & (places >= 0)))
        waiting = [stream for stream, done in zip(waiting, is_done.tolist(), strict=True) if not done]
        if not waiting:
            late = sum(stream.late for stream in streams.values())
            return AccumulatedDeltas(found, len(deltas) - sum(map(len, found)) - late, late)
    raise TotalsUnavailableError("concurrent requests repeatedly updated the same series")


def _add(streams: Sequence[_Stream], deltas: Any) -> tuple[I64, I64, Any]:
    """Add the deltas to the total of each series.

    Returns three columns, with one row per intermediate total: the index of the delta that produced the total (or -1),
    the index of the series' stream, and the total's value.
    """
    old: list[bytes] = []
    terms: list[int] = []  # row numbers: the deltas first, then the old totals
    places: list[int] = []
    ends = []
    for stream in streams:
        if stream.total.value:
            terms.append(len(deltas) + len(old))
            places += stream.again or [-1]
            old.append(stream.total.value)
        terms += stream.added
        places += stream.added
        ends.append(len(terms))
    owners = np.repeat(np.arange(len(streams)), np.diff([0, *ends]))
    values: Any
    if isinstance(deltas, Histograms):
        values = _running_histograms(
            Histograms.joined([deltas, *map(Histograms.from_bytes, old)])[np.array(terms)], owners
        )
        written = [values[end - 1 : end].to_bytes() for end in ends]
    else:
        values = _running_floats(np.append(deltas, np.frombuffer(b"".join(old), "<f8"))[terms], owners)
        written = [total.tobytes() for total in values[np.array(ends) - 1, None].astype("<f8")]
    for stream, value in zip(streams, written, strict=True):
        stream.total.value = value
    return np.array(places), owners, values


def _rounds(owners: I64) -> list[tuple[I64, int]]:
    """Plan a vectorized prefix sum that restarts wherever the value of ``owners`` changes.

    Returns a list of passes. Each pass is a pair ``(rows, distance)``: to every element in ``rows``, add the element
    that is ``distance`` positions before it. The distance doubles with each pass, so a long run needs only a few
    passes.
    """
    found, distance = [], 1
    while len(rows := np.flatnonzero(owners[distance:] == owners[:-distance]) + distance):
        found.append((rows, distance))
        distance *= 2
    return found


def _running_floats(terms: F64, owners: I64) -> F64:
    # Sum in order: another order rounds differently, and even a tiny decrease would look like a counter reset.
    runs = np.split(terms, np.flatnonzero(np.diff(owners)) + 1)
    with np.errstate(all="ignore"):
        return np.concatenate([run.cumsum() for run in runs])


def _running_histograms(terms: Histograms, owners: I64) -> Histograms:
    for rows, distance in _rounds(owners):
        chosen = np.arange(len(terms))
        chosen[rows] = len(terms) + np.arange(len(rows))
        terms = Histograms.joined([terms, pairwise_sums(terms, rows - distance, rows, 1.0).histograms])[chosen]
    return terms
