"""A line gets only time that was observed on it, in generated programs whose tasks and threads are partly hidden.

The samples pass through the profiler's real decoder and the server's real querier.
"""

from __future__ import annotations

import marshal
from collections import Counter
from collections.abc import Iterator
from enum import Enum, auto
from random import Random
from typing import NamedTuple

import pytest

from ingest.insights.service_stats.line_queries import read_breakdown
from ingest.insights.service_stats.line_table import line_rows
from ingest.insights.service_stats.reader import PageReader
from phlareweb.agent import schemas
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.aggregator import EventAggregator
from phlareweb.agent.decoding.budget import StackBudget
from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.protocol import InterpreterExit, RunStart, SamplingSettings
from phlareweb.agent.delivery.runs import Run
from phlareweb.common.calls.measures import Measure
from phlareweb.common.line_costs.breakdown import NOT_SAMPLED
from phlareweb.common.line_costs.rows import LineCosts
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.event_bytes import event, function, stack

MS = 10**6
WALL_PERIOD_NS, CPU_PERIOD_NS = 50 * MS, 10 * MS
#: A line may be off by a sample at each of its ends, and by its part of the error of the total.
ERROR_NS = 4 * WALL_PERIOD_NS
CALL = {"call": 1, "call_labels": 1}
MAIN = ("main", "/app/job.py", 1)
THREAD = ("Thread._bootstrap", "/usr/lib/python3.12/threading.py", 1)
FORK = ("BaseProcess._bootstrap", "/usr/lib/python3.12/multiprocessing/process.py", 1)
HOOK = ("on_task", "/env/site-packages/phlareweb/agent/tasks.py", 1)


class Activity(Enum):
    SLEEPS = auto()
    COMPUTES = auto()
    HIDES = auto()  #: waits in a task that the sampler does not see
    FORKS = auto()  #: waits for workers, which inherit the call


class Step(NamedTuple):
    name: str
    activity: Activity
    time_ns: int
    has_background_thread: bool  #: it computes meanwhile, and nothing waits for it


class Sample(NamedTuple):
    kind: int
    stack: Stack
    thread: int = 1


def generated_program(rng: Random) -> list[Step]:
    activities = [Activity.SLEEPS, *rng.choices(list(Activity), k=5)]
    rng.shuffle(activities)
    return [
        Step(f"step_{number}", activity, rng.randint(600, 4000) * MS, rng.random() < 0.3)
        for number, activity in enumerate(activities)
    ]


def samples_of(program: list[Step], rng: Random) -> Iterator[Sample]:
    """Yield the samples of the program's first process."""
    now_ns, phase_ns = 0, rng.randrange(WALL_PERIOD_NS)
    for step in program:
        own = ((step.name, "/app/job.py", 1), MAIN)
        walls, cpus = (
            (now_ns + phase_ns + step.time_ns) // period - (now_ns + phase_ns) // period
            for period in (WALL_PERIOD_NS, CPU_PERIOD_NS)
        )
        now_ns += step.time_ns
        yield from [Sample(events.WALL, own)] * walls * (step.activity is not Activity.HIDES)
        yield from [Sample(events.CPU, own)] * cpus * (step.activity is Activity.COMPUTES)
        for _ in range(cpus * step.has_background_thread):
            hook = (HOOK,) * (rng.random() < 0.2)
            yield Sample(events.CPU, (*hook, ("background", "/app/job.py", 1), THREAD), thread=2)


def as_run(program: list[Step], rng: Random) -> list[ProcessProfile]:
    """The main thread is sampled throughout, but the path lacks the hidden tasks."""
    duration_ns, run = sum(step.time_ns for step in program), Run(RunStart("job.py", 0), 1)
    path, cpu = Counter[Stack](), Counter[Stack]()
    for kind, frames, _ in samples_of(program, rng):
        (path if kind == events.WALL else cpu)[frames] += WALL_PERIOD_NS if kind == events.WALL else CPU_PERIOD_NS
    profiles = {
        schemas.WALL: {((MAIN,), (("thread", "MainThread"),)): [duration_ns, 1]},
        schemas.RUN_PATH: {(frames, ()): [wall_ns] for frames, wall_ns in path.items()},
        schemas.CPU: {(frames, ()): [cpu_ns, 1] for frames, cpu_ns in cpu.items()},
    }
    run.add([ProcessProfile(schema, 0, 1, samples) for schema, samples in profiles.items()], 1, has_cpu_time=True)
    of_run = run.profiles(Ending(0), (), InterpreterExit(duration_ns), 0)
    return [ProcessProfile(schema, 0, 1, samples) for schema, samples in of_run.items()]


