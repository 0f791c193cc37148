"""Kernels that find a function in a stack tree and sum its values by source line."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32


@kernel
def at_or_below(parents: U32, locations: U32, is_wanted: Any) -> Any:
    """Return bool[N]: the nodes whose location is marked in ``is_wanted`` (bool[L]), and their descendants."""
    found = np.zeros(len(parents), np.bool_)
    for node in range(1, len(parents)):
        found[node] = found[parents[node]] or is_wanted[locations[node]]
    return found


@kernel
def sum_by_line(
    parents: U32, locations: U32, values: I64, totals: I64, line_offsets: I64, line_places: I64, places: int
) -> tuple[I64, I64]:
    """Return the self and total values per source line, as int64[places + 1]. The last entry is the whole function.

    ``line_places`` maps each line of a location to its result index, or to -1 if the line is in another function. A
    stack counts once towards the total of a source line, even if the stack is recursive.
    """
    selves = np.zeros(places + 1, np.int64)
    sums = np.zeros(places + 1, np.int64)
    nearest = np.zeros(len(parents), np.uint32)  # nearest node at or above that is in the function; 0 = none
    for node in range(1, len(parents)):
        above = nearest[parents[node]]
        nearest[node] = above
        first, end = line_offsets[locations[node]], line_offsets[locations[node] + 1]
        for line in range(first, end):
            place = line_places[line]
            if place < 0:
                continue
            nearest[node] = node
            if line == first:  # the innermost function gets the self value
                selves[place] += values[node]
                selves[places] += values[node]
            is_counted = False
            for caller in range(line + 1, end):
                is_counted = is_counted or line_places[caller] == place
            step = above
            while step != 0 and not is_counted:
                for caller in range(line_offsets[locations[step]], line_offsets[locations[step] + 1]):
                    is_counted = is_counted or line_places[caller] == place
                step = nearest[parents[step]]
            if not is_counted:
                sums[place] += totals[node]
        if nearest[node] == node and above == 0:
            sums[places] += totals[node]
    return selves, sums


def warm_up() -> None:
    """Compile every kernel of this file on a tree of two nodes."""
    u32, i64 = np.zeros(2, np.uint32), np.ones(2, np.int64)
    at_or_below(u32, u32, np.ones(1, np.bool_))
    sum_by_line(u32, u32, i64, i64, np.array([0, 1], np.int64), np.zeros(1, np.int64), 1)
