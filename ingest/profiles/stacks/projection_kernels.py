"""Kernels over stack trees: totals, projection to function names, and selecting and renumbering rows.

Parents precede their children (``parent[i] < i``), so totals take one backward pass and paths one forward pass. Nothing
is recursive, so depth is not a problem.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U8, U32
from ingest.profiles.stacks.hash_kernels import (
    empty_table,
    entry,
    equal_bytes,
    hash_bytes,
    hash_pair,
    row_at,
    seek,
    seek_pair,
)

#: Marks a removed row in a map from old rows to new rows.
NONE = 0xFFFFFFFF

_NONE = np.uint32(NONE)
_ONE = np.uint64(1)
_SEED = np.uint64(0x5BE0CD19137E2179)


@kernel
def node_totals(parents: U32, values: I64) -> I64:
    """Return int64[N], the sum of ``values`` over the subtree of each node."""
    totals = values.copy()
    for node in range(len(parents) - 1, 0, -1):
        totals[parents[node]] += totals[node]
    return totals


@kernel
def distinct_names(string_offsets: I64, string_bytes: U8, function_names: U32) -> tuple[U32, U32]:
    """Number the distinct function names in order of first use, comparing them by content.

    Returns the name number of each function (uint32[F]) and the string index of each name (uint32[n]).
    """
    slots = empty_table(len(function_names))
    numbers = np.empty(len(function_names), np.uint32)
    strings = np.empty(len(function_names), np.uint32)
    count = 0
    for function in range(len(function_names)):
        string = function_names[function]
        start = string_offsets[string]
        size = string_offsets[string + 1] - start
        code = hash_bytes(string_bytes, start, size, _SEED)
        slot = seek(slots, code, code)
        found = row_at(slots, slot)
        while found >= 0 and not (
            string_offsets[strings[found] + 1] - string_offsets[strings[found]] == size
            and equal_bytes(string_bytes, string_offsets[strings[found]], string_bytes, start, size)
        ):
            slot = seek(slots, code, slot + _ONE)
            found = row_at(slots, slot)
        if found < 0:
            strings[count] = string
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        numbers[function] = found
    return numbers, strings[:count].copy()


@kernel
def project_nodes(
    parents: U32, locations: U32, values: I64, totals: I64, line_offsets: I64, line_functions: U32, name_numbers: U32
) -> tuple[U32, U32, I64, U32]:
    """Merge a tree's nodes by function name.

    Returns the parent, name number and value of each new node, and a uint32[N] map from old to new nodes.

    Subtrees with a zero total are omitted and map to the root. A location adds one node per line, outermost caller
    first.
    """
    most = 1
    for node in range(1, len(parents)):
        if totals[node] != 0:
            most += line_offsets[locations[node] + 1] - line_offsets[locations[node]]
    slots = empty_table(most)
    new_parents = np.zeros(most, np.uint32)
    new_names = np.zeros(most, np.uint32)
    new_values = np.zeros(most, np.int64)
    new_nodes = np.zeros(len(parents), np.uint32)
    new_values[0] = values[0]
    count = 1
    for node in range(1, len(parents)):
        if totals[node] == 0:
            continue
        current = new_nodes[parents[node]]
        location = locations[node]
        for line in range(line_offsets[location + 1] - 1, line_offsets[location] - 1, -1):
            name = name_numbers[line_functions[line]]
            code = hash_pair(current, name, _SEED)
            slot = seek_pair(slots, new_parents, new_names, current, name, code)
            found = row_at(slots, slot)
            if found < 0:
                new_parents[count] = current
                new_names[count] = name
                slots[slot] = entry(code, count)
                found = np.int64(count)
                count += 1
            current = np.uint32(found)
        new_nodes[node] = current
        new_values[current] += values[node]
    return new_parents[:count].copy(), new_names[:count].copy(), new_values[:count].copy(), new_nodes


@kernel
def keep_ancestors(parents: U32, used: Any) -> None:
    """Mark in ``used`` (bool[N]) the ancestors of every marked node, and the root."""
    used[0] = True
    for node in range(len(parents) - 1, 0, -1):
        if used[node]:
            used[parents[node]] = True


@kernel
def paths_to(parents: U32, locations: U32, nodes: I64) -> tuple[U32, U32, U32]:
    """Return the parents and locations of the tree of ``nodes`` and their ancestors, and the new number of each node.

    Nodes stay in order. Apart from a mask of one byte per node, only the memory of the selected nodes is touched.
    """
    used = np.zeros(len(parents), np.bool_)
    used[0] = True
    count = 1
    for node in nodes:
        while not used[node]:
            used[node] = True
            count += 1
            node = parents[node]
    numbers = np.empty(len(parents), np.uint32)
    new_parents, new_locations = np.empty(count, np.uint32), np.empty(count, np.uint32)
    old = 0
    for new in range(count):
        while not used[old]:
            old += 1
        numbers[old] = new
        new_parents[new], new_locations[new] = numbers[parents[old]], locations[old]
        old += 1
    found = np.empty(len(nodes), np.uint32)
    for at in range(len(nodes)):
        found[at] = numbers[nodes[at]]
    return new_parents, new_locations, found


@kernel
def used_in_order(used: Any) -> U32:
    """Return the marked nodes in ascending order."""
    order = np.empty(len(used), np.uint32)
    count = 0
    for node in range(len(used)):
        if used[node]:
            order[count] = node
            count += 1
    return order[:count].copy()


@kernel
def used_depth_first(parents: U32, used: Any) -> U32:
    """Return the marked nodes in depth-first order, preserving the order of siblings. Ancestors must be marked."""
    first_child = np.zeros(len(parents), np.uint32)
    next_sibling = np.zeros(len(parents), np.uint32)
    for node in range(len(parents) - 1, 0, -1):
        if used[node]:
            next_sibling[node] = first_child[parents[node]]
            first_child[parents[node]] = node
    order = np.empty(len(parents), np.uint32)
    order[0] = 0
    count = 1
    step: Any = np.int64(first_child[0])
    while step != 0:
        order[count] = step
        count += 1
        if first_child[step] != 0:
            step = np.int64(first_child[step])
            continue
        while step != 0 and next_sibling[step] == 0:
            step = np.int64(parents[step])
        step = np.int64(next_sibling[step])
    return order[:count].copy()


@kernel
def new_nodes(parents: U32, order: U32) -> tuple[U32, U32]:
    """Renumber the nodes by their position in ``order``.

    Returns a uint32[N] map from old to new nodes, with NONE for nodes not in ``order``. Also returns the parent of each
    new node (uint32[n]).
    """
    node_map = np.full(len(parents), _NONE, np.uint32)
    new_parents = np.empty(len(order), np.uint32)
    for index in range(len(order)):
        node_map[order[index]] = index
        new_parents[index] = node_map[parents[order[index]]]
    return node_map, new_parents


@kernel
def number_by_first_use(references: U32, row_map: U32, order: U32, count: int) -> int:
    """Assign new numbers to the rows in ``references`` that do not have one yet. Return the new row count.

    ``row_map`` maps old rows to new numbers, with NONE for unnumbered rows. Numbering continues from ``count``, and
    ``order`` receives the old row of each new number.
    """
    for reference in references:
        if row_map[reference] == _NONE:
            row_map[reference] = count
            order[count] = reference
            count += 1
    return count


@kernel
def gather_bytes(offsets: I64, data: U8, order: U32) -> tuple[I64, U8]:
    """Return the offsets and bytes of the strings with the indices ``order``."""
    new_offsets = np.zeros(len(order) + 1, np.int64)
    for index in range(len(order)):
        new_offsets[index + 1] = new_offsets[index] + offsets[order[index] + 1] - offsets[order[index]]
    gathered = np.empty(new_offsets[-1], np.uint8)
    for index in range(len(order)):
        start = offsets[order[index]]
        target = new_offsets[index]
        for at in range(new_offsets[index + 1] - target):
            gathered[target + at] = data[start + at]
    return new_offsets, gathered


@kernel
def gather_lines(offsets: I64, functions: U32, numbers: I64, order: U32) -> tuple[I64, U32, I64]:
    """Return the line offsets, functions and line numbers of the locations with the indices ``order``."""
    new_offsets = np.zeros(len(order) + 1, np.int64)
    for index in range(len(order)):
        new_offsets[index + 1] = new_offsets[index] + offsets[order[index] + 1] - offsets[order[index]]
    new_functions = np.empty(new_offsets[-1], np.uint32)
    new_numbers = np.empty(new_offsets[-1], np.int64)
    for index in range(len(order)):
        start = offsets[order[index]]
        for at in range(new_offsets[index + 1] - new_offsets[index]):
            new_functions[new_offsets[index] + at] = functions[start + at]
            new_numbers[new_offsets[index] + at] = numbers[start + at]
    return new_offsets, new_functions, new_numbers


@kernel
def below_call_site(
    parents: U32, locations: U32, line_offsets: I64, line_functions: U32, name_numbers: U32, wanted: I64
) -> Any:
    """Return bool[N]: whether a node's stack starts with the path ``wanted`` (int64[k] name numbers).

    A location has one frame per line, so the path may end inside a location. ``name_numbers`` (uint32[F]) gives the
    name number of each function.
    """
    matched = np.full(len(parents), -1, np.int64)
    matched[0] = 0
    for node in range(1, len(parents)):
        depth = matched[parents[node]]
        location = locations[node]
        for line in range(line_offsets[location + 1] - 1, line_offsets[location] - 1, -1):
            if depth < 0 or depth == len(wanted):
                break
            depth = depth + 1 if wanted[depth] == name_numbers[line_functions[line]] else -1
        matched[node] = depth
    return matched == len(wanted)


def warm_up() -> None:
    """Compile every kernel of this file on a tree of two nodes."""
    u32, i64, data = np.zeros(2, np.uint32), np.array([0, 0, 0], np.int64), np.zeros(8, np.uint8)
    parents, offsets, used = np.zeros(2, np.uint32), np.array([0, 1, 1], np.int64), np.ones(2, np.bool_)
    totals = node_totals(parents, np.ones(2, np.int64))
    numbers, _ = distinct_names(offsets, data, u32)
    project_nodes(parents, u32, np.ones(2, np.int64), totals, offsets, u32, numbers)
    keep_ancestors(parents, used)
    paths_to(parents, u32, i64)
    used_depth_first(parents, used)
    new_nodes(parents, used_in_order(used))
    number_by_first_use(u32, np.full(2, NONE, np.uint32), u32.copy(), 0)
    gather_bytes(offsets, data, u32)
    gather_lines(offsets, u32, i64, u32)
    below_call_site(parents, u32, offsets, u32, numbers, i64)
