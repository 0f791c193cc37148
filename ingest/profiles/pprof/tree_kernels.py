"""Kernels that intern the symbols used by a profile's samples and build its stack tree.

Everything is keyed by its digest (:mod:`ingest.profiles.pprof.digest_kernels`), not by its id. Two functions are equal
if they have the same names, file and start line. Two locations are equal if they have the same mapping, address and
lines.
"""

from typing import Any

import numpy as np

from ingest.jit.byte_copy import copy_bytes
from ingest.jit.decorators import kernel
from ingest.profiles.pprof.digest_kernels import (
    SEED_HI,
    SEED_LO,
    absorb_hi,
    absorb_lo,
    digest_code,
    finish,
    seek_digest,
)
from ingest.profiles.pprof.normalize_kernels import TRUNCATED_STACKS
from ingest.profiles.stacks.columns import I64, U8, U64
from ingest.profiles.stacks.hash_kernels import empty_table, entry, rehash, row_at, seek_pair

_SHIFT32 = np.uint64(32)

_FIRST_NODES = 512  # initial capacity of the node table


@kernel
def _intern(digests: U64, wanted: U8, rows: I64, sources: I64, seed: Any) -> int:
    """Assign numbers to the distinct records marked in ``wanted``, in order of first appearance. Return the count.

    digests: uint64[n, 2]. wanted: uint8[n]. ``rows`` receives the number of each wanted record, and ``sources``
    receives the first record with each number.
    """
    count = 0
    for index in range(len(wanted)):
        count += wanted[index]
    table = empty_table(count)
    used = 0
    for index in range(len(wanted)):
        if not wanted[index]:
            continue
        hi, lo = digests[index, 0], digests[index, 1]
        code = digest_code(hi, lo, seed)
        slot = seek_digest(table, digests, hi, lo, code)
        first = row_at(table, slot)
        if first < 0:
            table[slot] = entry(code, index)
            sources[used] = index
            rows[index] = used
            used += 1
        else:
            rows[index] = rows[first]
    return used


@kernel
def _digest_records(records: I64, count: int, first_text: int, last_text: int, strings: U64) -> U64:
    """Digest each record, skipping its id. Columns ``first_text`` to ``last_text`` are string indices."""
    digests = np.empty((count, 2), np.uint64)
    for row in range(count):
        hi, lo = SEED_HI, SEED_LO
        for column in range(1, records.shape[1]):
            if first_text <= column <= last_text:
                hi = absorb_hi(hi, strings[records[row, column], 0])
                lo = absorb_lo(lo, strings[records[row, column], 1])
            else:
                hi = absorb_hi(hi, np.uint64(records[row, column]))
                lo = absorb_lo(lo, np.uint64(records[row, column]))
        digests[row, 0] = finish(hi)
        digests[row, 1] = finish(lo)
    return digests


@kernel
def _digest_locations(locations: I64, lines: I64, mappings: U64, functions: U64) -> U64:
    """Digest the mapping, address, folded flag and lines of each location. Lines of unknown functions are skipped."""
    count = len(locations) - 1
    digests = np.empty((count, 2), np.uint64)
    for row in range(count):
        hi = absorb_hi(SEED_HI, np.uint64(locations[row, 2]))
        lo = absorb_lo(SEED_LO, np.uint64(locations[row, 2]))
        hi = absorb_hi(hi, np.uint64(locations[row, 3]))
        lo = absorb_lo(lo, np.uint64(locations[row, 3]))
        mapping = locations[row, 1]
        if mapping >= 0:
            hi = absorb_hi(hi, mappings[mapping, 0])
            lo = absorb_lo(lo, mappings[mapping, 1])
        for line in range(locations[row, 4], locations[row + 1, 4]):
            function = lines[line, 0]
            if function >= 0:
                hi = absorb_hi(absorb_hi(hi, functions[function, 0]), np.uint64(lines[line, 1]))
                lo = absorb_lo(absorb_lo(lo, functions[function, 1]), np.uint64(lines[line, 1]))
        digests[row, 0] = finish(hi)
        digests[row, 1] = finish(lo)
    return digests


