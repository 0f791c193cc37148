"""Native histograms in columnar form: https://prometheus.io/docs/specs/native_histograms/.

A histogram consists of a *head* (its scalar fields) and buckets, each with a *key* and a count. Keys increase with the
buckets' values.

* Exponential bucket i has the upper bound ``2 ** (i / 2 ** schema)``. Its key is ``KEY_BASE + i``, negated for the
  corresponding negative bucket. Empty buckets are omitted.
* A custom bucket's key is its upper bound. All buckets are present, and the last bound is infinity.

Counts are floats, as in PromQL, and are exact up to 2 ** 53.

Native histograms are separate from floats, which thus stay cheap. One weighted-sum kernel serves all histogram
operations.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64

F64 = NDArray[np.float64]
Flags = NDArray[np.bool_]

#: Columns of the heads. ZERO is the count of the zero bucket: observations within THRESHOLD of zero.
SCHEMA, HINT, THRESHOLD, ZERO, COUNT, SUM = range(6)
HEAD_NUMBERS: Final = 6
#: Counter reset hints, numbered as in remote write.
NO_HINT, RESET, GAUGE = 0, 1, 3
#: The coarsest and finest exponential schemas, and the schema of custom buckets.
COARSEST, FINEST, CUSTOM = -4, 8, -53
#: Greater than the index of any bucket that a float can fall into.
KEY_BASE: Final = 1 << 20
#: The memory cost of a histogram's head, in float samples. Each bucket costs one more.
HEAD_WEIGHT: Final = 4
_ODD: Final = np.uint64(0x9E37_79B9_7F4A_7C15)


def _octave() -> F64:
    """Return the bucket bounds in [1, 2) at the highest resolution. The values match Prometheus' bounds exactly."""
    bounds = [1.0, math.nextafter(math.sqrt(2), 0)]
    for schema in range(2, FINEST + 1):
        bounds = [bound * factor for bound in bounds for factor in (1.0, 2**2**-schema)]
    return np.array(bounds)


OCTAVE: Final = _octave()


class Buckets(NamedTuple):
    """The non-empty buckets of several histograms, in ascending order per histogram.

    A histogram's zero bucket (the bucket around the value 0) is included unless it is empty.
    """

    rows: I64  #: each bucket's histogram index
    lower: F64
    upper: F64
    counts: F64


