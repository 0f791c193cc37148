"""A file's format is detected from its content. An unknown format is rejected with the list of known formats."""

import gzip
import json
import marshal
import struct

import pytest

from ingest.profiles.formats.detect import FileFormat, detect
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.reasons import Reason
from tests.support.formats.importing import HINTS, NOW_NS, imported, only, rejection_of
from tests.support.formats.otlp.requests import Request
from tests.support.formats.reading import folded, profile_of, types_of
from tests.support.profiles.pprof_model import Profile, Sample

PPROF = Profile([Sample((("main", "a.py", 1),), (7,))], time_ns=5).encode()


@pytest.mark.parametrize(
    ("data", "found"),
    [
        (PPROF, FileFormat.PPROF),
        (b"a;b 1\n", FileFormat.COLLAPSED),
        (b"a 1", FileFormat.COLLAPSED),
        (b"[unknown];main 5\n", FileFormat.COLLAPSED),
        (b"[[kernel.kallsyms]];read 5\r\n", FileFormat.COLLAPSED),
        (b"a;b\t5  \n", FileFormat.COLLAPSED),
        (b"a;b 5.0\n", FileFormat.COLLAPSED),
        (b"shop 7/8 [001] 5.25: 250000 cpu-clock:u:\n\t1f total+0x2 (/srv/shop)\n", FileFormat.PERF_SCRIPT),
        (b"# hostname : a\n#\nV8 Worker 8 5.25: cycles: \n\t1f total (/srv/shop)\n", FileFormat.PERF_SCRIPT),
        (b"{closure};main 5", FileFormat.COLLAPSED),
        (b"main (a.py:3);<module> (b.py:4) 12\r\n", FileFormat.COLLAPSED),
        ("søk;π 5\n".encode(), FileFormat.COLLAPSED),
        (b"tid:7;app.py:main:3 12\n", FileFormat.COLLAPSED),
        (b"# austin: 3.7.0\n\n", FileFormat.AUSTIN),
        (b"P1;T0:2;a.py:f:3 10\n", FileFormat.AUSTIN),
        (b"P1;T7f00a 10\n", FileFormat.AUSTIN),
        (b"allocator,num_allocations,size,tid,thread_name,stack_trace\n", FileFormat.MEMRAY_CSV),
        (marshal.dumps({}), FileFormat.PSTATS),
        (marshal.dumps({("a.py", 1, "f"): (1, 1, 0.5, 0.5, {})}), FileFormat.PSTATS),
        (json.dumps({"$schema": SCHEMA, "profiles": []}).encode(), FileFormat.SPEEDSCOPE),
        (b" \n{" + json.dumps({"$schema": SCHEMA}).encode()[1:], FileFormat.SPEEDSCOPE),
        (b'{"frame_records": []}', FileFormat.PYINSTRUMENT),
        (b'{"functions": [], "events": [], "costs": []}', FileFormat.MEMRAY_JSON),
        (b'{"nodes": [], "samples": [], "timeDeltas": []}', FileFormat.CPUPROFILE),
        (b'{"result": {"profile": {"nodes": [], "startTime": 1}}}', FileFormat.CPUPROFILE),
        (b'{"head": {}, "startTime": 1}', FileFormat.CPUPROFILE),
        (b'{"head": {}, "samples": []}', FileFormat.HEAPPROFILE),
        (b'{"traceEvents": []}', FileFormat.CHROME_TRACE),
        (b'[{"ph": "M", "name": "thread_name"}]', FileFormat.CHROME_TRACE),
        (b'{"meta": {}, "threads": [], "shared": {}}', FileFormat.GECKO),
        (b'{"meta": {"preprocessedProfileVersion": 47}, "threads": []}', FileFormat.GECKO),
        (b"FLR\x00\x00\x02", FileFormat.JFR),
    ],
)
def test_known_formats(data: bytes, found: FileFormat) -> None:
    assert detect(data) is found


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"\x00", "not known"),
        (b" \r\n", "empty"),
        (b"hello world\n", "not known"),
        (b"a -1\n", "not known"),
        (b"{}", "not known"),
        (b"{", "not known"),
        (b"[1, 2]", "not known"),
        (b"[" * 100_000, "not known"),
        (b'{"$schema": "https://example.org"}', "not known"),
        (b'{"weights": 5', "looks like JSON, but Input data was truncated"),
        (b"[1, 5", "not known"),
        (b'{"name": "\\ud800"}', r"looks like JSON, but \ud800 at byte 10 is half of a surrogate pair"),
        (b'{"name": "\\ud83d\\ude00 \\\\ud800 \\uDC00"}', r"\uDC00 at byte 31 is half of a surrogate pair"),
        (b"\x0a\xff", "not known"),
        (b"\x89PNG\r\n\x1a\n", "picture"),
        (b'{"total_num_allocations": 1}', "memray transform"),
        (b'{"root_frame": {}}', "pyisession"),
        (b'{"snapshot": {}, "nodes": [1]}', "allocations"),
        (b'{"meta": {"version": 27}, "threads": []}', "version 27"),
        (b"goroutine profile: total 3\n2 @ 0x43e3\n", "debug="),
        (b"heap profile: 3: 1024 [5: 2048] @ heap/1048576\n3: 1024 [5: 2048] @ 0x47\n", "debug="),
        (b"goroutine 1 [running]:\nmain.main()\n", "debug="),
        (b"heap profile:    3:  1024 [   5: 2048] @ heapprofile\n", "gperftools"),
        (struct.pack("<5Q", 0, 3, 0, 10_000, 0), "gperftools"),
        (struct.pack("<5I", 0, 3, 0, 10_000, 0), "gperftools"),
        (b"heap_v2/524288\n  t*: 3: 1024 [0: 0]\n", "jeprof"),
        (b"a.folded" + bytes(249) + b"ustar\x0000", "tar archive"),
        (gzip.compress(b"a 1\n"), "gzip twice"),
        (b"version: 1\ncreator: xdebug 3.3\n", "as written by callgrind and Xdebug; open it in speedscope"),
        (b"events: Cycles Instructions\nfn=main\n16 20 5\n", "KCachegrind"),
        (b"Weight\tSelf Weight\tSymbol Names\n4.93 s  100.0%\t0 s\t   start\n", "Instruments; open it in speedscope"),
        (b"Running Time\tSelf (ms)\t\tSymbol Name\n4273.0ms   99.9%\t0\t \tstart\n", "Instruments"),
        (b"Bytes Used\tCount\t\tSymbol Name\r\n 429.93 MB     100.0%\t84671\t \tstart\n", "Instruments"),
        (b"2026-12-18 01:00:00\nFull thread dump OpenJDK\n", "thread dump"),
        (b"MOJ\x03", "mojo2austin"),
        (b"PERFILE2", "perf script"),
        (b"\x04\x22\x4d\x18memray", "memray transform"),
        (b"PK\x03\x04", "zip"),
        (b"\x28\xb5\x2f\xfd", "zstd"),
        (b"<!DOCTYPE html>", "page"),
        (b"<svg>", "drawing"),
    ],
)
def test_unsupported_format_is_rejected_with_a_message(data: bytes, says: str) -> None:
    with pytest.raises(ConversionError) as error:
        detect(data)
    assert error.value.rejection.reason is Reason.MALFORMED_PROFILE
    assert says in error.value.rejection.message


