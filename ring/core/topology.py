"""The index of a ring: its sorted tokens with their owners and zones. It does not depend on heartbeats.

Invariant: each token has exactly one owner. :func:`ring.core.tokens.keeps_token` resolves conflicts.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from ring.core.desc import Instance, RingDesc
from ring.core.states import InstanceState
from ring.core.tokens import RING_SIZE

U32 = NDArray[np.uint32]
I32 = NDArray[np.int32]
I64 = NDArray[np.int64]


@dataclass(frozen=True)
class Topology:
    """Read-only arrays over N instances (sorted by id), T tokens and Z zones (sorted)."""

    ids: tuple[str, ...]
    zones: tuple[str, ...]  #: distinct zones, including the empty zone if it is used
    zone_of: tuple[int, ...]  #: [N], index into ``zones``
    tokens: U32  #: uint32[T], ascending, unique
    owner: I32  #: int32[T], index of the instance
    has_conflicts: bool  #: a token was claimed twice, so its owner may change when states change

    @cached_property
    def index_of(self) -> dict[str, int]:
        """A mapping from instance id to the instance's index."""
        return {instance_id: index for index, instance_id in enumerate(self.ids)}

    @cached_property
    def zone_array(self) -> I32:
        """The zone index of each instance (``zone_of``), as an int32 array."""
        return np.array(self.zone_of, np.int32)

    @cached_property
    def zone_sizes(self) -> tuple[int, ...]:
        """The number of instances with tokens in each zone, as an array of length Z."""
        has_tokens = np.bincount(self.owner, minlength=len(self.ids)) > 0
        return tuple(np.bincount(self.zone_array[has_tokens], minlength=len(self.zones)).tolist())

    @cached_property
    def zone_members(self) -> tuple[tuple[int, ...], ...]:
        """For each of the Z zones, the indexes of its instances in ascending order."""
        return tuple(tuple(np.flatnonzero(self.zone_array == zone).tolist()) for zone in range(len(self.zones)))

    @cached_property
    def _zone_tokens(self) -> tuple[tuple[U32, I32], ...]:
        chosen = [self.zone_array[self.owner] == zone for zone in range(len(self.zones))]
        return tuple((self.tokens[of_zone], self.owner[of_zone]) for of_zone in chosen)

    @cached_property
    def _positions(self) -> tuple[I64, list[int]]:
        """The positions of all T tokens (int64[T]) grouped by owner, and the offset at which each owner's group starts.

        The offsets have one extra entry at the end, which is T.
        """
        ends = np.cumsum(np.bincount(self.owner, minlength=len(self.ids)))
        return np.argsort(self.owner, kind="stable"), [0, *ends.tolist()]

    @cached_property
    def owned(self) -> I64:
        """The number of ring positions that each instance owns, as an int64 array.

        Each zone is treated as a separate ring.
        """
        owned = np.zeros(len(self.ids), np.int64)
        for zone in range(len(self.zones)):
            tokens, owner = self.of_zone(zone)
            if len(tokens):
                np.add.at(owned, owner, _widths(tokens))
        return owned

    def of_zone(self, zone: int) -> tuple[U32, I32]:
        """Return the tokens in one zone, and the owner of each token."""
        return self._zone_tokens[zone]

    def part(self, indexes: Sequence[int]) -> Topology:
        """Derive a topology that contains only the instances at ``indexes``, which must be in ascending order.

        Do not use this method if the ring has token conflicts, because an instance could then own tokens in the smaller
        ring that it loses in the whole ring.
        """
        positions, starts = self._positions
        held = [positions[starts[index] : starts[index + 1]] for index in indexes]
        of_part = np.concatenate(held) if held else positions[:0]
        order = np.argsort(of_part, kind="stable")  # fast, because the input consists of sorted runs
        tokens = self.tokens[of_part[order]]
        owner = np.repeat(np.arange(len(held), dtype=np.int32), [len(instance_tokens) for instance_tokens in held])[
            order
        ]
        tokens.flags.writeable = owner.flags.writeable = False
        present = sorted({self.zone_of[index] for index in indexes})
        return Topology(
            ids=tuple(self.ids[index] for index in indexes),
            zones=tuple(self.zones[zone] for zone in present),
            zone_of=tuple(present.index(self.zone_of[index]) for index in indexes),
            tokens=tokens,
            owner=owner,
            has_conflicts=False,
        )

    def search(self, key: int) -> int:
        """Return the index of the token that owns ``key``: the first token greater than ``key``, wrapping around.

        A token is thus the exclusive end of its range. The ring must have tokens.
        """
        position = bisect_right(self.tokens.data, key)
        return position if position < len(self.tokens) else 0

    def search_all(self, keys: U32) -> I64:
        """Return an int64 array with the result of :meth:`search` for each key."""
        positions = np.searchsorted(self.tokens, keys, side="right").astype(np.int64, copy=False)
        positions[positions == len(self.tokens)] = 0
        return positions


def _widths(tokens: U32) -> I64:
    """Return the number of keys that each token owns, which is the distance from the previous token."""
    positions = tokens.astype(np.int64)
    widths = np.diff(positions, prepend=positions[-1] - RING_SIZE)
    return widths.astype(np.int64, copy=False)


def build_topology(ring: RingDesc) -> Topology:
    """Return the index of ``ring``."""
    instances = sorted(ring, key=lambda instance: instance.id)
    zones = tuple(sorted({instance.zone for instance in instances}))
    zone_index = {zone: index for index, zone in enumerate(zones)}
    tokens, owner, has_conflicts = _sorted_tokens(instances)
    tokens.flags.writeable = False
    owner.flags.writeable = False
    return Topology(
        ids=tuple(instance.id for instance in instances),
        zones=zones,
        zone_of=tuple(zone_index[instance.zone] for instance in instances),
        tokens=tokens,
        owner=owner,
        has_conflicts=has_conflicts,
    )


def _sorted_tokens(instances: list[Instance]) -> tuple[U32, I32, bool]:
    """Return all tokens in order, their owners, and whether any token was claimed more than once."""
    counts = [len(instance.tokens) for instance in instances]
    if not sum(counts):
        return np.zeros(0, np.uint32), np.zeros(0, np.int32), False
    tokens = np.concatenate([np.array(instance.tokens, np.uint32) for instance in instances])
    owner = np.repeat(np.arange(len(instances), dtype=np.int32), counts)
    # The sort is stable and instances are sorted by id, so the lowest id comes first among conflicting claims.
    order = np.argsort(tokens, kind="stable")
    tokens, owner = tokens[order], owner[order]
    repeated = tokens[1:] == tokens[:-1]
    if not repeated.any():
        return tokens, owner, False
    leaving = np.array([instance.state is InstanceState.LEAVING for instance in instances])
    order = np.lexsort((owner, leaving[owner], tokens))
    tokens, owner = tokens[order], owner[order]
    first = np.concatenate(([True], tokens[1:] != tokens[:-1]))
    return tokens[first], owner[first], True
