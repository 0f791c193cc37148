"""Measuring a function of any kind changes neither its run time nor its behaviour."""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from phlareweb.pytest_budget import function_time
from phlareweb.pytest_budget.function_time import measured

#: Close to the recursion limit, leaving room for pytest's own frames.
DEPTH = sys.getrecursionlimit() - 200


class WorkClock:
    """A CPU clock that advances only when a function of this file spends a second."""

    def __init__(self) -> None:
        self._by_thread: Counter[int] = Counter()  # each thread changes only its own item

    def spend(self) -> None:
        self._by_thread[threading.get_ident()] += 1

    def process_time(self) -> float:
        return sum(self._by_thread.values())

    def thread_time(self) -> float:
        return self._by_thread[threading.get_ident()]


CLOCK = WorkClock()


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(function_time, "time", CLOCK)


def total(count: int, /, step: int = 1, *more: int, scale: int = 2, **others: int) -> int:
    return sum(price(number, step) * scale for number in range(count)) + sum(more) + sum(others.values())


def price(number: int, step: int) -> int:
    CLOCK.spend()
    return number * step


def fibonacci(number: int) -> int:
    CLOCK.spend()
    return number if number < 2 else fibonacci(number - 1) + fibonacci(number - 2)


def deep(depth: int) -> int:
    CLOCK.spend()
    return depth and 1 + deep(depth - 1)


def short() -> int:
    CLOCK.spend()
    return sum(range(100))


def rows(count: int) -> Iterator[int]:
    for number in range(count):
        CLOCK.spend()
        got = yield sum(range(number))
        assert got is None


def tree(depth: int) -> Iterator[int]:
    CLOCK.spend()
    yield depth
    if depth:
        yield from tree(depth - 1)


async def fetch(count: int) -> int:
    for _ in range(count):
        await asyncio.sleep(0)
        short()
    return count


async def fetch_many() -> list[int]:
    return await asyncio.gather(*(fetch(500) for _ in range(10)))


class Cart:
    def cost(self, count: int = 20_000) -> int:
        return total(count)


class Sale(Cart):
    def cost(self, count: int = 20_000) -> int:
        return super().cost(count) // 2


def in_threads(function: Callable[..., Any], argument: int) -> list[Any]:
    with ThreadPoolExecutor(4) as threads:
        return list(threads.map(function, [argument] * 4))


def hands_over() -> list[int]:
    return in_threads(total, 10_000)


def defines(count: int) -> int:
    def inner(scale: int = 3) -> int:
        return total(count * scale)

    return inner()


WORK: dict[str, tuple[str, Callable[[], Any]]] = {
    "one long call of small ones": ("total", lambda: total(50_000, 2, 3, scale=3, more=4)),
    "many small calls": ("price", lambda: total(5_000)),
    "short calls": ("short", lambda: [short() for _ in range(5_000)]),
    "recursion": ("fibonacci", lambda: fibonacci(21)),
    "recursion as deep as may be": ("deep", lambda: [deep(DEPTH) for _ in range(50)]),
    "threads": ("total", lambda: in_threads(total, 10_000)),
    "threads of its own": ("hands_over", hands_over),
    "a generator": ("rows", lambda: sum(rows(1000))),
    "a recursive generator": ("tree", lambda: [sum(tree(100)) for _ in range(50)]),
    "coroutines in turns": ("fetch", lambda: asyncio.run(fetch_many())),
    "a method": ("cost", lambda: Sale().cost()),
    "a method with the name of its class": ("Cart.cost", lambda: Sale().cost()),
    "a function in another": ("inner", lambda: defines(15_000)),
}


def seconds_of(work: Callable[[], Any]) -> tuple[float, Any]:
    started = CLOCK.process_time()
    result = work()
    return CLOCK.process_time() - started, result


def test_all_of_a_functions_time_is_measured_once() -> None:
    """The cases share one measurement, because its start visits every object of the process."""
    expected = {case: seconds_of(work) for case, (_, work) in WORK.items()}
    found = {}
    with measured(sorted({name for name, _ in WORK.values()})) as watches:
        for case, (name, work) in WORK.items():
            before = watches[name].seconds
            CLOCK.spend()
            result = work()
            CLOCK.spend()
            found[case] = watches[name].seconds - before, result
    assert found == expected
    assert all(seconds > 0 for seconds, _ in found.values())


@pytest.mark.slow
def test_recursion_in_threads_misses_at_most_one_step_per_thread_when_the_clock_stops() -> None:
    """A thread that enters while the function is unwrapped restarts the clock only at its next recursive call."""
    seconds, expected = seconds_of(lambda: in_threads(fibonacci, 19))
    with measured(["fibonacci"]) as watches:
        assert in_threads(fibonacci, 19) == expected
    watch, other_threads = watches["fibonacci"], 3
    assert 0 <= seconds - watch.seconds <= other_threads * watch.calls < seconds / 10


def test_only_the_function_is_timed_even_when_it_raises() -> None:
    def fails() -> None:
        CLOCK.spend()
        raise ValueError

    with measured(["fails", "absent"]) as watches:
        for _ in range(2):
            with pytest.raises(ValueError):
                fails()
            CLOCK.spend()
    assert watches["fails"].calls == 2
    assert watches["fails"].seconds == 2
    assert watches["absent"].calls == 0


def test_generator_protocol_passes_through_the_timer() -> None:
    received: list[Any] = []

    def listens() -> Iterator[int]:
        try:
            received.append((yield 1))
            yield 2
        except ValueError as error:
            received.append(error.args)
            yield 3
        finally:
            received.append("closed")

    with measured(["listens"]):
        talk: Any = listens()
        assert inspect.isgenerator(talk)
        assert [next(talk), talk.send("hello"), talk.throw(ValueError("no"))] == [1, 2, 3]
        talk.close()
    assert received == ["hello", ("no",), "closed"]


def test_a_module_that_is_imported_meanwhile_is_measured_and_left_as_it_was(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tmp_path.joinpath("imported_late.py").write_text("def late(): return threading\nimport threading\n")
    monkeypatch.syspath_prepend(tmp_path)
    before = total.__code__, inspect.signature(total)
    with measured(["late", "total"]) as watches:
        module: Any = __import__("imported_late")
        assert module.late() is threading
        assert inspect.signature(total) == before[1]
        assert total.__code__ is not before[0]
    assert watches["late"].calls == 1
    module.late()
    assert watches["late"].calls == 1
    assert total.__code__ is before[0]
