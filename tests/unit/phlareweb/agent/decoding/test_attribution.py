"""The kernel's CPU time of each thread is divided among its samples, and none of it is lost."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from phlareweb.agent.decoding.attribution import (
    MAX_UNSAMPLED_NS,
    MAX_WAITS,
    MIN_SPARSE_NS,
    UNKNOWN_THREADS,
    CallerFinder,
    CallerState,
    CpuAttribution,
    PossibleCaller,
)
from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.schemas import BETWEEN_SAMPLES, SampleKey

MS = 1_000_000
NAMES = dict.fromkeys(range(1, 100), "worker")


def key(function: str, file: str = "app.py") -> SampleKey:
    return ((function, file, 1),), ()


def milliseconds(samples: Samples) -> dict[str, float]:
    return {";".join(frame[0] for frame in stack): values[0] / MS for (stack, _), values in samples.items()}


def test_each_thread_has_its_own_total_however_often_it_was_sampled() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_sample(1, key("render"), 3)
    cpu.add_sample(1, key("parse"), 1)
    cpu.add_sample(2, key("hash"), 1)
    cpu.add_time(1, 40 * MS)
    cpu.add_time(2, 90 * MS)

    assert milliseconds(cpu.drain(is_last=False)) == {"render": 30, "parse": 10, "hash": 90}


def test_time_without_a_sample_waits_for_the_next_one() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_time(1, 3 * MS)
    assert cpu.drain(is_last=False) == {}

    cpu.add_sample(1, key("render"), 1)
    cpu.add_time(1, 2 * MS)
    assert milliseconds(cpu.drain(is_last=False)) == {"render": 5}


def test_time_of_a_thread_without_recent_samples_goes_to_the_not_sampled_frame() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_sample(1, key("render"), 1)
    cpu.add_time(1, MS)
    cpu.drain(is_last=False)
    cpu.add_time(1, MAX_UNSAMPLED_NS)

    assert milliseconds(cpu.drain(is_last=False)) == {"[not sampled]": MAX_UNSAMPLED_NS / MS}


def test_sampled_short_threads_represent_the_others_but_a_long_one_does_not() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_sample(1, key("handle"), 1)
    for thread in range(1, 11):
        cpu.add_time(thread, MS, has_ended=True)
    cpu.add_sample(11, key("export"), 1)
    cpu.add_time(11, 100 * MS, has_ended=True)

    assert milliseconds(cpu.drain(is_last=False)) == {"handle": 10, "export": 100}


CART, PING = (("route", "/cart"),), (("route", "/ping"),)


def settled(cpu: CpuAttribution, due: list | None, seconds: int = 0) -> tuple[Samples, Samples]:
    cpu.settle_meters(profile := {}, surplus := {}, seconds * 10**9, due)
    return profile, surplus


def test_a_meter_has_its_own_total_and_its_samples_from_all_threads_of_a_pool() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_sample(1, key("poll"), 9)
    cpu.add_sample(1, key("cart"), 10 * MS, CART, CART)
    cpu.add_time(1, 2 * MS)
    for thread in (1, 2):
        cpu.add_metered_time(thread, 3 * MS, CART)
    cpu.add_metered_time(2, MS, PING)

    assert milliseconds(cpu.drain(is_last=False)) == {"poll": 2}
    assert milliseconds(settled(cpu, [CART])[0]) == {"cart": 6}
    assert settled(cpu, [PING])[0] == {(BETWEEN_SAMPLES, (("thread", "worker"), *PING)): [MS, 0]}


def test_a_sample_covers_later_time_only_briefly_and_up_to_its_weight() -> None:
    cpu, uploads = CpuAttribution(NAMES, 10 * MS), []
    cpu.add_sample(1, key("view"), 10 * MS, CART, CART)
    for seconds in (0, 10, 30):
        cpu.add_metered_time(1, 3 * MS, CART)
        uploads.append(tuple(map(milliseconds, settled(cpu, [CART], seconds))))

    assert uploads[:2] == [({"view": 3}, {})] * 2
    assert uploads[2] == ({"[not sampled];[between samples]": 3}, {"view": 4, "[surplus]": 4})


def test_time_without_a_stack_belongs_to_the_calls_that_run_under_the_meter() -> None:
    """In an event loop, a cheap route's meter runs on while the tasks of others compute."""
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_sample(1, (key("cart")[0], CART), 10 * MS, PING, CART)
    cpu.add_metered_time(1, 25 * MS, PING)

    assert {dict(labels)["route"] for _, labels in settled(cpu, None)[0]} == {"/cart"}


