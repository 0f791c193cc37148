"""Decompresses gzip, zstd and LZ4 uploads. The codec is detected by its magic number."""

from functools import partial
from typing import Final

import pyarrow as pa

from ingest.profiles.decompression import decompress
from ingest.profiles.formats.errors import ConversionError, too_large
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason, Rejection

#: Frame magic numbers. No pprof message or JFR recording starts with them.
_CODECS: Final = {b"\x28\xb5\x2f\xfd": "zstd", b"\x04\x22\x4d\x18": "lz4"}
_MAGIC_BYTES: Final = 4


def unpack(data: bytes, limits: Limits) -> bytes:
    """Return ``data`` decompressed, or unchanged if it is not compressed.

    Raises ConversionError if the data is corrupt. The error is also raised if the output exceeds the profile size
    limit, the maximum compression ratio or the request's decompression budget.
    """
    max_bytes, max_ratio = limits.max_profile_size_bytes, limits.max_decompression_ratio
    codec = _CODECS.get(data[:_MAGIC_BYTES])
    if codec is None:
        content = gunzip_bounded(data, max_bytes, max_ratio)
    else:
        content = decompress(data, partial(_decode, codec), max_bytes, max_ratio)
    if not isinstance(content, Rejection):
        return content
    raise too_large(content.message) if content.reason is Reason.DECOMPRESSED_TOO_LARGE else ConversionError(content)


def _decode(codec: str, data: bytes, bound: int) -> tuple[int, bytes | Rejection]:
    try:
        with pa.CompressedInputStream(pa.BufferReader(data), codec) as stream:
            content: bytes = stream.read(bound + 1)
    except OSError as error:
        return bound, Rejection(Reason.MALFORMED_PROFILE, f"the {codec} data is damaged: {error}")
    return len(content), content
