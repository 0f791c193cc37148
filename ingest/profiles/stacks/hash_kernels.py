"""Hash functions for bytes and pairs of numbers, and the hash table that all kernels use.

A table is a uint64 array whose size is a power of two, with linear probing. A slot is 0 if empty, else ``hash32 << 32 |
row + 1``. The 32-bit hash selects the slot, rules out nearly all mismatches before their content is compared, and
allows rehashing without reading the rows. A lookup probes with :func:`seek`; see :func:`seek_pair` for an example.

The hash multiplies two 64-bit words to 128 bits and folds the halves, like wyhash. Every step is seeded to prevent hash
flooding. Hashes never leave the process.
"""

from typing import Any

import numpy as np
from llvmlite import ir
from numba import types
from numba.extending import intrinsic

from ingest.jit.decorators import inlined_kernel, kernel
from ingest.profiles.stacks.columns import U8, U64

_LOW32 = np.uint64(0xFFFFFFFF)
_SHIFT32 = np.uint64(32)
_ONE = np.uint64(1)
_ZERO = np.uint64(0)
# Odd 64-bit constants with balanced bits: the fractional parts of the golden ratio and of the square roots of 3 and 5.
_MIX_A = np.uint64(0x9E3779B97F4A7C15)
_MIX_B = np.uint64(0xBB67AE8584CAA73B)
_MIX_C = np.uint64(0x3C6EF372FE94F82B)


def _load_u64_intrinsic(typing_context: Any, array: Any, index: Any) -> Any:
    """Read 8 bytes from a uint8 array at any alignment, without a bounds check."""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        view = context.make_array(signature.args[0])(context, builder, arguments[0])
        pointer = builder.bitcast(builder.gep(view.data, [arguments[1]]), ir.IntType(64).as_pointer())
        return builder.load(pointer, align=1)

    return types.uint64(array, types.int64), generate


load_u64: Any = intrinsic(_load_u64_intrinsic)


def _multiply_fold_intrinsic(typing_context: Any, left: Any, right: Any) -> Any:
    """Multiply two words to 128 bits, and return the XOR of the low and high halves. This is the mixing
    step of wyhash.
    """

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        wide, word = ir.IntType(128), ir.IntType(64)
        product = builder.mul(builder.zext(arguments[0], wide), builder.zext(arguments[1], wide))
        high = builder.trunc(builder.lshr(product, ir.Constant(wide, 64)), word)
        return builder.xor(builder.trunc(product, word), high)

    return types.uint64(types.uint64, types.uint64), generate


multiply_fold: Any = intrinsic(_multiply_fold_intrinsic)


@kernel
def hash_pair(left: Any, right: Any, seed: Any) -> Any:
    """Hash two uint64 numbers. Return the 32-bit hash as a uint64."""
    mixed = multiply_fold(np.uint64(left) ^ seed ^ _MIX_A, np.uint64(right) ^ seed ^ _MIX_B)
    return multiply_fold(mixed ^ _MIX_C, seed ^ _MIX_A) & _LOW32


@kernel
def hash_bytes(data: U8, start: Any, size: Any, seed: Any) -> Any:
    """Hash ``data[start:start + size]``. Return the 32-bit hash as a uint64."""
    mixed = seed ^ _MIX_A
    position = start
    end = start + size
    while position + 8 <= end:
        mixed = multiply_fold(load_u64(data, position) ^ seed ^ _MIX_B, mixed ^ _MIX_C)
        position += 8
    rest = np.uint64(size)
    while position < end:
        rest = (rest << np.uint64(8)) ^ np.uint64(data[position])
        position += 1
    mixed = multiply_fold(rest ^ seed ^ _MIX_B, mixed ^ _MIX_A)
    return multiply_fold(mixed ^ _MIX_C, seed ^ _MIX_B) & _LOW32


@kernel
def equal_bytes(left: U8, left_start: Any, right: U8, right_start: Any, size: Any) -> bool:
    """Return whether two ranges of ``size`` bytes are equal."""
    at = 0
    while at + 8 <= size:
        if load_u64(left, left_start + at) != load_u64(right, right_start + at):
            return False
        at += 8
    while at < size:
        if left[left_start + at] != right[right_start + at]:
            return False
        at += 1
    return True


@kernel
def empty_table(rows: int) -> U64:
    """Return an empty table that is at most half full with ``rows`` entries."""
    size = 16
    while size < 2 * rows:
        size *= 2
    return np.zeros(size, np.uint64)


@inlined_kernel
def seek(slots: U64, code: Any, slot: Any) -> Any:
    """Return the first slot at or after ``slot`` that is empty or has the hash ``code``.

    ``code`` and ``slot`` are uint64.
    """
    mask = np.uint64(len(slots) - 1)
    slot &= mask
    while slots[slot] != _ZERO and slots[slot] >> _SHIFT32 != code:
        slot = (slot + _ONE) & mask
    return slot


@inlined_kernel
def row_at(slots: U64, slot: Any) -> Any:
    """Return the row in a slot, -1 when it is empty."""
    return np.int64(slots[slot] & _LOW32) - 1


@inlined_kernel
def entry(code: Any, row: Any) -> Any:
    """Pack a hash and a row number into the value that a slot stores."""
    return code << _SHIFT32 | np.uint64(row + 1)


@inlined_kernel
def seek_pair(slots: U64, lefts: Any, rights: Any, left: Any, right: Any, code: Any) -> Any:
    """Look up a pair of numbers. Return its slot, or the empty slot where it would be inserted.

    ``lefts`` and ``rights`` hold the pair of each row.
    """
    slot = seek(slots, code, code)
    while slots[slot] != _ZERO and (lefts[row_at(slots, slot)] != left or rights[row_at(slots, slot)] != right):
        slot = seek(slots, code, slot + _ONE)
    return slot


@kernel
def rehash(slots: U64, larger: U64) -> None:
    """Insert all entries of ``slots`` into the empty table ``larger``."""
    mask = np.uint64(len(larger) - 1)
    for taken in slots:
        if taken != _ZERO:
            slot = (taken >> _SHIFT32) & mask
            while larger[slot] != _ZERO:
                slot = (slot + _ONE) & mask
            larger[slot] = taken


def warm_up() -> None:
    """Compile every kernel of this file on eight zero bytes."""
    data, seed = np.zeros(8, np.uint8), np.uint64(0)
    rehash(empty_table(0), empty_table(0))
    hash_pair(seed, seed, seed)
    hash_bytes(data, 0, 8, seed)
    equal_bytes(data, 0, data, 0, 8)
