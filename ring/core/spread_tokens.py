"""Spread-minimizing tokens, which give all instances almost the same share of the ring. They are computed, not random.

An instance is identified by its zone and the number at the end of its id. Instance 0 of a zone gets 512 evenly spaced
tokens. Each further instance repeatedly finds the instance with the largest share and splits that instance's largest
range, until the shares are equal. The same zone and number always give the same tokens.

All tokens of a zone are congruent to the zone's index modulo 8, so tokens of different zones cannot collide. Each
zone's tokens are a shifted copy of the first zone's tokens.
"""

import heapq
import random
import re
from collections.abc import Sequence
from functools import lru_cache

from ring.core.tokens import RING_SIZE

#: One zone per residue modulo 8.
MAX_ZONES = 8
#: Tokens computed per instance. An instance that needs fewer uses a subset.
TOKENS_AN_INSTANCE = 512

_NUMBERED = re.compile(r".*-([0-9]+)")


def instance_number(instance_id: str) -> int:
    """Return the number after the last hyphen of an instance id. Raises ValueError if the id does not end in such a
    number.
    """
    match = _NUMBERED.fullmatch(instance_id)
    if match is None:
        raise ValueError(f"the id {instance_id!r} does not end in -<number>")
    return int(match[1])


def zone_index(zone: str, zones: Sequence[str]) -> int:
    """Return the index of ``zone`` in the sorted ``zones``.

    Raises ValueError if the zone is not in the list or the list is invalid.
    """
    if not 1 <= len(zones) <= MAX_ZONES:
        raise ValueError(f"the number of zones must be between 1 and {MAX_ZONES}, not {len(zones)}")
    ordered = sorted(zones)
    if zone not in ordered:
        raise ValueError(f"the zone {zone!r} is not one of {', '.join(ordered)}")
    return ordered.index(zone)


class SpreadMinimizing:
    """A token source for the instances of one zone."""

    def __init__(self, zone: str, zones: Sequence[str]) -> None:
        """Create a token source for one zone. Raises ValueError if the zones are invalid."""
        self._zone_index = zone_index(zone, zones)

    def __call__(self, instance_id: str, count: int, taken: set[int], _rng: random.Random) -> tuple[int, ...]:
        """Return up to ``count`` of the instance's tokens, skipping tokens that are taken. An instance has at most 512
        tokens.
        """
        own = spread_tokens(instance_number(instance_id))
        shifted = (token + self._zone_index for token in own)
        return tuple(sorted([token for token in shifted if token not in taken][:count]))


@lru_cache(maxsize=4)
def spread_tokens(number: int) -> tuple[int, ...]:
    """Return the tokens of instance ``number`` in the first zone, in the order they were chosen.

    This requires computing the tokens of all lower-numbered instances, which takes about 3 ms per instance.
    """
    owned: list[list[tuple[int, int]]] = []  # per instance, a heap of (-width, end)
    shares: list[int] = []
    chosen = _first_instance(owned, shares)
    for newcomer in range(1, number + 1):
        chosen = _add_instance(newcomer, owned, shares)
    return tuple(chosen)


def _first_instance(owned: list[list[tuple[int, int]]], shares: list[int]) -> list[int]:
    width = RING_SIZE // TOKENS_AN_INSTANCE
    tokens = [position * width for position in range(TOKENS_AN_INSTANCE)]
    owned.append([(-width, token) for token in tokens])
    shares.append(RING_SIZE)
    return tokens


def _add_instance(newcomer: int, owned: list[list[tuple[int, int]]], shares: list[int]) -> list[int]:
    """Return the tokens of a new instance.

    Each token splits the largest range of the instance that currently owns the largest share of the ring.
    """
    goal = RING_SIZE // (newcomer + 1)
    richest = [(-share, index) for index, share in enumerate(shares)]
    heapq.heapify(richest)
    tokens: list[int] = []
    ranges: list[tuple[int, int]] = []
    got = 0
    for left in range(TOKENS_AN_INSTANCE, 0, -1):
        share, donor = heapq.heappop(richest)
        negative_width, end = heapq.heappop(owned[donor])
        width = -negative_width
        cut = min((goal - got) // left, width - MAX_ZONES) // MAX_ZONES * MAX_ZONES
        cut = max(cut, MAX_ZONES)
        token = (end - width + cut) % RING_SIZE
        heapq.heappush(owned[donor], (cut - width, end))
        heapq.heappush(richest, (share + cut, donor))
        shares[donor] -= cut
        tokens.append(token)
        ranges.append((-cut, token))
        got += cut
    heapq.heapify(ranges)
    owned.append(ranges)
    shares.append(got)
    return tokens
