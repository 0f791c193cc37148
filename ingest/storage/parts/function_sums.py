"""Per-function totals for groups of rows, called *cells*. A comparison's permutation test uses each cell as one
observation.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.columns import I64, U32, StackProfile
from ingest.profiles.stacks.projection import function_names, project_nodes_by_name
from ingest.storage.parts.function_kernels import function_sums, outermost
from ingest.storage.parts.grouping import sum_by
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.sample_kernels import cell_totals
from ingest.storage.parts.sample_sums import SampleSource

#: Functions with a smaller share of a part's total are omitted, which bounds the size of the result.
MIN_SHARE: Final = 1 / 2000
_CELL, _FUNCTION, _TOTAL = 0, 1, 3  #: columns of :func:`~ingest.storage.parts.function_kernels.function_sums`


def merge_functions(part: SampleSource, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
    """Sum these rows' values per function. See :meth:`ingest.storage.parts.part.Part.merge_functions`."""
    of_nodes = NodeSums(part.node_count)
    for run in part.runs(row_index, False, False):
        of_nodes.add_rows(run.node, run.value, run.offset, run.count)
    nodes, values = of_nodes.drain()
    node_map = np.zeros(part.node_count, np.uint32)
    profile, node_map[nodes] = merged_by_name(part, nodes, values)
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
    return profile, _without_small(names, _sum_entries(np.concatenate(found)))


def merged_by_name(part: SampleSource, nodes: I64, values: I64) -> tuple[StackProfile, U32]:
    """Merge the values of distinct nodes by function name. Also return each node's number in the merged profile."""
    symbols, numbers = part.symbols_for(nodes)
    node_self = np.zeros(symbols.node_count, np.int64)
    node_self[numbers] = values
    profile, named_nodes = project_nodes_by_name(symbols, node_self)
    return profile, named_nodes[numbers]


def _sum_entries(found: I64) -> I64:
    """Sum the entries with the same cell and function."""
    lowest = found[:, 0].min(initial=0)
    cell, function, total = sum_by((found[:, 0] - lowest, found[:, 1]), found[:, 2])
    return np.stack((cell + lowest, function, total), axis=1)


def _without_small(names: list[str], sums: I64) -> FunctionSums:
    """Drop the functions whose share of the total is below MIN_SHARE."""
    cell, function, total = sums.T
    of_function = np.zeros(len(names) + 1, np.int64)
    np.add.at(of_function, function, total)
    is_selected = of_function >= max(1, of_function[-1] * MIN_SHARE)
    is_selected[-1] = True
    number = np.cumsum(is_selected) - 1
    selected = is_selected[function]
    shown = [name for name, is_shown in zip(names, is_selected[:-1].tolist(), strict=True) if is_shown]
    return FunctionSums(shown, cell[selected], number[function[selected]], total[selected])