def test_unknown_threads_follow_the_native_samples_or_get_their_own_frame() -> None:
    cpu = CpuAttribution(NAMES, 10 * MS)
    cpu.add_native_sample(200, [key("left"), key("right")], 4_000_000)
    cpu.add_time(200, 10 * MS)
    cpu.add_time(UNKNOWN_THREADS, 30 * MS)
    assert milliseconds(cpu.drain(is_last=False)) == {"left": 20, "right": 20}

    cpu.add_time(UNKNOWN_THREADS, 7 * MS)
    assert milliseconds(cpu.drain(is_last=False)) == {"[native threads]": 7}


def test_the_total_is_exact_for_any_order_of_events() -> None:
    rng, cpu = random.Random(5), CpuAttribution(NAMES, 10 * MS)
    counted = reported = 0
    for step in range(5000):
        thread, meter = rng.randrange(12), rng.choice([(), (("route", "/a"),), (("route", "/b"),)])
        if rng.random() < 0.3:
            cpu.add_sample(thread, key(rng.choice("abcde")), rng.randint(1, 40 * MS), meter)
        counted += (cpu_ns := rng.randrange(15 * MS))
        if meter:
            cpu.add_metered_time(thread, cpu_ns, meter, rng.choice([0, 100 * MS]))
        else:
            cpu.add_time(thread, cpu_ns, rng.random() < 0.2)
        if rng.random() < 0.05 or step == 4999:
            reported += sum(values[0] for values in cpu.drain(is_last=step == 4999).values())
            reported += sum(values[0] for values in settled(cpu, None if step == 4999 else [meter], step)[0].values())

    assert reported == counted


@pytest.mark.parametrize("seed", range(3))
def test_mostly_idle_threads_report_their_time_soon_and_their_samples_in_full(seed: int) -> None:
    rng, cpu, period_ns = random.Random(seed), CpuAttribution(NAMES, 10 * MS), 50 * MS
    threads, used, weight_ns, shown = range(1, rng.randint(5, 60)), [], 0, Counter()
    for second in range(1, 301):
        used.append(0)
        for thread in rng.sample(threads, 3):
            cpu.add_time(thread, cpu_ns := rng.randrange(MS))
            used[-1] += cpu_ns
            if second > 100 and rng.random() < cpu_ns / period_ns:  # by then, all threads are sparse
                cpu.add_sample(thread, key("accept"), period_ns)
                weight_ns += period_ns
        shown.update(milliseconds(cpu.drain(is_last=second == 300)))
        if second % 10 == 0:
            profile, surplus = settled(cpu, None if second == 300 else [], second)
            shown.update(milliseconds(profile))
            shown["surplus"] += milliseconds(surplus).get("accept", 0)
            reported_ns = (shown.total() - shown["surplus"]) * MS
            assert reported_ns >= sum(used[:-MAX_WAITS]) - MIN_SPARSE_NS - 1

    assert shown["[not sampled]"] == 0
    assert shown["accept"] + shown["surplus"] == pytest.approx(weight_ns / MS)


def test_a_sparse_thread_that_is_never_sampled_ends_up_as_not_sampled() -> None:
    cpu, shown = CpuAttribution(NAMES, 10 * MS), Counter()
    for _ in range(100):
        cpu.add_time(1, 10 * MS)
        shown.update(milliseconds(cpu.drain(is_last=False)) | milliseconds(settled(cpu, [])[0]))

    assert shown["[not sampled];[between samples]"] <= MAX_UNSAMPLED_NS / MS < shown["[not sampled]"]


def callers(finder: CallerFinder, *candidates: PossibleCaller) -> list[str]:
    return [stack[-1][0] for stack, _ in finder.stacks(candidates)]


def test_native_work_goes_to_the_call_that_waits_for_it() -> None:
    found = callers(
        CallerFinder(),
        PossibleCaller(key("poll"), CallerState.SLEEPS, 0),
        PossibleCaller(key("join", "/usr/lib/python3.13/threading.py"), CallerState.WAITS, 0),
        PossibleCaller(key("listen"), CallerState.WAITS, 60_000 * MS),
        PossibleCaller(key("query"), CallerState.WAITS, 5000 * MS),
    )

    assert found == ["query"]


def test_a_thread_that_has_just_woken_from_a_sleep_is_not_a_caller() -> None:
    finder = CallerFinder()
    for state in (CallerState.SLEEPS, CallerState.SLEEPS, CallerState.RUNS):
        assert callers(finder, PossibleCaller(key("pause"), state, 0)) == ["[native threads]"]

    assert callers(finder, PossibleCaller(key("multiply"), CallerState.RUNS, 0)) == ["multiply"]
