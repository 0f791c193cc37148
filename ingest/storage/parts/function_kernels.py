"""Kernels that sum the samples of profiles by function."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32

#: The result columns are cell, function, self, total and profiles. The function index ``functions`` marks a cell's
#: total.
COLUMNS = 5


@kernel
def outermost(parents: U32, names: U32) -> Any:
    """Return bool[N], which is true for each node that has no ancestor with the same name.

    Summing only these nodes avoids counting recursive calls twice.
    """
    found = np.zeros(len(parents), np.bool_)
    for node in range(1, len(parents)):
        above = parents[node]
        while above != 0 and names[above] != names[node]:
            above = parents[above]
        found[node] = above == 0
    return found


@kernel
def function_sums(
    cells: I64, order: I64, starts: I64, ends: I64, nodes: U32, values: I64, parents: U32, names: U32,
    is_outermost: Any, functions: int, subtree: I64, seen: Any, visited: U32,
) -> I64:  # fmt: skip
    """Sum the samples by cell and function. Return int64[n, COLUMNS], with one row per pair that occurs.

    ``cells`` has each row's cell, and ``order`` lists the rows sorted by cell. ``starts`` and ``ends`` give each row's
    range in ``nodes`` and ``values``. The nodes belong to a call tree whose frames are identified by function name.
    ``subtree``, ``seen`` and ``visited`` are scratch arrays with one entry per node; the first two must be zero, and
    are zero again on return.
    """
    sums = np.zeros((functions, 3), np.int64)
    last_row = np.full(functions, -1, np.int64)
    present = np.empty(functions, np.int64)
    found = np.empty((1024, 5), np.int64)
    count, names_present, whole, rows = 0, 0, 0, 0
    for place in range(len(order)):
        row = order[place]
        size = 0
        for sample in range(starts[row], ends[row]):
            leaf = nodes[sample]
            begin = size
            at = leaf
            while at != 0 and not seen[at]:
                seen[at] = True
                visited[size] = at
                size += 1
                at = parents[at]
            last = size - 1
            while begin < last:  # reverse, so that parents precede their children
                visited[begin], visited[last] = visited[last], visited[begin]
                begin += 1
                last -= 1
            subtree[leaf] += values[sample]
            whole += values[sample]
            if leaf != 0:
                sums[names[leaf], 0] += values[sample]
        for back in range(size - 1, -1, -1):
            node = visited[back]
            name = names[node]
            if last_row[name] != row:
                if sums[name, 2] == 0:
                    present[names_present] = name
                    names_present += 1
                last_row[name] = row
                sums[name, 2] += 1
            if is_outermost[node]:
                sums[name, 1] += subtree[node]
            subtree[parents[node]] += subtree[node]
            subtree[node] = 0
            seen[node] = False
        subtree[0] = 0
        rows += 1
        cell = cells[row]
        if place + 1 < len(order) and cells[order[place + 1]] == cell:
            continue
        if count + names_present + 1 > len(found):
            larger = np.empty((2 * (count + names_present + 1), 5), np.int64)
            larger[:count] = found[:count]
            found = larger
        found[count, 0], found[count, 1], found[count, 2] = cell, functions, 0
        found[count, 3], found[count, 4] = whole, rows
        count += 1
        for at_name in range(names_present):
            name = present[at_name]
            found[count, 0], found[count, 1] = cell, name
            for column in range(3):
                found[count, 2 + column] = sums[name, column]
                sums[name, column] = 0
            count += 1
            last_row[name] = -1
        names_present, whole, rows = 0, 0, 0
    return found[:count].copy()


def warm_up() -> None:
    """Compile every kernel of this file on a tree of two nodes."""
    u32, i64 = np.zeros(2, np.uint32), np.zeros(2, np.int64)
    flags = outermost(u32, u32)
    function_sums(
        i64[:1], i64[:1], i64[:1], np.ones(1, np.int64), np.ones(1, np.uint32), np.ones(1, np.int64), u32, u32, flags,
        1, i64, np.zeros(2, np.bool_), u32.copy(),
    )  # fmt: skip
