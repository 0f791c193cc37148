"""How the kernel's CPU times are divided among samples."""

from __future__ import annotations

from phlareweb.attach.cpu_ledger import CpuLedger
from phlareweb.attach.samples import Frame
from phlareweb.attach.scheduler import RunState, ThreadCounters, ThreadStatus, run_state
from phlareweb.attach.times import UNSEEN

PERIOD = 10
LONG, SHORT = (Frame("long"),), (Frame("short"),)


def test_samples_of_a_preempted_thread_only_fill_in_for_missing_ones() -> None:
    ledger = CpuLedger(PERIOD)
    for cpu_ns, expected in [(40, {LONG: 20, SHORT: 20}), (400, {LONG: 360, SHORT: 40})]:
        ledger.charge("thread", cpu_ns)
        for stack in (LONG, SHORT) * 2:
            ledger.sample("thread", stack, is_running=True)
        for _ in range(50):
            ledger.sample("thread", LONG, is_running=False)

        assert ledger.drain(cpu_ns) == expected


def test_time_of_a_thread_without_samples_is_not_given_to_another() -> None:
    ledger = CpuLedger(PERIOD)
    ledger.charge("sampled", 30)
    ledger.charge("missed", 7)
    ledger.sample("sampled", LONG, is_running=True)

    assert ledger.drain(37) == {LONG: 30, UNSEEN: 7}


def test_an_ended_thread_gets_a_bounded_part_of_the_unexplained_time() -> None:
    ledger = CpuLedger(PERIOD)
    ledger.charge("job", 45)
    ledger.sample("job", LONG, is_running=True)
    ledger.end("job")

    assert ledger.drain(1000) == {LONG: 65, UNSEEN: 935}


def test_the_counters_distinguish_running_preempted_and_woken_threads() -> None:
    before = ThreadStatus(True, 1, 5, 3)
    states = [
        run_state(ThreadCounters(0, 9), ThreadStatus(True, 1, 5, 3), before),
        run_state(ThreadCounters(0, 9), ThreadStatus(True, 1, 5, 4), before),
        run_state(ThreadCounters(0, 9), ThreadStatus(True, 1, 6, 3), before),
        run_state(ThreadCounters(0, 9), ThreadStatus(False, 1, 6, 3), before),
    ]
    assert states == [RunState.ON_CPU, RunState.PREEMPTED, RunState.RUNNABLE, RunState.BLOCKED]