@kernel
def location_digests(mappings: I64, locations: I64, lines: I64, functions: I64, strings: U64) -> U64:
    """Return the content digest of each location, uint64[L, 2]. ``select_samples`` must have run on the tables."""
    function_digests = _digest_records(functions, len(functions), 1, 3, strings)
    mapping_digests = _digest_records(mappings, len(mappings), 4, 5, strings)
    return _digest_locations(locations, lines, mapping_digests, function_digests)


@kernel
def _stack_nodes(selected: I64, samples: I64, refs: I64, rows: I64, max_depth: int, seed: Any, counts: I64) -> Any:
    """Build the stack tree. Return each sample's leaf (int64[n]), and each node's parent and location (uint32[N]).

    Stacks deeper than ``max_depth`` are truncated at the leaf end. Parents always precede their children.
    """
    most = 1
    for position in range(len(selected)):
        most += min(samples[selected[position] + 1, 0] - samples[selected[position], 0], max_depth)
    parents = np.empty(most, np.uint32)
    node_locations = np.empty(most, np.uint32)
    last_child = np.empty(most, np.uint32)  # stacks share long prefixes, so this is usually the next node
    parents[0] = node_locations[0] = last_child[0] = 0
    leaves = np.empty(len(selected), np.int64)
    table = empty_table(_FIRST_NODES)
    count = 1
    for position in range(len(selected)):
        first, last = samples[selected[position], 0], samples[selected[position] + 1, 0]
        if last - first > max_depth:
            first = last - max_depth
            counts[TRUNCATED_STACKS] += 1
        parent = np.int64(0)
        for index in range(last - 1, first - 1, -1):
            location, guess = rows[refs[index]], np.int64(last_child[parent])
            if guess != 0 and node_locations[guess] == location:
                parent = guess
                continue
            code = finish((np.uint64(parent) << _SHIFT32 | np.uint64(location)) ^ seed) >> _SHIFT32
            slot = seek_pair(table, parents, node_locations, parent, location, code)
            node = row_at(table, slot)
            if node < 0:
                node = np.int64(count)
                parents[node] = parent
                node_locations[node] = location
                last_child[node] = 0
                table[slot] = entry(code, node)
                count += 1
                if 2 * count > len(table):
                    larger = empty_table(count)
                    rehash(table, larger)
                    table = larger
            last_child[parent] = node
            parent = node
        leaves[position] = parent
    return leaves, parents[:count].copy(), node_locations[:count].copy()


@kernel
def _digest_nodes(parents: Any, node_locations: Any, sources: Any, locations: U64) -> U64:
    """Return the digest of the stack from the root to each node."""
    digests = np.empty((len(parents), 2), np.uint64)
    digests[0, 0] = SEED_HI
    digests[0, 1] = SEED_LO
    for node in range(1, len(parents)):
        location = sources[node_locations[node]]
        digests[node, 0] = finish(absorb_hi(digests[parents[node], 0], locations[location, 0]))
        digests[node, 1] = finish(absorb_lo(digests[parents[node], 1], locations[location, 1]))
    return digests


@kernel
def _copied_strings(raw: U8, strings: I64, sources: Any) -> Any:
    """Copy the strings in rows ``sources``. Return (offsets int64[n + 1], bytes uint8)."""
    offsets = np.empty(len(sources) + 1, np.int64)
    offsets[0] = 0
    for index in range(len(sources)):
        offsets[index + 1] = offsets[index] + strings[sources[index], 1]
    data = np.empty(offsets[-1], np.uint8)
    for index in range(len(sources)):
        copy_bytes(data, offsets[index], raw, strings[sources[index], 0], strings[sources[index], 1])
    return offsets, data


