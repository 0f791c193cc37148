"""Computes 128-bit content digests of a profile's strings and records.

A digest consists of two independent 64-bit hashes, called lanes.

Equal content has equal digests, regardless of the ids and order that the sender used. Digests are the keys for
interning within a profile, and their sum over the samples identifies the profile. They are not collision resistant, but
a crafted collision would only affect the sender's own profile.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import inlined_kernel, kernel
from ingest.jit.leaf import leaf
from ingest.profiles.pprof.text_kernels import valid_utf8
from ingest.profiles.stacks.columns import I64, U8, U64
from ingest.profiles.stacks.hash_kernels import load_u64, row_at, seek

# Odd constants with balanced bits: the golden ratio, and the two primes of xxHash64 with the best avalanche.
_FIRST = np.uint64(0x9E3779B97F4A7C15)
_SECOND = np.uint64(0xC2B2AE3D27D4EB4F)
_FINISH_A = np.uint64(0xFF51AFD7ED558CCD)
_FINISH_B = np.uint64(0xC4CEB9FE1A85EC53)
_ZERO = np.uint64(0)
_ONE = np.uint64(1)
_HIGH_BITS = np.uint64(0x8080808080808080)
_S29, _S32, _S33 = np.uint64(29), np.uint64(32), np.uint64(33)
SEED_HI = np.uint64(0x243F6A8885A308D3)
SEED_LO = np.uint64(0x13198A2E03707344)


@inlined_kernel
def absorb_hi(state: Any, word: Any) -> Any:
    """Mix a word into the state of the first lane. Both are uint64."""
    mixed = (state ^ word) * _FIRST
    return mixed ^ (mixed >> _S29)


@inlined_kernel
def absorb_lo(state: Any, word: Any) -> Any:
    """Mix a word into the state of the second lane. Both are uint64."""
    mixed = (state + word) * _SECOND
    return mixed ^ (mixed >> _S32)


@inlined_kernel
def finish(state: Any) -> Any:
    """Apply the final avalanche step, so that the result can be summed or used as a table slot."""
    state = (state ^ (state >> _S33)) * _FINISH_A
    state = (state ^ (state >> _S33)) * _FINISH_B
    return state ^ (state >> _S33)


@inlined_kernel
def digest_code(hi: Any, lo: Any, seed: Any) -> Any:
    """Return the hash code of a digest for the tables of :mod:`ingest.profiles.stacks.hash_kernels`."""
    return finish((hi ^ seed) * SEED_HI ^ lo) >> _S32


@inlined_kernel
def seek_digest(slots: U64, digests: U64, hi: Any, lo: Any, code: Any) -> Any:
    """Return the slot that contains this digest, or the empty slot where it belongs."""
    slot = seek(slots, code, code)
    while slots[slot] != _ZERO and (digests[row_at(slots, slot), 0] != hi or digests[row_at(slots, slot), 1] != lo):
        slot = seek(slots, code, slot + _ONE)
    return slot


@leaf
@kernel
def digest_strings(raw: U8, strings: I64, digests: U64) -> int:
    """Digest every string and validate its UTF-8. Return the index of the first invalid string, or -1.

    raw: uint8[n], read-only. strings: int64[S, 2], offsets and lengths within ``raw``. digests: uint64[S, 2].
    """
    for index in range(len(strings)):
        position = strings[index, 0]
        size = strings[index, 1]
        end = position + size
        hi = SEED_HI ^ np.uint64(size)
        lo = SEED_LO ^ np.uint64(size)
        seen = np.uint64(0)
        while position + 8 <= end:
            word = load_u64(raw, position)
            seen |= word
            hi = absorb_hi(hi, word)
            lo = absorb_lo(lo, word)
            position += 8
        word = _ZERO
        while position < end:
            word = (word << np.uint64(8)) | np.uint64(raw[position])
            position += 1
        seen |= word
        digests[index, 0] = finish(absorb_hi(hi, word))
        digests[index, 1] = finish(absorb_lo(lo, word))
        if seen & _HIGH_BITS and not valid_utf8(raw, strings[index, 0], end):
            return index
    return -1


def warm_up() -> None:
    """Compile the kernel for the dtypes used in production."""
    digest_strings(np.frombuffer(b"\xc3\xa4", np.uint8), np.array([[0, 2]]), np.zeros((1, 2), np.uint64))
