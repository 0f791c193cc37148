"""Tokens, which are positions on a circle of size 2**32, and the hash that maps a series to a position."""

import random
from collections.abc import Collection, Iterable
from functools import lru_cache

from ring.core.desc import Instance, RingDesc
from ring.core.states import InstanceState

#: Positions on the circle: tokens and hashes are 0 .. RING_SIZE - 1.
RING_SIZE = 1 << 32

_FNV_OFFSET_BASIS = 2166136261
_FNV_PRIME = 16777619
_MASK = RING_SIZE - 1

#: Cache size of :func:`token_for`, at about 300 bytes per entry. The same series recur with every push.
PLACEMENT_CACHE_ENTRIES = 65_536


def fnv1_32(data: bytes, start: int = _FNV_OFFSET_BASIS) -> int:
    """Return the 32-bit FNV-1 hash (multiply, then xor) of ``data``.

    To continue from the hash of a prefix, pass that hash as ``start``.

    FNV-1a mixes better, but existing profile databases use FNV-1, and a key should have the same token everywhere.
    """
    value = start
    for byte in data:
        value = (value * _FNV_PRIME & _MASK) ^ byte
    return value


@lru_cache(maxsize=1024)
def _tenant_prefix(tenant: str) -> int:
    return fnv1_32(tenant.encode())


@lru_cache(maxsize=PLACEMENT_CACHE_ENTRIES)
def token_for(tenant: str, placement: str) -> int:
    """Return the ring position of a series.

    ``placement`` is the series' label set as a string; equal label sets must give equal strings.
    """
    return fnv1_32(placement.encode("utf-8", "surrogatepass"), _tenant_prefix(tenant))


def random_tokens(count: int, taken: Collection[int], rng: random.Random) -> tuple[int, ...]:
    """Return ``count`` uniformly random tokens that are not in ``taken``, in ascending order.

    Raises ValueError if the ring has fewer than ``count`` free positions.
    """
    if count > RING_SIZE - len(taken):
        raise ValueError(f"no room for {count} more tokens on the ring")
    drawn: set[int] = set()
    while len(drawn) < count:
        token = rng.getrandbits(32)
        if token not in taken:
            drawn.add(token)
    return tuple(sorted(drawn))


def keeps_token(claimant: Instance, other: Instance) -> bool:
    """Return whether ``claimant`` wins when it claims the same token as ``other``.

    An instance that is leaving loses to an instance that is not leaving. In all other cases, the lower id wins. Every
    reader of the ring gets the same result.
    """
    leaving = claimant.state is InstanceState.LEAVING, other.state is InstanceState.LEAVING
    if leaving[0] != leaving[1]:
        return leaving[1]
    return claimant.id < other.id


def attributed_tokens(ring: RingDesc, instance_id: str) -> tuple[int, ...]:
    """Return the tokens of ``instance_id``, except those that it loses to another instance in a conflict."""
    own = ring.get(instance_id)
    if own is None:
        return ()
    claimed = set(own.tokens)
    for other in ring:
        if other.id != instance_id and not keeps_token(own, other):
            claimed.difference_update(other.tokens)
    return tuple(sorted(claimed))


def normalised(tokens: Iterable[int]) -> tuple[int, ...]:
    """Return ``tokens`` sorted and deduplicated. Raises ValueError if a token is out of range."""
    result = tuple(sorted(set(tokens)))
    if result and (result[0] < 0 or result[-1] >= RING_SIZE):
        raise ValueError("a token is outside the range 0 to 2**32 - 1")
    return result
