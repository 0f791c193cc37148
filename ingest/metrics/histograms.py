"""Native histograms as columns: https://prometheus.io/docs/specs/native_histograms/.

A histogram has some numbers of its own, its *head*, and buckets, each a *key* and a count. Keys ascend with the values
that their buckets hold.

* With exponential buckets, bucket i ends at ``2 ** (i / 2 ** schema)``. Its key is ``KEY_BASE + i``, that of its mirror
  image below zero the negative of this. Empty buckets are left out.
* With custom buckets the key is the upper bound. All buckets are there, the last one ends at infinity.

Counts are floats, as PromQL has them: exact up to 2 ** 53.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64

F64 = NDArray[np.float64]
Flags = NDArray[np.bool_]

#: Columns of the heads. ZERO counts the observations that are no farther from zero than THRESHOLD.
SCHEMA, HINT, THRESHOLD, ZERO, COUNT, SUM = range(6)
HEAD_NUMBERS: Final = 6
#: Hints, by their numbers in remote write: that a counter began anew, or that it is no counter.
NO_HINT, RESET, GAUGE = 0, 1, 3
#: Schemas: the coarsest and the finest of exponential buckets, and that of custom ones.
COARSEST, FINEST, CUSTOM = -4, 8, -53
#: More than the index of any bucket that a float can fall into.
KEY_BASE: Final = 1 << 20
#: A histogram without its buckets takes the memory of so many samples of floats; each bucket that of one.
HEAD_WEIGHT: Final = 4
_ODD: Final = np.uint64(0x9E37_79B9_7F4A_7C15)


def _octave() -> F64:
    """Return the bounds of the finest schema from 1 to below 2, multiplied up so that they have Prometheus' digits."""
    bounds = [1.0, math.nextafter(math.sqrt(2), 0)]
    for schema in range(2, FINEST + 1):
        bounds = [bound * factor for bound in bounds for factor in (1.0, 2**2**-schema)]
    return np.array(bounds)


OCTAVE: Final = _octave()


class Buckets(NamedTuple):
    """The buckets of histograms that are not empty, with the one around zero; those of each in order."""

    rows: I64  #: the histogram of each
    lower: F64
    upper: F64
    counts: F64


