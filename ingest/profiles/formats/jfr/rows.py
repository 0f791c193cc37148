"""Vectorized helpers for row ranges and for deduplicating rows."""

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.formats.jfr.distinct_kernels import number_keys
from ingest.profiles.stacks.columns import I64

Mask = NDArray[np.bool_]


def offsets_of(sizes: I64) -> I64:
    """Convert sizes to offsets: return the start of each consecutive range, followed by the end of the last range."""
    offsets = np.zeros(len(sizes) + 1, np.int64)
    np.cumsum(sizes, out=offsets[1:])
    return offsets


def rows_of(starts: I64, ends: I64) -> I64:
    """Return the concatenation of ``range(start, end)`` for each pair of start and end."""
    sizes = ends - starts
    offsets = np.repeat(starts - np.cumsum(sizes) + sizes, sizes)
    rows: I64 = offsets + np.arange(len(offsets))
    return rows


def distinct(keys: I64) -> tuple[I64, I64]:
    """Return the distinct keys in no particular order, and the index of each input key in that array."""
    keys = np.require(keys, np.int64, ["C", "W"])  # any other layout would compile the kernel again
    bits = max(len(keys), 1).bit_length() + 1
    firsts, numbers = np.empty(len(keys), np.int64), np.empty(len(keys), np.int64)
    count = number_keys(keys, np.full(1 << bits, -1, np.int64), 64 - bits, firsts, numbers)
    if count < 0:
        found, inverse = np.unique(keys, return_inverse=True)
        return found, inverse
    return keys[firsts[:count]], numbers


def used_of(indexes: I64, count: int) -> tuple[I64, I64]:
    """Like ``np.unique`` with ``return_inverse``, for ``indexes`` that are all below ``count``.

    Returns the sorted distinct values, and the position of each input value in that array.
    """
    is_used = np.zeros(count, bool)
    is_used[indexes] = True
    return np.flatnonzero(is_used), (np.cumsum(is_used) - 1)[indexes]