def as_call(program: list[Step], rng: Random) -> list[ProcessProfile]:
    profiles = decoded(list(samples_of(program, rng)), sum(step.time_ns for step in program), is_inherited=False)
    for step in program:
        job = (("job", "/app/job.py", 1), FORK, (step.name, "/app/job.py", 1), MAIN)
        for _ in range(rng.randint(1, 4) * (step.activity is Activity.FORKS)):
            profiles += decoded([Sample(events.WALL, job)] * (step.time_ns // WALL_PERIOD_NS), step.time_ns, True)
    return profiles


def decoded(samples: list[Sample], duration_ns: int, is_inherited: bool) -> list[ProcessProfile]:
    """Return the profiles of a process that has spent its life in one call."""
    numbers = {frame: 0 for sample in samples for frame in sample.stack}
    numbers = {frame: number for number, frame in enumerate(numbers, 1)}
    log = [event(events.INTERVAL, value=1), event(events.DEFINITION, marshal.dumps((("task", "job.py"),)), reference=1)]
    log += [function(number, name, file=file) for (name, file, _), number in numbers.items()]
    cpu_ns = 0
    for cycle, (kind, frames, thread) in enumerate(samples, 1):
        is_wall = kind == events.WALL
        values = {"value": WALL_PERIOD_NS, "weight": 1} if is_wall else {"weight": CPU_PERIOD_NS}
        payload = stack(*map(numbers.get, frames))
        log.append(event(kind, payload, thread=thread, reference=cycle if is_wall else 1, **CALL, **values))
        cpu_ns += CPU_PERIOD_NS * (not is_wall)
    log.append(event(events.CALL, thread=1, value=duration_ns, weight=cpu_ns, detail=is_inherited, **CALL))
    aggregator = EventAggregator(SamplingSettings(CPU_PERIOD_NS), Random(1).randbytes, StackBudget(10))
    aggregator.feed(b"".join(log) + event(events.INTERVAL, value=duration_ns))
    aggregator.flush()
    return aggregator.drain()


def table_of(profiles: list[ProcessProfile]) -> list[LineCosts]:
    traffic = Traffic()
    for number, profile in enumerate(profiles):
        if profile.samples and profile.schema not in schemas.NEVER_UPLOADED:
            labels = ("__name__", profile.schema.name), ("process", str(number)), ("service_name", "jobs")
            times = {"start_ns": traffic.start_ms * MS, "end_ns": (traffic.start_ms + 1000) * MS}
            traffic.profiles.append((labels, encode_pprof(profile._replace(**times))))
    (querier, calls), sel = traffic.stored(), traffic.selection('{task="job.py"}', (-60, 60))
    [summary] = calls.summaries(sel, list(Measure)).value.values()
    costs = read_breakdown(PageReader(querier, "", calls), sel, summary).costs
    return [row.now for row in line_rows(costs, [], own_only=True)]


@pytest.mark.generated
@pytest.mark.parametrize("profiled", [as_run, as_call])
@pytest.mark.parametrize("seed", range(20))
def test_no_line_gets_hidden_time_or_loses_its_own(seed: int, profiled) -> None:
    program = generated_program(rng := Random(seed))
    true_ns = Counter[str]()
    for step in program:
        true_ns[NOT_SAMPLED.function if step.activity is Activity.HIDES else step.name] += step.time_ns

    rows = table_of(profiled(program, rng))

    shown_ns = Counter({row.site.function: row.total for row in rows})
    errors = {name: shown_ns[name] - true_ns[name] for name in {*shown_ns, *true_ns}}
    assert {name: error_ns for name, error_ns in errors.items() if abs(error_ns) > ERROR_NS} == {}
    assert min(row.total for row in rows) >= 0
    assert sum(row.total for row in rows) == pytest.approx(true_ns.total())
