"""Kernels that intern symbols by content: strings, functions, mappings, locations and stack-tree nodes.

Each table of a store is a set of growable columns and a hash table ``slots``, see
:mod:`ingest.profiles.stacks.hash_kernels`.

An ``intern_*`` kernel maps source rows to store rows, starting at ``first``, and adds the rows that are new. If a row
does not fit, the kernel returns that row's index; the caller grows the table and resumes from there. Otherwise the
kernel returns the number of source rows. ``counts`` (int64[7], indexed by the constants below) has the used length of
each column.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.stacks.columns import I64, U8, U32, U64
from ingest.profiles.stacks.hash_kernels import entry, equal_bytes, hash_bytes, hash_pair, row_at, seek, seek_pair

STRINGS, STRING_BYTES, FUNCTIONS, MAPPINGS, LOCATIONS, LINES, NODES = range(7)

_SHIFT32 = np.uint64(32)
_ONE = np.uint64(1)


@kernel
def slot_limit(slots: U64) -> Any:
    """Return how many rows the hash table ``slots`` may hold.

    A load factor of 5/8 limits a probe to one or two cache lines.
    """
    return slots.shape[0] * 5 // 8


@leaf
@kernel
def intern_strings(
    offsets: I64, data: U8, first: int, string_map: U32, seed: np.uint64, slots: U64, counts: I64,
    known_offsets: I64, known_data: U8,
) -> int:  # fmt: skip
    """Intern strings starting at row ``first``, as described in the module docstring."""
    count = counts[STRINGS]
    used_bytes = counts[STRING_BYTES]
    limit = min(known_offsets.shape[0] - 1, slot_limit(slots))
    done = first
    while done < string_map.shape[0]:
        start = offsets[done]
        size = offsets[done + 1] - start
        code = hash_bytes(data, start, size, seed)
        slot = seek(slots, code, code)
        found = row_at(slots, slot)
        while found >= 0 and not (
            known_offsets[found + 1] - known_offsets[found] == size
            and equal_bytes(known_data, known_offsets[found], data, start, size)
        ):
            slot = seek(slots, code, slot + _ONE)
            found = row_at(slots, slot)
        if found < 0:
            if count >= limit or used_bytes + size > known_data.shape[0]:
                break
            for at in range(size):
                known_data[used_bytes + at] = data[start + at]
            used_bytes += size
            known_offsets[count + 1] = used_bytes
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        string_map[done] = found
        done += 1
    counts[STRINGS] = count
    counts[STRING_BYTES] = used_bytes
    return done


@leaf
@kernel
def intern_functions(
    names: U32, system_names: U32, filenames: U32, start_lines: I64, string_map: U32,
    first: int, function_map: U32, seed: np.uint64, slots: U64, counts: I64,
    known_names: U32, known_system_names: U32, known_filenames: U32, known_start_lines: I64,
) -> int:  # fmt: skip
    """Intern functions starting at row ``first``, as described in the module docstring."""
    count = counts[FUNCTIONS]
    limit = min(known_names.shape[0], slot_limit(slots))
    done = first
    while done < function_map.shape[0]:
        name = string_map[names[done]]
        system_name = string_map[system_names[done]]
        filename = string_map[filenames[done]]
        start_line = start_lines[done]
        files = (np.uint64(filename) << _SHIFT32) ^ np.uint64(system_name)
        code = hash_pair((np.uint64(name) << _SHIFT32) ^ np.uint64(start_line), files, seed)
        slot = seek(slots, code, code)
        found = row_at(slots, slot)
        while found >= 0 and not (
            known_names[found] == name
            and known_system_names[found] == system_name
            and known_filenames[found] == filename
            and known_start_lines[found] == start_line
        ):
            slot = seek(slots, code, slot + _ONE)
            found = row_at(slots, slot)
        if found < 0:
            if count >= limit:
                break
            known_names[count] = name
            known_system_names[count] = system_name
            known_filenames[count] = filename
            known_start_lines[count] = start_line
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        function_map[done] = found
        done += 1
    counts[FUNCTIONS] = count
    return done


@leaf
@kernel
def intern_mappings(
    starts: U64, limits: U64, file_offsets: U64, filenames: U32, build_ids: U32, flags: U32, string_map: U32,
    first: int, mapping_map: U32, seed: np.uint64, slots: U64, counts: I64,
    known_starts: U64, known_limits: U64, known_file_offsets: U64,
    known_filenames: U32, known_build_ids: U32, known_flags: U32,
) -> int:  # fmt: skip
    """Intern mappings starting at row ``first``, as described in the module docstring."""
    count = counts[MAPPINGS]
    limit = min(known_starts.shape[0], slot_limit(slots))
    done = first
    while done < mapping_map.shape[0]:
        filename = string_map[filenames[done]]
        build_id = string_map[build_ids[done]]
        files = (np.uint64(filename) << _SHIFT32) ^ np.uint64(build_id)
        code = hash_pair(starts[done], limits[done], seed)
        code = hash_pair(code ^ (file_offsets[done] << _SHIFT32), files, seed)
        code = hash_pair(code, np.uint64(flags[done]), seed)
        slot = seek(slots, code, code)
        found = row_at(slots, slot)
        while found >= 0 and not (
            known_starts[found] == starts[done]
            and known_limits[found] == limits[done]
            and known_file_offsets[found] == file_offsets[done]
            and known_filenames[found] == filename
            and known_build_ids[found] == build_id
            and known_flags[found] == flags[done]
        ):
            slot = seek(slots, code, slot + _ONE)
            found = row_at(slots, slot)
        if found < 0:
            if count >= limit:
                break
            known_starts[count] = starts[done]
            known_limits[count] = limits[done]
            known_file_offsets[count] = file_offsets[done]
            known_filenames[count] = filename
            known_build_ids[count] = build_id
            known_flags[count] = flags[done]
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        mapping_map[done] = found
        done += 1
    counts[MAPPINGS] = count
    return done


@leaf
@kernel
def _same_lines(
    line_functions: U32, line_numbers: I64, function_map: U32, start: Any,
    known_functions: U32, known_numbers: I64, known_start: Any, size: Any,
) -> bool:  # fmt: skip
    for at in range(size):
        if known_functions[known_start + at] != function_map[line_functions[start + at]]:
            return False
        if known_numbers[known_start + at] != line_numbers[start + at]:
            return False
    return True


@leaf
@kernel
def intern_locations(
    mappings: U32, addresses: U64, folded: U8, line_offsets: I64, line_functions: U32, line_numbers: I64,
    mapping_map: U32, function_map: U32, first: int, location_map: U32, seed: np.uint64, slots: U64, counts: I64,
    known_line_offsets: I64, known_mappings: U32, known_addresses: U64, known_folded: U8,
    known_functions: U32, known_numbers: I64,
) -> int:  # fmt: skip
    """Intern locations and their lines starting at row ``first``, as described in the module docstring."""
    count = counts[LOCATIONS]
    used_lines = counts[LINES]
    limit = min(known_mappings.shape[0], slot_limit(slots))
    done = first
    while done < location_map.shape[0]:
        mapping = mapping_map[mappings[done]]
        address = addresses[done]
        fold = folded[done]
        start = line_offsets[done]
        size = line_offsets[done + 1] - start
        code = hash_pair(address, (np.uint64(mapping) << np.uint64(1)) ^ np.uint64(fold), seed)
        for line in range(start, start + size):
            function = np.uint64(function_map[line_functions[line]])
            code = hash_pair(code ^ (function << _SHIFT32), np.uint64(line_numbers[line]), seed)
        slot = seek(slots, code, code)
        found = row_at(slots, slot)
        while found >= 0 and not (
            known_addresses[found] == address
            and known_mappings[found] == mapping
            and known_folded[found] == fold
            and known_line_offsets[found + 1] - known_line_offsets[found] == size
            and _same_lines(
                line_functions, line_numbers, function_map, start,
                known_functions, known_numbers, known_line_offsets[found], size,
            )
        ):  # fmt: skip
            slot = seek(slots, code, slot + _ONE)
            found = row_at(slots, slot)
        if found < 0:
            if count >= limit or used_lines + size > known_functions.shape[0]:
                break
            for line in range(start, start + size):
                known_functions[used_lines] = function_map[line_functions[line]]
                known_numbers[used_lines] = line_numbers[line]
                used_lines += 1
            known_mappings[count] = mapping
            known_addresses[count] = address
            known_folded[count] = fold
            known_line_offsets[count + 1] = used_lines
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        location_map[done] = found
        done += 1
    counts[LOCATIONS] = count
    counts[LINES] = used_lines
    return done


@leaf
@kernel
def intern_nodes(
    parents: U32, locations: U32, location_map: U32, first: int, node_map: U32, seed: np.uint64,
    slots: U64, counts: I64, known_parents: U32, known_locations: U32,
) -> int:  # fmt: skip
    """Intern tree nodes starting at row ``first``, which must be at least 1 because the root always maps to
    the root.
    """
    count = counts[NODES]
    limit = min(known_parents.shape[0], slot_limit(slots))
    done = first
    while done < node_map.shape[0]:
        parent = node_map[parents[done]]
        location = location_map[locations[done]]
        # A stack's new nodes are added one after another, so a child often follows its parent. That needs no probe.
        guess = np.int64(parent) + 1
        if guess < count and known_parents[guess] == parent and known_locations[guess] == location:
            node_map[done] = guess
            done += 1
            continue
        code = hash_pair(parent, location, seed)
        slot = seek_pair(slots, known_parents, known_locations, parent, location, code)
        found = row_at(slots, slot)
        if found < 0:
            if count >= limit:
                break
            known_parents[count] = parent
            known_locations[count] = location
            slots[slot] = entry(code, count)
            found = np.int64(count)
            count += 1
        node_map[done] = found
        done += 1
    counts[NODES] = count
    return done


@kernel
def add_values(sums: I64, node_map: U32, values: I64) -> None:
    """Add ``values[i]`` to ``sums[node_map[i]]`` for every i."""
    for node in range(values.shape[0]):
        sums[node_map[node]] += values[node]


def warm_up() -> None:
    """Compile the kernels by interning one row of each kind into minimal tables."""
    u32, i64, u64, seed = np.zeros(2, np.uint32), np.zeros(3, np.int64), np.zeros(2, np.uint64), np.uint64(0)
    data, slots, counts = np.zeros(8, np.uint8), np.zeros(16, np.uint64), np.zeros(7, np.int64)
    slot_limit(slots)
    row_map = np.zeros(1, np.uint32)
    intern_strings(i64, data, 0, row_map, seed, slots.copy(), counts, i64.copy(), data)
    intern_functions(u32, u32, u32, i64, u32, 0, row_map, seed, slots.copy(), counts, u32, u32, u32, i64)
    intern_mappings(
        u64, u64, u64, u32, u32, u32, u32, 0, row_map, seed, slots.copy(), counts, u64, u64, u64, u32, u32, u32
    )
    intern_locations(
        u32, u64, data, i64, u32, i64, u32, u32, 0, row_map, seed, slots.copy(), counts, i64, u32, u64, data, u32, i64
    )
    intern_nodes(u32, u32, u32, 1, row_map, seed, slots.copy(), counts, u32, u32)
    add_values(i64, row_map, np.zeros(1, np.int64))
