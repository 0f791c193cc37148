"""Merging and bounding of profiles."""

from __future__ import annotations

import random
from collections import Counter

from phlareweb.agent import schemas
from phlareweb.agent.delivery.accumulator import ProfileAccumulator, aligned, split_by_labels
from phlareweb.agent.delivery.profiles import MAX_LABEL_SETS_PER_PROFILE, ProcessProfile, ProfileSchema, Samples

CPU = ProfileSchema("process_cpu", (("cpu", "nanoseconds"), ("samples", "count")))
IN_USE = ProfileSchema("memory", (("inuse_space", "bytes"),), is_gauge=True)
WORK = ((("work", "a.py", 3), ("main", "a.py", 9)), ())


def self_times(samples: Samples) -> Counter[str]:
    times: Counter[str] = Counter()
    for (stack, _), values in samples.items():
        times[stack[0][0]] += values[0]
    return times


def test_profiles_add_up_and_cover_their_whole_range() -> None:
    merged, first = ProfileAccumulator(CPU, 10), ProcessProfile(CPU, 20, 30, {WORK: [5, 1]})
    merged.add(first)
    merged.add(ProcessProfile(CPU, 10, 25, {WORK: [7, 2]}))

    assert merged.profile == ProcessProfile(CPU, 10, 30, {WORK: [12, 3]})
    assert first.samples == {WORK: [5, 1]}


def test_the_latest_snapshot_of_a_gauge_wins_in_any_order() -> None:
    merged = ProfileAccumulator(IN_USE, 10)
    for end_ns, size in [(10, 100), (30, 60), (20, 80)]:
        merged.add(ProcessProfile(IN_USE, end_ns - 10, end_ns, {WORK: [size]}))

    assert merged.profile == ProcessProfile(IN_USE, 20, 30, {WORK: [60]})


def test_the_additive_profiles_of_a_process_get_one_time_range() -> None:
    calls, one, other = ProfileSchema("calls", (("calls", "count"),)), (("process", "0"),), (("process", "1"),)
    sent = [(one, CPU, 10, 18), (one, calls, 13, 20), (one, IN_USE, 5, 25), (other, calls, 14, 15)]

    series = aligned([(labels, ProcessProfile(*fields, {})) for labels, *fields in sent])

    assert [(profile.start_ns, profile.end_ns) for _, profile in series] == [(10, 20), (10, 20), (5, 25), (14, 15)]


def merge_random_stacks(functions: int) -> tuple[Samples, Counter[str]]:
    generator, merged, expected = random.Random(1), ProfileAccumulator(CPU, 200), Counter[str]()
    for at in range(1, 3000):
        stack = tuple((f"f{generator.randrange(functions)}", "a.py", 1) for _ in range(4))
        samples = {(stack, ()): [generator.randrange(1, 1000), 1]}
        merged.add(ProcessProfile(CPU, at, at + 1, samples))
        expected += self_times(samples)
        assert len(merged.profile.samples) <= 200
    return merged.profile.samples, expected


def test_truncation_preserves_the_self_time_of_each_function() -> None:
    samples, expected = merge_random_stacks(functions=20)
    assert self_times(samples) == expected


def test_truncation_preserves_the_total_with_any_number_of_functions() -> None:
    samples, expected = merge_random_stacks(functions=100_000)
    assert self_times(samples).total() == expected.total()


def test_no_profile_has_more_label_sets_than_the_limit() -> None:
    limit = MAX_LABEL_SETS_PER_PROFILE
    samples = {((), (("route", str(n // 2)), ("span_id", str(n)))): [n] for n in range(2 * limit + 2)}

    parts = split_by_labels(ProcessProfile(schemas.EXCEPTIONS, 0, 1, samples), MAX_LABEL_SETS_PER_PROFILE)

    assert [len(part.samples) for part in parts] == [2 * limit, 2]
    assert parts[0].samples | parts[1].samples == samples
