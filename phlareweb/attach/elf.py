"""Looks up exported symbols in a 64-bit little-endian ELF file."""

from __future__ import annotations

import mmap
import struct
from collections.abc import Collection

_MAGIC = b"\x7fELF\x02\x01"
_HEADER = struct.Struct("<32xQQ8xH2xH")  # offsets and counts of the program headers and section headers
_SEGMENT = struct.Struct("<I4xQQ32x")  # type, offset, address
_SECTION = struct.Struct("<4xI16xQQI20x")  # type, offset, size, link
_SYMBOL = struct.Struct("<I2xHQ8x")  # name, section, address
_PT_LOAD, _SHT_DYNSYM = 1, 11


def symbol_offsets(path: str, names: Collection[str]) -> dict[str, int]:
    """Look up the symbols in ``names``, and return their offsets relative to the file's load address.

    Symbols that the file does not define are omitted. The result is empty if the file is not a 64-bit little-endian ELF
    file. Raises OSError.
    """
    with open(path, "rb") as file:
        if file.read(len(_MAGIC)) != _MAGIC:
            return {}
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            try:
                return _search(data, {name.encode() for name in names})
            except (struct.error, IndexError, StopIteration):
                return {}


def _search(data: mmap.mmap, names: set[bytes]) -> dict[str, int]:
    segments_at, sections_at, segment_count, section_count = _HEADER.unpack_from(data)
    segments = _SEGMENT.iter_unpack(data[segments_at : segments_at + segment_count * _SEGMENT.size])
    base = next(address - offset for kind, offset, address in segments if kind == _PT_LOAD)
    sections = list(_SECTION.iter_unpack(data[sections_at : sections_at + section_count * _SECTION.size]))
    _, start, size, link = next(section for section in sections if section[0] == _SHT_DYNSYM)
    strings = data[sections[link][1] : sections[link][1] + sections[link][2]]
    found = {}
    for name_at, section, address in _SYMBOL.iter_unpack(data[start : start + size]):
        if section and (name := strings[name_at : strings.find(b"\0", name_at)]) in names:
            found[name.decode()] = address - base
    return found
