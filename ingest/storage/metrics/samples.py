"""Metric samples in columnar form, as they are sent, stored in heads and read from blocks.

A series is a metric with its labels. Its *identity* is a unique byte encoding of the labels: ``name 0xff value 0xff``
for each label, sorted by name. The byte 0xff never occurs in UTF-8.

Samples are floats or native histograms. The two kinds are sent and stored separately, even within one series, so that
histograms add no cost for floats.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from ingest.metrics.histograms import HEAD_WEIGHT, Histograms, offsets_of
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.metrics.union import F64, Run, in_windows, union
from ingest.storage.parts.deletions import Deletion, deleted_series

Flags = NDArray[np.bool_]

#: Name of the hidden series whose labels contain metric metadata. They are stored and queried like other series.
METADATA: Final = "__metadata__"

#: The byte 0xff as "surrogateescape" decodes it. Converting a whole identity is faster than converting each string.
_END: Final = "\udcff"
_PLACE_BITS: Final = 28


def identity_of(labels: Labels) -> bytes:
    """Return the identity of the series with these labels, which are sorted by name."""
    return _END.join((*chain.from_iterable(labels), "")).encode(errors="surrogateescape")


def labels_of(identity: bytes) -> Labels:
    """Decode an identity into its labels."""
    texts = iter(identity.decode(errors="surrogateescape").split(_END))
    return tuple(zip(texts, texts, strict=False))


@dataclass(frozen=True, slots=True)
class Samples[V: (F64, Histograms) = F64]:
    """Samples of several series. The samples of series i are at ``offsets[i]`` to ``offsets[i + 1]``."""

    series: Sequence[bytes]  #: the identity of each series
    offsets: I64  #: int64[series + 1], the first is 0
    times_ms: I64  #: int64[n]
    values: V  #: floats are preserved bit for bit

    def __len__(self) -> int:
        return len(self.times_ms)

    @property
    def counts(self) -> I64:
        """The number of samples in each series, as an int64 array."""
        return np.diff(self.offsets)

    @property
    def are_histograms(self) -> bool:
        """Whether the values are native histograms rather than floats."""
        return isinstance(self.values, Histograms)

    @property
    def weights(self) -> I64:
        """The cumulative memory size of the series, as an int64 array with one more entry than there are series.

        Entry i is the total :attr:`weight` of all series before series i.
        """
        if isinstance(self.values, Histograms):
            return HEAD_WEIGHT * self.offsets + self.values.offsets[self.offsets]
        return self.offsets

    @property
    def weight(self) -> int:
        """The memory size of all samples, expressed as the number of float samples that would take the same space."""
        return int(self.weights[-1])

    def of(self, rows: I64) -> Samples[V]:
        """Return a copy of the series at the indexes ``rows``, in that order."""
        places = ranges(self.offsets[rows], self.offsets[rows + 1])
        offsets = np.concatenate(([0], np.cumsum(self.counts[rows])))
        return Samples([self.series[row] for row in rows.tolist()], offsets, self.times_ms[places], self.values[places])

    def between(self, first: int, end: int) -> Samples[V]:
        """Return the series from index ``first`` up to but excluding ``end``, as views."""
        offsets = self.offsets[first : end + 1]
        here = slice(int(offsets[0]), int(offsets[-1]))
        return Samples(self.series[first:end], offsets - offsets[0], self.times_ms[here], self.values[here])

    def where(self, mask: Flags) -> Samples[V]:
        """Return the samples that ``mask`` selects. Series that have no samples left are dropped."""
        if mask.all():
            return self
        rows, offsets = left_of(self.offsets, mask)
        return Samples([self.series[row] for row in rows.tolist()], offsets, self.times_ms[mask], self.values[mask])

    def in_windows(self, end_ms: int, step_ms: int, length_ms: int) -> Samples[V]:
        """Return only the samples that fall into a query's evaluation windows.

        Each window is ``length_ms`` long and ends at ``end_ms`` plus or minus a multiple of ``step_ms``. Series that
        have no samples left are dropped.
        """
        if not 0 < length_ms < step_ms:
            return self
        places, offsets = in_windows(self.offsets, self.times_ms, end_ms, step_ms, length_ms)
        rows = np.flatnonzero(np.diff(offsets))
        series = [self.series[row] for row in rows.tolist()]
        return Samples(series, np.append(offsets[rows], offsets[-1]), self.times_ms[places], self.values[places])


def left_of(offsets: I64, mask: Flags) -> tuple[I64, I64]:
    """Recompute ``offsets`` for the samples that ``mask`` selects.

    Returns the indexes of the series that still have samples, and their new offsets.
    """
    places = np.concatenate(([0], np.cumsum(mask)))[offsets]
    rows = np.flatnonzero(np.diff(places))
    return rows, np.append(places[rows], places[-1])


def ranges(starts: I64, stops: I64) -> I64:
    """Return the concatenation of ``arange(start, stop)`` for each start and stop."""
    counts = stops - starts
    places: I64 = np.arange(counts.sum()) + np.repeat(starts - np.cumsum(counts) + counts, counts)
    return places


def in_order(series: int, rows: I64, times_ms: I64, values: F64) -> tuple[I64, I64, F64]:
    """Sort samples by series and time, and deduplicate them. Return offsets, timestamps and values.

    ``rows`` has the series number of each sample, and ``series`` is the number of series. If two samples of a series
    have the same timestamp, the same value is chosen regardless of their order.
    """
    if not len(rows):
        return np.zeros(series + 1, np.int64), times_ms, values
    since = times_ms - times_ms.min()
    span = int(since.max()) + 1
    if span * series >= 1 << 63:  # series and time do not fit into one int64 key
        since, span = np.unique(times_ms, return_inverse=True)[1], len(rows)
    place = rows * span + since
    if not (place[1:] > place[:-1]).all():
        order = np.argsort(place, kind="stable")  # fast for a few presorted runs
        place = place[order]
        first = np.flatnonzero(np.concatenate(([True], place[1:] != place[:-1])))
        values = np.maximum.reduceat(values.view(np.uint64)[order], first).view(np.float64)
        place, times_ms = place[first], times_ms[order[first]]
    return np.searchsorted(place, np.arange(series + 1) * span), times_ms, values


def histograms_in_order(series: Sequence[bytes], rows: I64, times_ms: I64, values: Histograms) -> Samples[Histograms]:
    """Like :func:`in_order`, for histograms. Series without samples are dropped."""
    # The value with the larger bits wins. Rank by digest, and put the histogram's index in the low bits.
    ranked = values.digests() >> _PLACE_BITS << _PLACE_BITS | np.arange(len(values), dtype=np.uint64)
    offsets, times_ms, winners = in_order(len(series), rows, times_ms, ranked.view(np.float64))
    places = winners.view(np.int64) & ((1 << _PLACE_BITS) - 1)
    present = np.flatnonzero(np.diff(offsets))
    identities = [series[row] for row in present.tolist()]
    return Samples(identities, np.append(offsets[present], offsets[-1]), times_ms, values[places])


def together(series: Sequence[bytes], runs: Sequence[Run]) -> Samples:
    """Merge the samples in ``runs`` into one result for the given series. Series without samples are dropped."""
    offsets, times_ms, values = union(len(series), runs)
    present = np.flatnonzero(np.diff(offsets))
    if len(present) < len(series):
        series = [series[row] for row in present.tolist()]
    return Samples(series, np.append(offsets[present], offsets[-1]), times_ms, values)


def merged(parts: Iterable[Samples]) -> Samples:
    """Merge float samples, deduplicating by series and timestamp. Each part must be sorted by time within a series."""
    given = [part for part in parts if part.series]
    if len(given) == 1:
        return given[0]
    numbers: dict[bytes, int] = {}
    targets = [
        np.array([numbers.setdefault(series, len(numbers)) for series in part.series], np.int64) for part in given
    ]
    if given and len(numbers) == sum(map(len, targets)):  # no shared series, as with the row groups of one block
        offsets = np.concatenate(([0], np.cumsum(np.concatenate([part.counts for part in given]))))
        times_ms = np.concatenate([part.times_ms for part in given])
        values = np.concatenate([part.values for part in given])
        return Samples(list(numbers), offsets, times_ms, values)
    runs = [
        Run(target, part.offsets[:-1], part.offsets[1:], part.times_ms, part.values)
        for target, part in zip(targets, given, strict=True)
    ]
    return Samples(list(numbers), *union(len(numbers), runs))


def merged_histograms(parts: Sequence[Samples[Histograms]]) -> Samples[Histograms]:
    """Like :func:`merged`, for one or more parts with histograms."""
    if len(parts) == 1:
        return parts[0]
    numbers: dict[bytes, int] = {}
    targets = np.array([numbers.setdefault(series, len(numbers)) for part in parts for series in part.series], np.int64)
    counts, times_ms = (
        np.concatenate([part.counts for part in parts]),
        np.concatenate([part.times_ms for part in parts]),
    )
    values = Histograms.joined([part.values for part in parts])
    if len(numbers) == len(targets):
        return Samples(list(numbers), offsets_of(counts), times_ms, values)
    return histograms_in_order(list(numbers), np.repeat(targets, counts), times_ms, values)


def merged_by_kind(parts: Iterable[Samples[Any]]) -> list[Samples[Any]]:
    """Merge floats and histograms separately. Return the merged floats, and then the merged histograms if there are
    any.
    """
    given = list(parts)
    histograms = [part for part in given if part.are_histograms and len(part)]
    floats = merged(part for part in given if not part.are_histograms)
    return [floats, merged_histograms(histograms)] if histograms else [floats]


def undeleted[V: (F64, Histograms)](samples: Samples[V], deletions: Sequence[Deletion]) -> Samples[V]:
    """Return the samples that no deletion covers."""
    found = deleted_series(deletions, [labels_of(series) for series in samples.series]) if deletions else ()
    if not found:
        return samples
    rows, times_ns = np.repeat(np.arange(len(samples.series)), samples.counts), samples.times_ms * 1_000_000
    return samples.where(~np.logical_or.reduce([deleted.rows(rows, times_ns) for deleted in found]))
