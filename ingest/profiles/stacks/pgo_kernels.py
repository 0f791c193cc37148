"""The kernel that truncates stacks to the frames nearest their leaves."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32
from ingest.profiles.stacks.hash_kernels import empty_table, entry, hash_pair, row_at, seek_pair

_SEED = np.uint64(0x27D4EB2F165667C5)


@kernel
def cut_to_leaves(
    parents: U32, locations: U32, values: I64, keep_locations: int, leaf_shift: int
) -> tuple[U32, U32, I64]:
    """Return the parent, location and value of each node in the tree of truncated stacks, root first.

    Each stack with a value is truncated to its innermost locations. ``keep_locations`` is the number to retain, and a
    value below 1 disables truncation. ``leaf_shift`` is added to the location index of the leaf.
    """
    most = 1
    longest = 1
    depths = np.zeros(len(parents), np.int64)
    for node in range(1, len(parents)):
        depths[node] = depths[parents[node]] + 1
        if values[node] != 0:
            size = depths[node] if keep_locations < 1 else min(depths[node], keep_locations)
            most += size
            longest = max(longest, size)
    slots = empty_table(most)
    new_parents = np.zeros(most, np.uint32)
    new_locations = np.zeros(most, np.uint32)
    new_values = np.zeros(most, np.int64)
    new_values[0] = values[0]
    path = np.empty(longest, np.uint32)
    count = 1
    for node in range(1, len(parents)):
        if values[node] == 0:
            continue
        size = depths[node] if keep_locations < 1 else min(depths[node], keep_locations)
        step: Any = np.int64(node)
        for index in range(size - 1, -1, -1):
            path[index] = locations[step]
            step = np.int64(parents[step])
        path[size - 1] += leaf_shift
        current = np.uint32(0)
        for index in range(size):
            code = hash_pair(current, path[index], _SEED)
            slot = seek_pair(slots, new_parents, new_locations, current, path[index], code)
            found = row_at(slots, slot)
            if found < 0:
                new_parents[count] = current
                new_locations[count] = path[index]
                slots[slot] = entry(code, count)
                found = np.int64(count)
                count += 1
            current = np.uint32(found)
        new_values[current] += values[node]
    return new_parents[:count].copy(), new_locations[:count].copy(), new_values[:count].copy()


def warm_up() -> None:
    """Compile every kernel of this file on a tree of two nodes."""
    u32 = np.zeros(2, np.uint32)
    cut_to_leaves(u32, u32, np.ones(2, np.int64), 1, 0)
