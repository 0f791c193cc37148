"""Reads the build id and the loadable segments from the headers of an ELF file.

Uses only ``struct``, because the ``phlare`` command needs build ids and must not import server dependencies.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import IO, Final

MAGIC: Final = b"\x7fELF"
_LOAD, _NOTE, _NOTE_SECTION, _BUILD_ID = 1, 4, 7, 3
#: A note section is typically a few hundred bytes long.
_MAX_NOTES_BYTES: Final = 1 << 16
_MAX_ALL_NOTES_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class Segment:
    """A loadable segment."""

    offset: int  #: in the file
    size: int  #: in the file; 0 in a separate debug file, which contains no code
    address: int  #: virtual address at link time


@dataclass(frozen=True, slots=True)
class ElfHead:
    """The build id of a file, and the segments that map addresses to file offsets."""

    build_id: str  #: GNU build id in lower case; empty if there is none
    segments: tuple[Segment, ...]


@dataclass(frozen=True, slots=True)
class _Layout:
    """Header layout of a 32-bit or 64-bit ELF file. The ``struct`` formats omit the byte order."""

    tables: str  #: format of the program and section header offsets, at byte 28 or 32
    tables_at: int
    counts_at: int  #: offset of the entry sizes and counts of both tables, four 16-bit numbers
    program: str
    program_order: tuple[int, int, int, int]  #: field indices of type, offset, address and file size
    section: str  #: name, type, flags, address, offset, size


_LAYOUTS: Final = {
    1: _Layout("II", 28, 42, "8I", (0, 1, 2, 4), "6I"),
    2: _Layout("QQ", 32, 54, "2I6Q", (0, 2, 3, 5), "2I4Q"),
}


def read_elf_head(file: IO[bytes]) -> ElfHead | None:
    """Parse the headers of an ELF file. Return None if the file is not ELF or is corrupt."""
    try:
        return _read(file)
    except (struct.error, OverflowError, OSError, ValueError):
        return None


def _read(file: IO[bytes]) -> ElfHead | None:
    start = _at(file, 0, 64)
    if start[:4] != MAGIC or start[4] not in _LAYOUTS or start[5] not in (1, 2):
        return None
    layout, order = _LAYOUTS[start[4]], "<" if start[5] == 1 else ">"
    programs_at, sections_at = struct.unpack_from(order + layout.tables, start, layout.tables_at)
    program_size, programs, section_size, sections = struct.unpack_from(order + "4H", start, layout.counts_at)
    segments, notes = [], []
    for row in _rows(file, programs_at, program_size, programs, order + layout.program):
        kind, offset, address, size = (row[at] for at in layout.program_order)
        if kind == _LOAD:
            segments.append(Segment(offset, size, address))
        elif kind == _NOTE:
            notes.append((offset, size))
    for row in _rows(file, sections_at, section_size, sections, order + layout.section):
        if row[1] == _NOTE_SECTION:
            notes.append((row[4], row[5]))
    ids = (_build_id(content, order) for content in _contents(file, notes))
    return ElfHead(next(filter(None, ids), ""), tuple(segments))


def _contents(file: IO[bytes], notes: list[tuple[int, int]]) -> Iterator[bytes]:
    """Yield the notes at these offsets and sizes. Headers may overlap, so a limit applies to their sum too."""
    remaining_bytes = _MAX_ALL_NOTES_BYTES
    for offset, size in notes:
        content = _at(file, offset, min(size, _MAX_NOTES_BYTES, remaining_bytes))
        remaining_bytes -= len(content)
        yield content


def _at(file: IO[bytes], offset: int, size: int) -> bytes:
    file.seek(offset)
    return file.read(size)


def _rows(file: IO[bytes], offset: int, size: int, count: int, layout: str) -> Iterator[tuple[int, ...]]:
    table = _at(file, offset, size * count) if offset and size >= struct.calcsize(layout) else b""
    for at in range(0, len(table) - struct.calcsize(layout) + 1, size or 1):
        yield struct.unpack_from(layout, table, at)


def _build_id(notes: bytes, order: str) -> str:
    """Return the build id from a note section.

    Each note has three 32-bit fields (name size, content size, type), then a name and a content padded to 4 bytes.
    """
    at = 0
    while at + 12 <= len(notes):
        name_size, size, kind = struct.unpack_from(order + "3I", notes, at)
        content = at + 12 + (name_size + 3) // 4 * 4
        if kind == _BUILD_ID and notes[at + 12 : at + 16] == b"GNU\0":
            return notes[content : content + size].hex()
        at = content + (size + 3) // 4 * 4
    return ""
