"""An uploaded recording is stored at its own time, with the sampling interval that its profiler recorded."""

import gzip
import struct
from pathlib import Path

import pytest

from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import ImportedFile, import_file
from ingest.profiles.formats.jfr.convert import convert_jfr
from ingest.profiles.formats.jfr.sampling import parsed_ns
from ingest.profiles.formats.parameters import IngestParameters, parse_parameters
from ingest.profiles.reasons import Reason, Rejection
from tests.support.formats.jfr.folding import LIMITS, message_of, sums_of
from tests.support.formats.jfr.recording_writer import IDS, NO_STACK, Event, recording, run_of, write_chunk

FOLDER = Path(__file__).parent / "recordings"
STACK = (("Billing", "sum", 12),)
CPU = ("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
WALL = ("wall", "wall", "nanoseconds", "wall", "nanoseconds")
MS = 1_000_000
#: The start of each recording in Unix seconds, as ``jfr summary`` reports it, and its sampling interval.
OWN = {"agent.jfr.gz": (1_795_661_905, 10_000_000), "wall.jfr.gz": (1_795_661_964, 100_000_000)}


def imported(data: bytes, hints: ImportHints) -> ImportedFile:
    result = import_file(data, hints, LIMITS)
    assert isinstance(result, ImportedFile), result
    assert result.format is FileFormat.JFR
    return result


def cpu_of(settings: list[tuple[str, str, int]], hints: ImportHints) -> int:
    """Return the value of one sample after settings of name, value and class."""
    events = [
        Event("jdk.ActiveSetting", numbers={"id": type_id}, texts={"name": name, "value": value})
        for name, value, type_id in settings
    ]
    data = write_chunk([*events, Event("jdk.ExecutionSample")], [STACK])
    (value,) = sums_of(imported(data, hints).profiles)[CPU].values()
    return value


SAMPLES, OTHERS = IDS["jdk.ExecutionSample"], IDS["jdk.ThreadPark"]


@pytest.mark.parametrize(
    ("settings", "hints", "expected"),
    [
        pytest.param([], ImportHints(), 10_000_000, id="nobody says it"),
        pytest.param([("interval", "5000000", SAMPLES)], ImportHints(), 5_000_000, id="async-profiler says it"),
        pytest.param([("period", "20 ms", SAMPLES)], ImportHints(), 20_000_000, id="the JDK says it"),
        pytest.param([("period", "everyChunk", SAMPLES)], ImportHints(), 10_000_000, id="it is no duration"),
        pytest.param([("period", "1 s", OTHERS)], ImportHints(), 10_000_000, id="it is that of other events"),
        pytest.param(
            [("interval", "1", SAMPLES), ("interval", "7", SAMPLES)], ImportHints(), 7, id="the last one counts"
        ),
        pytest.param(
            [("interval", "5000000", SAMPLES)], ImportHints(sample_rate=50), 20_000_000, id="who brings it says it"
        ),
    ],
)
def test_sample_value_is_the_sampling_interval(
    settings: list[tuple[str, str, int]], hints: ImportHints, expected: int
) -> None:
    assert cpu_of(settings, hints) == expected


SAMPLE, BATCH = Event("jdk.ExecutionSample", state=2), Event("profiler.WallClockSample", numbers={"samples": 3})
SLEEPING, RUNNING = Event("jdk.ExecutionSample", state=1), Event("jdk.ExecutionSample", state=0)


def period_of_the_jdk(text: str) -> Event:
    return Event("jdk.ActiveSetting", numbers={"id": SAMPLES}, texts={"name": "period", "value": text})


@pytest.mark.parametrize(
    ("chunks", "sample_rate", "expected"),
    [
        pytest.param(
            [[*run_of("cpu", interval=10 * MS, wall=50 * MS), SAMPLE, BATCH]],
            0,
            {CPU: 10, WALL: 150},
            id="side by side",
        ),
        pytest.param([[*run_of("ctimer", interval=0, wall=0), SAMPLE, BATCH]], 0, {CPU: 10, WALL: 150}, id="defaults"),
        pytest.param([[*run_of("wall", interval=0), BATCH]], 0, {CPU: 150, WALL: 150}, id="default of wall alone"),
        pytest.param([[*run_of("wall", interval=7 * MS), BATCH]], 0, {CPU: 21, WALL: 21}, id="wall alone"),
        pytest.param(
            [[*run_of("cpu", interval=10 * MS, wall=50 * MS), SAMPLE, RUNNING, SLEEPING]],
            0,
            {CPU: 10, WALL: 100},
            id="wall samples one by one, beside those of CPU time",
        ),
        pytest.param(
            [[*run_of("cpu", interval=10 * MS, wall=50 * MS), SAMPLE, BATCH]],
            50,
            {CPU: 20, WALL: 150},
            id="who says a rate means that of the event",
        ),
        pytest.param(
            [[*run_of("cpu", interval=MS, wall=2 * MS), SAMPLE], [*run_of("cpu", interval=5 * MS), SAMPLE]],
            0,
            {CPU: 6},
            id="two runs in one file",
        ),
        pytest.param(
            [[SAMPLE, period_of_the_jdk("10 ms")], [SAMPLE, period_of_the_jdk("20 ms")]],
            0,
            {CPU: 30},
            id="the JDK says it later",
        ),
        pytest.param([[*run_of("cpu", interval=MS), SAMPLE], [SAMPLE]], 0, {CPU: 2}, id="said once for two chunks"),
    ],
)
def test_each_kind_of_sample_has_its_own_interval(
    chunks: list[list[Event]], sample_rate: int, expected: dict[tuple[str, ...], int]
) -> None:
    data = recording(*(write_chunk(events, [STACK]) for events in chunks))

    sums = sums_of(imported(data, ImportHints(sample_rate=sample_rate)).profiles)

    assert {kind: sum(values.values()) / MS for kind, values in sums.items()} == expected


def test_an_assumed_interval_is_reported() -> None:
    bare, described = (write_chunk([*settings, SAMPLE], [STACK]) for settings in ([], run_of("cpu", interval=20 * MS)))

    assert "10 ms is assumed" in imported(bare, ImportHints()).notes[0]
    assert imported(bare, ImportHints(sample_rate=50)).notes == imported(described, ImportHints()).notes == []


def test_interval_comes_from_the_recording_without_a_sample_rate_parameter() -> None:
    data = write_chunk([*run_of("cpu", interval=20 * MS), SAMPLE], [STACK])
    parameters = parse_parameters({"name": "billing"}, 0)
    assert isinstance(parameters, IngestParameters)

    assert list(sums_of(convert_jfr(data, b"", parameters, LIMITS))[CPU].values()) == [20 * MS]


@pytest.mark.parametrize("ticks_per_second", [2_500_000_000, 1_000_000_000, 24_000_000])
@pytest.mark.parametrize(("event", "name"), [("jdk.JavaMonitorEnter", "mutex"), ("jdk.ThreadPark", "block")])
def test_delays_are_converted_from_ticks(event: str, name: str, ticks_per_second: int) -> None:
    data = bytearray(write_chunk([Event(event, numbers={"duration": ticks_per_second // 4})], [STACK]))
    struct.pack_into(">q", data, 56, ticks_per_second)

    sums = sums_of(imported(bytes(data), ImportHints()).profiles)

    assert list(sums[name, "delay", "nanoseconds", name, "count"].values()) == [250 * MS]


def test_times_in_ticks_follow_the_clock_of_the_recording() -> None:
    events = [
        Event("jdk.CPUTimeSample", numbers={"samplingPeriod": 28}),
        Event("profiler.NativeLock", numbers={"duration": 56}),
    ]
    data = bytearray(write_chunk(events, [STACK]))
    struct.pack_into(">q", data, 56, 2_800_000_000)

    sums = sums_of(imported(bytes(data), ImportHints()).profiles)

    assert list(sums[CPU].values()) == [10]
    assert list(sums["mutex", "delay", "nanoseconds", "mutex", "count"].values()) == [20]


@pytest.mark.parametrize(
    "events",
    [
        [period_of_the_jdk("9" * 15 + " d"), SAMPLE],
        [Event("jdk.CPUTimeSample", numbers={"samplingPeriod": 1 << 60})] * 2,
    ],
    ids=["interval", "period"],
)
def test_times_beyond_64_bits_are_rejected(events: list[Event]) -> None:
    data = bytearray(write_chunk(events, [STACK]))
    struct.pack_into(">q", data, 56, 1)

    result = import_file(bytes(data), ImportHints(), LIMITS)

    assert isinstance(result, Rejection)
    assert "too large to be summed" in result.message


def test_both_kinds_of_samples_of_datadog_have_an_interval_of_their_own() -> None:
    intervals = {"datadog.ExecutionSample": 20 * MS, "datadog.MethodSample": 70 * MS}
    settings = [
        Event("jdk.ActiveSetting", numbers={"id": IDS[name]}, texts={"name": "interval", "value": str(interval)})
        for name, interval in intervals.items()
    ]
    samples = [Event(name, numbers={"weight": 2}) for name in intervals]

    sums = sums_of(imported(write_chunk([*settings, *samples], [STACK]), ImportHints()).profiles)

    assert list(sums[CPU].values()) == [40 * MS]
    assert list(sums[WALL].values()) == [140 * MS]


def test_events_that_are_in_no_profile_are_listed() -> None:
    events = [
        Event("jdk.ExecutionSample"),
        Event("jdk.CPUTimeSample"),
        Event("jdk.ThreadPark", stack=NO_STACK),
        Event("test.NotRead"),
        Event("test.NotRead"),
        Event("test.Unknown"),
    ]

    file = imported(write_chunk(events, [STACK]), ImportHints())

    assert file.dropped == {"jdk.ExecutionSample": 1, "jdk.ThreadPark": 1, "test.NotRead": 2}


@pytest.mark.parametrize("name", OWN)
def test_real_recordings_give_their_time_and_interval(name: str) -> None:
    start_s, interval_ns = OWN[name]
    profiles = imported((FOLDER / name).read_bytes(), ImportHints()).profiles

    for one in profiles:
        message = message_of(one.pprof)
        assert message.time_nanos // 10**9 == start_s
        assert 3 * 10**9 < message.duration_nanos < 6 * 10**9
    times = [values for kind, values in sums_of(profiles).items() if kind[0] in ("process_cpu", "wall")]
    assert all(value % interval_ns == 0 for values in times for value in values.values())


@pytest.mark.parametrize(
    ("start_ns", "duration_ns", "time_ns", "expected_ns"),
    [
        (5, 7, 5, 7),
        (-5, 7, 99, 7),
        (0, 7, 99, 7),
        (5, -7, 5, 0),
        ((1 << 63) - 1, (1 << 63) - 1, (1 << 63) - 1, (1 << 63) - 1),
    ],
)
def test_impossible_times_are_omitted(start_ns: int, duration_ns: int, time_ns: int, expected_ns: int) -> None:
    data = bytearray(write_chunk([Event("jdk.ExecutionSample")], [STACK]))
    struct.pack_into(">qq", data, 32, start_ns, duration_ns)

    (one,) = imported(bytes(data), ImportHints(now_ns=99)).profiles
    message = message_of(one.pprof)
    assert (message.time_nanos, message.duration_nanos) == (time_ns, expected_ns)


def test_explicit_time_is_used_for_the_profiles() -> None:
    data = gzip.decompress((FOLDER / "agent.jfr.gz").read_bytes())

    profiles = imported(data, ImportHints(time_ns=5 * 10**9)).profiles

    assert {message_of(one.pprof).time_nanos for one in profiles} == {5 * 10**9}


def test_a_damaged_file_is_rejected() -> None:
    result = import_file(write_chunk([])[:-1], ImportHints(), LIMITS)

    assert isinstance(result, Rejection)
    assert result.reason is Reason.MALFORMED_PROFILE


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10000000", 10_000_000), ("20 ms", 20_000_000), ("1us", 1_000), ("3 s", 3_000_000_000),
        ("1 d", 86_400 * 10**9), ("9" * 15 + " d", (1 << 63) - 1),
        ("everyChunk", 0), ("", 0), ("-5", 0), ("20 parsecs", 0), ("9" * 16, 0), ("٣", 0),
    ],
)  # fmt: skip
def test_durations_of_settings(text: str, expected: int) -> None:
    assert parsed_ns(text) == expected
