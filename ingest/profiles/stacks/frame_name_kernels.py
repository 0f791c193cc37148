"""Kernels that name unsymbolized frames after their binary and their address within the binary."""

from typing import Any

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U8, U32, U64

#: The range of randomised (ASLR) addresses, which are meaningless without their mapping. Programs with fixed addresses
#: are below this range, and the OS kernel is above it.
RANDOM_START, RANDOM_END = np.uint64(1 << 32), np.uint64(1 << 63)

_SLASH, _BACKSLASH, _BRACKET, _CLOSING, _PLUS, _ZERO, _X = (np.uint8(ord(character)) for character in "/\\[]+0x")
_DIGITS = np.frombuffer(b"0123456789abcdef", np.uint8)
_UNKNOWN = np.frombuffer(b"[unknown]", np.uint8)
#: Maximum bytes added to a file name: ``+0x`` and 16 digits, or brackets.
_AROUND = 19
#: Bytes added around a build id: a NUL on each side, and the offset or address marker.
_AROUND_BUILD_ID = 3
_NUL, _OFFSET, _ADDRESS = np.uint8(0), np.uint8(ord("o")), np.uint8(ord("a"))


@kernel
def unnamed_locations(
    wanted: Any,
    line_offsets: I64,
    line_functions: U32,
    function_names: U32,
    string_offsets: I64,
    addresses: U64,
    location_mappings: U32,
    files: U32,
) -> Any:
    """Return a bool[L] mask of the ``wanted`` locations (bool[L]) that have no function name.

    A location is not marked if it has a nameless function but neither an address nor a file, because no name could be
    generated for it.
    """
    unnamed = np.zeros(len(wanted), np.bool_)
    for location in range(len(wanted)):
        if wanted[location]:
            first, last = line_offsets[location], line_offsets[location + 1]
            file = files[location_mappings[location]]
            is_named = first < last and addresses[location] == 0 and string_offsets[file + 1] == string_offsets[file]
            for line in range(first, last):
                name = function_names[line_functions[line]]
                is_named |= string_offsets[name + 1] > string_offsets[name]
            unnamed[location] = not is_named
    return unnamed


@kernel
def is_loaded_anywhere(address: Any, start: Any, limit: Any) -> Any:
    """Return whether an address is in a mapping with a randomised base. All arguments are uint64."""
    return RANDOM_START <= start < RANDOM_END and start <= address and (limit == 0 or address < limit)


@kernel
def stable_address(address: Any, start: Any, limit: Any, offset: Any) -> Any:
    """Return an address that is the same in every process. All arguments are uint64.

    A randomised (ASLR) address is converted to a file offset. Any other address is returned unchanged.
    """
    return address - start + offset if is_loaded_anywhere(address, start, limit) else address


@kernel
def _base_name(data: U8, start: int, end: int) -> int:
    """Return the start of the last part of a path."""
    for at in range(end - 1, start, -1):
        if data[at - 1] == _SLASH or data[at - 1] == _BACKSLASH:
            return at
    return start


@kernel
def format_address_names(
    locations: I64,
    addresses: U64,
    location_mappings: U32,
    starts: U64,
    limits: U64,
    offsets: U64,
    files: U32,
    build_ids: U32,
    string_offsets: I64,
    string_bytes: U8,
    keep_places: bool,
) -> Any:
    """Generate a name for each of ``locations`` (int64[n]). Return the names' offsets (int64[n + 1]) and bytes (uint8).

    A name has the form ``libc.so.6+0x9a3f1``. It is ``[app]`` if only the file is known, ``0x9a3f1`` if only the
    address is known, and ``[unknown]`` if both are unknown. With ``keep_places`` the build id is appended, as described
    in :mod:`ingest.profiles.stacks.native_frames`.
    """
    most = 0
    for location in locations:
        file, build_id = files[location_mappings[location]], build_ids[location_mappings[location]]
        most += string_offsets[file + 1] - string_offsets[file] + _AROUND
        if keep_places:
            most += string_offsets[build_id + 1] - string_offsets[build_id] + _AROUND_BUILD_ID
    text = np.empty(most, np.uint8)
    bounds = np.zeros(len(locations) + 1, np.int64)
    used = 0
    for index in range(len(locations)):
        mapping = location_mappings[locations[index]]
        file = files[mapping]
        end = string_offsets[file + 1]
        first = _base_name(string_bytes, string_offsets[file], end)
        address = addresses[locations[index]]
        in_brackets = address == 0 and first < end and string_bytes[first] != _BRACKET
        if in_brackets:
            text[used] = _BRACKET
            used += 1
        for at in range(first, end):
            text[used] = string_bytes[at]
            used += 1
        if in_brackets:
            text[used] = _CLOSING
            used += 1
        if address != 0:
            if first < end:
                text[used] = _PLUS
                used += 1
            place = stable_address(address, starts[mapping], limits[mapping], offsets[mapping])
            used = _write_hex(text, used, place)
            build_id = build_ids[mapping]
            if keep_places and string_offsets[build_id + 1] > string_offsets[build_id]:
                is_offset = is_loaded_anywhere(address, starts[mapping], limits[mapping])
                text[used] = _NUL
                used += 1
                for at in range(string_offsets[build_id], string_offsets[build_id + 1]):
                    text[used] = string_bytes[at]
                    used += 1
                text[used] = _NUL
                text[used + 1] = _OFFSET if is_offset else _ADDRESS
                used += 2
        elif first == end:
            for letter in _UNKNOWN:
                text[used] = letter
                used += 1
        bounds[index + 1] = used
    return bounds, text[:used].copy()


@kernel
def _write_hex(text: U8, used: int, number: Any) -> int:
    """Write ``0x`` and a hexadecimal number without leading zeros at ``used``. Return the new end position."""
    text[used] = _ZERO
    text[used + 1] = _X
    used += 2
    digits = 1
    while digits < 16 and number >> np.uint64(4 * digits) != 0:
        digits += 1
    for digit in range(digits - 1, -1, -1):
        text[used] = _DIGITS[(number >> np.uint64(4 * digit)) & np.uint64(15)]
        used += 1
    return used


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    u8, u32, u64, i64 = np.zeros(2, np.uint8), np.zeros(2, np.uint32), np.zeros(2, np.uint64), np.zeros(2, np.int64)
    unnamed_locations(np.ones(1, np.bool_), i64, u32, u32, i64, u64, u32, u32)
    stable_address(u64[0], u64[0], u64[0], u64[0])
    is_loaded_anywhere(u64[0], u64[0], u64[0])
    format_address_names(i64, u64, u32, u64, u64, u64, u32, u32, np.zeros(3, np.int64), u8, False)
