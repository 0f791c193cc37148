"""The record format in which metric samples are sent to an ingester and stored in its WAL.

The header has the layout of a push record (``ingest/profiles/docs/record.md``), so the same code can distinguish and
count both kinds. The magic is ``PWRM``. Four of the counts are used: tenant bytes, series, samples and identity bytes.
The body consists of timestamps (i64), value bits (u64), samples per series (u32), bytes per identity (u32), the tenant
and the identities. It is compressed as one zstd frame if that makes it shorter.

A record of native histograms has version 2. The histograms (:meth:`ingest.metrics.histograms.Histograms.to_bytes`)
replace the values, and a fifth count gives their size in bytes.

An ingester rejects a payload with an unknown magic or version, and the sender retries. So nothing is lost or misread
during a rolling upgrade.
"""

import struct
import zlib
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import pyarrow as pa

from ingest.metrics.histograms import Histograms
from ingest.profiles.record.record import HISTOGRAMS_VERSION, SAMPLES_MAGIC, PackedPush, decode_packed, record_tenant
from ingest.profiles.record.record_columns import RecordError
from ingest.profiles.stacks.byte_strings import ByteStrings
from ingest.storage.files.fs import Buffer
from ingest.storage.metrics.samples import Samples

_VERSION: Final = 1
_ZSTD_FLAG: Final = 1
#: Header fields: magic, version, flags, stored bytes, CRC, receive time (unused) and counts.
_HEADER: Final = struct.Struct("<4sHHII8x5I36x")
_BEFORE_CRC: Final = 12
_AFTER_CRC: Final = 16
#: Limit for the uncompressed body size that a header may declare.
_MAX_BODY_BYTES: Final = 512 << 20
_ZSTD: Final = pa.Codec("zstd", compression_level=1)


@dataclass(frozen=True, slots=True)
class SampleRecord:
    """Samples of one tenant."""

    tenant: str
    samples: Samples[Any]
    is_cut: bool = False  #: whether samples that were too old have been dropped

    def since(self, oldest_ms: int) -> SampleRecord:
        """Return the record without the samples older than ``oldest_ms``."""
        is_new = self.samples.times_ms >= oldest_ms
        return self if is_new.all() else replace(self, samples=self.samples.where(is_new), is_cut=True)


def encode_samples(tenant: str, samples: Samples[Any]) -> bytes:
    """Encode a tenant's samples as a record."""
    owner, identities = tenant.encode(), b"".join(samples.series)
    lengths = np.fromiter(map(len, samples.series), "<u4", len(samples.series))
    if samples.are_histograms:
        version, values = HISTOGRAMS_VERSION, samples.values.to_bytes()
    else:
        version, values = _VERSION, samples.values.view(np.uint64).astype("<u8").tobytes()
    body: bytes = b"".join(
        (
            samples.times_ms.astype("<i8").tobytes(),
            values,
            samples.counts.astype("<u4").tobytes(),
            lengths.tobytes(),
            owner,
            identities,
        )
    )
    counts = len(owner), len(samples.series), len(samples), len(identities), len(values) * samples.are_histograms
    packed: bytes = _ZSTD.compress(body, asbytes=True)
    is_shorter = len(packed) < len(body)
    stored = packed if is_shorter else body
    padded = stored + bytes(-len(stored) % 8)
    head = _HEADER.pack(SAMPLES_MAGIC, version, _ZSTD_FLAG if is_shorter else 0, len(stored), 0, *counts)
    crc = zlib.crc32(padded, zlib.crc32(head[_AFTER_CRC:], zlib.crc32(head[:_BEFORE_CRC])))
    return head[:_BEFORE_CRC] + struct.pack("<I", crc) + head[_AFTER_CRC:] + padded


def decode_samples(data: Buffer) -> SampleRecord:
    """Decode a record of samples into arrays that do not refer to ``data``. Raises RecordError if it is invalid."""
    view = memoryview(data).cast("B")
    if len(view) < _HEADER.size:
        raise RecordError(f"the data has {len(view)} bytes, which is too short for a record header")
    magic, version, flags, stored_bytes, crc, owner, series, samples, identities, values = _HEADER.unpack_from(view)
    if magic != SAMPLES_MAGIC or version not in (_VERSION, HISTOGRAMS_VERSION) or flags not in (0, _ZSTD_FLAG):
        raise RecordError(f"no record of samples: {magic!r}, version {version}, flags {flags}")
    if crc != zlib.crc32(view[_AFTER_CRC:], zlib.crc32(view[:_BEFORE_CRC])):
        raise RecordError("checksum does not match")
    values = 8 * samples if version == _VERSION else values
    size_bytes = 8 * samples + values + 8 * series + owner + identities
    stored = view[_HEADER.size : _HEADER.size + stored_bytes]
    if size_bytes > _MAX_BODY_BYTES or (not flags and len(stored) != size_bytes):
        raise RecordError(
            f"the record has a body of {len(stored)} bytes, but the counts in the header require {size_bytes}"
        )
    try:
        body: bytes = _ZSTD.decompress(stored, size_bytes, asbytes=True) if flags else bytes(stored)
        return SampleRecord(*_content(body, version, owner, series, samples, values))
    except (OSError, ValueError) as error:
        raise RecordError(f"the body cannot be read: {error}") from error


def _content(
    body: bytes, version: int, owner_bytes: int, series: int, samples: int, values_bytes: int
) -> tuple[str, Samples[Any]]:
    """Decode the tenant and samples from a record's body. Raises ValueError if the columns are inconsistent."""
    times_ms = np.frombuffer(body, "<i8", samples).astype(np.int64)
    values_end = 8 * samples + values_bytes
    values: Any
    if version == HISTOGRAMS_VERSION:
        values = Histograms.from_bytes(body[8 * samples : values_end])
    else:
        values = np.frombuffer(body, "<u8", samples, 8 * samples).astype(np.uint64).view(np.float64)
    counts = np.frombuffer(body, "<u4", series, values_end)
    lengths = np.frombuffer(body, "<u4", series, values_end + 4 * series)
    owner_end = values_end + 8 * series + owner_bytes
    identities = np.frombuffer(bytearray(memoryview(body)[owner_end:]), np.uint8)
    offsets = np.concatenate(([0], np.cumsum(counts, dtype=np.int64)))
    ends = np.concatenate(([0], np.cumsum(lengths, dtype=np.int64)))
    if not offsets[-1] == len(values) == samples or ends[-1] != len(identities):
        raise ValueError("the sample counts of the series do not add up to the column lengths")
    # Validate the UTF-8 now, so that any identity can later be decoded into labels without error.
    if identities.view(np.int8).min(initial=0) < -1:  # a byte that is neither ASCII nor 0xff
        identities.tobytes().replace(b"\xff", b"").decode()
    if not lengths.all() or (identities[ends[1:] - 1] != 0xFF).any():
        raise ValueError("the encoded labels of a series are empty or not terminated")
    owner = body[owner_end - owner_bytes : owner_end].decode()
    return owner, Samples(ByteStrings(identities, ends), offsets, times_ms, values)


def decode_any(data: Buffer) -> PackedPush | SampleRecord:
    """Decode a record of profiles or of samples. Raises RecordError."""
    return decode_samples(data) if data[:4] == SAMPLES_MAGIC else decode_packed(data)


def tenant_of(data: Buffer) -> str:
    """Return the tenant of a record of profiles or of samples. Raises RecordError."""
    return decode_samples(data).tenant if data[:4] == SAMPLES_MAGIC else record_tenant(data)
