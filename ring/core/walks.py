"""Ring walks: the instances found by going clockwise from a token, whatever their health.

Only an instance's stored state can cause a walk to add a substitute instance. An active instance with an old heartbeat
gets no substitute, so that a short outage does not move series. Walks are cached by token position, because there are
far fewer positions than keys. Small batches of positions are walked in a Python loop, and large batches are vectorized
with NumPy.
"""

import threading
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ring.core.topology import I64, U32, Topology

Bools = NDArray[np.bool_]

#: Minimum batch size at which the vectorized walk is faster. The vectorized walk costs 0.5 ms per batch, and the loop
#: costs 4 us per position.
_MANY = 128
#: Up to this many keys, as in a typical push, a loop is faster than the fixed cost of the NumPy calls.
_FEW = 16
#: Columns added to the result array when an extended walk outgrows it.
_GROWTH = 4
_UNKNOWN = -1


class Walks:
    """Cached walks of one ring, for one set of states and one operation. Thread-safe.

    Memory: 2 or 4 bytes per token, and about 300 bytes per distinct walk. There are at most as many walks as tokens.
    """

    __slots__ = (
        "_extends",
        "_is_limited",
        "_known",
        "_lock",
        "_most",
        "_number_of",
        "_topology",
        "_wanted",
        "found",
    )

    def __init__(self, topology: Topology, extends: Bools, zone_aware: bool, wanted: int) -> None:
        """Prepare the ring walks.

        ``wanted`` is the number of instances that each walk must find. The ring must have tokens. ``extends`` (bool[N])
        marks the instances that need a substitute. If ``zone_aware`` is set, each named zone supplies one instance.
        """
        self._topology = topology
        self._extends = extends
        #: bool[Z], whether a zone supplies only one instance; the empty zone is not limited
        self._is_limited = np.array([zone_aware and bool(zone) for zone in topology.zones], np.bool_)
        self._wanted = wanted
        self._most = sum(topology.zone_sizes)
        tokens = len(topology.tokens)
        #: [T], the number of the walk from each position, or ``_UNKNOWN``
        self._known = np.full(tokens, _UNKNOWN, np.int16 if tokens <= np.iinfo(np.int16).max else np.int32)
        self._number_of: dict[tuple[int, ...], int] = {}
        self._lock = threading.Lock()
        #: instance indexes of each distinct walk, by walk number; append-only
        self.found: list[tuple[int, ...]] = []

    def numbers(self, positions: I64) -> NDArray[Any]:
        """Return, for each token position, the index of its walk in ``found``."""
        known = self._known[positions]
        is_new = known == _UNKNOWN
        if is_new.any():
            self._walk_from(np.unique(positions[is_new]))
            known = self._known[positions]
        return known

    def numbers_of_keys(self, keys: U32 | Sequence[int]) -> list[int]:
        """Return, for each key, the index of its walk in ``found``."""
        if len(keys) <= _FEW:
            known = [self._known.item(self._topology.search(key)) for key in keys]
            if _UNKNOWN not in known:
                return known
        numbers: list[int] = self.numbers(self._topology.search_all(np.asarray(keys, np.uint32))).tolist()
        return numbers

    def _walk_from(self, positions: I64) -> None:
        walked = self._all_at_once(positions) if len(positions) >= _MANY else map(self._one, positions.tolist())
        with self._lock:
            for position, walk in zip(positions.tolist(), walked, strict=True):
                number = self._number_of.get(walk)
                if number is None:
                    number = self._number_of[walk] = len(self.found)
                    self.found.append(walk)
                self._known[position] = number

    # ------------------------------------------------------------------------------------------------ one by one

    def _one(self, start: int) -> tuple[int, ...]:
        """Walk the ring from the token at position ``start``, at most once around, and return the instances found."""
        topology, wanted = self._topology, self._wanted
        owners, zone_of = topology.owner.data, topology.zone_of
        supplied = [0] * len(topology.zones)
        examined = [0] * len(topology.zones)
        found: list[int] = []
        for position in range(start, start + len(owners)):
            if len(found) >= min(self._most, wanted):
                break
            index = owners[position % len(owners)]
            if index in found:
                continue
            zone = zone_of[index]
            limited = self._is_limited[zone]
            if limited and supplied[zone]:
                continue
            found.append(index)
            examined[zone] += 1
            if self._extends[index]:
                wanted += 1
            elif limited:
                supplied[zone] += 1
            if limited and self._no_zone_can_add(supplied, examined):
                break
        return tuple(found)

    def _no_zone_can_add(self, supplied: list[int], examined: list[int]) -> bool:
        """Return whether every zone has supplied its replica or has no instance left."""
        sizes = self._topology.zone_sizes
        return all(done or seen >= size for done, seen, size in zip(supplied, examined, sizes, strict=True))

    # ----------------------------------------------------------------------------------------------- all at once

    def _all_at_once(self, starts: I64) -> list[tuple[int, ...]]:
        """Return the result of :meth:`_one` for each position in ``starts``, advancing all walks together."""
        topology = self._topology
        sizes = np.array(topology.zone_sizes, np.int32)
        rows = np.arange(len(starts))  # the walks that are not finished
        found = np.full((len(starts), self._wanted + _GROWTH), -1, np.int32)
        count = np.zeros(len(starts), np.int32)
        wanted = np.full(len(starts), self._wanted, np.int32)
        supplied = np.zeros((len(starts), len(sizes)), np.int32)
        examined = np.zeros((len(starts), len(sizes)), np.int32)
        for step in range(len(topology.tokens)):
            index = topology.owner[(starts[rows] + step) % len(topology.tokens)]
            zone = topology.zone_array[index]
            is_full = self._is_limited[zone] & (supplied[rows, zone] > 0)
            adds = ~is_full & (found[rows] != index[:, None]).all(axis=1)
            new, index, zone = rows[adds], index[adds], zone[adds]
            found[new, count[new]] = index
            count[new] += 1
            examined[new, zone] += 1
            extends = self._extends[index]
            wanted[new] += extends
            supplied[new, zone] += ~extends & self._is_limited[zone]
            is_done = count[new] >= np.minimum(wanted[new], self._most)
            is_done |= ((supplied[new] > 0) | (examined[new] >= sizes)).all(axis=1)
            rows = _without(rows, adds, is_done)
            if not len(rows):
                break
            if count.max() == found.shape[1]:
                found = np.pad(found, ((0, 0), (0, _GROWTH)), constant_values=-1)
        return [tuple(walk[:length]) for walk, length in zip(found.tolist(), count.tolist(), strict=True)]


def _without(rows: I64, adds: Bools, is_done: Bools) -> I64:
    """Remove the finished walks from ``rows``.

    ``is_done`` marks the finished walks. It has one entry for each row where ``adds`` is true.
    """
    stays = np.ones(len(rows), np.bool_)
    stays[np.flatnonzero(adds)[is_done]] = False
    return rows[stays]
