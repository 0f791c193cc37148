"""gRPC message framing: ``uint8 flags, uint32 length (big endian), length bytes``.

The lowest flag bit marks a compressed message. In gRPC-Web, the highest bit marks a frame of trailers in text form.
"""

import struct

from ingest.profiles.budget import allow_body
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason, Rejection

_PREFIX = struct.Struct(">BI")
PREFIX_BYTES = _PREFIX.size

COMPRESSED, TRAILERS = 0x01, 0x80

_GZIP_MAGIC = b"\x1f\x8b"


def frame(content: bytes, flags: int = 0) -> bytes:
    """Return ``content`` in a frame."""
    return _PREFIX.pack(flags, len(content)) + content


def only_message(framed: bytes, encoding: str, max_bytes: int, max_ratio: int) -> bytes | Rejection:
    """Return the decompressed message of a unary request. Return a rejection if the body is not exactly one valid
    frame.
    """
    if len(framed) < PREFIX_BYTES:
        return Rejection(Reason.BAD_REQUEST, f"The request ended after {len(framed)} of the 5 bytes of a frame header.")
    flags, length = _PREFIX.unpack_from(framed)
    if flags & ~COMPRESSED:
        return Rejection(Reason.BAD_REQUEST, f"A request frame cannot have the flags {flags:#04x}.")
    if length > max_bytes:
        return Rejection(Reason.BODY_TOO_LARGE, f"The message is larger than {max_bytes} bytes.")
    message = framed[PREFIX_BYTES:]
    if len(message) < length:
        return Rejection(Reason.BAD_REQUEST, f"The message ended after {len(message)} of {length} bytes.")
    if len(message) > length:
        return Rejection(
            Reason.BAD_REQUEST,
            "A unary request must have exactly one message, but more data follows the first message.",
        )
    if not flags & COMPRESSED:
        return message
    if encoding not in ("gzip", ""):
        return Rejection(
            Reason.UNSUPPORTED_ENCODING, f"grpc-encoding {encoding[:40]!r} is not supported. Use gzip or identity."
        )
    if not encoding or not message.startswith(_GZIP_MAGIC):
        return Rejection(Reason.BAD_GZIP, "The message is marked as compressed but is not gzip data.")
    return gunzip_bounded(message, max_bytes, max_ratio)


def decompress_message(message: bytes, max_bytes: int, max_ratio: int) -> bytes | Rejection:
    """Decompress a message that has no frame header, enforcing the size limits.

    The gRPC library removes the header, including the compression flag, so gzip is detected by its magic number. An
    uncompressed message cannot start with that number: 0x1f would be a protobuf tag with wire type 7, which does not
    exist.
    """
    allow_body(max_bytes)
    if len(message) > max_bytes:
        return Rejection(Reason.BODY_TOO_LARGE, f"The message is larger than {max_bytes} bytes.")
    if not message.startswith(_GZIP_MAGIC):
        return message
    return gunzip_bounded(message, max_bytes, max_ratio)
