"""Chunks of histograms with custom buckets, which the Prometheus of other tests is too old for; and damaged ones."""

from __future__ import annotations

import random
import struct
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest

from ingest.importing.source import Unreadable
from ingest.importing.tsdb_files import Chunks
from ingest.profiles.formats.sent_histograms import checked
from tests.support.promql.histograms import Histogram, listed
from tests.support.promql.tsdb import crc32c
from tests.support.writing.remote_write import varint

BOUNDS = "schema:-53 custom_values:[-1 0.005 0.3333333 10]"
WRITTEN = [
    (1_700_000_000_000, Histogram.parse(f"{BOUNDS} count:3 sum:5 buckets:[1 0 2]")),
    (1_700_000_015_000, Histogram.parse(f"{BOUNDS} count:12 sum:6.5 buckets:[1 0 4 0 7]")),
    (1_700_000_030_000, Histogram.parse(f"{BOUNDS} count:712 sum:6.5 buckets:[1 0 704 0 7]")),
]
#: These as integers and as floats, by the package chunkenc of Prometheus 3.5; each begins with its encoding.
_LAYOUT = "00030000ee5ce28c631517fe000000000000161feaaaaa98c55e43fc1388ff0000c5e7f2b400"
CHUNKS = {
    "integers": bytes.fromhex(f"02{_LAYOUT}4c802800000000000118dbe0ea6312d81f4b0af1598f15d7b4fc"),
    "floats": bytes.fromhex(
        f"03{_LAYOUT}20040000000000000000000000000000200a0000000000001ff8000000000000200000000000000000000000000000007c"
        "1d4c6a06d81f6b0784d803b4155c8d03cb00"
    ),
}


def read(folder: Path, chunk: bytes) -> list[tuple[int, Histogram]]:
    """Return the valid histograms of a file with this one chunk, which gets its checksum."""
    head = struct.pack(">IB3x", 0x85BD40DD, 1)
    (folder / "000001").write_bytes(head + varint(len(chunk) - 1) + chunk + struct.pack(">I", crc32c(chunk)))
    found = [checked(draft, 1)[0] for draft in Chunks(folder, np.array([len(head)])).histograms()]
    return [point for one in found for point in zip(one.times_ms.tolist(), listed(one.values), strict=True)]


@pytest.mark.parametrize("kind", CHUNKS)
def test_custom_buckets_have_their_bounds_and_counts(tmp_path: Path, kind: str) -> None:
    assert read(tmp_path, CHUNKS[kind]) == WRITTEN


@pytest.mark.parametrize("kind", CHUNKS)
def test_a_chunk_that_ends_early_is_malformed(tmp_path: Path, kind: str) -> None:
    for length in range(3, len(CHUNKS[kind]) - 1):
        with pytest.raises(Unreadable, match="the chunk at byte 8 is malformed"):
            read(tmp_path, CHUNKS[kind][:length])


@pytest.mark.parametrize("kind", CHUNKS)
def test_any_bytes_give_valid_histograms_or_are_unreadable(tmp_path: Path, kind: str) -> None:
    chance = random.Random(kind)
    for _ in range(300):
        chunk = bytearray(CHUNKS[kind])
        chunk[chance.randrange(3, len(chunk))] = chance.randrange(256)
        with suppress(Unreadable):
            assert all(not one.count < 0 for _, one in read(tmp_path, bytes(chunk)))
