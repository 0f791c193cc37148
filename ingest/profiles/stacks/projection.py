"""Projections of a profile: from locations to function names, or to a subset of its nodes.

In a profile *by name*, each distinct name has exactly one function, and each function has exactly one location, with a
single line that has no line number. Names, functions and locations are in the same order, so a node's location index is
also its name index. Merging such profiles preserves this form.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, StackProfile, Symbols, empty_symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.projection_kernels import (
    NONE,
    below_call_site,
    distinct_names,
    gather_bytes,
    gather_lines,
    keep_ancestors,
    new_nodes,
    node_totals,
    number_by_first_use,
    paths_to,
    project_nodes,
    used_depth_first,
    used_in_order,
)
from ingest.profiles.stacks.symbols import writable


def project_by_name(symbols: Symbols, node_self: I64, *, keep_places: bool = False) -> StackProfile:
    """Reduce a profile to function names, merging stacks that differ only in file, line, address or mapping.

    ``node_self`` is int64[N] and non-negative. Inlined lines become separate nodes, outermost first. Unsymbolized
    frames are named by :func:`~ingest.profiles.stacks.frame_names.with_named_frames`; with ``keep_places`` those names
    include the build id, for :mod:`ingest.profiles.stacks.native_frames`. The result has only the nodes with a non-zero
    total, in order of first occurrence.
    """
    return project_nodes_by_name(symbols, node_self, keep_places=keep_places)[0]


def tree_by_name(symbols: Symbols) -> tuple[Symbols, U32]:
    """Reduce the whole tree to function names. Return the new tree, and a uint32[N] map from old nodes to new nodes."""
    projected, node_map = project_nodes_by_name(symbols, np.ones(symbols.node_count, np.int64))
    return projected.symbols, node_map


def project_nodes_by_name(symbols: Symbols, node_self: I64, *, keep_places: bool = False) -> tuple[StackProfile, U32]:
    """Like :func:`project_by_name`, but also return a uint32[N] map from old to new nodes. Omitted nodes map to the
    root.
    """
    symbols = writable(symbols)
    values = _writable_values(node_self)
    totals = node_totals(symbols.node_parent, values)
    wanted = np.zeros(len(symbols.location_mapping), np.bool_)
    wanted[symbols.node_location[1:][totals[1:] != 0]] = True
    symbols = with_named_frames(symbols, wanted, keep_places)
    numbers, name_strings = _number_names(symbols, np.flatnonzero(wanted).astype(np.uint32))
    parents, names, sums, node_map = project_nodes(
        symbols.node_parent, symbols.node_location, values, totals,
        symbols.location_line_offsets, symbols.line_function, numbers,
    )  # fmt: skip
    name_map = np.full(len(name_strings), NONE, np.uint32)
    order: U32 = np.empty(len(name_strings), np.uint32)
    count = number_by_first_use(names[1:], name_map, order, 0)
    if len(parents) > 1:
        names = name_map[names]
        names[0] = 0
    return StackProfile(_symbols_by_name(symbols, name_strings[order[:count]], parents, names), sums), node_map


def _number_names(symbols: Symbols, locations: U32) -> tuple[U32, U32]:
    """Like ``distinct_names``, for the functions of these locations only. The other functions get number 0."""
    of_lines = gather_lines(symbols.location_line_offsets, symbols.line_function, symbols.line_number, locations)[1]
    functions, _ = _first_uses([of_lines], len(symbols.function_name), 0)
    numbers, names = np.zeros(len(symbols.function_name), np.uint32), symbols.function_name[functions]
    numbers[functions], name_strings = distinct_names(symbols.string_offsets, symbols.string_bytes, names)
    return numbers, name_strings


def is_by_name(symbols: Symbols) -> bool:
    """Return whether ``symbols`` already have the form that :func:`project_by_name` makes."""
    functions = len(symbols.function_name)
    if not functions == len(symbols.location_mapping) == len(symbols.line_function):
        return False
    if not np.array_equal(symbols.line_function, np.arange(functions)):
        return False
    if symbols.location_address.any() and not symbols.function_name.all():
        return False  # a nameless function still has to be named after its address
    if not np.array_equal(symbols.location_line_offsets, np.arange(functions + 1)):
        return False
    symbols = writable(symbols)
    _, name_strings = distinct_names(symbols.string_offsets, symbols.string_bytes, symbols.function_name)
    return len(name_strings) == functions


def by_name(profile: StackProfile, *, keep_places: bool = False) -> StackProfile:
    """Reduce ``profile`` to function names.

    A profile that already has this form is returned unchanged, so the result may have nodes with a zero total.
    """
    if is_by_name(profile.symbols):
        return StackProfile(writable(profile.symbols), _writable_values(profile.node_self))
    return project_by_name(profile.symbols, profile.node_self, keep_places=keep_places)


def subtree(symbols: Symbols, nodes: I64) -> tuple[Symbols, U32]:
    """Reduce the tree to ``nodes`` and their ancestors, and return the new numbers of ``nodes`` too.

    Unlike :func:`subset`, this leaves the other tables unchanged, so it is cheap for a few nodes of a large tree.
    """
    symbols = writable(symbols)
    parents, locations, numbers = paths_to(symbols.node_parent, symbols.node_location, nodes)
    return replace(symbols, node_parent=parents, node_location=locations), numbers


def subset(symbols: Symbols, node_used: NDArray[np.bool_], *, depth_first: bool = False) -> tuple[Symbols, U32]:
    """Return only the symbols needed by the nodes marked in ``node_used`` (bool[N]) and their ancestors.

    Also returns a uint32[N] map from old to new nodes, with :data:`NONE` for removed nodes. Nodes stay in order unless
    ``depth_first`` is set. Depth-first order compresses best, because a node's parent is then usually its predecessor.
    All other tables are renumbered in order of first use.
    """
    symbols = writable(symbols)
    used: NDArray[np.bool_] = np.array(node_used, np.bool_)
    keep_ancestors(symbols.node_parent, used)
    order = used_depth_first(symbols.node_parent, used) if depth_first else used_in_order(used)
    node_map, parents = new_nodes(symbols.node_parent, order)

    node_locations = symbols.node_location[order]
    locations, location_map = _first_uses([node_locations[1:]], len(symbols.location_mapping), 0)
    line_offsets, line_functions, line_numbers = gather_lines(
        symbols.location_line_offsets, symbols.line_function, symbols.line_number, locations
    )
    functions, function_map = _first_uses([line_functions], len(symbols.function_name), 0)
    mappings, mapping_map = _first_uses([symbols.location_mapping[locations]], len(symbols.mapping_start), 1)
    references = [
        symbols.function_name[functions],
        symbols.function_system_name[functions],
        symbols.function_filename[functions],
        symbols.mapping_filename[mappings],
        symbols.mapping_build_id[mappings],
    ]
    strings, string_map = _first_uses(references, symbols.string_count, 1)
    names, system_names, filenames, mapping_files, build_ids = (string_map[column] for column in references)
    string_offsets, string_bytes = gather_bytes(symbols.string_offsets, symbols.string_bytes, strings)
    new_locations = np.zeros(len(order), np.uint32)
    new_locations[1:] = location_map[node_locations[1:]]
    reduced = Symbols(
        string_offsets=string_offsets,
        string_bytes=string_bytes,
        function_name=names,
        function_system_name=system_names,
        function_filename=filenames,
        function_start_line=symbols.function_start_line[functions],
        mapping_start=symbols.mapping_start[mappings],
        mapping_limit=symbols.mapping_limit[mappings],
        mapping_offset=symbols.mapping_offset[mappings],
        mapping_filename=mapping_files,
        mapping_build_id=build_ids,
        mapping_flags=symbols.mapping_flags[mappings],
        location_mapping=mapping_map[symbols.location_mapping[locations]],
        location_address=symbols.location_address[locations],
        location_folded=symbols.location_folded[locations],
        location_line_offsets=line_offsets,
        line_function=function_map[line_functions],
        line_number=line_numbers,
        node_parent=parents,
        node_location=new_locations,
    )
    return reduced, node_map


def prune(symbols: Symbols, node_self: I64, *, depth_first: bool = False) -> StackProfile:
    """Remove the unused parts of a profile. Only nodes with a value, their ancestors and the symbols of these nodes
    remain.
    """
    reduced, node_map = subset(symbols, node_self != 0, depth_first=depth_first)
    values = np.zeros(reduced.node_count, np.int64)
    present = node_map != NONE
    values[node_map[present]] = node_self[present]
    return StackProfile(reduced, values)


def below_call_site_nodes(symbols: Symbols, names: Sequence[str]) -> NDArray[np.bool_]:
    """Return bool[N]: whether a node's stack starts with exactly ``names`` at the root.

    Inlined lines count as frames, outermost first. Frames are named as in :func:`project_by_name`.
    """
    symbols = writable(symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    numbers, strings = distinct_names(symbols.string_offsets, symbols.string_bytes, symbols.function_name)
    known = {name: number for number, name in enumerate(string_contents(symbols, strings))}
    wanted = np.array([known.get(name.encode(), -1) for name in names], np.int64)
    selected: NDArray[np.bool_] = below_call_site(
        symbols.node_parent, symbols.node_location, symbols.location_line_offsets, symbols.line_function, numbers,
        wanted,
    )  # fmt: skip
    return selected


def function_names(symbols: Symbols) -> list[str]:
    """Return the name of each function, with invalid UTF-8 replaced by U+FFFD."""
    return [name.decode("utf-8", "replace") for name in string_contents(symbols, symbols.function_name)]


def string_contents(symbols: Symbols, strings: U32) -> list[bytes]:
    """Return the bytes of each string whose index is in ``strings`` (uint32[n]), in the same order."""
    offsets, data = gather_bytes(symbols.string_offsets, symbols.string_bytes, strings)
    whole = data.tobytes()
    bounds = offsets.tolist()
    return [whole[start:end] for start, end in pairwise(bounds)]


def _first_uses(references: Sequence[U32], rows: int, sentinels: int) -> tuple[U32, U32]:
    """Renumber rows in order of first use. Return the new-to-old map and the old-to-new map (NONE if unused).

    ``sentinels`` is the number of leading rows that are included even if they are unused.
    """
    row_map: NDArray[Any] = np.full(rows, NONE, np.uint32)
    order = np.empty(rows, np.uint32)
    row_map[:sentinels] = order[:sentinels] = np.arange(sentinels)
    count = sentinels
    for column in references:
        count = number_by_first_use(column, row_map, order, count)
    return order[:count], row_map


def _symbols_by_name(symbols: Symbols, name_strings: U32, parents: U32, names: U32) -> Symbols:
    """Build the symbols for a profile that has only function names. Name n is string ``name_strings[n]`` of
    ``symbols``.
    """
    blank = empty_symbols()
    count = len(name_strings)
    wanted = np.zeros(count + 1, np.uint32)
    wanted[1:] = name_strings
    empty_name = np.flatnonzero(symbols.string_offsets[name_strings + 1] == symbols.string_offsets[name_strings])
    if len(empty_name):  # the empty string is string 0 and must not be duplicated
        wanted = np.delete(wanted, 1 + empty_name[0])
    offsets, data = gather_bytes(symbols.string_offsets, symbols.string_bytes, wanted)
    string_of_name = np.arange(1, count + 1, dtype=np.uint32)
    if len(empty_name):
        string_of_name[empty_name[0] :] -= np.uint32(1)
        string_of_name[empty_name[0]] = 0
    nothing = np.zeros(count, np.uint32)
    return Symbols(
        string_offsets=offsets,
        string_bytes=data,
        function_name=string_of_name,
        function_system_name=nothing,
        function_filename=nothing.copy(),
        function_start_line=np.zeros(count, np.int64),
        mapping_start=blank.mapping_start,
        mapping_limit=blank.mapping_limit,
        mapping_offset=blank.mapping_offset,
        mapping_filename=blank.mapping_filename,
        mapping_build_id=blank.mapping_build_id,
        mapping_flags=blank.mapping_flags,
        location_mapping=nothing.copy(),
        location_address=np.zeros(count, np.uint64),
        location_folded=np.zeros(count, np.uint8),
        location_line_offsets=np.arange(count + 1, dtype=np.int64),
        line_function=np.arange(count, dtype=np.uint32),
        line_number=np.zeros(count, np.int64),
        node_parent=parents,
        node_location=names,
    )


def _writable_values(values: I64) -> I64:
    """Return ``values`` as a contiguous, writable array, as the kernels require."""
    return np.require(values, np.int64, ["C", "W"])
