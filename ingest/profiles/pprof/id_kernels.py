"""Kernels that replace the sender's ids with row numbers, and randomised (ASLR) addresses with stable addresses.

They modify the tables of a :class:`~ingest.profiles.pprof.decode.DecodedProfile` in place. The hash tables are seeded
as described in :mod:`ingest.profiles.pprof.normalize_kernels`.
"""

from typing import Any

import numpy as np

from ingest.jit.decorators import inlined_kernel, kernel
from ingest.jit.leaf import leaf
from ingest.profiles.pprof.digest_kernels import finish
from ingest.profiles.stacks.columns import I64
from ingest.profiles.stacks.frame_name_kernels import RANDOM_END, RANDOM_START
from ingest.profiles.stacks.hash_kernels import empty_table, entry, row_at, seek

_SHIFT32 = np.uint64(32)


@kernel
def _id_table(records: I64, count: int, seed: Any) -> Any:
    """Return a hash table that maps ids to rows. If an id occurs twice, the last row wins.

    If the ids are simply 1, 2, 3 and so on, no lookup is needed and the table is empty.
    """
    dense = True
    for row in range(count):
        if records[row, 0] != row + 1:
            dense = False
            break
    if dense:
        return np.zeros(0, np.uint64)
    table = empty_table(count)
    for row in range(count):
        code = finish(np.uint64(records[row, 0]) ^ seed) >> _SHIFT32
        table[_slot(table, records, records[row, 0], code)] = entry(code, row)
    return table


@inlined_kernel
def _slot(table: Any, records: I64, ident: int, code: Any) -> Any:
    """Return the slot that contains this id, or the empty slot where it belongs."""
    slot = seek(table, code, code)
    while table[slot] != 0 and records[row_at(table, slot), 0] != ident:
        slot = seek(table, code, slot + np.uint64(1))
    return slot


@leaf
@kernel
def _find(table: Any, records: I64, count: int, ident: int, seed: Any) -> int:
    """Return the row with this id, or -1."""
    if len(table) == 0:
        return ident - 1 if 1 <= ident <= count else -1
    return row_at(table, _slot(table, records, ident, finish(np.uint64(ident) ^ seed) >> _SHIFT32))  # type: ignore[no-any-return]


@kernel
def _without_unknown_functions(locations: I64, lines: I64) -> None:
    """Remove from each location the lines whose function is missing."""
    used = 0
    for row in range(len(locations) - 1):
        first = locations[row, 4]
        locations[row, 4] = used
        for line in range(first, locations[row + 1, 4]):
            if lines[line, 0] >= 0:
                lines[used] = lines[line]
                used += 1
    locations[len(locations) - 1, 4] = used


@kernel
def _mapping_shifts(mappings: I64) -> I64:
    """Return, for each mapping, the shift that makes its addresses the same in every process (int64[M]).

    Loaders put libraries and most programs at random addresses, so each process would otherwise add its own frames and
    symbols to storage. A randomised address becomes its file offset plus ``RANDOM_START``. In mappings with function
    names, the few remaining addresses become plain file offsets.
    """
    shifts = np.zeros(len(mappings), np.int64)
    for row in range(len(mappings)):
        if RANDOM_START <= np.uint64(mappings[row, 1]) < RANDOM_END:
            shifts[row] = mappings[row, 3] - mappings[row, 1]
            if not mappings[row, 6] & 1:
                shifts[row] += np.int64(RANDOM_START)
    return shifts


@leaf
@kernel
def _is_inside(mapping: I64, address: int) -> Any:
    """Return whether an address is within a mapping. A limit of 0 means that the mapping is unbounded."""
    unsigned = np.uint64(address)
    return np.uint64(mapping[1]) <= unsigned and (mapping[2] == 0 or unsigned < np.uint64(mapping[2]))


@kernel
def resolve_ids(refs: I64, mappings: I64, locations: I64, lines: I64, functions: I64, seed: Any) -> None:
    """Replace location, mapping and function ids with row numbers.

    References to missing locations and mappings become -1, and lines of missing functions are removed. A location with
    a missing mapping or function remains in the stacks that contain it.
    """
    function_table = _id_table(functions, len(functions), seed)
    unknown = False
    for row in range(len(lines)):
        lines[row, 0] = _find(function_table, functions, len(functions), lines[row, 0], seed)
        unknown |= lines[row, 0] < 0
    if unknown:
        _without_unknown_functions(locations, lines)
    count = len(locations) - 1
    shifts = _mapping_shifts(mappings)
    mapping_table = _id_table(mappings, len(mappings), seed)
    for row in range(count):
        mapping = -1
        if locations[row, 1] != 0:
            mapping = _find(mapping_table, mappings, len(mappings), locations[row, 1], seed)
        locations[row, 1] = mapping
        # In a mapping with function names, addresses are cleared so that equal frames merge. A frame without a name
        # retains its address, since nothing else distinguishes it.
        if mapping < 0:
            continue
        if mappings[mapping, 6] & 1 and locations[row + 1, 4] > locations[row, 4]:
            locations[row, 2] = 0
        elif _is_inside(mappings[mapping], locations[row, 2]):
            locations[row, 2] += shifts[mapping]
    for row in range(len(mappings)):
        if mappings[row, 6] & 1:
            mappings[row, 1:4] = 0
        else:
            mappings[row, 1] += shifts[row]
            mappings[row, 2] += shifts[row] if mappings[row, 2] != 0 else 0
    location_table = _id_table(locations, count, seed)
    if len(location_table) == 0:
        for index in range(len(refs)):
            refs[index] = refs[index] - 1 if 1 <= refs[index] <= count else -1
    else:
        for index in range(len(refs)):
            refs[index] = _find(location_table, locations, count, refs[index], seed)


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    mappings, locations, lines, functions = (np.zeros((2, width), np.int64) for width in (7, 5, 2, 5))
    resolve_ids(np.zeros(1, np.int64), mappings, locations, lines, functions, np.uint64(1))
