"""Trace events of py-spy, viztracer and Hermes: the self time of functions, however the spans are written."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.formats.importing import only, rejection_of
from tests.support.formats.reading import folded, frames_of, self_and_total


def event(ph: str, name: str, ts: float | str, **more: Any) -> dict[str, Any]:
    return {"ph": ph, "name": name, "ts": ts, "pid": 7, "tid": 1} | more


MAIN, TOTAL = event("X", "main", 0, dur=10), event("X", "total", 1, dur=8)
PAIRS = [event("B", "main", 0), event("B", "total", 1), event("E", "total", 9), event("E", "main", 10)]
CALLS = {"main": 2_000, "main;total": 8_000}


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        pytest.param(PAIRS, CALLS, id="begin and end"),
        pytest.param([TOTAL, MAIN], CALLS, id="complete, the inner one first"),
        pytest.param([*PAIRS[:2], event("E", "", 9), event("E", "", 10)], CALLS, id="ends without a name"),
        pytest.param([PAIRS[0], TOTAL, PAIRS[3]], CALLS, id="both kinds"),
        pytest.param([*PAIRS, event("E", "main", 11), event("C", "memory", 5)], CALLS, id="an end too many, a counter"),
        pytest.param([*PAIRS[:2], event("E", "total", 9)], {"main": 1_000, "main;total": 8_000}, id="an end missing"),
        pytest.param(
            [MAIN, event("X", "total", 1, dur=9.5)], {"main": 1_000, "main;total": 9_000}, id="ends late by rounding"
        ),
        pytest.param(
            [MAIN, event("X", "next", 9.5, dur=5.5)], {"main": 10_000, "next": 5_000}, id="begins early by rounding"
        ),
        pytest.param([MAIN, event("X", "total", 0, dur=10)], {"main;total": 10_000}, id="as long as its caller"),
        pytest.param([MAIN, TOTAL, event("X", "main", 30, dur=1)], CALLS | {"main": 3_000}, id="a pause between calls"),
        pytest.param([event("X", "f", "0.5", dur="0.25")], {"f": 250}, id="times as text"),
        pytest.param(
            [event("X", "f", 1, tdur=2), event("X", "", 2, dur=1)], {"f": 1_000, "f;(unnamed)": 1_000}, id="no name"
        ),
    ],
)
def test_self_time_excludes_child_spans(events: list[Any], expected: dict[str, int]) -> None:
    assert folded(only(json.dumps(events).encode())) == expected
    assert folded(only(json.dumps({"traceEvents": events}).encode())) == expected


@pytest.mark.parametrize(
    ("named", "place"),
    [
        ({"name": "total", "args": {"filename": "app.py", "line": 3}}, ("total", "app.py", 3)),
        ({"name": "total", "args": {"url": "index.js", "line": "3", "params": None}}, ("total", "index.js", 3)),
        ({"name": "total (/srv/app.py:3)"}, ("total", "/srv/app.py", 3)),
        ({"name": "time.sleep", "args": {"filename": ["?"]}}, ("time.sleep", "", 0)),
    ],
    ids=["py-spy", "Hermes", "viztracer", "neither"],
)
def test_source_locations_are_read_from_each_tools_own_field(
    named: dict[str, Any], place: tuple[str, str, int]
) -> None:
    assert frames_of(only(json.dumps([MAIN | named]).encode())) == {place}


def test_threads_are_frames_when_there_are_several() -> None:
    events = [event("M", "thread_name", 0, args={"name": "MainThread"}), MAIN, MAIN | {"tid": 2}]
    assert folded(only(json.dumps(events).encode())) == {"MainThread;main": 10_000, "thread 2;main": 10_000}


def sampled(**changes: Any) -> bytes:
    frames = {"1": {"name": "[root]"}, "2": {"name": "total(http://x/index.js:3:7)", "parent": 1}}
    samples = [{"pid": 7, "tid": "1", "ts": str(ts), "sf": frame} for ts, frame in ((5, 2), (8, 1), (9, 2))]
    return json.dumps({"traceEvents": [], "samples": samples, "stackFrames": frames} | changes).encode()


def test_a_sample_of_hermes_lasts_until_the_next() -> None:
    one = only(sampled())
    assert folded(one) == {"[root];total": 3_000, "[root]": 1_000}
    assert ("total", "http://x/index.js", 3) in frames_of(one)


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (sampled(stackFrames={}), "frame '2' is missing"),
        (sampled(stackFrames={"1": {"parent": 2}, "2": {"parent": 1}}), "its own ancestor"),
        (json.dumps([event("X", "f", "soon")]).encode(), "not a number"),
        (json.dumps([event("X", "f", 1 << 62)]).encode(), "64 bits"),
        (json.dumps([MAIN | {"cat": "disabled-by-default-devtools.timeline"}]).encode(), "JavaScript samples"),
        (json.dumps([event("C", "memory", 1)]).encode(), "JavaScript samples"),
    ],
)
def test_invalid_traces_are_rejected(data: bytes, says: str) -> None:
    assert says in rejection_of(data).message


@pytest.mark.parametrize(
    ("spans", "expected"),
    [
        pytest.param(
            {"step": (0, 900), "enter": (10, 30), "region": (20, 820), "op": (30, 810), "exit": (810, 840)},
            {
                "step": 70,
                "step;enter": 10,
                "step;region;enter": 10,
                "step;region;op": 780,
                "step;region;exit": 10,
                "step;exit": 20,
            },
            id="record_function",
        ),
        pytest.param(
            {"enter": (0, 20), "region": (10, 500)},
            {"enter": 10, "region;enter": 10, "region": 480},
            id="begins in a call",
        ),
        pytest.param(
            {"region": (0, 500), "exit": (490, 520)},
            {"region": 490, "region;exit": 10, "exit": 20},
            id="ends in a call",
        ),
    ],
)
def test_a_region_that_overlaps_calls_contains_them(
    spans: dict[str, tuple[int, int]], expected: dict[str, int]
) -> None:
    events = [event("X", name, start, dur=end - start) for name, (start, end) in spans.items()]
    assert folded(only(json.dumps(events).encode())) == {stack: 1000 * us for stack, us in expected.items()}


@given(st.lists(st.tuples(st.integers(0, 30), st.integers(1, 30)), min_size=1, max_size=12))
def test_every_span_keeps_its_duration_however_spans_overlap(spans: list[tuple[int, int]]) -> None:
    events = [event("X", f"f{at}", 10 * start, dur=10 * length) for at, (start, length) in enumerate(spans)]
    stacks = folded(only(json.dumps(events).encode()))
    assert self_and_total(stacks)[1] == {one["name"]: 1000 * one["dur"] for one in events}
    assert stacks.total() == 10_000 * len({tick for start, length in spans for tick in range(start, start + length)})


def test_spans_that_all_overlap_are_rejected() -> None:
    events = [event("X", "f", 10 * at, dur=100_000) for at in range(1000)]
    assert "overlap without nesting" in rejection_of(json.dumps(events).encode()).message


@pytest.mark.parametrize(
    ("extra", "dropped"),
    [
        (
            event("X", "PyTorch Profiler (0)", 0, dur=50, cat="Trace", pid="Spans", tid="PyTorch Profiler"),
            "profiler_spans",
        ),
        (event("X", "PyTorch Profiler (1)", 0, dur=50, cat="Trace"), "profiler_spans"),
        (event("b", "request", 0, id=1), "async_spans"),
        (event("E", "lost", 3), "ends_without_begin"),
    ],
)
def test_events_that_are_not_calls_are_skipped_and_counted(extra: dict[str, Any], dropped: str) -> None:
    one = only(json.dumps([MAIN, TOTAL, extra]).encode())
    assert (folded(one), one.dropped) == (CALLS, {dropped: 1})


@pytest.mark.parametrize("end", ["", ",\n", "\r\n", ",\n]"])
def test_the_closing_bracket_of_the_array_may_be_missing(end: str) -> None:
    assert folded(only((json.dumps(PAIRS)[:-1] + end).encode())) == CALLS


@pytest.mark.parametrize(
    ("trace", "says"),
    [
        ({"traceEvents": PAIRS, "viztracer_metadata": {"overflow": True}}, ["lost the earliest calls"]),
        ({"traceEvents": PAIRS, "viztracer_metadata": {"overflow": False}}, []),
        ({"traceEvents": PAIRS[:3]}, ["had not ended"]),
    ],
)
def test_an_incomplete_recording_gets_a_note(trace: dict[str, Any], says: list[str]) -> None:
    notes = only(json.dumps(trace).encode()).notes
    assert all(part in note for part, note in zip(says, notes, strict=True))
