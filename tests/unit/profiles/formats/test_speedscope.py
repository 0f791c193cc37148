"""speedscope: evented and sampled profiles, units, related profiles, and invalid files."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.formats.convert import convert_body
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.parameters import BodyFormat, IngestParameters, parse_parameters
from ingest.profiles.formats.speedscope import SCHEMA, convert_speedscope_file
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.proto import profile_pb2
from tests.support.formats.importing import imported
from tests.support.formats.reading import folded, frames_of, profile_of, types_of

FRAMES = [{"name": name} for name in "abcd"]
NOW_NS = 1_700_000_000_000_000_000


def sampled(**changes: Any) -> dict[str, Any]:
    return {
        "type": "sampled", "name": "one", "unit": "seconds", "startValue": 0, "endValue": 14,
        "samples": [[0, 1, 2], [0, 1, 2], [0, 1, 3], [0, 1]], "weights": [1, 4, 4, 5],
    } | changes  # fmt: skip


def evented(written: str, **changes: Any) -> dict[str, Any]:
    """Make a profile of events written as ``O0@1``, separated by spaces."""
    made = [{"type": one[0], "frame": int(one[1]), "at": float(one[3:])} for one in written.split()]
    return {"type": "evented", "name": "", "unit": "none", "startValue": 0, "endValue": 14, "events": made} | changes


def file(*profiles: dict[str, Any], frames: list[dict[str, Any]] = FRAMES, schema: str = SCHEMA) -> bytes:
    return json.dumps({"$schema": schema, "shared": {"frames": frames}, "profiles": profiles}).encode()


def convert(
    body: bytes, name: str = "app", rate: str = "100", limits: Limits = DEFAULT_LIMITS
) -> list[ConvertedProfile] | Rejection:
    parameters = parse_parameters({"name": name, "sampleRate": rate}, NOW_NS)
    assert isinstance(parameters, IngestParameters)
    return convert_body(BodyFormat.SPEEDSCOPE, {"": body}, parameters, limits)


def converted(body: bytes, name: str = "app", rate: str = "100") -> list[ConvertedProfile]:
    result = convert(body, name, rate)
    assert isinstance(result, list), result
    return result


def test_events_give_the_time_between_them_to_the_open_stack():
    (one,) = converted(file(evented("O0@0 O1@0 O2@0 C2@2 O3@2 C3@6 C2@6 C1@14 C0@14".replace("C2@6 ", ""))))
    assert types_of(one) == [("cpu", "nanoseconds")]
    assert folded(one) == {"a;b;c": 20_000_000, "a;b;d": 40_000_000, "a;b": 80_000_000}
    assert profile_of(one).time_nanos == NOW_NS
    assert "profile_name" not in dict(one.labels)


@pytest.mark.parametrize(
    ("unit", "unit_ns"), [("seconds", 10**9), ("milliseconds", 10**6), ("microseconds", 10**3), ("nanoseconds", 1)]
)
@pytest.mark.parametrize("rate", ["100", "0", "1000"])
def test_units_of_time_become_nanoseconds_whatever_the_sample_rate(unit: str, unit_ns: int, rate: str):
    (one,) = converted(file(sampled(unit=unit)), rate=rate)
    assert types_of(one) == [("cpu", "nanoseconds")]
    assert folded(one) == {"a;b;c": 5 * unit_ns, "a;b;d": 4 * unit_ns, "a;b": 5 * unit_ns}
    assert profile_of(one).period == (10**6 if rate == "1000" else unit_ns)


def test_app_name_suffix_sets_the_type_of_a_single_profile():
    (wall,) = converted(file(sampled()), "app.wall")
    assert (types_of(wall), dict(wall.labels)["__name__"]) == ([("wall", "nanoseconds")], "wall")
    (memory,) = converted(file(sampled(unit="bytes")), "app.inuse_space")
    assert types_of(memory) == [("inuse_space", "bytes")]
    assert folded(memory) == {"a;b;c": 5, "a;b;d": 4, "a;b": 5}


def test_each_of_several_profiles_gets_its_type_from_its_unit():
    one, two, three = converted(
        file(sampled(), sampled(name="two", unit="bytes"), sampled(name="three", unit="none")), "app.cpu"
    )
    assert [dict(part.labels)["profile_name"] for part in (one, two, three)] == ["one", "two", "three"]
    assert [dict(part.labels)["__name__"] for part in (one, two, three)] == ["wall", "memory", "process_cpu"]
    assert [dict(part.labels)["service_name"] for part in (one, two, three)] == ["app.cpu", "app.cpu", "app"]


def test_profiles_of_one_name_and_unit_are_one():
    parts = converted(file(sampled(), sampled(startValue=7), sampled(name="two"), evented("O0@0 C0@1", name="two")))
    assert [(dict(part.labels)["profile_name"], types_of(part)[0][0]) for part in parts] == [
        ("one", "wall"), ("two", "wall"), ("two", "cpu"),
    ]  # fmt: skip
    assert [sum(folded(part).values()) for part in parts] == [28 * 10**9, 14 * 10**9, 10**7]


def test_files_and_lines_are_preserved():
    frames = [{"name": "a", "file": "a.py", "line": 3, "col": 2}, {"name": "b", "line": None}]
    (one,) = converted(file(sampled(samples=[[0, 1]], weights=[1]), frames=frames))
    assert frames_of(one) == {("a", "a.py", 3), ("b", "", 0)}


def test_frames_open_at_the_end_last_until_the_end():
    (one,) = converted(file(evented("O0@0 O1@4")), rate="0")
    assert folded(one) == {"a": 4, "a;b": 10}


def test_times_are_rounded_so_that_sums_stay_exact():
    # Each of the three intervals is 1/3 ns.
    events = evented("O0@0 C0@0.333 O1@0.333 C1@0.667 O2@0.667 C2@1", unit="nanoseconds", endValue=1)
    (one,) = converted(file(events))
    assert sum(folded(one).values()) == 1


def test_large_whole_numbers_keep_every_digit():
    start = (1 << 62) + 1
    events = [{"type": "O", "frame": 0, "at": start}, {"type": "C", "frame": 0, "at": start + 3}]
    (one,) = converted(file(evented("", events=events, unit="nanoseconds", endValue=start + 3)))
    assert folded(one) == {"a": 3}


@pytest.mark.parametrize(
    ("body", "says"),
    [
        (b"", "JSON"),
        (b"{", "JSON"),
        (b"[]", "JSON"),
        (b'{"profiles": []}', "$schema"),
        (b"\xff\xfe", "JSON"),
        (b"[" * 100_000, "JSON"),
        (b'{"x": ' * 100_000, "JSON"),
        (file(schema="https://example.org"), "schema"),
        (file(sampled(type="other")), "neither"),
        (file(sampled(unit="furlongs")), "unit"),
        (file(sampled(weights=[1])), "weights"),
        (file(sampled(samples=[[4]], weights=[1])), "frame index 4"),
        (file(sampled(samples=[[-1]], weights=[1])), "frame index -1"),
        (file(sampled(samples=[["x"]], weights=[1])), "samples"),
        (file(sampled(samples=[[0]], weights=[-1])), "negative"),
        (file(sampled(samples=[[0]], weights=[1e300])), "out of range"),
        (file(sampled(samples=[[0]], weights=[1e18])), "64 bits"),
        (file(evented("O0@0 C1@1")), "opened last"),
        (file(evented("C0@0")), "opened last"),
        (file(evented("O9@0")), "frame index 9"),
        (file(evented("X0@0")), "'X'"),
        (file(evented("O0@5 C0@4")), "order"),
        (file(evented("O0@5", endValue=4) | {"endValue": float("1e300")}), "out of range"),
    ],
)
def test_malformed_file_is_rejected(body: bytes, says: str):
    result = convert(body)
    assert isinstance(result, Rejection)
    assert result.reason is Reason.MALFORMED_PROFILE
    assert says in result.message


def test_too_many_stacks_are_noticed_while_reading():
    body = file(sampled(samples=[[0], [1], [2], [99]], weights=[1, 1, 1, 1]))
    rejected = convert(body, limits=Limits(max_profile_stacktrace_samples=2))
    assert isinstance(rejected, Rejection)
    assert rejected.reason is Reason.SAMPLES_LIMIT, "what is damaged behind them is never reached"


def test_deep_events_cost_no_more_than_their_number():
    depth = 20_000
    events = [{"type": "O", "frame": 0, "at": n} for n in range(depth)]
    events += [{"type": "C", "frame": 0, "at": depth + n} for n in range(depth)]
    (one,) = converted(file(evented("", events=events, endValue=2 * depth)), rate="0")
    stacks = folded(one)
    assert len(stacks) == 1002
    assert sum(stacks.values()) == 2 * depth - 1


calls = st.recursive(
    st.tuples(st.integers(0, 3), st.integers(0, 5), st.just(())),
    lambda below: st.tuples(st.integers(0, 3), st.integers(0, 5), st.lists(below, max_size=3).map(tuple)),
    max_leaves=10,
)


@given(st.lists(calls, max_size=4))
def test_events_and_samples_of_the_same_calls_are_the_same_profile(roots: list):
    events: list[dict[str, Any]] = []
    samples: list[list[int]] = []
    weights: list[int] = []
    at = 0

    def run(call: tuple[int, int, tuple], above: list[int]) -> None:
        nonlocal at
        frame, own, below = call
        events.append({"type": "O", "frame": frame, "at": at})
        at += own
        samples.append([*above, frame])
        weights.append(own)
        for one in below:
            run(one, [*above, frame])
        events.append({"type": "C", "frame": frame, "at": at})

    for root in roots:
        run(root, [])
    (first,) = converted(file(evented("", events=events, endValue=at)))
    (second,) = converted(file(sampled(samples=samples, weights=weights, unit="none", endValue=at)))
    assert folded(first) == folded(second)


def measured(name: str, unit: str, weight: int) -> dict[str, Any]:
    return sampled(name=name, unit=unit, samples=[[0]], weights=[weight])


@pytest.mark.parametrize(
    "names",
    [
        (
            "CPU time profile for 1:0:1",
            "Wall time profile for 1:0:1",
            "Memory allocation profile",
            "Memory deallocation profile",
        ),
        ("cpu", "wall", "alloc_space", "freed"),
        ("CPU Time", "Wall-clock time (main)", "Allocated bytes", "Bytes freed"),
    ],
)
def test_the_measures_of_a_file_stay_separate_types(names: tuple[str, ...]):
    body = file(
        *map(measured, names, ("microseconds", "milliseconds", "bytes", "bytes"), (7, 9, 640, 64), strict=False)
    )
    expected = [
        ("process_cpu", [("cpu", "nanoseconds")], 7_000),
        ("wall", [("wall", "nanoseconds")], 9_000_000),
        ("memory", [("alloc_space", "bytes")], 640),
        ("memory", [("freed_space", "bytes")], 64),
    ]
    for profiles in (imported(body).profiles, imported(body, ImportHints("cpu")).profiles, converted(body)):
        assert [(dict(one.labels)["__name__"], types_of(one), folded(one)["a"]) for one in profiles] == expected


@pytest.mark.parametrize(
    ("names", "warns"),
    [(('Thread 1 "cpu"', 'Thread 2 "pool"'), False), (("worker 1", "worker 2"), False), (("user", "real"), True)],
)
def test_profiles_that_may_measure_different_things_get_a_note(names: tuple[str, str], warns: bool):
    result = imported(file(*(measured(name, "seconds", 1) for name in names)))
    assert [types_of(one) for one in result.profiles] == [[("wall", "nanoseconds")]] * 2
    assert any("profile_name" in note for note in result.notes) == warns


@pytest.mark.parametrize(
    ("name", "sample_type", "is_ambiguous"),
    [
        ("Allocations", "alloc_objects", False),
        ("Memory allocation profile for 7:0:7 in app.py", "alloc_objects", False),
        ("allocated_bytes", "alloc_space", False),
        ("Live objects", "inuse_objects", False),
        ("page-faults", "events", False),
        ("Thread 7 alloc-worker", "cpu", False),
        ("CPU in allocations", "cpu", False),
        ("python allocations.py", "cpu", True),
        ("", "cpu", True),
    ],
)
def test_a_count_without_a_unit_does_not_become_cpu_time(name: str, sample_type: str, is_ambiguous: bool) -> None:
    body = file(sampled(unit="none", name=name))
    for [one] in (convert(body), convert_speedscope_file(body, ImportHints(sample_rate=100), DEFAULT_LIMITS)):
        profile = profile_pb2.Profile.FromString(one.pprof)
        assert profile.string_table[profile.sample_type[0].type] == sample_type
        assert sum(sample.value[0] for sample in profile.sample) == (14 * 10**7 if sample_type == "cpu" else 14)
        assert bool(one.notes) == is_ambiguous


def test_a_given_type_that_contradicts_the_name_is_used_with_a_note() -> None:
    [one] = convert(file(sampled(unit="none", name="Allocations")), "app.cpu")
    assert (dict(one.labels)["__name__"], "has no unit" in one.notes[0]) == ("process_cpu", True)
