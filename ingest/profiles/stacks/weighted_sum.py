"""Weighted sums of profiles."""

from collections.abc import Iterable
from itertools import chain
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, StackProfile, empty_stack_profile
from ingest.profiles.stacks.level_kernels import rounded
from ingest.profiles.stacks.symbols import SymbolStore

#: The fixed-point unit of a weighted sum, as a fraction of the smallest weight. With this unit, a value of 1 has six
#: significant digits.
_FINE: Final = 2.0**-20
#: Upper bound on the total of a sum. The unit is increased to stay within it.
_LARGEST: Final = 2.0**60


def merge_weighted(profiles: Iterable[tuple[StackProfile, float]]) -> tuple[StackProfile, float]:
    """Return the weighted sum of ``profiles``, and the factor by which its integer values must be multiplied.

    Profiles are consumed one at a time, so a generator can be passed to limit memory use. A single profile is returned
    unchanged, and an empty input gives an empty profile.
    """
    waiting = iter(profiles)
    first = next(waiting, (empty_stack_profile(), 1.0))
    second = next(waiting, None)
    if second is None:
        return first
    store = SymbolStore(like=first[0].symbols)
    sums = np.zeros(first[0].symbols.node_count)
    least = first[1]
    for profile, weight in chain((first, second), waiting):
        node_map = store.merge(profile.symbols)
        if store.counts.nodes > len(sums):
            longer = np.zeros(max(store.counts.nodes, 2 * len(sums)))
            longer[: len(sums)] = sums
            sums = longer
        np.add.at(sums, node_map, profile.node_self * weight)
        least = min(least, weight)
    values, unit = whole_numbers(sums[: store.counts.nodes], least)
    return StackProfile(store.columns(), values), unit


def whole_numbers(sums: NDArray[np.float64], least: float) -> tuple[I64, float]:
    """Convert weighted sums to fixed-point integers.

    Returns the integers, and the factor that converts them back to the original scale. ``least`` is the smallest weight
    that was used in the sums.
    """
    unit = max(least * _FINE, float(sums.sum()) / _LARGEST)
    return np.rint(sums / unit).astype(np.int64), unit


def scaled(profile: StackProfile, scale: float) -> StackProfile:
    """Return the profile with all values multiplied by ``scale``.

    Values are rounded to integers in such a way that the error in each subtree's total is less than 1.
    """
    parents = np.require(profile.symbols.node_parent, requirements="W")
    return StackProfile(profile.symbols, rounded(parents, np.require(profile.node_self, requirements="W"), scale))
