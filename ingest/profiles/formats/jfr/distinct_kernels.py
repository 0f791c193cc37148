"""A kernel that assigns dense ids to keys with a hash table, without sorting them."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64

#: Fibonacci hashing: 2**64 divided by the golden ratio. Spreads consecutive keys.
_SPREAD = np.uint64(0x9E3779B97F4A7C15)
#: Average probes per key after which the kernel gives up, because crafted keys can all collide.
_MAX_PROBES = 16


@kernel
def number_keys(keys: I64, table: I64, shift: int, firsts: I64, numbers: I64) -> Any:
    """Number the distinct keys in order of first appearance. Return their count, or -1 if there are too many
    collisions.

    keys: int64[n]. table: int64[2 ** (64 - shift)], filled with -1, more than n slots. firsts: int64[n], receives the
    index of each distinct key's first occurrence. numbers: int64[n], receives the id of each key.
    """
    count = 0
    mask = len(table) - 1
    left = _MAX_PROBES * len(keys)
    for index in range(len(keys)):
        key = keys[index]
        slot = np.int64((np.uint64(key) * _SPREAD) >> np.uint64(shift))
        number = table[slot]
        while number >= 0 and keys[firsts[number]] != key:
            left -= 1
            if left < 0:
                return -1
            slot = (slot + 1) & mask
            number = table[slot]
        if number < 0:
            number = count
            table[slot] = number
            firsts[number] = index
            count += 1
        numbers[index] = number
    return count


def warm_up() -> None:
    """Compile the kernel for the dtypes used in production."""
    keys = np.zeros(1, np.int64)
    number_keys(keys, np.full(2, -1, np.int64), 63, keys.copy(), keys.copy())
