"""memray and pyinstrument files: how they are interpreted, and how damaged files are rejected."""

import json
from typing import Any

import pytest

from ingest.profiles.formats.memray import CSV_HEADER
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from tests.support.formats.importing import only, rejection_of
from tests.support.formats.reading import folded, frames_of, profile_of, types_of

HEAD = ",".join(CSV_HEADER)


def csv(*lines: str) -> bytes:
    return "\n".join([HEAD, *lines, ""]).encode()


def session(*records: Any, **changes: Any) -> bytes:
    document = {"start_time": 1.5e9, "duration": 2.0, "min_interval": 0.001, "frame_records": records} | changes
    return json.dumps(document).encode()


def gprof(functions: list[str], *events: tuple[list[int], list[int]]) -> bytes:
    document = {
        "functions": [{"name": name, "module": "a.py"} for name in functions],
        "events": [{"callchain": chain, "cost": cost} for chain, cost in events],
    }
    return json.dumps(document).encode()


def test_stacks_of_memray_run_from_the_leaf() -> None:
    one = only(csv("MALLOC,2,100,1,0x1,g;a b.py;3|f;a.py;7", "MMAP,1,5,1,0x1,f;a.py;9", "MMAP,1,1,1,0x1,"))
    assert folded(one, 0) == {"f;g": 2, "f": 1, "": 1}
    assert folded(one, 1) == {"f;g": 100, "f": 5, "": 1}
    assert frames_of(one) == {("g", "a b.py", 3), ("f", "a.py", 7), ("f", "a.py", 9)}


def test_chains_of_memray_run_from_the_leaf() -> None:
    assert folded(only(gprof(["f", "g"], ([1, 0], [100]), ([0], [5])))) == {"f;g": 100, "f": 5}


def test_a_session_of_pyinstrument() -> None:
    one = only(session([["MainThread\0<thread>\0001", "f\0a.py\0001\x01l7\x01cX", "g\0b.py\0002"], 0.25], [[], 0.5]))
    assert folded(one) == {"MainThread;f;g": 250_000_000, "": 500_000_000}
    assert frames_of(one) == {("MainThread", "", 0), ("f", "a.py", 7), ("g", "b.py", 2)}
    profile = profile_of(one)
    assert (profile.time_nanos, profile.duration_nanos) == (1_500_000_000_000_000_000, 2_000_000_000)
    assert (profile.period, types_of(one)) == (1_000_000, [("wall", "nanoseconds")])


@pytest.mark.parametrize(
    "data",
    [
        csv("MALLOC,2,100,1,0x1,f;a.py;3", "", ",,,,,"),
        csv("MALLOC,2,100,1,0x1,f;a.py;3").replace(b",", b"\t"),
        csv("MALLOC,2,100,1,0x1,f:a.py:3").replace(b",", b";").replace(b"f:a.py:3", b'"f;a.py;3"'),
        b"sep=,\r\nAllocations of Monday\r\n\r\n" + csv("MALLOC,2,100,1,0x1,f;a.py;3"),
        b'Size,"Allocator",num_allocations,tid,thread_name,stack_trace,note\r\n100,MALLOC,2,1,0x1,f;a.py;3,x\r\n',
    ],
)
def test_a_table_of_memray_may_have_been_in_a_spreadsheet(data: bytes) -> None:
    one = only(data)
    assert (folded(one, 0), folded(one, 1), frames_of(one)) == ({"f": 2}, {"f": 100}, {("f", "a.py", 3)})


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (csv("MALLOC,1,1,1"), "line 2 has 4 columns"),
        (csv("Total,1,1,,,"), "line 2 has no thread"),
        (csv("MALLOC,x,1,1,0x1,f;a.py;3"), "line 2 has 'x'"),
        (csv("MALLOC,1,-1,1,0x1,f;a.py;3"), "line 2 has '-1'"),
        (csv("MALLOC,1,9999999999999999999,1,0x1,f;a.py;3"), "64 bits"),
        (csv("MALLOC,1,1,1,0x1," + "f" * 200_000), "cannot be read"),
        (gprof(["f"], ([1], [1])), "function 1"),
        (gprof(["f"], ([-1], [1])), "function -1"),
        (gprof(["f"], ([0], [1, 2])), "one cost"),
        (gprof(["f"], ([0], [-1])), "negative"),
        (b'{"functions": [], "events": [1]}', "JSON"),
        (session([["f"], -1.0]), "out of range"),
        (session([["f"], 1e10]), "out of range"),
        (session(start_time=-1), "out of range"),
        (session([["f"]]), "JSON"),
        (session(duration="x"), "JSON"),
    ],
)
def test_damaged_file_is_rejected_with_cause_or_location(data: bytes, says: str) -> None:
    rejection = rejection_of(data)
    assert rejection.reason is Reason.MALFORMED_PROFILE
    assert says in rejection.message


@pytest.mark.parametrize(
    "data",
    [
        csv(*(f"MALLOC,1,1,1,0x1,f{number};a.py;3" for number in range(11))),
        session(*([[f"f{number}"], 0.1] for number in range(11))),
        gprof([f"f{number}" for number in range(11)], *(([number], [1]) for number in range(11))),
    ],
)
def test_limits_apply_to_every_format(data: bytes) -> None:
    assert rejection_of(data, limits=Limits(max_profile_stacktrace_samples=10)).reason is Reason.SAMPLES_LIMIT
    assert rejection_of(data, limits=Limits(max_profile_size_bytes=20)).reason in (
        Reason.PROFILE_SIZE_LIMIT,
        Reason.DECOMPRESSED_TOO_LARGE,
    )
