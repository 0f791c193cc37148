"""The binary and JSONL outputs of Python 3.15's profiler, and the Python profilers that are recognised but not read."""

import json
import struct
from typing import Any

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.formats.import_file import import_file
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from tests.support.formats.importing import HINTS, imported, only, rejection_of
from tests.support.formats.reading import folded, frames_of, types_of

STRINGS = ["shop.py", "lib/_sync_coordinator.py", "main", "view", "query", "wait", "launch"]
MAIN, VIEW, QUERY, WAIT, LAUNCH = range(5)
REPEAT, FULL, SUFFIX, POP_PUSH = range(4)
MS = 10**6


def record(thread: int, encoding: int, *numbers: int) -> bytes:
    """Return a record whose numbers are all below 128. Frames are listed leaf first."""
    head = struct.pack("<QIB", thread, 0, encoding)
    return head + (bytes([numbers[0], *[9, 3] * numbers[0]]) if encoding == REPEAT else bytes([9, 3, *numbers]))


SAMPLES = (
    record(1, FULL, 3, VIEW, MAIN, LAUNCH)
    + record(2, FULL, 1, WAIT)
    + record(1, SUFFIX, 3, 1, QUERY)
    + record(1, REPEAT, 5)
    + record(2, REPEAT, 2)
    + record(1, POP_PUSH, 2, 1, WAIT)
)
STACKS = {"main;view": 2 * MS, "main;view;query": 12 * MS, "main;wait": 2 * MS, "wait": 6 * MS}


def binary(*, order: str = "<", zstd: bool = False, mode: int = 1, rate: float = 500, version: int = 1) -> bytes:
    samples = pa.compress(SAMPLES, "zstd", asbytes=True) if zstd else SAMPLES
    strings = b"".join(bytes([len(text)]) + text.encode() for text in STRINGS)
    frames = b"".join(bytes([frame == LAUNCH, 2 + frame, 2 * (10 + frame), 0, 1, 0, 255]) for frame in range(5))
    statistics = struct.pack(order + "4d2I8s2I", 1, rate, 0, 0, 0, 0, b"TACHSTAT", 1, 56)
    strings_at = 64 + len(samples)
    header = struct.pack(
        order + "II4x3QI2Q2I", 0x54414348, version, 0, 2000, 11, 2, strings_at, strings_at + len(strings), zstd, mode
    )
    body = header + samples + strings + frames + statistics
    return body + struct.pack(order + "IIQ16x", len(STRINGS), 5, len(body) + 32)


@pytest.mark.parametrize("options", [{}, {"zstd": True}, {"order": ">"}])
def test_binary_samples_become_stacks_with_their_time(options: dict[str, Any]) -> None:
    one = only(binary(**options))
    assert (folded(one), types_of(one), one.notes) == (STACKS, [("wall", "nanoseconds")], ())
    assert ("query", "shop.py", 12) in frames_of(one)


@pytest.mark.parametrize(("mode", "measure", "notes"), [(0, "wall", 0), (2, "cpu", 0), (3, "cpu", 1), (5, "wall", 1)])
def test_the_mode_decides_the_type(mode: int, measure: str, notes: int) -> None:
    one = only(binary(mode=mode))
    assert (types_of(one), len(one.notes)) == ([(measure, "nanoseconds")], notes)


def test_missed_samples_are_reported() -> None:
    assert "only 60%" in only(binary(rate=300)).notes[0]


@given(st.integers(4, len(binary()) - 1), st.integers(0, 255))
def test_a_damaged_binary_file_is_read_or_rejected(position: int, byte: int) -> None:
    data = bytearray(binary())
    data[position] = byte
    result = import_file(bytes(data), HINTS, DEFAULT_LIMITS)
    assert isinstance(result, Rejection) or len(result.profiles) == 1


def jsonl(mode: str = "wall", version: int = 0) -> bytes:
    records = [
        {"type": "meta", "sample_interval_usec": 2000, "mode": mode},
        {"type": "string_table", "strings": [{"str_id": at, "value": text} for at, text in enumerate(STRINGS)]},
        {
            "type": "frame_table",
            "frames": [{"frame_id": at, "path_str_id": 0, "func_str_id": 2 + at} for at in range(3)],
        },
        {"type": "future", "frames": "anything"},
        {"type": "agg", "entries": [{"frame_id": MAIN, "self": 0, "cumulative": 7}, {"frame_id": VIEW, "self": 1}]},
        {"type": "agg", "entries": [{"frame_id": QUERY, "self": 6, "cumulative": 6}]},
        {"type": "end"},
    ]
    return "".join(json.dumps(one | {"v": version}) + "\n" for one in records).encode()


@pytest.mark.parametrize("mode", ["wall", "cpu"])
def test_jsonl_gives_self_time_and_says_so(mode: str) -> None:
    result = imported(jsonl(mode))
    (one,) = result.profiles
    assert (folded(one), types_of(one)) == ({"view": 2 * MS, "query": 12 * MS}, [(mode, "nanoseconds")])
    assert "--binary" in result.notes[0]


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (binary()[:-1], "cut off"),
        (binary(version=2), "replay --collapsed"),
        (jsonl(version=1), "schema version 1"),
        (jsonl() * 2, "2 runs"),
        (b"".join(jsonl().splitlines(keepends=True)[:-1]), "no end record"),
        (json.dumps({"elapsed_time_sec": 1.5, "files": {}}).encode(), "Scalene"),
        (b"\x80\x05\x95\x90\x00\x00\x00\x00\x00\x00\x00\x8c\x1bline_profiler.line_profiler\x94", "line_profiler"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_unsupported_format_is_named(data: bytes, says: str) -> None:
    assert says in rejection_of(data).message