@kernel
def _mark_texts(records: I64, sources: I64, first: int, last: int, wanted: U8) -> None:
    """Mark in ``wanted`` the strings that are used by the records listed in ``sources``.

    Columns ``first`` to ``last`` of a record are its string indices.
    """
    for source in sources:
        for column in range(first, last + 1):
            wanted[records[source, column]] = 1


@kernel
def _numbers(records: I64, sources: Any, column: int) -> I64:
    """Return one column's values for the rows listed in ``sources``."""
    result = np.empty(len(sources), np.int64)
    for index in range(len(sources)):
        result[index] = records[sources[index], column]
    return result


@kernel
def _texts(records: I64, sources: Any, column: int, rows: I64, sentinels: int) -> Any:
    """Return one column's string indices for the rows listed in ``sources``.

    The indices are renumbered for the new string table. ``sentinels`` is the number of zeros to prepend.
    """
    result = np.zeros(sentinels + len(sources), np.uint32)
    for index in range(len(sources)):
        result[sentinels + index] = rows[records[sources[index], column]]
    return result


@kernel
def _addresses(mappings: I64, sources: Any, column: int) -> U64:
    """Return one column's values for the mappings listed in ``sources``. A zero is prepended for the
    unknown mapping.
    """
    result = np.zeros(1 + len(sources), np.uint64)
    for index in range(len(sources)):
        result[1 + index] = mappings[sources[index], column]
    return result


@kernel
def _used_rows(digests: U64, wanted: U8, rows: I64, seed: Any) -> I64:
    """Deduplicate the wanted records, and write each record's new number to ``rows``.

    Returns, for each new number, the index of the first record that has it.
    """
    sources = np.empty(len(wanted), np.int64)
    return sources[: _intern(digests, wanted, rows, sources, seed)]


@kernel
def build_tree(
    selected: I64,
    samples: I64,
    refs: I64,
    mappings: I64,
    locations: I64,
    lines: I64,
    functions: I64,
    strings: U64,
    max_depth: int,
    seed: Any,
    counts: I64,
) -> Any:
    """Intern locations and build the stack tree. ``select_samples`` must have run, and ``strings`` are digests.

    Returns the leaf of each selected sample (int64[n]); the parent (uint32[N]), location (uint32[N]) and digest
    (uint64[N, 2]) of each node; the row of each used location (int64[L]); and the digests of the functions (uint64[F,
    2]) and mappings (uint64[M, 2]).
    """
    function_digests = _digest_records(functions, len(functions), 1, 3, strings)
    mapping_digests = _digest_records(mappings, len(mappings), 4, 5, strings)
    digests = _digest_locations(locations, lines, mapping_digests, function_digests)
    wanted = np.zeros(len(digests), np.uint8)
    for position in range(len(selected)):
        first, last = samples[selected[position], 0], samples[selected[position] + 1, 0]
        for index in range(max(first, last - max_depth), last):
            wanted[refs[index]] = 1
    rows = np.empty(len(wanted), np.int64)
    sources = _used_rows(digests, wanted, rows, seed)
    leaves, parents, node_locations = _stack_nodes(selected, samples, refs, rows, max_depth, seed, counts)
    node_digests = _digest_nodes(parents, node_locations, sources, digests)
    return leaves, parents, node_locations, node_digests, sources, function_digests, mapping_digests


