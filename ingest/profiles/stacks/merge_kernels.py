"""Kernels that merge all symbols of a profile into a store in one call.

``tables`` are the store's tables of strings, functions, mappings, locations and nodes. Each table is a tuple of its
slots, its offsets (if any), its rows and its payload.
"""

from typing import Any

import numpy as np
from numba.extending import register_jitable

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import I64, U8, U32, U64
from ingest.profiles.stacks.symbol_kernels import (
    intern_functions,
    intern_locations,
    intern_mappings,
    intern_nodes,
    intern_strings,
)

#: The result of :func:`merge_symbols` if no table needs to grow.
ALL_MERGED = 5


@register_jitable
def symbol_columns(words: U64, halves: U32, singles: U8, sizes: tuple[int, ...]) -> tuple[Any, ...]:
    """Return the columns of :class:`~ingest.profiles.stacks.columns.Symbols` as views into a record body.

    The three arrays start with the symbols' 8-byte, 4-byte and 1-byte columns, in the order given in ``record.md``.
    ``sizes`` are the numbers of strings, string bytes, functions, mappings, locations, lines and nodes.
    """
    strings, string_bytes, functions, mappings, locations, lines, nodes = sizes
    signed = words.view(np.int64)
    start_lines = strings + locations + 2
    numbers = start_lines + functions
    starts = numbers + lines
    files = 3 * functions
    mapped = files + 3 * mappings
    called = mapped + locations
    parents = called + lines
    return (
        signed[: strings + 1],
        singles[:string_bytes],
        halves[:functions],
        halves[functions : 2 * functions],
        halves[2 * functions : files],
        signed[start_lines:numbers],
        words[starts : starts + mappings],
        words[starts + mappings : starts + 2 * mappings],
        words[starts + 2 * mappings : starts + 3 * mappings],
        halves[files : files + mappings],
        halves[files + mappings : files + 2 * mappings],
        halves[files + 2 * mappings : mapped],
        halves[mapped:called],
        words[starts + 3 * mappings : starts + 3 * mappings + locations],
        singles[string_bytes : string_bytes + locations],
        signed[strings + 1 : start_lines],
        halves[called:parents],
        signed[numbers:starts],
        halves[parents : parents + nodes],
        halves[parents + nodes : parents + 2 * nodes],
    )


@leaf
@kernel
def merge_symbols(
    source: Any, other_maps: U32, node_map: U32, done: I64, seed: np.uint64, counts: I64, tables: Any
) -> int:
    """Intern the symbol columns ``source``. Return the index of the first table that must grow, or ``ALL_MERGED``.

    ``other_maps`` receives the new rows of the strings, functions, mappings and locations, and ``node_map`` receives
    the new rows of the nodes. ``done`` (int64[6], initially 0, 0, 0, 0, 1, 0) counts the mapped rows of each table, so
    that the next call can resume after the table has grown. The last entry of ``done`` is the payload size of the row
    that did not fit.
    """
    (
        string_offsets, string_bytes, function_name, function_system_name, function_filename, function_start_line,
        mapping_start, mapping_limit, mapping_offset, mapping_filename, mapping_build_id, mapping_flags,
        location_mapping, location_address, location_folded, line_offsets, line_function, line_number, node_parent,
        node_location,
    ) = source  # fmt: skip
    strings, functions, mappings, locations, nodes = tables
    string_map = other_maps[: len(string_offsets) - 1]
    function_map = other_maps[len(string_map) :][: len(function_name)]
    mapping_map = other_maps[len(string_map) + len(function_map) :][: len(mapping_start)]
    location_map = other_maps[len(string_map) + len(function_map) + len(mapping_map) :]

    if done[0] < len(string_map):
        done[0] = intern_strings(
            string_offsets, string_bytes, done[0], string_map, seed, strings[0], counts, *strings[1:]
        )
        if done[0] < len(string_map):
            done[5] = string_offsets[done[0] + 1] - string_offsets[done[0]]
            return 0
    if done[1] < len(function_map):
        done[1] = intern_functions(
            function_name, function_system_name, function_filename, function_start_line, string_map, done[1],
            function_map, seed, functions[0], counts, *functions[1:],
        )  # fmt: skip
        if done[1] < len(function_map):
            return 1
    if done[2] < len(mapping_map):
        done[2] = intern_mappings(
            mapping_start, mapping_limit, mapping_offset, mapping_filename, mapping_build_id, mapping_flags, string_map,
            done[2], mapping_map, seed, mappings[0], counts, *mappings[1:],
        )  # fmt: skip
        if done[2] < len(mapping_map):
            return 2
    if done[3] < len(location_map):
        done[3] = intern_locations(
            location_mapping, location_address, location_folded, line_offsets, line_function, line_number, mapping_map,
            function_map, done[3], location_map, seed, locations[0], counts, *locations[1:],
        )  # fmt: skip
        if done[3] < len(location_map):
            done[5] = line_offsets[done[3] + 1] - line_offsets[done[3]]
            return 3
    node_map[0] = 0
    done[4] = intern_nodes(
        node_parent, node_location, location_map, done[4], node_map, seed, nodes[0], counts, *nodes[1:]
    )
    return 4 if done[4] < len(node_map) else ALL_MERGED


@leaf
@kernel
def merge_packed(
    source: Any, other_maps: U32, node_map: U32, done: I64, seed: np.uint64, counts: I64, tables: Any
) -> int:
    """Like :func:`merge_symbols`, but ``source`` is a tuple of the arguments for :func:`symbol_columns`.

    Passing one array per column would take as long as merging a small profile.
    """
    return merge_symbols(symbol_columns(*source), other_maps, node_map, done, seed, counts, tables)


def warm_up() -> None:
    """Compile the kernels by merging the sentinels into minimal tables."""
    u32, i64, u64, u8 = np.uint32, np.int64, np.uint64, np.uint8
    columns = (
        (i64, u8), (u32, u32, u32, i64), (u64, u64, u64, u32, u32, u32), (i64, u32, u64, u8, u32, i64), (u32, u32)
    )  # fmt: skip
    tables = tuple([(np.zeros(16, u64), *[np.zeros(3, kind) for kind in kinds]) for kinds in columns])
    packed = np.zeros(6, u64), np.zeros(5, u32), np.zeros(0, u8), (1, 0, 0, 1, 0, 0, 1)
    for merge, source in ((merge_symbols, symbol_columns(*packed)), (merge_packed, packed)):
        done = np.array((0, 0, 0, 0, 1, 0))
        merge(source, np.zeros(2, u32), np.zeros(1, u32), done, np.uint64(0), np.zeros(7, i64), tables)
