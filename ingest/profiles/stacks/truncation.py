"""Limits the node count of a profile by collapsing small subtrees into an ``other`` frame, preserving the total.

This module is for profiles that still have their locations. Profiles that are merged by function name are truncated by
:func:`ingest.profiles.flamegraph.flamegraph.build_flamegraph`.
"""

from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, StackProfile, Symbols
from ingest.profiles.stacks.projection import subset
from ingest.profiles.stacks.projection_kernels import node_totals

OTHER = "other"


def truncate_nodes(profile: StackProfile, max_nodes: int) -> StackProfile:
    """Return the profile with only its ``max_nodes`` largest nodes by total, plus any ties.

    The values of removed nodes go to an ``other`` node below their nearest retained ancestor, so totals stay exact. A
    ``max_nodes`` below 1 disables truncation.
    """
    count = profile.symbols.node_count
    if max_nodes < 1 or count - 1 <= max_nodes:
        return profile
    totals = node_totals(profile.symbols.node_parent, profile.node_self)
    threshold = int(np.partition(totals[1:], count - 1 - max_nodes)[count - 1 - max_nodes])
    retained: NDArray[np.bool_] = totals >= max(threshold, 1)
    retained[0] = True
    symbols, node_map = subset(profile.symbols, retained)
    values = np.zeros(symbols.node_count, np.int64)
    values[node_map[retained]] = profile.node_self[retained]
    dropped = np.flatnonzero(~retained & (profile.node_self != 0))
    if not len(dropped):
        return StackProfile(symbols, values)
    ancestors = _nearest_retained(profile.symbols.node_parent, retained)[dropped]
    parents, index = np.unique(node_map[ancestors], return_inverse=True)
    sums = np.zeros(len(parents), np.int64)
    np.add.at(sums, index, profile.node_self[dropped])
    return StackProfile(_with_other(symbols, parents.astype(np.uint32)), np.concatenate((values, sums)))


def _nearest_retained(parents: U32, retained: NDArray[np.bool_]) -> I64:
    """Return int64[N]: each node's nearest retained ancestor (or the node itself), found by pointer jumping."""
    jump = np.where(retained, np.arange(len(parents)), parents).astype(np.int64)
    while True:
        further = jump[jump]
        if np.array_equal(further, jump):
            return jump
        jump = further


def _with_other(symbols: Symbols, parents: U32) -> Symbols:
    """Return the symbols with an ``other`` node added below each of ``parents``. Its frame uses the unknown mapping."""
    name = OTHER.encode()
    string, function = symbols.string_count, len(symbols.function_name)
    location = len(symbols.location_mapping)
    more = len(parents)
    return replace(
        symbols,
        string_offsets=np.append(symbols.string_offsets, symbols.string_offsets[-1] + len(name)),
        string_bytes=np.append(symbols.string_bytes, np.frombuffer(name, np.uint8)),
        function_name=np.append(symbols.function_name, np.uint32(string)),
        function_system_name=np.append(symbols.function_system_name, np.uint32(string)),
        function_filename=np.append(symbols.function_filename, np.uint32(0)),
        function_start_line=np.append(symbols.function_start_line, 0),
        location_mapping=np.append(symbols.location_mapping, np.uint32(0)),
        location_address=np.append(symbols.location_address, np.uint64(0)),
        location_folded=np.append(symbols.location_folded, np.uint8(0)),
        location_line_offsets=np.append(symbols.location_line_offsets, symbols.location_line_offsets[-1] + 1),
        line_function=np.append(symbols.line_function, np.uint32(function)),
        line_number=np.append(symbols.line_number, 0),
        node_parent=np.append(symbols.node_parent, parents),
        node_location=np.append(symbols.node_location, np.full(more, location, np.uint32)),
    )
