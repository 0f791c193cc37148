"""Chunks that the Prometheus of other tests is too old for (custom buckets, XOR2, start times), and damaged ones."""

import random
import struct
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest

from ingest.maintenance.importing.source import UnreadableSourceError
from ingest.maintenance.importing.tsdb_files import Chunks
from ingest.metrics.sent_histograms import validate_histograms
from tests.support.promql.histograms import Histogram, listed
from tests.support.promql.tsdb import crc32c
from tests.support.writing.remote_write import varint

BOUNDS = "schema:-53 custom_values:[-1 0.005 0.3333333 10]"
WRITTEN = [
    (1_700_000_000_000, Histogram.parse(f"{BOUNDS} count:3 sum:5 buckets:[1 0 2]")),
    (1_700_000_015_000, Histogram.parse(f"{BOUNDS} count:12 sum:6.5 buckets:[1 0 4 0 7]")),
    (1_700_000_030_000, Histogram.parse(f"{BOUNDS} count:712 sum:6.5 buckets:[1 0 704 0 7]")),
]
#: These histograms, encoded as integers and as floats by Prometheus 3.5's chunkenc. Each starts with its encoding.
_LAYOUT = "00030000ee5ce28c631517fe000000000000161feaaaaa98c55e43fc1388ff0000c5e7f2b400"
CHUNKS = {
    "integers": bytes.fromhex(f"02{_LAYOUT}4c802800000000000118dbe0ea6312d81f4b0af1598f15d7b4fc"),
    "floats": bytes.fromhex(
        f"03{_LAYOUT}20040000000000000000000000000000200a0000000000001ff8000000000000200000000000000000000000000000007c"
        "1d4c6a06d81f6b0784d803b4155c8d03cb00"
    ),
    # Encoded by Prometheus 3.16, with a start timestamp that changes at the last sample.
    "integers with start times": bytes.fromhex(
        "0500038200ee5c6a517fe000000000000161feaaaaa98c55e43fc1388ff0000c5e7f2b4004c80280000000000011bcace807f83a"
        "98c4b607c95b0ef159878aebda8db9fbec78"
    ),
    "floats with start times": bytes.fromhex(
        "0600038200ee5c6a517fe000000000000161feaaaaa98c55e43fc1388ff0000c5e7f2b4002004000000000000000000000000000"
        "0200a0000000000001ff800000000000000000000000000002000000000000000000000000000000000000000000000007403fc1"
        "d4c6a06d81f3583613600ed055721a07967df63c00"
    ),
}
STALE = np.uint64(0x7FF0000000000002).view(np.float64)
XOR2_OFFSETS_MS = [0, 15_000, 30_000, 45_000, 60_000, 75_007, 90_014, 400_000, 9_000_000, 17_600_000]
XOR2_VALUES = np.array([1, 1, 1, 2.5, STALE, 2.5, 3.5, STALE, -7.25, -7.25])
#: These samples, encoded by Prometheus 3.16. They need every prefix of the encoding.
XOR2_CHUNKS = {
    "plain": bytes.fromhex(
        "04000a0080a0abfef9623ff00000000000009875284dffeff001d580f92010ff80000000001f9fb7b010801100"
    ),
    "with start times": bytes.fromhex(
        "04000a8480a0abfef9623ff0000000000000e8079875284dffeffefb1e3001df07531580fe0ea7f92010ffc1d4ff80000000001f"
        "9fb7b0108011fc04bae27e419ce000"
    ),
}


def chunks_of(folder: Path, chunk: bytes) -> Chunks:
    """Return a file with this one chunk, which gets its checksum."""
    head = struct.pack(">IB3x", 0x85BD40DD, 1)
    (folder / "000001").write_bytes(head + varint(len(chunk) - 1) + chunk + struct.pack(">I", crc32c(chunk)))
    return Chunks(folder, np.array([len(head)]))


def read(folder: Path, chunk: bytes) -> list[tuple[int, Histogram]]:
    """Return the valid histograms of a chunk."""
    found = [validate_histograms(draft, 1)[0] for draft in chunks_of(folder, chunk).histograms()]
    return [point for one in found for point in zip(one.times_ms.tolist(), listed(one.values), strict=True)]


@pytest.mark.parametrize("kind", XOR2_CHUNKS)
def test_xor2_chunks_have_their_times_and_values(tmp_path: Path, kind: str) -> None:
    _, times_ms, values = chunks_of(tmp_path, XOR2_CHUNKS[kind]).floats()
    assert (times_ms - 1_700_000_000_000).tolist() == XOR2_OFFSETS_MS
    assert values.tobytes() == XOR2_VALUES.tobytes()


@pytest.mark.parametrize("kind", XOR2_CHUNKS)
def test_an_xor2_chunk_that_ends_early_is_malformed(tmp_path: Path, kind: str) -> None:
    for length in range(3, len(XOR2_CHUNKS[kind]) - 1):
        with pytest.raises(UnreadableSourceError, match="the chunk at byte 8 is malformed"):
            chunks_of(tmp_path, XOR2_CHUNKS[kind][:length]).floats()


@pytest.mark.parametrize("kind", CHUNKS)
def test_custom_buckets_have_their_bounds_and_counts(tmp_path: Path, kind: str) -> None:
    assert read(tmp_path, CHUNKS[kind]) == WRITTEN


@pytest.mark.parametrize("kind", CHUNKS)
def test_a_chunk_that_ends_early_is_malformed(tmp_path: Path, kind: str) -> None:
    for length in range(3, len(CHUNKS[kind]) - 1):
        with pytest.raises(UnreadableSourceError, match="the chunk at byte 8 is malformed"):
            read(tmp_path, CHUNKS[kind][:length])


@pytest.mark.parametrize("kind", CHUNKS)
def test_any_bytes_give_valid_histograms_or_are_unreadable(tmp_path: Path, kind: str) -> None:
    chance = random.Random(kind)
    for _ in range(300):
        chunk = bytearray(CHUNKS[kind])
        chunk[chance.randrange(3, len(chunk))] = chance.randrange(256)
        with suppress(UnreadableSourceError):
            assert all(not one.count < 0 for _, one in read(tmp_path, bytes(chunk)))
