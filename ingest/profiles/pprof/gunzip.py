"""Decompresses gzip within the limits of :mod:`ingest.profiles.decompression`."""

import zlib
from typing import Any, cast

from isal import isal_zlib

from ingest.profiles.decompression import decompress, too_large
from ingest.profiles.reasons import Reason, Rejection

_INFLATE_ERRORS: tuple[type[Exception], ...] = (zlib.error, cast(Any, isal_zlib.error))
_MAGIC = b"\x1f\x8b"
#: 16 + 15: a gzip header and trailer around the largest window.
_GZIP_WINDOW = 31
#: Content above this size is decompressed twice. The first pass works in chunks of this size and only measures the
#: content, so that rejecting a decompression bomb takes little memory.
_PIECE_BYTES = 16 << 20
#: A gzip member has at least a header of 10 bytes, a block of 2 and a trailer of 8.
_MIN_MEMBER_BYTES = 20
#: Concatenated members are rare, and each needs a new decompressor, so their number is limited.
_MAX_MEMBERS = 1024
_MAX_DEFLATE_RATIO = 1032


def gunzip_bounded(data: bytes, max_bytes: int, max_ratio: int = 256) -> bytes | Rejection:
    """Decompress ``data`` if it is gzip (possibly with several members), else return it unchanged.

    Returns a ``decompressed_too_large`` rejection above a limit, and ``bad_gzip`` for corrupt or truncated data or
    trailing bytes.
    """
    if data[:2] == _MAGIC:
        return decompress(data, _decode, max_bytes, max_ratio)
    return too_large(f"{len(data)} bytes", max_bytes) if len(data) > max_bytes else data


def _decode(data: bytes, bound: int) -> tuple[int, bytes | Rejection]:
    size, content = _inflate(data, bound, _PIECE_BYTES)
    if _PIECE_BYTES < size <= bound and not isinstance(content, Rejection):
        return _inflate(data, size, size)
    return size, content


def _inflate(data: bytes, bound: int, buffer_bytes: int) -> tuple[int, bytes | Rejection]:
    """Decompress a stream, and return its size and its content.

    Decompression stops after ``bound + 1`` bytes. The content is returned only if it fits in ``buffer_bytes``.
    """
    parts: list[bytes] = []
    size = members = 0
    rest = data
    while rest:
        if members == _MAX_MEMBERS or len(rest) < _MIN_MEMBER_BYTES or rest[:2] != _MAGIC:
            return size, Rejection(
                Reason.BAD_GZIP, f"there are {len(rest)} unexpected bytes after the end of the gzip data"
            )
        members += 1
        inflater = isal_zlib.decompressobj(wbits=_GZIP_WINDOW)
        while not inflater.eof:
            wanted = min(bound - size, buffer_bytes) + 1
            try:
                parts.append(inflater.decompress(rest, wanted))
            except _INFLATE_ERRORS as error:
                # The partial output is lost with the error, so charge its largest possible size.
                size += min(wanted - 1, _MAX_DEFLATE_RATIO * len(rest))
                return size, Rejection(Reason.BAD_GZIP, f"damaged gzip data: {error}")
            size += len(parts[-1])
            if size > bound:
                return size, b""
            if not inflater.eof and len(parts[-1]) < wanted:
                return size, Rejection(Reason.BAD_GZIP, "the gzip data is cut off")
            if size > buffer_bytes:
                parts.clear()
            rest = inflater.unused_data if inflater.eof else inflater.unconsumed_tail
    return size, b"".join(parts)


def claimed_bytes(data: bytes) -> int:
    """Return the decompressed size that the gzip trailer states, or the size of ``data`` if it is not gzip.

    The result can be wrong. If a stream has a single gzip member, a wrong trailer causes a rejection later. If a stream
    has several members, the trailer covers only the last member.
    """
    if data[:2] != _MAGIC or len(data) < _MIN_MEMBER_BYTES:
        return len(data)
    return int.from_bytes(data[-4:], "little")
