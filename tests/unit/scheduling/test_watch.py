"""Which requests are stopped or paused, given their measured costs."""

import mmap

import pytest

from ingest.scheduling.thread_usage import ThreadUsage, attribute_memory
from ingest.scheduling.watch import CostBudget, StopCause, Watch, decide_pauses, decide_stops

MIB = 1 << 20
BUDGET = CostBudget(cpu_seconds=10, memory_bytes=100 * MIB)
NOW_SECONDS = 1000.0


def watch_of(tenant: str | None = None, **measured: object) -> Watch:
    watch = Watch(BUDGET, tenant)
    vars(watch).update({"floor_bytes": 0, "active_seconds": NOW_SECONDS} | measured)
    return watch


def test_growth_belongs_to_the_thread_with_the_page_faults_and_not_to_the_one_that_computes() -> None:
    computing, allocating = ThreadUsage(0.02, 0), ThreadUsage(0.001, 10)
    assert attribute_memory(10 * mmap.PAGESIZE, [computing, allocating]) == [0, 10 * mmap.PAGESIZE]
    assert attribute_memory(20 * MIB, [computing, allocating]) == [0, pytest.approx(20 * MIB)], "huge pages"


def test_memory_that_no_request_has_touched_is_attributed_to_none() -> None:
    assert attribute_memory(MIB, [ThreadUsage(0.02, 0)]) == [0]
    assert attribute_memory(-MIB, [ThreadUsage(0, 0), ThreadUsage(0.01, 0)]) == [0, -MIB]


def test_only_a_request_beyond_its_budget_is_stopped() -> None:
    watches = [
        watch_of(cpu_seconds=11),
        watch_of(memory_bytes=101 * MIB),
        watch_of(cpu_seconds=9, memory_bytes=99 * MIB),
    ]
    decide_stops(watches, 200 * MIB, 500 * MIB)
    assert [watch.cause for watch in watches] == [StopCause.CPU_TIME, StopCause.MEMORY, None]


def test_a_request_is_not_blamed_for_more_than_the_process_has_gained() -> None:
    watch = watch_of(memory_bytes=900 * MIB, floor_bytes=1000 * MIB)
    decide_stops([watch], 1050 * MIB, 500 * MIB)
    assert (watch.cause, watch.memory_bytes) == (None, 50 * MIB)


def test_the_largest_requests_that_have_not_begun_to_write_are_stopped_until_the_process_fits() -> None:
    watches = [watch_of(memory_bytes=size * MIB) for size in (1, 70, 90, 80)]
    watches.append(watch_of(memory_bytes=99 * MIB, is_shielded=True))
    for _ in range(2):  # the stopped ones have not freed their memory at the next measurement
        decide_stops(watches, 340 * MIB, 200 * MIB)
    assert [watch.cause for watch in watches] == [None, None, StopCause.PROCESS_MEMORY, StopCause.PROCESS_MEMORY, None]


def test_each_tenant_runs_its_two_oldest_expensive_pushes_and_all_cheap_ones() -> None:
    flood = [watch_of("a", cpu_seconds=1) for _ in range(4)]
    others = [watch_of("a", cpu_seconds=0.001), watch_of("b", cpu_seconds=1), watch_of(cpu_seconds=1)]
    decide_pauses([*flood, *others], NOW_SECONDS)
    assert [watch for watch in (*flood, *others) if watch.pause] == flood[2:]

    pauses = [watch.pause for watch in flood[2:]]
    decide_pauses(flood[1:], NOW_SECONDS)
    assert [pause.is_set() for pause in pauses] == [True, False]

    flood[3].abandon()
    decide_pauses(flood[1:], NOW_SECONDS)
    assert pauses[1].is_set()


def test_a_blocked_push_gives_its_turn_to_the_next() -> None:
    watches = [watch_of("a", cpu_seconds=1) for _ in range(5)]
    decide_pauses(watches, NOW_SECONDS)
    decide_pauses(watches, NOW_SECONDS + 1)
    assert [watch.pause is None for watch in watches] == [True, True, True, True, False]
