"""Generates names for unsymbolized frames, so that they are counted and drawn like any other frame."""

from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, Symbols
from ingest.profiles.stacks.frame_name_kernels import format_address_names, unnamed_locations


def with_named_frames(symbols: Symbols, wanted: NDArray[np.bool_], keep_places: bool = False) -> Symbols:
    """Return symbols in which every location selected by the mask ``wanted`` has a named function.

    An unnamed location gets a single line, named after its binary and address. The columns must be writable. If
    ``keep_places`` is set, the name includes the build id; see :mod:`ingest.profiles.stacks.native_frames`.
    """
    locations = locations_without_name(symbols, wanted)
    if not len(locations):
        return symbols
    name_offsets, name_bytes = format_address_names(
        locations, symbols.location_address, symbols.location_mapping, symbols.mapping_start, symbols.mapping_limit,
        symbols.mapping_offset, symbols.mapping_filename, symbols.mapping_build_id, symbols.string_offsets,
        symbols.string_bytes, keep_places,
    )  # fmt: skip
    added = np.arange(len(locations), dtype=np.uint32)
    nothing = np.zeros(len(locations), np.uint32)
    return replace(
        with_other_lines(
            symbols,
            locations,
            np.ones(len(locations), np.int64),
            np.uint32(len(symbols.function_name)) + added,
            np.zeros(len(locations), np.int64),
        ),
        string_offsets=np.concatenate((symbols.string_offsets, symbols.string_offsets[-1] + name_offsets[1:])),
        string_bytes=np.concatenate((symbols.string_bytes, name_bytes)),
        function_name=np.concatenate((symbols.function_name, np.uint32(symbols.string_count) + added)),
        function_system_name=np.concatenate((symbols.function_system_name, nothing)),
        function_filename=np.concatenate((symbols.function_filename, nothing)),
        function_start_line=np.concatenate((symbols.function_start_line, np.zeros(len(locations), np.int64))),
    )


def locations_without_name(symbols: Symbols, wanted: NDArray[np.bool_]) -> I64:
    """Return the indexes of the locations that the mask ``wanted`` selects and that have no named function,
    ascending.
    """
    unnamed = unnamed_locations(
        wanted, symbols.location_line_offsets, symbols.line_function, symbols.function_name, symbols.string_offsets,
        symbols.location_address, symbols.location_mapping, symbols.mapping_filename,
    )  # fmt: skip
    found: I64 = np.flatnonzero(unnamed).astype(np.int64)
    return found


def with_other_lines(symbols: Symbols, locations: I64, counts: I64, functions: U32, numbers: I64) -> Symbols:
    """Return ``symbols`` with the lines of ``locations`` (ascending) replaced.

    ``counts`` is the number of new lines per location. ``functions`` and ``numbers`` are the new lines' columns, in
    location order.
    """
    offsets = symbols.location_line_offsets
    sizes = np.diff(offsets)
    is_replaced = np.zeros(len(sizes), np.bool_)
    is_replaced[locations] = True
    is_unchanged = np.repeat(~is_replaced, sizes)
    sizes[locations] = counts
    line_offsets = np.zeros(len(offsets), np.int64)
    np.cumsum(sizes, out=line_offsets[1:])
    is_new = np.repeat(is_replaced, sizes)
    line_function = np.empty(len(is_new), np.uint32)
    line_number = np.empty(len(is_new), np.int64)
    line_function[is_new], line_function[~is_new] = functions, symbols.line_function[is_unchanged]
    line_number[is_new], line_number[~is_new] = numbers, symbols.line_number[is_unchanged]
    return replace(symbols, location_line_offsets=line_offsets, line_function=line_function, line_number=line_number)