def test_a_format_may_be_named() -> None:
    assert folded(only(b"a 1\n# b 2\n", named="collapsed")) == {"a": 1}
    assert "not known" in rejection_of(b"a 1\n", named="svg").message
    assert rejection_of(b"a 1\n", named="pstats").reason is Reason.MALFORMED_PROFILE


@pytest.mark.parametrize(
    ("hints", "name", "types", "value"),
    [
        (HINTS, "process_cpu", [("samples", "count")], 3),
        (ImportHints(sample_rate=100), "process_cpu", [("cpu", "nanoseconds")], 30_000_000),
        (ImportHints("wall", 100), "wall", [("wall", "nanoseconds")], 30_000_000),
        (ImportHints("alloc_space"), "memory", [("alloc_space", "bytes")], 3),
        (ImportHints("alloc_space", 100), "memory", [("alloc_space", "bytes")], 3),
    ],
)
def test_type_of_a_file_that_declares_none(
    hints: ImportHints, name: str, types: list[tuple[str, str]], value: int
) -> None:
    one = only(b"a 3\n", hints)
    assert (dict(one.labels), types_of(one), folded(one)) == ({"__name__": name}, types, {"a": value})


@pytest.mark.parametrize(
    ("time_ns", "file_ns", "expected_ns"),
    [(0, 9 * 10**17, 9 * 10**17), (8 * 10**17, 9 * 10**17, 8 * 10**17), (0, 0, NOW_NS), (8 * 10**17, 0, 8 * 10**17)],
)
def test_explicit_time_overrides_the_time_in_the_file(time_ns: int, file_ns: int, expected_ns: int) -> None:
    hints = ImportHints(time_ns=time_ns, now_ns=NOW_NS)
    pprof = Profile([Sample((("main", "", 0),), (1,))], time_ns=file_ns).encode()
    assert profile_of(only(pprof, hints)).time_nanos == expected_ns
    session = {"start_time": file_ns / 10**9, "duration": 1.0, "frame_records": [[["f\0a.py\0001"], 0.5]]}
    assert profile_of(only(json.dumps(session).encode(), hints)).time_nanos == expected_ns
    assert profile_of(only(b"a 1\n", hints)).time_nanos == (time_ns or NOW_NS)


def otlp(values: list[int]) -> bytes:
    request = Request()
    stack = request.stack(request.location("leaf"), request.location("root"))
    profile = request.profile(("off_cpu", "nanoseconds"), resource={"service.name": "shop"}, time_ns=5 * 10**17)
    profile.samples.add(stack_index=stack, values=values, timestamps_unix_nano=[9])
    data: bytes = request.message.SerializeToString()
    return data


def test_a_request_of_opentelemetry_is_a_file_as_well() -> None:
    file = imported(otlp([5]))
    assert file.format is FileFormat.OTLP
    (one,) = file.profiles
    assert dict(one.labels)["service_name"] == "shop"
    assert (folded(one), profile_of(one).time_nanos) == ({"root;leaf": 5}, 5 * 10**17)
    elsewhere = only(otlp([5]), ImportHints(time_ns=6 * 10**17))
    assert profile_of(elsewhere).time_nanos == 6 * 10**17


def test_request_with_an_unreadable_profile_is_rejected_whole() -> None:
    request = Request()
    for stack in (request.stack(request.location("leaf")), 99):
        profile = request.profile(("off_cpu", "nanoseconds"))
        profile.samples.add(stack_index=stack, values=[5], timestamps_unix_nano=[9])
    assert rejection_of(request.message.SerializeToString(), named="otlp").reason is Reason.MALFORMED_PROFILE


@pytest.mark.timeout(20)
def test_brace_followed_by_long_whitespace_is_rejected_quickly() -> None:
    assert rejection_of(b"{a" + b"\t" * 60_000 + b"b\n").reason is Reason.MALFORMED_PROFILE