@dataclass(frozen=True, slots=True)
class Histograms:
    """An array of histograms. Like a NumPy array, it can be indexed with a slice, a boolean mask or an index array."""

    heads: F64  #: float64[n, HEAD_NUMBERS]
    offsets: I64  #: int64[n + 1], where each histogram's buckets begin; starts with 0
    keys: F64
    counts: F64

    @classmethod
    def none(cls) -> Histograms:
        """Return an empty array of histograms."""
        return cls(np.zeros((0, HEAD_NUMBERS)), np.zeros(1, np.int64), np.zeros(0), np.zeros(0))

    @classmethod
    def joined(cls, parts: Sequence[Histograms]) -> Histograms:
        """Concatenate one or more arrays of histograms."""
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
        """Deserialize the output of :meth:`to_bytes` into new arrays. Raises ValueError."""
        count = int(np.frombuffer(data, "<u8", 1)[0])
        if 8 * count > len(data):
            raise ValueError("there are fewer histograms than the header declares")
        offsets = offsets_of(np.frombuffer(data, "<u8", count, 8).astype(np.int64))
        numbers = np.frombuffer(data, "<f8", offset=8 + 8 * count).astype(np.float64)
        heads, buckets = np.split(numbers, [HEAD_NUMBERS * count])
        if len(buckets) != 2 * offsets[-1] or (np.diff(offsets) < 0).any():
            raise ValueError("the bucket counts of the histograms do not match the bucket data")
        keys, counts = np.split(buckets, 2)
        return cls(heads.reshape(count, HEAD_NUMBERS), offsets, keys, counts)

    def to_bytes(self) -> bytes:
        """Serialize the histograms in little-endian byte order.

        First come the number of histograms and each histogram's number of buckets, as u64. The heads, keys and counts
        follow as f64.
        """
        numbers = (array.astype("<f8", copy=False).tobytes() for array in (self.heads, self.keys, self.counts))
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
        positions = np.arange(offsets[-1]) + np.repeat(starts - offsets[:-1], sizes)
        return Histograms(self.heads[chosen], offsets, self.keys[positions], self.counts[positions])

    @property
    def sizes(self) -> I64:
        """The number of buckets of each histogram, int64[n]."""
        return np.diff(self.offsets)

    @property
    def rows(self) -> I64:
        """For each bucket, the index of the histogram that the bucket belongs to."""
        return np.repeat(np.arange(len(self)), self.sizes)

    @property
    def nbytes(self) -> int:
        """Total size of the columns in bytes."""
        return self.heads.nbytes + self.offsets.nbytes + self.keys.nbytes + self.counts.nbytes

    @property
    def is_custom(self) -> Flags:
        """A mask of the histograms that have custom buckets."""
        flags: Flags = self.heads[:, SCHEMA] == CUSTOM
        return flags

    def digests(self) -> U64:
        """Return a hash of each histogram's content."""
        buckets = np.cumsum(_mixed(_mixed(self.keys.view(np.uint64)) ^ self.counts.view(np.uint64)))
        found: U64 = np.diff(np.append(np.uint64(0), buckets)[self.offsets])
        for column in self.heads.view(np.uint64).T:
            found = _mixed(found ^ column)
        return found

    def with_hints(self, hints: F64 | int) -> Histograms:
        """Return a copy with different counter reset hints."""
        heads = self.heads.copy()
        heads[:, HINT] = hints
        return replace(self, heads=heads)

    def with_buckets(self, mask: Flags) -> Histograms:
        """Return the histograms with only the buckets that ``mask`` selects."""
        if mask.all():
            return self
        return Histograms(self.heads, offsets_of(mask)[self.offsets], self.keys[mask], self.counts[mask])

    def compacted(self) -> Histograms:
        """Return the histograms without their empty exponential buckets."""
        return self.with_buckets((self.counts != 0) | np.repeat(self.is_custom, self.sizes))

    def buckets(self) -> Buckets:
        """Return the buckets with their bounds. A bucket that overlaps the zero bucket is clipped to it."""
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
        positions = (self.offsets[:-1] + np.bincount(rows[is_negative], minlength=len(self)))[zeros]
        counts = np.insert(self.counts, positions, self.heads[zeros, ZERO])
        mask = counts != 0
        return Buckets(
            np.insert(rows, positions, zeros)[mask],
            np.insert(lower, positions, -thresholds[zeros])[mask],
            np.insert(upper, positions, thresholds[zeros])[mask],
            counts[mask],
        )


def bounds(indices: I64, schemas: I64) -> F64:
    """Return the upper bounds of exponential buckets.

    A bound is infinite only if the bucket lies beyond the largest float.
    """
    finest = indices << (FINEST - schemas)
    with np.errstate(over="ignore", under="ignore"):
        found = np.ldexp(OCTAVE[finest & (len(OCTAVE) - 1)], finest >> FINEST)
    return np.where(finest == np.finfo(np.float64).maxexp << FINEST, np.finfo(np.float64).max, found)


def offsets_of(sizes: I64 | Flags) -> I64:
    """Convert sizes to offsets: return the start of each consecutive range, followed by the end of the last range."""
    offsets = np.zeros(len(sizes) + 1, np.int64)
    np.cumsum(sizes, out=offsets[1:])
    return offsets


def _mixed(bits: U64) -> U64:
    spread: U64 = (bits ^ (bits >> np.uint64(32))) * _ODD
    return spread
