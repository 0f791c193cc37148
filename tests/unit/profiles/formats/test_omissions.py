"""An import never loses a measured value silently: it rejects the file, or reports what it left out."""

import json
import re

import pytest

from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from phlareweb.common.proto import profile_pb2
from tests.support.formats.importing import HINTS, imported


def node(number, name, **fields):
    return {"id": number, "callFrame": {"functionName": name}, **fields}


NODES = [node(1, "(root)", children=[2, 3]), node(2, "a", hitCount=1), node(3, "b", hitCount=2)]
SAMPLED = {"nodes": NODES, "samples": [2, 3, 3], "timeDeltas": [0, 5, 7]}
SPANS = [
    {"ph": "X", "name": "a", "ts": 1, "dur": 5},
    {"ph": "B", "name": "b", "ts": 10},
    {"ph": "E", "name": "b", "ts": 17},
]
GECKO_THREAD = {
    "name": "main",
    "samples": {"stack": [0, 1], "weight": [1, 1]},
    "stackTable": {"frame": [0, 1], "prefix": [None, None]},
    "frameTable": {"func": [0, 1], "line": [1, 2]},
    "funcTable": {"name": [0, 1]},
    "stringArray": ["a", "b"],
}
SPEEDSCOPE_PROFILES = [
    {"type": "sampled", "samples": [[0], [1]], "weights": [5, 7]},
    {"type": "evented", "events": [{"type": "O", "frame": 0, "at": 1}, {"type": "C", "frame": 0, "at": 4}]},
]
JSONL = [
    {"type": "meta", "sample_interval_usec": 1000},
    {"type": "string_table", "strings": [{"str_id": 1, "value": "a"}]},
    {"type": "frame_table", "frames": [{"frame_id": 1, "path_str_id": 1, "func_str_id": 1}]},
    {"type": "agg", "entries": [{"frame_id": 1, "self": 5}]},
    {"type": "end"},
]
SAVED_RUN = {"format": "phlareweb run", "version": 1, "service": "job", "start_ns": 1, "duration_ns": 12}
FILES = [
    (FileFormat.COLLAPSED, "main;a 5\nmain;b 7\n"),
    (FileFormat.AUSTIN, "# mode: wall\nP1;T1;m.py:a:1 5\nP1;T1;m.py:b:2 7\n"),
    (FileFormat.AUSTIN, "# mode: full\nP1;T1;m.py:a:1 5,0,64\nP1;T1;m.py:b:2 7,1,32\n"),
    (FileFormat.PERF_SCRIPT, "app 7 1.5: 9 cycles: \n\t12 a (/app)\n\napp 7 1.6: 9 cycles: \n\t34 b (/app)\n"),
    (FileFormat.MEMRAY_CSV, "allocator,num_allocations,size,tid,thread_name,stack_trace\nMALLOC,2,64,1,t,a;m.py;1\n"),
    (FileFormat.MEMRAY_JSON, {"functions": [{"name": "a"}], "events": [{"callchain": [0], "cost": [64]}]}),
    (FileFormat.PYINSTRUMENT, {"start_time": 1, "duration": 12, "frame_records": [[["a"], 5], [["b"], 7]]}),
    (FileFormat.PYTHON_JSONL, "\n".join(json.dumps({"v": 0, **record}) for record in JSONL)),
    (FileFormat.SPEEDSCOPE, {"$schema": SCHEMA, "shared": {"frames": [{}, {}]}, "profiles": SPEEDSCOPE_PROFILES}),
    (FileFormat.CPUPROFILE, SAMPLED),
    (FileFormat.CPUPROFILE, {"nodes": NODES, "startTime": 0, "endTime": 30}),
    (FileFormat.HEAPPROFILE, {"head": node(1, "(root)", selfSize=0, children=[node(2, "a", selfSize=64)])}),
    (FileFormat.CHROME_TRACE, SPANS),
    (FileFormat.GECKO, {"meta": {"interval": 1}, "threads": [GECKO_THREAD]}),
    (FileFormat.PHLARE_RUN, {**SAVED_RUN, "frames": [["a", "m.py", 1]], "stacks": [[[0], 5, 3, 2], [[0, 0], 7, 7, 0]]}),
]
#: Their values cannot be edited as text. Their own tests cover negative samples, pruned frames and skipped events.
BINARY = {FileFormat.PPROF, FileFormat.PSTATS, FileFormat.PYTHON_BINARY, FileFormat.JFR, FileFormat.OTLP}


def damaged_copies(text):
    """Yield the text with each number negated, null or absent, and without each scalar field of JSON."""
    for number in re.finditer(r"\b\d+\b", text):
        for replacement in (f"-{number[0]}", "null", ""):
            yield text[: number.start()] + replacement + text[number.end() :]
    for pattern in (r', "\w+": (\d+|"\w*")', r'"\w+": (\d+|"\w*"), ', r", \d+(?=\])"):
        for field in re.finditer(pattern, text):
            yield text[: field.start()] + text[field.end() :]


def stack_count(result):
    return sum(len(profile_pb2.Profile.FromString(one.pprof).sample) for one in result.profiles)


def total(result):
    profiles = [profile_pb2.Profile.FromString(one.pprof) for one in result.profiles]
    return sum(value for profile in profiles for sample in profile.sample for value in sample.value)


def test_every_text_format_is_covered():
    assert {file_format for file_format, _ in FILES} == set(FileFormat) - BINARY


@pytest.mark.parametrize(("file_format", "content"), FILES, ids=[file_format.value for file_format, _ in FILES])
def test_a_lost_stack_is_reported(file_format, content):
    text = content if isinstance(content, str) else json.dumps(content)
    whole = imported(text.encode(), named=file_format)
    assert total(whole)
    assert not whole.dropped
    for copy in damaged_copies(text):
        result = import_file(copy.encode(), HINTS, DEFAULT_LIMITS, file_format)
        if (
            not isinstance(result, Rejection)
            and stack_count(result) < stack_count(whole)
            and total(result) < total(whole)
        ):
            assert result.dropped, copy


def test_a_span_without_a_duration_is_reported_inside_its_caller_too():
    spans = [SPANS[0], {"ph": "X", "name": "inner", "ts": 2, "dur": None}]
    assert imported(json.dumps(spans).encode()).dropped == {"spans_without_duration": 1}


def test_firefox_allocations_are_reported():
    thread = {**GECKO_THREAD, "nativeAllocations": {"stack": [0, 1], "weight": [64, -64], "length": 2}}
    text = json.dumps({"meta": {"interval": 1}, "threads": [thread]})
    assert imported(text.encode(), named=FileFormat.GECKO).dropped == {"allocations": 2}