@kernel
def emit_symbols(
    raw: U8,
    mappings: I64,
    locations: I64,
    lines: I64,
    functions: I64,
    strings: I64,
    string_digests: U64,
    function_digests: U64,
    mapping_digests: U64,
    sources: I64,
    seed: Any,
) -> Any:
    """Return the columns of :class:`~ingest.profiles.stacks.columns.Symbols` in field order, except the node columns.

    ``sources`` are the rows of the used locations. Only symbols that these locations refer to are included.
    """
    wanted_functions = np.zeros(len(functions), np.uint8)
    wanted_mappings = np.zeros(len(mappings), np.uint8)
    line_offsets = np.zeros(len(sources) + 1, np.int64)
    for index in range(len(sources)):
        first, last = locations[sources[index], 4], locations[sources[index] + 1, 4]
        line_offsets[index + 1] = line_offsets[index] + last - first
        for line in range(first, last):
            wanted_functions[lines[line, 0]] = 1
        if locations[sources[index], 1] >= 0:
            wanted_mappings[locations[sources[index], 1]] = 1
    function_rows = np.empty(len(functions), np.int64)
    function_sources = _used_rows(function_digests, wanted_functions, function_rows, seed)
    mapping_rows = np.empty(len(mappings), np.int64)
    mapping_sources = _used_rows(mapping_digests, wanted_mappings, mapping_rows, seed)
    wanted_strings = np.zeros(len(strings), np.uint8)
    wanted_strings[0] = 1  # interned first, so it gets index 0
    _mark_texts(functions, function_sources, 1, 3, wanted_strings)
    _mark_texts(mappings, mapping_sources, 4, 5, wanted_strings)
    string_rows = np.empty(len(strings), np.int64)
    string_sources = _used_rows(string_digests, wanted_strings, string_rows, seed)
    string_offsets, string_bytes = _copied_strings(raw, strings, string_sources)
    location_mapping, location_address, location_folded, line_function, line_number = _location_columns(
        locations, lines, sources, line_offsets, mapping_rows, function_rows
    )
    return (
        string_offsets,
        string_bytes,
        _texts(functions, function_sources, 1, string_rows, 0),
        _texts(functions, function_sources, 2, string_rows, 0),
        _texts(functions, function_sources, 3, string_rows, 0),
        _numbers(functions, function_sources, 4),
        _addresses(mappings, mapping_sources, 1),
        _addresses(mappings, mapping_sources, 2),
        _addresses(mappings, mapping_sources, 3),
        _texts(mappings, mapping_sources, 4, string_rows, 1),
        _texts(mappings, mapping_sources, 5, string_rows, 1),
        _addresses(mappings, mapping_sources, 6).astype(np.uint32),
        location_mapping,
        location_address,
        location_folded,
        line_offsets,
        line_function,
        line_number,
    )


@kernel
def _location_columns(
    locations: I64, lines: I64, sources: I64, line_offsets: I64, mapping_rows: I64, function_rows: I64
) -> Any:
    """Return five columns for the locations listed in ``sources``.

    The first three are each location's mapping, address and folded flag. The last two are each line's function and line
    number.
    """
    mapping = np.zeros(len(sources), np.uint32)
    address = np.empty(len(sources), np.uint64)
    folded = np.empty(len(sources), np.uint8)
    line_function = np.empty(line_offsets[-1], np.uint32)
    line_number = np.empty(line_offsets[-1], np.int64)
    for index in range(len(sources)):
        source = sources[index]
        if locations[source, 1] >= 0:
            mapping[index] = 1 + mapping_rows[locations[source, 1]]
        address[index] = locations[source, 2]
        folded[index] = locations[source, 3]
        target = line_offsets[index]
        for line in range(locations[source, 4], locations[source + 1, 4]):
            line_function[target] = function_rows[lines[line, 0]]
            line_number[target] = lines[line, 1]
            target += 1
    return mapping, address, folded, line_function, line_number


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    selected, refs = np.zeros(1, np.int64), np.zeros(1, np.int64)
    samples = np.array([[0, 0, 0], [1, 1, 0]])
    mappings, locations, lines, functions, strings = (np.zeros((2, width), np.int64) for width in (7, 5, 2, 5, 2))
    digests, seed = np.zeros((2, 2), np.uint64), np.uint64(1)
    counts = np.zeros(8, np.int64)
    location_digests(mappings, locations, lines, functions, digests)
    tree = build_tree(selected, samples, refs, mappings, locations, lines, functions, digests, 1, seed, counts)
    raw = np.frombuffer(b"\x0a\x00", np.uint8)
    emit_symbols(raw, mappings, locations, lines, functions, strings, digests, tree[5], tree[6], tree[4], seed)
