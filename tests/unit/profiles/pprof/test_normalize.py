"""What normalisation drops, sums, repairs and divides, and what it must not lose."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels, StackProfile
from tests.support.formats.importing import only
from tests.support.profiles.listings import collapsed
from tests.support.profiles.pprof_model import (
    ANY_TIME,
    NOW_NS,
    SERIES,
    Profile,
    Sample,
    message,
    node_stacks,
    number,
    packed,
)

MAIN, WORK = ("main", "a.go", 1), ("work", "a.go", 2)


def prepare(data: bytes, limits: Limits = ANY_TIME, labels: Labels = SERIES) -> PreparedProfile:
    result = prepare_profile(data, "alice", labels, limits, NOW_NS)
    assert isinstance(result, PreparedProfile), result
    return result


def drawn(prepared: PreparedProfile) -> dict[tuple[str, ...], int]:
    """Return the values of the first sample type by the names on their stacks, as graphs show them."""
    sums = np.zeros(prepared.symbols.node_count, np.int64)
    for group in prepared.groups:
        np.add.at(sums, group.sample_node, group.sample_values[0])
    lines = collapsed(StackProfile(prepared.symbols, sums))
    return {tuple(stack.split(";")): value for stack, value in lines}


def test_profile_without_a_timestamp_gets_the_current_time() -> None:
    assert prepare(Profile([Sample((MAIN,), (1,))], time_ns=0).encode()).groups[0].time_ns == NOW_NS


def test_negative_and_zero_samples_are_dropped_and_counted() -> None:
    prepared = prepare(Profile([Sample((MAIN,), (-1,)), Sample((MAIN,), (0,)), Sample((WORK,), (4,))]).encode())
    assert prepared.dropped == {"negative_samples": 1, "zero_samples": 1}
    assert node_stacks(prepared.symbols) == [(), ("work",)]


def test_equal_stacks_are_summed_and_zero_values_among_them_dropped() -> None:
    samples = [Sample((MAIN, WORK), (1,)), Sample((MAIN,), (0,)), Sample((MAIN, WORK), (2,)), Sample((WORK,), (5,))]
    prepared = prepare(Profile(samples).encode())
    assert sorted(prepared.groups[0].sample_values.tolist()[0]) == [3, 5]
    assert prepared.dropped == {"zero_samples": 1}


def test_a_profile_of_which_nothing_is_left_has_no_groups() -> None:
    assert prepare(Profile([Sample((MAIN,), (0,))]).encode()).groups == ()
    assert prepare(Profile([]).encode()).groups == ()


def test_a_sample_with_an_unknown_location_is_dropped() -> None:
    stray = message(2, packed(1, [99]) + packed(2, [1]))
    prepared = prepare(Profile([Sample((MAIN,), (1,))], extra=stray).encode())
    assert prepared.dropped == {"samples_with_unknown_location": 1}


@pytest.mark.parametrize(
    ("location", "name"),
    [
        pytest.param(number(1, 50) + message(4, number(1, 99)), "[unknown]", id="of an unknown function"),
        pytest.param(number(1, 50) + number(2, 99) + number(3, 4096), "0x1000", id="of an unknown mapping"),
        pytest.param(
            number(1, 50) + number(2, 99) + message(4, number(1, 1)),
            "main",
            id="of an unknown mapping, with a function",
        ),
        pytest.param(
            number(1, 50) + message(4, number(1, 99)) + message(4, number(1, 1)),
            "main",
            id="of an unknown function inlined into a known one",
        ),
    ],
)
def test_a_sample_whose_location_is_not_wholly_described_counts(location: bytes, name: str) -> None:
    stray = message(4, location) + message(2, packed(1, [50]) + packed(2, [5]))
    prepared = prepare(Profile([Sample((MAIN, WORK), (1,))], extra=stray).encode())
    assert (drawn(prepared), prepared.dropped) == ({("main", "work"): 1, (name,): 5}, {})


def test_negative_value_is_dropped_without_the_other_values_of_its_sample() -> None:
    types = (("alloc_space", "bytes"), ("inuse_space", "bytes"))
    samples = [Sample((MAIN,), (8, -28)), Sample((WORK,), (29, 0)), Sample((MAIN, WORK), (-1, -2))]
    prepared = prepare(Profile(samples, types=types).encode())
    assert drawn(prepared) == {("main",): 8, ("work",): 29}
    assert prepared.groups[0].sample_values.sum(axis=1).tolist() == [37, 0]
    assert prepared.dropped == {"negative_values": 1, "negative_samples": 1}


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        pytest.param("Grüße".encode("latin-1"), "Gr\ufffd\ufffde", id="latin-1"),
        pytest.param(b"\xff", "\ufffd", id="bytes that are no text"),
        pytest.param(b"\xed\xa0\x80", "\ufffd\ufffd\ufffd", id="a surrogate"),
        pytest.param(b"\xc0\x80", "\ufffd\ufffd", id="an overlong character"),
        pytest.param(b"\xf4\x90\x80\x80", "\ufffd\ufffd\ufffd\ufffd", id="beyond the last character"),
        pytest.param("ab€".encode()[:-1], "ab\ufffd", id="a torn character"),
        pytest.param("a😀".encode()[:-1] + b"b", "a\ufffdb", id="a torn character in the middle"),
    ],
)
def test_invalid_utf_8_is_replaced_and_the_rest_of_the_string_is_preserved(sent: bytes, expected: str) -> None:
    assert sent.decode("utf-8", "replace") == expected, "Python counts mistakes the same way"
    data = Profile([Sample((MAIN,), (1,)), Sample((MAIN, WORK), (2,), (("city", "Köln"),))]).encode()
    prepared = prepare(data.replace(message(6, b"work"), message(6, sent)))
    assert drawn(prepared) == {("main",): 1, ("main", expected): 2}
    assert (prepared.dropped, prepared.damaged_text) == ({"damaged_texts": 1}, expected)
    assert [dict(group.labels).get("city") for group in prepared.groups] == [None, "Köln"]


def test_a_repaired_text_keeps_to_the_limit_of_texts() -> None:
    limits = replace(ANY_TIME, max_profile_symbol_value_length=7)
    data = Profile([Sample((MAIN,), (1,))]).encode().replace(message(6, b"main"), message(6, b"\xff" * 5))
    assert drawn(prepare(data, limits)) == {("\ufffd\ufffd",): 1}


@pytest.mark.parametrize("seed", range(12))
def test_a_deep_stack_loses_only_its_middle_whichever_way_it_arrives(seed: int) -> None:
    rng = Random(seed)
    max_depth = rng.choice([2, 3, 4, 9, 140])
    limits = replace(ANY_TIME, max_profile_stacktrace_depth=max_depth)
    depths = [rng.choice([1, max_depth, max_depth + 1, max_depth + 2, 3 * max_depth]) for _ in range(20)]
    stacks = [(*rng.choices("abc", k=depth - 1), f"leaf{number}") for number, depth in enumerate(depths)]
    at_leaf = min(max_depth // 2, 64)
    expected = {
        stack if len(stack) <= max_depth else (*stack[: max_depth - 1 - at_leaf], "[truncated]", *stack[-at_leaf:]): 7
        for stack in stacks
    }
    pushed = Profile([Sample(tuple((name, "", 0) for name in stack), (7,)) for stack in stacks]).encode(rng)
    uploaded = only("".join(f"{';'.join(stack)} 7\n" for stack in stacks).encode(), limits=limits).pprof
    for data in (pushed, uploaded):
        prepared = prepare(data, limits)
        assert drawn(prepared) == expected
        assert prepared.dropped == {"truncated_stacks": sum(depth > max_depth for depth in depths)}


def test_equal_frames_of_a_mapping_with_functions_merge_whatever_their_address() -> None:
    def at(addresses: tuple[int, int], flags: bytes) -> PreparedProfile:
        mapping = message(3, number(1, 1) + number(2, 4096) + flags)
        locations = b"".join(
            message(4, number(1, 7 + row) + number(2, 1) + number(3, address) + message(4, number(1, 9) + number(2, 5)))
            for row, address in enumerate(addresses)
        )
        samples = b"".join(message(2, packed(1, [ident]) + packed(2, [1])) for ident in (7, 8))
        function = message(5, number(1, 9) + number(2, 1))
        return prepare(Profile([], extra=mapping + locations + samples + function).encode())

    merged, apart = at((100, 200), number(7, 1)), at((100, 200), b"")
    assert merged.groups[0].sample_values.tolist() == [[2]]
    assert (merged.symbols.location_address.tolist(), merged.symbols.mapping_start.tolist()) == ([0], [0, 0])
    assert apart.groups[0].sample_values.tolist() == [[1, 1]]
    assert sorted(apart.symbols.location_address.tolist()) == [100, 200]


def test_string_labels_split_series_and_numeric_labels_do_not() -> None:
    prepared = prepare(
        Profile(
            [
                Sample((MAIN,), (1,), (("pod", "a"), ("bytes", 16))),
                Sample((MAIN,), (2,), (("bytes", 32),)),
                Sample((MAIN,), (4,), (("pod", "a"),)),
                Sample((MAIN,), (8,)),
            ]
        ).encode()
    )
    sums = {group.labels: group.sample_values.tolist() for group in prepared.groups}
    assert sums == {SERIES: [[10]], tuple(sorted((*SERIES, ("pod", "a")))): [[5]]}


def test_a_series_label_wins_and_sets_that_become_equal_are_summed() -> None:
    samples = [Sample((MAIN,), (1,), (("pod", "a"),)), Sample((MAIN,), (2,), (("pod", "b"),))]
    labels = tuple(sorted((*SERIES, ("pod", "z"))))
    prepared = prepare(Profile(samples).encode(), labels=labels)
    assert [(group.labels, group.sample_values.tolist()) for group in prepared.groups] == [(labels, [[3]])]


@pytest.mark.parametrize(
    ("key", "value", "span"),
    [
        pytest.param("span_id", "00000000000000ff", 255, id="sixteen hexadecimal digits are a span id"),
        pytest.param("profile_id", "ABCDEF0123456789", 0xABCDEF0123456789, id="its older name and capitals count"),
        pytest.param("span_id", "ff", 0, id="fewer digits are none"),
        pytest.param("span_id", "00000000000000fg", 0, id="other characters are none"),
    ],
)
def test_span_ids_stay_on_the_sample_and_do_not_split_series(key: str, value: str, span: int) -> None:
    samples = [Sample((MAIN,), (1,), ((key, value),)), Sample((WORK,), (2,))]
    (group,) = prepare(Profile(samples).encode()).groups
    assert group.labels == SERIES
    assert sorted(group.sample_span.tolist()) == ([0, span] if span else [])


@pytest.mark.parametrize(
    ("value", "trace"),
    [
        pytest.param("7c9e66797425440DE944be07fc1f90ae", (0x7C9E66797425440D, 0xE944BE07FC1F90AE), id="32 digits"),
        pytest.param("0" * 31 + "1", (0, 1), id="leading zeros"),
        pytest.param("0" * 32, None, id="zeros are none"),
        pytest.param("7c9e66797425440d", None, id="half an id is none"),
        pytest.param("7c9e66797425440de944be07fc1f90ag", None, id="other characters are none"),
        pytest.param("g" * 32, None, id="no hexadecimal digit at all"),
    ],
)
def test_trace_ids_stay_on_the_sample_and_do_not_split_series(value: str, trace: tuple[int, int] | None) -> None:
    samples = [Sample((MAIN,), (1,), (("trace_id", value),)), Sample((WORK,), (2,))]
    (group,) = prepare(Profile(samples).encode()).groups
    assert group.labels == SERIES
    found = sorted(map(tuple, group.sample_trace.tolist()))
    assert found == ([(0, 0), trace] if trace else [])


def test_samples_of_two_traces_are_two_rows_and_another_profile_than_without() -> None:
    traced = [Sample((MAIN,), (1,), (("trace_id", digit * 32),)) for digit in "aab"]
    (group,) = prepare(Profile(traced).encode()).groups
    assert sorted(group.sample_values[0].tolist()) == [1, 2]
    (plain,) = prepare(Profile([Sample((MAIN,), (3,))]).encode()).groups
    (zeros,) = prepare(Profile([Sample((MAIN,), (3,), (("trace_id", "0" * 32),))]).encode()).groups
    assert plain.profile_id == zeros.profile_id != group.profile_id


def test_an_invalid_label_set_is_reported_and_the_others_are_stored() -> None:
    samples = [Sample((MAIN,), (1,), (("pod", "p" * 3000),)), Sample((MAIN,), (2,))]
    prepared = prepare(Profile(samples).encode())
    assert [group.sample_values.tolist() for group in prepared.groups] == [[[2]]]
    assert [rejection.reason for rejection in prepared.rejected_groups] == [Reason.LABEL_VALUE_TOO_LONG]


def test_too_many_label_sets_are_rejected() -> None:
    samples = [Sample((MAIN,), (1,), (("pod", str(row)),)) for row in range(5)]
    limits = replace(ANY_TIME, max_label_groups_per_profile=4)
    result = prepare_profile(Profile(samples).encode(), "alice", SERIES, limits, NOW_NS)
    assert isinstance(result, Rejection)
    assert result.reason is Reason.LABEL_GROUPS_LIMIT


def test_dashes_and_colons_in_types_become_underscores() -> None:
    profile = Profile([Sample((MAIN,), (1,))], types=(("alloc-size", "by:tes"),), period_type=("c:pu", "ns"))
    (group,) = prepare(profile.encode()).groups
    assert [(kind.name, kind.unit) for kind in group.sample_types] == [("alloc_size", "by_tes")]
    assert group.period_type.name == "c_pu"


@pytest.mark.parametrize(
    "stacks",
    [pytest.param(((MAIN,), (MAIN,)), id="in one stack"), pytest.param(((MAIN,), (WORK,)), id="over two stacks")],
)
def test_values_that_add_up_to_more_than_64_bits_are_rejected(
    stacks: tuple[tuple[tuple[str, str, int], ...], ...],
) -> None:
    samples = [Sample(stack, ((1 << 63) - 1,)) for stack in stacks]
    result = prepare_profile(Profile(samples).encode(), "alice", SERIES, ANY_TIME, NOW_NS)
    assert isinstance(result, Rejection)
    assert result.reason is Reason.MALFORMED_PROFILE
    assert "64 bits" in result.message
