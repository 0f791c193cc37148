"""Group-by for integer columns. Keys in a small range are grouped with a lookup table, which needs no sort."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U64

Integers = NDArray[np.integer[Any]]

#: A lookup table is faster than a sort while it has at most this many slots per key.
_SLOTS_PER_KEY: Final = 8


def distinct(keys: Integers) -> tuple[I64, I64]:
    """Return the distinct keys in ascending order, and the index of each key among them. Keys are not negative."""
    keys = keys.astype(np.int64, copy=False)  # indexing would convert them twice
    slots, most_slots = int(keys.max(initial=0)) + 1, _SLOTS_PER_KEY * len(keys)
    if slots > most_slots:
        if (least := int(keys.min(initial=slots - 1))) and slots - least <= most_slots:
            found, index = distinct(keys - least)
            return found + least, index
        found, index = np.unique(keys, return_inverse=True)
        return found.astype(np.int64, copy=False), index
    is_present = np.zeros(slots, np.bool_)
    is_present[keys] = True
    present = np.flatnonzero(is_present)
    numbers = np.empty(slots, np.int64)
    numbers[present] = np.arange(len(present))
    return present, numbers[keys]


def union[Key: np.integer[Any]](*columns: NDArray[Key]) -> NDArray[Key]:
    """Return the distinct keys of all columns in ascending order. ``np.unique`` hashes, which is far slower."""
    keys = np.concatenate(columns)
    keys.sort()
    is_first = np.ones(len(keys), np.bool_)
    is_first[1:] = keys[1:] != keys[:-1]
    return keys[is_first]


def group_rows(columns: Sequence[Integers], length: int) -> tuple[I64, I64]:
    """Group ``length`` rows by columns without negative values.

    Return one row of each group, and the group of each row. Groups are numbered in lexicographic order.
    """
    key, bound = np.zeros(length, np.int64), 1
    for column in columns:
        size = int(column.max(initial=0)) + 1
        if bound * size >= 2**63:
            key, column, bound, size = distinct(key)[1], distinct(column)[1], length, length
        if size > 1:
            key, bound = key * size + column, bound * size
    keys, group = distinct(key)
    member = np.empty(len(keys), np.int64)
    member[group] = np.arange(length)
    return member, group


def sum_by(keys: Sequence[Integers], *values: I64) -> list[I64]:
    """Sum ``values`` over equal ``keys``. Return the key columns in lexicographic order, followed by the sums."""
    member, group = group_rows(keys, len(values[0]))
    sums = [np.zeros(len(member), np.int64) for _ in values]
    for total, value in zip(sums, values, strict=True):
        np.add.at(total, group, value)
    return [*(key[member].astype(np.int64, copy=False) for key in keys), *sums]


def first_occurrences(hashes: Sequence[U64]) -> I64:
    """Return, for each row, the index of the first equal row. The columns are hashes, such as the halves of an id."""
    keys, group = np.unique(np.bitwise_xor.reduce(hashes), return_inverse=True)
    first = np.full(len(keys), len(group))
    np.minimum.at(first, group, np.arange(len(group)))
    if not all(np.array_equal(column[first[group]], column) for column in hashes):  # different rows with equal keys
        _, first, group = np.unique(np.stack(hashes, axis=1), axis=0, return_index=True, return_inverse=True)
    return first[group]


def is_among(hashes: Sequence[U64], wanted: Sequence[U64]) -> NDArray[np.bool_]:
    """Return a mask of the rows of ``hashes`` that also occur in ``wanted``."""
    count = len(wanted[0])
    return first_occurrences([np.concatenate(pair) for pair in zip(wanted, hashes, strict=True)])[count:] < count
