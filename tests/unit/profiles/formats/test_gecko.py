"""Profiles for the Firefox Profiler in the layouts of its versions: stacks, weights, threads, and damaged tables."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.reasons import Reason
from tests.support.formats.importing import imported, only, rejection_of
from tests.support.formats.reading import folded, frames_of, profile_of, types_of

Stack = tuple[tuple[str, int], ...]


def thread(name: str, taken_at: list[Stack | None], strings: list[str], **changes: Any) -> dict[str, Any]:
    """Write the samples of a thread, stacks root first, as tables of its own and strings of the profile."""

    def text(value: str) -> int:
        if value not in strings:
            strings.append(value)
        return strings.index(value)

    functions: list[str] = []
    frames: list[tuple[int, int]] = []
    stacks: list[tuple[int, int | None]] = []
    taken: list[int | None] = []
    for sample in taken_at:
        prefix: int | None = None
        for function, line in sample or ():
            if function not in functions:
                functions.append(function)
            frame = (functions.index(function), line)
            if frame not in frames:
                frames.append(frame)
            stack = (frames.index(frame), prefix)
            if stack not in stacks:
                stacks.append(stack)
            prefix = stacks.index(stack)
        taken.append(prefix)
    return {
        "name": name,
        "samples": {"stack": taken, "time": list(range(len(taken))), "length": len(taken)},
        "stackTable": {"frame": [one for one, _ in stacks], "prefix": [one for _, one in stacks]},
        "frameTable": {"func": [one for one, _ in frames], "line": [one or None for _, one in frames]},
        "funcTable": {
            "name": [text(one) for one in functions],
            "fileName": [None if one.startswith("<") else text("app.py") for one in functions],
        },
    } | changes


def gecko(*threads: dict[str, Any], strings: list[str], interval: float = 0.5) -> bytes:
    meta = {"interval": interval, "startTime": 123.0, "preprocessedProfileVersion": 57, "product": "Python"}
    return json.dumps({"meta": meta, "libs": [], "threads": threads, "shared": {"stringArray": strings}}).encode()


def of_one(*taken_at: Stack | None, **changes: Any) -> bytes:
    strings = ["(root)"]
    return gecko(thread("Thread-1", list(taken_at), strings, **changes), strings=strings)


def test_each_sample_is_weighted_by_the_interval() -> None:
    data = of_one((("main", 1), ("work", 5)), (("main", 1), ("work", 5)), (("main", 2),), None, (("<GC>", 0),))
    assert imported(data).format is FileFormat.GECKO
    one = only(data)
    assert folded(one) == {"main;work": 1_000_000, "main": 500_000, "<GC>": 500_000}
    assert frames_of(one) == {("main", "app.py", 1), ("work", "app.py", 5), ("main", "app.py", 2), ("<GC>", "", 0)}
    assert types_of(one) == [("wall", "nanoseconds")]
    assert profile_of(one).period == 500_000


def test_threads_are_frames_when_there_are_several() -> None:
    strings = ["(root)"]
    threads = [thread(f"Thread-{number}", [(("main", 1),)] * number, strings) for number in (1, 2)]
    assert folded(only(gecko(*threads, strings=strings))) == {"Thread-1;main": 500_000, "Thread-2;main": 1_000_000}


def of_version(version: int, **samples: Any) -> bytes:
    """Write a profile in the layout of ``version``: ``main`` in app.py calls ``work`` and address 0x1f in libc."""
    strings = ["main", "work", "0x1f", "app.py", "libc.so.6"]
    source = {"source": [0, None, None]} if version >= 58 else {"fileName": [3, None, None]}
    resource = {} if version >= 70 else {"resource": [-1, -1, 0]}
    tables: dict[str, Any] = {
        "stackTable": {"frame": [0, 1, 2]}
        | ({"prefixOffset": [0, 1, 2]} if version >= 66 else {"prefix": [None, 0, 0]}),
        "frameTable": {"func": [0, 1, 2], "line": [7, None, None]} | ({"lib": [-1, -1, 0]} if version >= 70 else {}),
        "funcTable": {"name": [0, 1, 2]} | source | resource,
        "resourceTable": {"name": [4]},
    }
    thread = {"name": "main", "samples": {"stack": [1, 2, None, 1]} | samples}
    shared: dict[str, Any] = {"sources": {"filename": [3]}}
    (shared if version >= 56 else thread)["stringArray"] = strings
    (shared if version >= 60 else thread).update(tables)
    document = {
        "meta": {"interval": 1, "preprocessedProfileVersion": version},
        "libs": [{"name": "libc.so.6"}],
        "threads": [thread],
    }
    return json.dumps(document | ({"shared": shared} if version >= 56 else {})).encode()


@pytest.mark.parametrize("version", [41, 47, 48, 56, 58, 60, 66, 70, 76, 900])
def test_table_layout_of_each_format_version_is_read(version: int) -> None:
    one = only(of_version(version, weight=[1, 40, 5, 2], weightType="samples"))
    assert folded(one) == {"main;work": 3_000_000, "main;libc.so.6+0x1f": 40_000_000}
    assert ("main", "app.py", 7) in frames_of(one)


def test_a_later_version_with_other_tables_is_rejected_by_name() -> None:
    message = rejection_of(of_version(900).replace(b"prefixOffset", b"callers")).message
    assert "version 900" in message
    assert "stacks differ in length" in message
    assert "version" not in rejection_of(of_version(70).replace(b"prefixOffset", b"callers")).message


@pytest.mark.parametrize(
    ("weighed", "name", "kind", "work"),
    [
        ({}, "wall", ("wall", "nanoseconds"), 2_000_000),
        ({"weight": None}, "wall", ("wall", "nanoseconds"), 2_000_000),
        ({"weight": [1.5, 0, 0, 2], "weightType": "tracing-ms"}, "wall", ("wall", "nanoseconds"), 3_500_000),
        ({"weight": [100, 0, 0, 28], "weightType": "bytes"}, "memory", ("samples", "bytes"), 128),
    ],
)
def test_weights_have_a_unit(weighed: dict[str, Any], name: str, kind: tuple[str, str], work: int) -> None:
    one = only(of_version(66, **weighed))
    assert (dict(one.labels), types_of(one), folded(one)["main;work"]) == ({"__name__": name}, [kind], work)


calls = st.lists(st.tuples(st.sampled_from(["a", "b", "<c>"]), st.integers(0, 2)), max_size=4).map(tuple)


@given(st.lists(st.one_of(st.none(), calls), max_size=12))
def test_every_sample_is_found_again(samples: list[Stack | None]) -> None:
    expected: dict[str, int] = {}
    for sample in samples:
        if sample:
            stack = ";".join(name for name, _ in sample)
            expected[stack] = expected.get(stack, 0) + 500_000
    assert folded(only(of_one(*samples))) == expected


MAIN: Stack = (("main", 1), ("work", 2))


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (of_one(MAIN, samples={"stack": [2]}), "stack index 2"),
        (of_one(MAIN, samples={"stack": [-1]}), "stack index -1"),
        (of_one(MAIN, stackTable={"frame": [0, 9], "prefix": [None, 0]}), "frame index 9"),
        (of_one(MAIN, stackTable={"frame": [0, 1], "prefix": [1, 0]}), "parent stack 1"),
        (of_one(MAIN, stackTable={"frame": [0, 1], "prefix": [None]}), "length"),
        (of_one(MAIN, frameTable={"func": [0, 7], "line": [1, 2]}), "function index 7"),
        (of_one(MAIN, frameTable={"func": [0, 1], "line": [1]}), "length"),
        (of_one(MAIN, funcTable={"name": [1, 9], "fileName": [None, None]}), "string index 9"),
        (of_one(MAIN, funcTable={"name": [1, 2], "fileName": [None, 9]}), "string index 9"),
        (of_one(MAIN, funcTable={"name": [1, 2], "fileName": [None]}), "length"),
        (of_version(66, weight=[1]), "4 samples but 1 weights"),
        (of_version(66, weight=[1, 1, 1, 1], weightType="joules"), "joules"),
        (of_version(66, weight=[1, -1, 1, 1]), "negative"),
        (gecko(strings=[], interval=0), "out of range"),
        (gecko(strings=[], interval=-1), "out of range"),
        (gecko(strings=[], interval=1e12), "out of range"),
        (b'{"meta": {}, "threads": [], "shared": {}}', "JSON"),
    ],
)
def test_damaged_table_is_rejected_with_cause_or_location(data: bytes, says: str) -> None:
    rejection = rejection_of(data)
    assert rejection.reason is Reason.MALFORMED_PROFILE
    assert says in rejection.message
