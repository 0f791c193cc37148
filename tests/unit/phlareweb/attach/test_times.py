"""The kernel gives the total time; samples distribute it over stacks."""

from __future__ import annotations

from collections import Counter

from phlareweb.attach.processes import CpuTimes
from phlareweb.attach.samples import Frame, Samples, Stack
from phlareweb.attach.times import UNSEEN, processor_time, wall_time

PERIOD = 10
WORK, NAP = (Frame("work", "a.py", 1),), (Frame("nap", "a.py", 2),)


def seen(**threads: int) -> Counter[Stack]:
    return Counter({{"work": WORK, "nap": NAP}[name]: count for name, count in threads.items()})


def test_thread_time_comes_from_the_kernel_regardless_of_sample_count() -> None:
    samples: Samples = {(1, 1): seen(work=75, nap=25), (1, 2): seen(nap=90)}
    times = processor_time(samples, {1: CpuTimes(403, {1: 401, 2: 2})}, PERIOD)

    assert times == {WORK: 300, NAP: 101 + 2}


def test_time_without_samples_is_reported_separately() -> None:
    assert processor_time({(1, 1): seen(work=1)}, {1: CpuTimes(500, {1: 100, 9: 400})}, PERIOD) == {
        WORK: 100,
        UNSEEN: 400,
    }
    assert processor_time({}, {1: CpuTimes(30, {1: 30})}, PERIOD) == {UNSEEN: 30}


def test_a_thread_that_ended_counts_its_samples_within_the_time_of_its_process() -> None:
    samples: Samples = {(1, 7): seen(nap=50), (1, 1): seen(work=1)}

    assert processor_time(samples, {1: CpuTimes(1000, {1: 100})}, PERIOD) == {WORK: 100, NAP: 500, UNSEEN: 400}
    assert processor_time(samples, {1: CpuTimes(300, {1: 100})}, PERIOD) == {WORK: 100, NAP: 200}
    assert processor_time({(8, 8): seen(work=3)}, {}, PERIOD) == {WORK: 30}, "a process that nobody had asked about"


def test_wall_time_of_a_surviving_thread_equals_elapsed_time() -> None:
    samples: Samples = {(1, 1): seen(work=30, nap=60), (1, 2): seen(nap=5)}

    assert wall_time(samples, {(1, 1)}, 1000, PERIOD) == {WORK: 333, NAP: 667 + 50}
