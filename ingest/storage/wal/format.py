"""The binary format of the WAL: segment header, record header and file names. See docs/wal.md for the layout.

This module does no I/O. Payloads are opaque; only the head interprets them.
"""

import re
import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from isal.isal_zlib import crc32

from ingest.storage.files.fs import Buffer

#: Segments are the unit of deletion. At 64 MiB, a head spans only a few of them.
DEFAULT_SEGMENT_BYTES: Final = 64 << 20

FORMAT_VERSION: Final = 1
SEGMENT_MAGIC: Final = b"phlrwal\n"
SEGMENT_HEADER_BYTES: Final = 32
RECORD_MARKER: Final = b"\xf5rec"  # 0xf5 never occurs in UTF-8, so symbol tables cause no false matches
RECORD_HEADER_BYTES: Final = 32
SALT_BYTES: Final = 8
MAX_PAYLOAD_BYTES: Final = 0xFFFF_FFFF

_SEGMENT: Final = struct.Struct("<8sII8s4xI")
_RECORD: Final = struct.Struct("<4s8sB3xIIII")
_CRC: Final = struct.Struct("<I")
_NAME: Final = re.compile(r"[0-9]{8}\.wal")


class RecordKind(IntEnum):
    """The record kinds that the ingester writes. The format allows any number from 0 to 255."""

    PUSH = 1  #: concatenated push records, as received
    HEAD_OPEN = 2
    HEAD_SEALED = 3
    HEAD_WRITTEN = 4  #: only in checkpoints: the following pushes of this head are already in a block


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The first 32 bytes of a segment, decoded and CRC-checked."""

    version: int
    salt: bytes


@dataclass(frozen=True, slots=True)
class RecordHeader:
    """The 32 bytes before a payload, decoded and CRC-checked."""

    salt: bytes
    kind: int
    sequence: int
    payload_bytes: int
    payload_crc: int


def checksum(data: Buffer) -> int:
    """Return the CRC-32 of ``data``, with zlib's polynomial.

    ISA-L computes it with carry-less multiplication, faster than zlib. CRC-32C detects the same classes of error at
    these lengths.
    """
    return crc32(data)


def segment_name(number: int) -> str:
    """Return the file name of a segment. Segments are numbered from 1."""
    return f"{number:08d}.wal"


def segment_number(name: str) -> int | None:
    """Return the number in a segment's file name, or None if the file is not a segment."""
    return int(name[:8]) if _NAME.fullmatch(name) and int(name[:8]) else None


def encode_segment_header(salt: bytes) -> bytes:
    """Return the 32-byte segment header. ``salt`` is 8 random bytes that are repeated in every record header."""
    body = _SEGMENT.pack(SEGMENT_MAGIC, FORMAT_VERSION, 0, salt, 0)[:-4]
    return body + _CRC.pack(checksum(body))


def decode_segment_header(data: Buffer) -> SegmentHeader | None:
    """Decode a segment header, or return None if it is truncated or corrupt. The version is not checked."""
    if len(data) < SEGMENT_HEADER_BYTES:
        return None
    magic, version, _, salt, crc = _SEGMENT.unpack_from(data)
    if magic != SEGMENT_MAGIC or crc != checksum(memoryview(data)[: SEGMENT_HEADER_BYTES - 4]):
        return None
    return SegmentHeader(version, salt)


def encode_record_header(salt: bytes, kind: int, sequence: int, payload: Buffer) -> bytes:
    """Return the 32-byte header for ``payload``. ``sequence`` numbers the records of a segment from 1."""
    body = _RECORD.pack(RECORD_MARKER, salt, kind, sequence, len(payload), checksum(payload), 0)[:-4]
    return body + _CRC.pack(checksum(body))


def decode_record_header(data: Buffer, offset: int, salt: bytes | None) -> RecordHeader | None:
    """Decode the record header at ``offset``, or return None if it is truncated, corrupt or has the wrong salt.

    Pass ``salt=None`` to accept any salt when the segment header is corrupt.
    """
    if offset + RECORD_HEADER_BYTES > len(data):
        return None
    marker, found_salt, kind, sequence, length, payload_crc, crc = _RECORD.unpack_from(data, offset)
    if marker != RECORD_MARKER or (salt is not None and found_salt != salt):
        return None
    if crc != checksum(memoryview(data)[offset : offset + RECORD_HEADER_BYTES - 4]):
        return None
    return RecordHeader(found_salt, kind, sequence, length, payload_crc)
