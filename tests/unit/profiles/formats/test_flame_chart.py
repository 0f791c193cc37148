"""Files with sample timestamps become flame charts: one bar per call, from its start to its end, for each thread."""

import json
from collections import Counter

import pytest

from ingest.api.http.form import read_parts
from ingest.profiles.formats.flame_chart import MAX_BARS, MAX_THREADS, FlameChart, flame_chart_of_file
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.inspection import InspectedFile, inspect_file
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from phlareweb.common.proto import profile_pb2
from tests.support.formats.datadog import recorded
from tests.support.formats.importing import recording
from tests.support.formats.jfr.recording_writer import Event, write_chunk
from tests.support.profiles.pprof import pprof

MS = 1_000_000
#: Depth, name, start and end in milliseconds.
Bar = tuple[int, str, float, float]


def read(file: object, max_bars: int = MAX_BARS) -> FlameChart:
    data = file if isinstance(file, bytes) else json.dumps(file).encode()
    found = flame_chart_of_file(data, DEFAULT_LIMITS, "", max_bars)
    assert isinstance(found, FlameChart), found
    return found


def bars(found: FlameChart) -> dict[str, list[Bar]]:
    threads: dict[str, list[Bar]] = {}
    for thread in found.threads:
        for depth, level in enumerate(thread.levels[1:]):
            end = 0
            for gap, length, _, name in zip(*[iter(level)] * 4, strict=True):
                start, end = end + gap, end + gap + length
                threads.setdefault(thread.name, []).append((depth, found.names[name], start / MS, end / MS))
    return threads


def speedscope(*profiles: dict[str, object]) -> dict[str, object]:
    return {"$schema": SCHEMA, "shared": {"frames": [{"name": "main"}, {"name": "work"}]}, "profiles": profiles}


def span(name: str, start_ms: int, length_ms: int, thread: int = 1) -> dict[str, object]:
    return {"ph": "X", "name": name, "pid": 1, "tid": thread, "ts": 1000 * start_ms, "dur": 1000 * length_ms}


def test_calls_of_one_function_stay_apart_and_threads_line_up() -> None:
    named = {"ph": "M", "name": "thread_name", "pid": 1, "tid": 2, "args": {"name": "worker"}}
    events = [span("main", 100, 10), span("work", 101, 2), span("work", 105, 3), span("wait", 104, 20, 2), named]
    found = read({"traceEvents": events})
    assert bars(found) == {
        "worker": [(0, "wait", 4, 24)],
        "thread 1": [(0, "main", 0, 10), (1, "work", 1, 3), (1, "work", 5, 8)],
    }
    assert [(one.name, one.busy_ns) for one in found.threads] == [("worker", 20 * MS), ("thread 1", 10 * MS)]
    assert (found.duration_ns, found.has_pauses, found.left_out_ns) == (24 * MS, True, 0)


def test_events_of_speedscope_have_their_times() -> None:
    moments = [("O", 0, 0), ("O", 1, 2), ("C", 1, 3), ("C", 0, 4), ("O", 0, 9), ("C", 0, 10)]
    events = [{"type": kind, "frame": frame, "at": at} for kind, frame, at in moments]
    found = read(speedscope({"type": "evented", "name": "task", "unit": "milliseconds", "events": events}))
    assert bars(found) == {"task": [(0, "main", 0, 4), (0, "main", 9, 10), (1, "work", 2, 3)]}
    assert found.has_pauses


def test_samples_of_speedscope_have_only_their_order_and_say_so() -> None:
    sampled = {"type": "sampled", "name": "t", "samples": [[0, 1], [0, 1], [0], [0, 1]], "weights": [1, 1, 3, 1]}
    found = read(speedscope({**sampled, "unit": "milliseconds"}))
    assert bars(found) == {"t": [(0, "main", 0, 6), (1, "work", 0, 2), (1, "work", 5, 6)]}
    assert not found.has_pauses
    assert read(speedscope({**sampled, "unit": "bytes"})).threads == []


def test_profiles_of_chrome_begin_when_their_threads_did() -> None:
    nodes = [
        {"id": 1, "callFrame": {"functionName": "(root)"}},
        {"id": 2, "parent": 1, "callFrame": {"functionName": "f"}},
    ]
    chunk = {"cpuProfile": {"nodes": nodes, "samples": [2, 2, 2]}, "timeDeltas": [0, 1000, 1000]}
    events = [
        {"ph": "P", "name": name, "pid": 1, "tid": thread, "id": thread, "args": {"data": data}}
        for thread, start_us in ((1, 50_000), (2, 57_000))
        for name, data in (("Profile", {"startTime": start_us}), ("ProfileChunk", chunk))
    ]
    assert bars(read({"traceEvents": events})) == {"thread 1": [(0, "f", 0, 2)], "thread 2": [(0, "f", 7, 9)]}


@pytest.mark.parametrize("times", [{"time": [5, 6.25, 7, 20]}, {"timeDeltas": [5, 1.25, 0.75, 13]}])
def test_samples_of_firefox_last_until_the_next_unless_the_thread_paused(times: dict[str, list[float]]) -> None:
    thread = {
        "name": "GeckoMain",
        "samples": {"stack": [0, 1, 1, 1], **times},
        "stackTable": {"frame": [0, 1], "prefix": [None, 0]},
        "frameTable": {"func": [0, 1], "line": [None, None]},
        "funcTable": {"name": [0, 1]},
        "stringArray": ["main", "work"],
    }
    found = read({"meta": {"interval": 1, "preprocessedProfileVersion": 50}, "threads": [thread]})
    assert bars(found) == {
        "GeckoMain": [(0, "main", 0, 3), (0, "main", 15, 16), (1, "work", 1.25, 3), (1, "work", 15, 16)]
    }


