"""A request is stopped wherever it computes, and only where an exception leaves shared state intact."""

import dis
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from pathlib import Path

import pytest

from ingest.scheduling.account import call_and_charge
from ingest.scheduling.safe_points import uninterrupted
from ingest.scheduling.watch import CostBudget, RequestStoppedError, StopCause, Watch
from ingest.scheduling.watchdog import Watchdog, run_within, shield_request

BUDGET = CostBudget(cpu_seconds=0.01, memory_bytes=1 << 40)
WATCHDOG = Watchdog(1 << 40)
#: ``compute`` passes safe points for long enough to be stopped, unless its caller forbids that. ``spin`` never ends.
SOURCE = """
def compute(watch, done):
    while watch.cause is None:
        pass
    until_seconds = time.thread_time() + 0.06
    while time.thread_time() < until_seconds:
        pass
    done.append(True)

def spin(*_):
    while True:
        pass

def recurse(depth=100):
    return depth and recurse(depth - 1) + recurse(depth - 1)

def consume():
    return sum(1 for _ in iter(int, 1))

def call(work):
    work()

def under_lock(work):
    with lock:
        work()

def in_cleanup(work):
    try:
        pass
    finally:
        work()

class Manager:
    def __enter__(self):
        pass

    def __exit__(self, *_):
        self.work()

def at_exit(work):
    manager = Manager()
    manager.work = work
    manager.__exit__()
"""


@pytest.fixture
def module(tmp_path: Path) -> Callable[..., dict]:
    """Return a function that loads SOURCE as a module of the given name."""
    path = tmp_path / "planted.py"
    path.write_text(SOURCE)

    def load(name: str = "ingest.promql.planted", **imports: object) -> dict:
        names = {"__name__": name, "time": time, "lock": threading.Lock(), **imports}
        exec(compile(SOURCE, path, "exec"), names)
        return names

    return load


@pytest.mark.parametrize("function", ["spin", "recurse", "consume"])
def test_endless_work_is_stopped(module: Callable, function: str) -> None:
    with pytest.raises(RequestStoppedError) as stopped:
        WATCHDOG.run(Watch(BUDGET), module()[function])
    assert stopped.value.cause is StopCause.CPU_TIME


@pytest.mark.parametrize(
    "place", ["under_lock", "in_cleanup", "at_exit", "uninterrupted", "adapter", "library", "shared state"]
)
def test_a_stop_waits_until_the_request_has_left_an_unsafe_place(module: Callable, place: str) -> None:
    pure, watch, done = module(), Watch(BUDGET), []
    compute = partial(pure["compute"], watch, done)
    unsafe = {
        "uninterrupted": partial(uninterrupted, compute),
        "adapter": partial(module("ingest.adapters.planted")["call"], compute),
        "library": partial(module("redis.planted")["compute"], watch, done),
        "shared state": partial(module(threading=threading)["compute"], watch, done),
    }.get(place) or partial(pure[place], compute)

    with pytest.raises(RequestStoppedError):
        WATCHDOG.run(watch, lambda: (unsafe(), pure["spin"]()))
    assert done
    assert not pure["lock"].locked()


def test_a_request_that_has_begun_to_write_runs_to_its_end(module: Callable) -> None:
    watch, done = Watch(BUDGET), []
    WATCHDOG.run(watch, lambda: (shield_request(), module()["compute"](watch, done)))
    assert done


def test_a_helper_thread_is_stopped_with_its_request(module: Callable) -> None:
    with ThreadPoolExecutor(1) as pool, pytest.raises(RequestStoppedError):
        WATCHDOG.run(Watch(BUDGET), lambda: pool.submit(copy_context().run, call_and_charge, module()["spin"]).result())


def test_work_with_a_budget_of_its_own_does_not_stop_the_request_around_it(module: Callable) -> None:
    outer = Watch(CostBudget(0.1, 1 << 40))

    def work() -> None:
        with pytest.raises(RequestStoppedError):
            run_within(CostBudget(0.15, 1 << 40), module()["spin"])

    WATCHDOG.run(outer, work)
    assert outer.cause is None


def test_an_exception_at_the_end_of_an_iteration_reaches_the_handlers_around_the_loop() -> None:
    """Some versions of Python have left such jumps out of the exception table."""
    source = "with lock:\n for a in b:\n  if a: continue\n  if b: c()\n while True:\n  if a: c()"
    bytecode = dis.Bytecode(compile(source, "loops", "exec"))
    jumps = [instruction.offset for instruction in bytecode if instruction.opname == "JUMP_BACKWARD"]
    assert jumps
    assert all(any(entry.start <= jump < entry.end for entry in bytecode.exception_entries) for jump in jumps)
