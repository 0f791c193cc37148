"""A call's duration is split completely, however noisy its samples are."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import NamedTuple

import pytest

from ingest.insights.service_stats.line_table import line_rows
from phlareweb.agent.schemas import NATIVE_THREADS, WORKER_PROCESS, WORKER_THREAD
from phlareweb.common.line_costs.breakdown import (
    NOT_SAMPLED,
    extrapolated,
    split_duration,
    with_compiled_queries,
)
from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.line_costs.rows import time_parts
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

LINES = [NO_SITE, *(CallSite(f"f{number % 7}", "app.py", number) for number in range(1, 40))]


def random_costs(rng: Random, kind: CostKind) -> list[StackCost]:
    return [
        StackCost(rng.choice(LINES), rng.choice(LINES[1:]), kind, rng.expovariate(1), rng.random() < 0.2)
        for _ in range(rng.choice((0, 3, 60)))
    ]


@pytest.mark.parametrize("own_only", [True, False])
def test_both_columns_add_up_to_their_durations_and_no_row_is_negative(own_only: bool) -> None:
    rng = Random(1)
    for _ in range(100):
        durations = [rng.uniform(1, 200), rng.uniform(1, 200)]
        now, before = (
            split_duration(one, *(random_costs(rng, kind) for kind in (CostKind.WAIT, CostKind.CPU, CostKind.SQL)))
            for one in durations
        )
        assert all(one.value >= 0 or one.kind is CostKind.OVERLAP for one in now)
        rows = line_rows(now, before, own_only)
        assert min(side.total for row in rows for side in row) >= 0
        assert [sum(row[side].total for row in rows) for side in (0, 1)] == pytest.approx(durations)


@pytest.mark.parametrize(("calls", "values"), [(100, [30e6]), (3, [20e6, 10e6])])
def test_calls_without_samples_are_extrapolated_only_from_enough_others(calls: int, values: list[float]) -> None:
    wall = [StackCost(LINES[1], LINES[1], CostKind.WAIT, 20e6), StackCost(NO_SITE, NOT_SAMPLED, CostKind.WAIT, 10e6)]
    assert [one.value for one in extrapolated(wall, calls)] == values


def test_a_long_wait_without_a_stack_is_not_charged_to_the_sampled_lines() -> None:
    wall = [StackCost(LINES[1], LINES[1], CostKind.WAIT, 20e6), StackCost(NO_SITE, NOT_SAMPLED, CostKind.WAIT, 900e6)]
    assert extrapolated(wall, 100) == wall


def test_concurrent_waits_share_the_duration() -> None:
    wall = [StackCost(line, line, CostKind.WAIT, value) for line, value in ((LINES[1], 90), (LINES[2], 45))]
    assert [row.now.total for row in line_rows(split_duration(90, wall, [], []), [], True)] == pytest.approx([60, 30])


def test_a_line_that_also_fetches_rows_keeps_the_cpu_time_outside_its_query() -> None:
    # Half of the time is in `execute`, and the thread has a core half of the time.
    wall, cpu, sql = (
        [StackCost(LINES[1], LINES[1], kind, value)]
        for kind, value in ((CostKind.WAIT, 8), (CostKind.CPU, 4), (CostKind.SQL, 4))
    )
    parts = time_parts(split_duration(8, wall, with_compiled_queries(cpu, sql, wall), sql))
    assert {name: value for _, name, value in parts} == {"SQL": 4, "CPU": 2, "waiting": 2}


def sampled(kind: CostKind, seconds: dict[CallSite, float]) -> list[StackCost]:
    return [StackCost(line, line, kind, value, sample_value=0.05) for line, value in seconds.items()]


def test_computing_in_parallel_changes_the_time_of_no_other_line() -> None:
    rng = Random(1)
    for _ in range(100):
        sleep, serial, parallel, background = (rng.uniform(2, 5) for _ in range(4))
        durations = {LINES[1]: sleep, LINES[2]: serial, LINES[3]: parallel}
        cpu = {LINES[2]: serial, LINES[3]: rng.randint(2, 16) * parallel, LINES[4]: background}

        costs = split_duration(
            sum(durations.values()), sampled(CostKind.WAIT, durations), sampled(CostKind.CPU, cpu), []
        )

        rows = [row.now for row in line_rows(costs, [], True) if row.now.site in LINES[1:]]
        assert {row.site: row.total for row in rows} == pytest.approx({**durations, LINES[4]: 0})
        assert {row.site: row.cpu for row in rows} == pytest.approx({**cpu, LINES[1]: 0})
        assert all(sum(value for _, _, value in time_parts(row.costs)) == pytest.approx(row.total) for row in rows)


class OneStack(NamedTuple):
    frames: tuple[CallSite, ...]

    def largest(self) -> list[CallSite]:
        return list(self.frames)


def at_stack(kind: CostKind, seconds: float, *frames: CallSite) -> StackCost:
    return StackCost(frames[0], frames[0], kind, 1e9 * seconds, origin=OneStack(frames), sample_value=50e6)


MAIN = CallSite("<module>", "/app/job.py", 1)
FORK = CallSite("BaseProcess._bootstrap", "/usr/lib/python3.12/multiprocessing/process.py", 1)
#: For each way to work in parallel, the callers of the busy line in its wall samples and in its CPU samples.
WORKER_CALLERS = {
    "thread pool": ((CallSite(*WORKER_THREAD), MAIN), (CallSite(*WORKER_THREAD), MAIN)),
    "process pool": ((CallSite(*WORKER_PROCESS), MAIN), (MAIN,)),
    "forked child": ((FORK, MAIN), (FORK, MAIN)),
    "subprocess": ((MAIN,), (CallSite("<module>", "/app/convert.py", 1),)),
    "native threads": ((MAIN,), (CallSite(*NATIVE_THREADS), MAIN)),
    "plain thread": ((MAIN,), (CallSite("Thread._bootstrap", "/usr/lib/python3.12/threading.py", 1),)),
}


@pytest.mark.parametrize("way", WORKER_CALLERS)
def test_a_slight_parallelism_of_a_long_computation_erases_no_wait(way: str) -> None:
    rng, (wall_callers, cpu_callers) = Random(1), WORKER_CALLERS[way]
    for _ in range(100):
        sleep, work, overlap = rng.uniform(0.3, 8), rng.uniform(1, 100), rng.uniform(0.15, 8)
        wall = [at_stack(CostKind.WAIT, sleep, LINES[1], MAIN), at_stack(CostKind.WAIT, work, LINES[2], *wall_callers)]
        cpu = [at_stack(CostKind.CPU, work + overlap, LINES[2], *cpu_callers)]

        costs = split_duration(1e9 * (sleep + work), wall, cpu, [])

        seconds = [sum(cost.value for cost in costs if cost.line == line) / 1e9 for line in LINES[1:3]]
        assert seconds == pytest.approx([sleep, work])


def test_sampling_error_in_one_thread_is_no_overlap() -> None:
    wall = [at_stack(CostKind.WAIT, 1.3, LINES[1], MAIN), at_stack(CostKind.WAIT, 2.7, LINES[2], MAIN)]

    costs = split_duration(4e9, wall, [at_stack(CostKind.CPU, 3, LINES[2], MAIN)], [])

    assert sum(cost.value for cost in costs if cost.line == LINES[1]) == pytest.approx(1e9)


def test_few_wall_samples_of_many_busy_lines_are_not_taken_for_parallel_work() -> None:
    rng, cpu = Random(1), dict.fromkeys(LINES[1:], 1 / len(LINES[1:]))
    for _ in range(100):
        wall = {line: 0.05 * count for line, count in Counter(rng.choices(LINES[1:], k=20)).items()}

        costs = split_duration(1.001, sampled(CostKind.WAIT, wall), sampled(CostKind.CPU, cpu), [])

        assert all(cost.value >= 0 for cost in costs)


def test_the_sampling_error_of_many_busy_lines_shortens_no_wait() -> None:
    rng, cpu = Random(1), dict.fromkeys(LINES[2:], 4 / len(LINES[2:]))
    wall = {line: 0.05 * count for line, count in Counter(rng.choices(LINES[2:], k=80)).items()}

    costs = split_duration(5, sampled(CostKind.WAIT, {LINES[1]: 1, **wall}), sampled(CostKind.CPU, cpu), [])

    assert sum(cost.value for cost in costs if cost.line == LINES[1]) == pytest.approx(1)
