"""Unions of time intervals."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64


@dataclass(frozen=True, slots=True)
class Coverage:
    """Disjoint, ascending intervals in Unix nanoseconds. Ends are exclusive."""

    start_ns: I64
    end_ns: I64

    @classmethod
    def of(cls, start_ns: I64, end_ns: I64) -> Coverage:
        """Return the union of these intervals."""
        return cls(*union_by_key(np.zeros(len(start_ns), np.int64), start_ns, end_ns)[1:])

    @classmethod
    def union(cls, several: Iterable[Coverage]) -> Coverage:
        """Return the union of all coverages in ``several``."""
        each = [cls.from_bytes(b""), *several]
        return cls.of(
            np.concatenate([coverage.start_ns for coverage in each]),
            np.concatenate([coverage.end_ns for coverage in each]),
        )

    @classmethod
    def from_bytes(cls, data: bytes) -> Coverage:
        """Decode the result of :meth:`to_bytes`."""
        return cls(*np.frombuffer(data, "<i8").astype(np.int64).reshape(2, -1))

    @classmethod
    def from_pairs(cls, pairs: Sequence[int]) -> Coverage:
        """Decode the result of :meth:`to_pairs`."""
        return cls(*np.array(pairs, np.int64).reshape(-1, 2).T)

    def to_pairs(self) -> list[int]:
        """Return the intervals as a flat list of alternating starts and ends."""
        pairs: list[int] = np.stack((self.start_ns, self.end_ns), 1).ravel().tolist()
        return pairs

    def to_bytes(self) -> bytes:
        """Return all starts, then all ends, as little-endian int64."""
        return np.concatenate((self.start_ns, self.end_ns)).astype("<i8").tobytes()

    @property
    def length_ns(self) -> int:
        """Total length of the intervals."""
        return int((self.end_ns - self.start_ns).sum())

    def lengths_ns(self, start_ns: I64, end_ns: I64) -> I64:
        """Return the covered time within each of these ranges."""
        found: I64 = self._length_until(end_ns) - self._length_until(start_ns)
        return found

    def _length_until(self, time_ns: I64) -> I64:
        if not len(self.start_ns):
            return np.zeros(len(time_ns), np.int64)
        before = np.concatenate((np.zeros(1, np.int64), np.cumsum(self.end_ns - self.start_ns)))
        begun = np.searchsorted(self.start_ns, time_ns, side="right")
        last = np.maximum(begun - 1, 0)
        inside = np.minimum(time_ns, self.end_ns[last]) - self.start_ns[last]
        return np.where(begun > 0, before[last] + inside, 0)


def union_by_key(key: I64, start: I64, end: I64) -> tuple[I64, I64, I64]:
    """Merge the overlapping intervals of each key. Return arrays of keys, starts and ends, sorted by key and start."""
    order = np.lexsort((start, key))
    key, start, end = key[order], start[order], end[order]
    latest = running_maximum(key, end)
    begins = np.ones(len(key), np.bool_)
    begins[1:] = (key[1:] != key[:-1]) | (start[1:] > latest[:-1])
    first = np.flatnonzero(begins)
    return key[first], start[first], latest[np.append(first[1:], len(key))[: len(first)] - 1]


def overlapping(key: U64, first: I64, last: I64) -> NDArray[np.bool_]:
    """Return a mask of the intervals that overlap another interval with the same key. Both ends are inclusive."""
    order = np.lexsort((first, key))
    key, first, last = key[order], first[order], last[order]
    same = key[1:] == key[:-1]
    found = np.zeros(len(order), np.bool_)
    found[order[1:]] = same & (running_maximum(key, last)[:-1] >= first[1:])  # overlaps an earlier interval
    found[order[:-1]] |= same & (first[1:] <= last[:-1])  # overlaps a later interval
    return found


def running_maximum(key: I64 | U64, value: I64) -> I64:
    """Return the running maximum of ``value``, restarting at each new key. ``key`` must be sorted."""
    if not len(value):
        return value
    by_value = np.argsort(value, kind="stable")
    rank = np.empty(len(value), np.int64)
    rank[by_value] = np.arange(len(value))
    number = np.cumsum(np.concatenate(([False], key[1:] != key[:-1])))
    # Offset each key's ranks so that they exceed the ranks of all earlier keys. A single running maximum then works for
    # all keys.
    largest: I64 = value[by_value[np.maximum.accumulate(rank + number * len(value)) % len(value)]]
    return largest


def ranges(first: I64, count: I64) -> tuple[I64, I64]:
    """Expand integer ranges.

    Returns two arrays: the index of the range that each integer belongs to, and the integers themselves.
    """
    index = np.repeat(np.arange(len(first)), count)
    return index, np.arange(len(index)) - np.repeat(np.cumsum(count) - count - first, count)