@dataclass(frozen=True, slots=True)
class Histograms:
    """Histograms, which are chosen by a slice, flags or places as the numbers of an array are."""

    heads: F64  #: float64[n, HEAD_NUMBERS]
    offsets: I64  #: int64[n + 1]: where the buckets of each begin, the first at 0
    keys: F64
    counts: F64

    @classmethod
    def none(cls) -> Histograms:
        """Return no histograms."""
        return cls(np.zeros((0, HEAD_NUMBERS)), np.zeros(1, np.int64), np.zeros(0), np.zeros(0))

    @classmethod
    def joined(cls, parts: Sequence[Histograms]) -> Histograms:
        """Return the histograms of one or more parts, one behind the other."""
        if len(parts) == 1:
            return parts[0]
        return cls(
            np.concatenate([part.heads for part in parts]),
            offsets_of(np.concatenate([part.sizes for part in parts])),
            np.concatenate([part.keys for part in parts]),
            np.concatenate([part.counts for part in parts]),
        )

    @classmethod
    def from_bytes(cls, data: bytes) -> Histograms:
        """Return what :meth:`to_bytes` wrote, in arrays of its own. Raises ValueError."""
        count = int(np.frombuffer(data, "<u8", 1)[0])
        if 8 * count > len(data):
            raise ValueError("there are fewer histograms than it says")
        offsets = offsets_of(np.frombuffer(data, "<u8", count, 8).astype(np.int64))
        numbers = np.frombuffer(data, "<f8", offset=8 + 8 * count).astype(np.float64)
        heads, buckets = np.split(numbers, [HEAD_NUMBERS * count])
        if len(buckets) != 2 * offsets[-1] or (np.diff(offsets) < 0).any():
            raise ValueError("the histograms do not add up to their buckets")
        keys, counts = np.split(buckets, 2)
        return cls(heads.reshape(count, HEAD_NUMBERS), offsets, keys, counts)

    def to_bytes(self) -> bytes:
        """Return their number and the buckets of each (u64), then heads, keys and counts (f64), little-endian."""
        numbers = (one.astype("<f8", copy=False).tobytes() for one in (self.heads, self.keys, self.counts))
        return b"".join((np.append(len(self), self.sizes).astype("<u8").tobytes(), *numbers))

    def __len__(self) -> int:
        return len(self.heads)

    def __getitem__(self, chosen: slice | I64 | Flags) -> Histograms:
        if isinstance(chosen, slice):
            first, end, _ = chosen.indices(len(self))
            offsets = self.offsets[first : end + 1]
            here = slice(int(offsets[0]), int(offsets[-1]))
            return Histograms(self.heads[chosen], offsets - offsets[0], self.keys[here], self.counts[here])
        starts = self.offsets[:-1][chosen]
        sizes = self.offsets[1:][chosen] - starts
        offsets = offsets_of(sizes)
        places = np.arange(offsets[-1]) + np.repeat(starts - offsets[:-1], sizes)
        return Histograms(self.heads[chosen], offsets, self.keys[places], self.counts[places])

    @property
    def sizes(self) -> I64:
        """int64[n], buckets of each."""
        return np.diff(self.offsets)

    @property
    def rows(self) -> I64:
        """The histogram that each bucket is of."""
        return np.repeat(np.arange(len(self)), self.sizes)

    @property
    def nbytes(self) -> int:
        """Bytes of the columns."""
        return self.heads.nbytes + self.offsets.nbytes + self.keys.nbytes + self.counts.nbytes

    @property
    def is_custom(self) -> Flags:
        """Which have custom buckets."""
        flags: Flags = self.heads[:, SCHEMA] == CUSTOM
        return flags

    def digests(self) -> U64:
        """Return a number for each that follows from all its content."""
        buckets = np.cumsum(_mixed(_mixed(self.keys.view(np.uint64)) ^ self.counts.view(np.uint64)))
        found: U64 = np.diff(np.append(np.uint64(0), buckets)[self.offsets])
        for column in self.heads.view(np.uint64).T:
            found = _mixed(found ^ column)
        return found

    def with_hints(self, hints: F64 | int) -> Histograms:
        """Return the same with other hints."""
        heads = self.heads.copy()
        heads[:, HINT] = hints
        return replace(self, heads=heads)

    def with_buckets(self, kept: Flags) -> Histograms:
        """Return the same with these of the buckets."""
        if kept.all():
            return self
        return Histograms(self.heads, offsets_of(kept)[self.offsets], self.keys[kept], self.counts[kept])

    def compacted(self) -> Histograms:
        """Return the same without exponential buckets that are empty."""
        return self.with_buckets((self.counts != 0) | np.repeat(self.is_custom, self.sizes))

    def buckets(self) -> Buckets:
        """Return the buckets with their bounds. One that overlaps the bucket around zero begins where that ends."""
        rows, thresholds = self.rows, self.heads[:, THRESHOLD]
        is_custom = self.is_custom[rows]
        schemas = np.where(self.is_custom, 0, self.heads[:, SCHEMA]).astype(np.int64)[rows]
        indices = np.where(is_custom, 0, np.abs(self.keys) - KEY_BASE).astype(np.int64)
        inner, outer, threshold = bounds(indices - 1, schemas), bounds(indices, schemas), thresholds[rows]
        inner = np.where((inner > 0) & (inner < threshold), threshold, inner)
        is_negative = (self.keys < 0) & ~is_custom
        previous = np.roll(self.keys, 1)
        previous[self.offsets[:-1][self.sizes > 0]] = -np.inf
        lower = np.where(is_custom, previous, np.where(is_negative, -outer, inner))
        upper = np.where(is_custom, self.keys, np.where(is_negative, -inner, outer))
        zeros = np.flatnonzero(self.heads[:, ZERO] > 0)
        places = (self.offsets[:-1] + np.bincount(rows[is_negative], minlength=len(self)))[zeros]
        counts = np.insert(self.counts, places, self.heads[zeros, ZERO])
        kept = counts != 0
        return Buckets(
            np.insert(rows, places, zeros)[kept],
            np.insert(lower, places, -thresholds[zeros])[kept],
            np.insert(upper, places, thresholds[zeros])[kept],
            counts[kept],
        )


def bounds(indices: I64, schemas: I64) -> F64:
    """Return where exponential buckets end. Only the one behind the largest float ends at infinity."""
    finest = indices << (FINEST - schemas)
    with np.errstate(over="ignore", under="ignore"):
        found = np.ldexp(OCTAVE[finest & (len(OCTAVE) - 1)], finest >> FINEST)
    return np.where(finest == np.finfo(np.float64).maxexp << FINEST, np.finfo(np.float64).max, found)


def offsets_of(sizes: I64 | Flags) -> I64:
    """Return where runs of these sizes begin, one behind the other, and where the last one ends."""
    offsets = np.zeros(len(sizes) + 1, np.int64)
    np.cumsum(sizes, out=offsets[1:])
    return offsets


def _mixed(bits: U64) -> U64:
    spread: U64 = (bits ^ (bits >> np.uint64(32))) * _ODD
    return spread
