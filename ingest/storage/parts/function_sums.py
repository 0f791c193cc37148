"""Per-function totals for groups of rows, called *cells*. A comparison's permutation test uses each cell as one
observation.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.columns import I64, U32, StackProfile
from ingest.profiles.stacks.projection import function_names, project_nodes_by_name
from ingest.storage.parts.function_kernels import function_sums, outermost
from ingest.storage.parts.grouping import sum_by
from ingest.storage.parts.sample_kernels import add_rows, cell_totals
from ingest.storage.parts.sample_sums import SampleSource

#: Functions with a smaller share of a part's total are omitted, which bounds the size of the result.
LEAST_SHARE: Final = 1 / 2000
_CELL, _FUNCTION, _TOTAL = 0, 1, 3  #: columns of :func:`~ingest.storage.parts.function_kernels.function_sums`


def merge_functions(part: SampleSource, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
    """Sum these rows' values per function. See :meth:`ingest.storage.parts.part.Part.merge_functions`."""
    node_self = np.zeros(part.node_count, np.int64)
    bounds = [
        add_rows(run.node, run.value, run.offset, run.count, node_self) for run in part.runs(row_index, False, False)
    ]
    low, high = min((low for low, _ in bounds), default=1), max((high for _, high in bounds), default=0)
    used = np.append(0, np.flatnonzero(node_self[low : high + 1] != 0) + low)
    profile, node_map = merged_by_name(part, used, node_self[used])
    parents, node_names = profile.symbols.node_parent, profile.symbols.node_location
    names = function_names(profile.symbols)
    is_outermost = outermost(parents, node_names)
    scratch = np.zeros(len(parents), np.int64), np.zeros(len(parents), np.bool_), np.zeros(len(parents), np.uint32)
    found = [np.zeros((0, 3), np.int64)]
    for run in part.runs(row_index, False, False):
        for division in cells:
            # Summing by stack first lets the kernel walk the tree once per cell, instead of once per row.
            present, of_row = np.unique(division[run.at], return_inverse=True)
            cell, node, total = cell_totals(run.node, run.value, run.offset, run.count, of_row)
            offsets = np.searchsorted(cell, np.arange(len(present) + 1))
            sums = function_sums(
                present, np.arange(len(present)), offsets[:-1], offsets[1:], node_map[node], total, parents,
                node_names, is_outermost, len(names), *scratch,
            )  # fmt: skip
            found.append(sums[:, (_CELL, _FUNCTION, _TOTAL)])
    return profile, _without_small(names, _added(np.concatenate(found)))


def merged_by_name(part: SampleSource, nodes: I64, values: I64) -> tuple[StackProfile, U32]:
    """Merge the values of distinct nodes by function name. Also return each node's number in the merged profile."""
    # ``symbols_for`` may renumber nodes. Passing each node's position, counted from 1, reveals the mapping.
    positions = np.zeros(part.node_count, np.int64)
    positions[nodes] = np.arange(1, len(nodes) + 1)
    bounds = int(nodes.min(initial=part.node_count, where=nodes > 0)), int(nodes.max(initial=0))
    symbols, positions = part.symbols_for(positions, bounds)
    profile, named_nodes = project_nodes_by_name(symbols, np.append(0, values)[positions])
    node_map, is_given = np.zeros(part.node_count, np.uint32), positions > 0
    node_map[nodes[positions[is_given] - 1]] = named_nodes[is_given]
    return profile, node_map


def _added(found: I64) -> I64:
    """Sum the entries with the same cell and function."""
    lowest = found[:, 0].min(initial=0)
    cell, function, total = sum_by((found[:, 0] - lowest, found[:, 1]), found[:, 2])
    return np.stack((cell + lowest, function, total), axis=1)


def _without_small(names: list[str], sums: I64) -> FunctionSums:
    """Drop the functions whose share of the total is below LEAST_SHARE."""
    cell, function, total = sums.T
    of_function = np.zeros(len(names) + 1, np.int64)
    np.add.at(of_function, function, total)
    is_selected = of_function >= max(1, of_function[-1] * LEAST_SHARE)
    is_selected[-1] = True
    number = np.cumsum(is_selected) - 1
    selected = is_selected[function]
    shown = [name for name, is_shown in zip(names, is_selected[:-1].tolist(), strict=True) if is_shown]
    return FunctionSums(shown, cell[selected], number[function[selected]], total[selected])
