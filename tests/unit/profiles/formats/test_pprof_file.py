"""Uploaded pprof files: time units, drop_frames and keep_frames, and counters since the start of the process."""

from dataclasses import replace
from random import Random

import pytest

from phlareweb.common.proto import profile_pb2
from tests.support.formats.importing import HINTS, only, rejection_of
from tests.support.formats.reading import folded, frames_of, profile_of, types_of
from tests.support.profiles.pprof_model import Profile, Sample

GO_HEAP = (("alloc_objects", "count"), ("alloc_space", "bytes"), ("inuse_objects", "count"), ("inuse_space", "bytes"))
GO_MUTEX = (("contentions", "count"), ("delay", "nanoseconds"))


def sample(stack: str, *values: int) -> Sample:
    return Sample(tuple((name, "a.cc", 3) for name in stack.split(";")), values, (("route", "/cart"),))


@pytest.mark.parametrize(
    ("unit", "factor"), [("microseconds", 10**3), ("ms", 10**6), ("Seconds", 10**9), ("s", 10**9), ("ns", 1)]
)
def test_times_become_nanoseconds(unit: str, factor: int) -> None:
    profile = Profile([sample("main;work", 5, 250)], (("samples", "count"), ("cpu", unit)), ("cpu", unit), period=50)
    one = only(profile.encode(Random(unit)))
    message = profile_of(one)
    assert types_of(one) == [("samples", "count"), ("cpu", "nanoseconds")]
    assert (folded(one, 0), folded(one, 1)) == ({"main;work": 5}, {"main;work": 250 * factor})
    assert (message.string_table[message.period_type.unit], message.period) == ("nanoseconds", 50 * factor)
    assert (message.time_nanos, message.duration_nanos) == (profile.time_ns, profile.duration_ns)
    assert [message.string_table[label.str] for label in message.sample[0].label] == ["/cart"]
    assert frames_of(one) == {("main", "a.cc", 3), ("work", "a.cc", 3)}


def test_a_time_beyond_64_bits_is_rejected() -> None:
    assert "64 bits" in rejection_of(Profile([sample("main", 1 << 40)], (("cpu", "seconds"),)).encode()).message


def with_filters(stacks: list[str], drop: str, keep: str = "") -> profile_pb2.Profile:
    message = profile_pb2.Profile.FromString(Profile([sample(stack, 10) for stack in stacks]).encode(Random(drop)))
    message.drop_frames, message.keep_frames = len(message.string_table), len(message.string_table) + 1
    message.string_table.extend([drop, keep])
    return message


@pytest.mark.parametrize(
    ("stack", "drop", "keep", "expected"),
    [
        ("main;load;malloc;grow;mmap", "malloc|mmap", "", "main;load"),
        ("main;tc_new;tc_grow", "tc_.*", "tc_new", "main;tc_new"),
        ("start;main;start;inner", "start", "", "start;main"),
        ("main;operator new(unsigned long);grow", "operator new", "", "main"),
        ("main;my_malloc", "malloc", "", "main;my_malloc"),
    ],
)
def test_dropped_frames_give_their_value_to_the_caller(stack: str, drop: str, keep: str, expected: str) -> None:
    one = only(with_filters([stack, "other"], drop, keep).SerializeToString())
    assert folded(one) == {expected: 10, "other": 10}
    assert one.dropped == ({} if stack == expected else {"stack_ends_in_drop_frames": 1})


def test_an_inlined_function_is_dropped_without_the_function_around_it() -> None:
    message = with_filters(["main;load;grow", "main;malloc"], "malloc")
    ids = {message.string_table[one.name]: one.id for one in message.function}
    (load,) = (one for one in message.location if one.line[0].function_id == ids["load"])
    load.line.insert(0, profile_pb2.Line(function_id=ids["malloc"]))
    assert folded(only(message.SerializeToString())) == {"main;load": 10, "main": 10}


def test_an_invalid_expression_is_rejected() -> None:
    assert "is not valid" in rejection_of(with_filters(["main"], "(").SerializeToString()).message


STORING = replace(HINTS, is_stored=True)


def go_file(types: tuple[tuple[str, str], ...], leaf: str, seconds: int) -> bytes:
    values = tuple(range(1, len(types) + 1))
    return Profile([Sample(((leaf, "/src/main.go", 3),), values)], types, duration_ns=seconds * 10**9).encode()


@pytest.mark.parametrize(
    ("seconds", "columns", "remedy"), [(0, [2, 3], "allocs?seconds="), (30, [0, 1], "heap without")]
)
def test_of_a_go_heap_profile_only_the_true_half_is_stored(seconds: int, columns: list[int], remedy: str) -> None:
    data = go_file(GO_HEAP, "main.fill", seconds)
    stored = only(data, STORING)
    assert types_of(stored) == [GO_HEAP[column] for column in columns]
    assert [folded(stored, row) for row in (0, 1)] == [{"main.fill": column + 1} for column in columns]
    assert f"/debug/pprof/{remedy}" in stored.notes[0]
    for hints in (HINTS, replace(STORING, has_deltas=True)):
        assert (types_of(only(data, hints)), only(data, hints).notes) == (list(GO_HEAP), ())


@pytest.mark.parametrize(("leaf", "endpoint"), [("sync.(*Mutex).Unlock", "mutex"), ("runtime.selectgo", "block")])
def test_contentions_since_process_start_are_rejected_with_the_remedy(leaf: str, endpoint: str) -> None:
    assert f"/debug/pprof/{endpoint}?seconds=" in rejection_of(go_file(GO_MUTEX, leaf, 0), STORING).message
    assert types_of(only(go_file(GO_MUTEX, leaf, 30), STORING)) == list(GO_MUTEX)