def test_perf_samples_last_for_the_typical_sampling_interval() -> None:
    samples = [(7, "81.250", "a"), (7, "81.260", "a"), (8, "81.265", "b"), (7, "81.270", "c"), (7, "81.400", "c")]
    text = "".join(
        f"shop 7/{thread} [002] {at}000: 1 cpu-clock:u:\n\t55d0 {name}+0x1 (/srv/shop)\n\n"
        for thread, at, name in samples
    )
    assert bars(read(text.encode())) == {
        "shop 7/7": [(0, "a", 0, 20), (0, "c", 20, 30), (0, "c", 150, 160)],
        "shop 7/8": [(0, "b", 15, 25)],
    }


def test_samples_of_a_java_recording_are_by_thread_and_other_events_are_left_out() -> None:
    stacks = [[("Shop", "work", 2), ("Shop", "main", 1)], [("Shop", "main", 1)]]
    samples = [(1, 10, 0), (1, 20, 1), (2, 25, 1), (1, 30, 0)]
    events = [
        Event("jdk.ExecutionSample", stack, numbers={"eventThread": thread, "startTime": at * MS})
        for thread, at, stack in samples
    ]
    other = Event("jdk.ObjectAllocationSample", numbers={"eventThread": 3, "startTime": 99 * MS, "weight": 8})
    assert bars(read(write_chunk([*events, other], stacks))) == {
        "thread 1": [(0, "Shop.main", 0, 30), (1, "Shop.work", 0, 10), (1, "Shop.work", 20, 30)],
        "thread 2": [(0, "Shop.main", 15, 25)],
    }


def test_samples_of_datadog_end_at_their_time_and_each_task_has_a_track() -> None:
    profile = profile_pb2.Profile.FromString(
        pprof(
            {("main", "a"): 10 * MS, ("main", "b"): 10 * MS, ("main", "c"): 5 * MS}, 0, (("wall-time", "nanoseconds"),)
        )
    )
    end, thread, task, loop, fetch = range(len(profile.string_table), len(profile.string_table) + 5)
    profile.string_table.extend(["end_timestamp_ns", "thread name", "task name", "loop", "fetch"])
    for sample, end_ms in zip(profile.sample, (110, 120, 118), strict=True):
        sample.label.add(key=end, num=end_ms * MS)
        sample.label.add(key=thread, str=loop)
    profile.sample[2].label.add(key=task, str=fetch)
    assert bars(read(profile.SerializeToString())) == {
        "loop": [(0, "main", 0, 20), (1, "a", 0, 10), (1, "b", 10, 20)],
        "loop · fetch": [(0, "main", 13, 18), (1, "c", 13, 18)],
    }


@pytest.mark.parametrize(
    ("profiler", "name", "thread"),
    [("python", "profile.pprof", "MainThread"), ("node", "wall.pprof", "Main Event Loop")],
)
def test_files_of_the_profilers_of_datadog_have_times(profiler: str, name: str, thread: str) -> None:
    parts = read_parts(*recorded(profiler), 99)
    assert isinstance(parts, list)
    data = unpack(next(part.content for part in parts if part.name == name), DEFAULT_LIMITS)
    inspected, found = inspect_file(data, ImportHints(now_ns=1), DEFAULT_LIMITS, 100), read(data)
    assert isinstance(inspected, InspectedFile), inspected
    assert inspected.may_have_times
    assert thread in {one.name for one in found.threads}
    assert 4000 * MS < found.duration_ns < 6000 * MS


@pytest.mark.parametrize("name", ["node.cpuprofile", "py-spy.speedscope.json", "pyinstrument.speedscope.json"])
def test_the_bars_of_a_real_file_add_up_to_its_flame_graph(name: str) -> None:
    found, summed = read(recording(name)), inspect_file(recording(name), ImportHints(now_ns=1), DEFAULT_LIMITS, 10_000)
    assert isinstance(summed, InspectedFile)

    def selves(names: list[str], levels: list[list[int]]) -> Counter[str]:
        sums: Counter[str] = Counter()
        for level in levels[1:]:
            for own, at in zip(level[2::4], level[3::4], strict=True):
                sums[names[at]] += own
        return sums

    expected = sum((selves(one.graph.names, one.graph.levels) for one in summed.graphs), Counter[str]())
    assert sum((selves(found.names, one.levels) for one in found.threads), Counter[str]()) == expected != Counter()


def test_largest_calls_and_threads_are_kept_and_the_rest_is_reported() -> None:
    found = read({"traceEvents": [span("main", 0, 20), span("a", 1, 2), span("b", 4, 9), span("c", 5, 1)]}, max_bars=2)
    assert (bars(found), found.left_out_ns) == ({"": [(0, "main", 0, 20), (1, "b", 4, 13)]}, 2 * MS)
    many = read({"traceEvents": [span("f", 0, 1 + thread, thread) for thread in range(MAX_THREADS + 3)]})
    assert (len(many.threads), many.left_out_threads, many.threads[-1].busy_ns) == (MAX_THREADS, 3, 4 * MS)


def test_binary_file_declared_as_a_text_format_is_rejected() -> None:
    rejected = flame_chart_of_file(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR", DEFAULT_LIMITS, "perf_script", MAX_BARS)
    assert isinstance(rejected, Rejection)
    assert "is a text format" in rejected.message


def test_file_without_timestamps_has_no_threads_and_one_spanning_years_is_rejected() -> None:
    assert read(b"main;work 3\n").threads == []
    years = json.dumps({"traceEvents": [span("a", 0, 1), span("b", 10**11, 1)]}).encode()
    rejected = flame_chart_of_file(years, DEFAULT_LIMITS, "", MAX_BARS)
    assert isinstance(rejected, Rejection)
    assert "104 days" in rejected.message
