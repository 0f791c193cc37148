"""A full table of stacks loses callers, never the user's line."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from random import Random

import pytest

from phlareweb.agent.decoding import paths
from phlareweb.agent.decoding.events import NO_SAMPLE, WALL, PathStep
from phlareweb.agent.delivery import backlog
from phlareweb.agent.delivery.accumulator import ProfileAccumulator
from phlareweb.agent.delivery.profiles import Frame, ProcessProfile, ProfileSchema, Stack
from phlareweb.agent.delivery.truncation import StackDetail, fitting, shortened
from phlareweb.agent.schemas import TRUNCATED
from phlareweb.cli.run_summary.own_code import own_lines

LIMIT = 200
INSTALLED = "/venv/lib/python3.15/site-packages"
DISPATCHER = ("_get_response", f"{INSTALLED}/django/core/handlers/base.py", 197)
Times = list[tuple[Stack, int]]


def random_stack(rng: Random, library_lines: int) -> Stack:
    """Libraries below an installed application or a script, perhaps behind a framework that the script has started."""

    def frames(file: str, lines: int, most: int) -> list[Frame]:
        return [("work", file, rng.randint(1, lines)) for _ in range(rng.randint(0, most))]

    libraries = [*frames(f"{INSTALLED}/driver/a.py", library_lines, 3), *frames(f"{INSTALLED}/orm/a.py", 3, 3)]
    own = [("view", f"{INSTALLED}/shop/views.py", rng.randint(1, 4))] if rng.random() < 0.3 else []
    started = [DISPATCHER] if rng.random() < 0.3 else []
    callers = [("visit", "/app/job.py", rng.randint(1, 5)) for _ in range(12)]
    return (*frames("/usr/lib/python3.15/json/a.py", library_lines, 1), *libraries, *own, *started, *callers)


def in_accumulator(times: Times) -> Iterable[tuple[Stack, int]]:
    total = ProfileAccumulator(ProfileSchema("wall", (("wall", "nanoseconds"),)), LIMIT)
    for stack, time_ns in times:
        total.add(ProcessProfile(total.profile.schema, 0, 1, {(stack, ()): [time_ns]}))
    return [(stack, time_ns) for (stack, _), (time_ns,) in total.profile.samples.items()]


def in_backlog(times: Times) -> Iterable[tuple[Stack, int]]:
    total = backlog.Backlog()
    for stack, count in times:
        total.add(stack, backlog.QUERIES, count)
    return total.column(backlog.QUERIES).items()


def on_path(times: Times) -> Iterable[tuple[Stack, int]]:
    class Sample:
        kind, thread = WALL, 1

    tree = paths.PathTree()
    for number, (stack, time_ns) in enumerate(times, NO_SAMPLE + 1):
        fields = dict.fromkeys(PathStep._fields, 0) | {"number": number, "previous": number - 1, "sample": Sample}
        tree.add(PathStep(**fields), paths.PathKey(stack), [time_ns])
        if number % 300 == 0:
            tree.compact()
    return [(key.stack, time_ns) for key, (time_ns,) in tree.path_to(number).samples.items()]


def in_growing_table(times: Times) -> Iterable[tuple[Stack, int]]:
    table = Counter[Stack]()
    for stack, time_ns in times:
        table[fitting(stack, table, LIMIT // 2)] += time_ns
    return table.items()


def by_line(times: Iterable[tuple[Stack, int]], packages: tuple[str, ...]) -> Counter:
    lines = Counter()
    for stack, time_ns in times:
        lines[own_lines(stack, packages)[-1:]] += time_ns
    return lines


@pytest.mark.parametrize("library_lines", [1, 10_000])
@pytest.mark.parametrize("table", [in_accumulator, in_backlog, on_path, in_growing_table])
def test_every_line_keeps_its_total(table: Callable, library_lines: int, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (backlog, paths):
        monkeypatch.setattr(module, "_MAX_STACKS", LIMIT)
    rng = Random(library_lines)
    stacks = [random_stack(rng, library_lines) for _ in range(1200)]
    # Without any line of the user, the lines of a library take their place.
    times = [(stack, rng.randint(1, 1000)) for stack in stacks if own_lines(stack, ("shop", "orm"))]

    retained = list(table(times))

    assert len(retained) <= 2 * LIMIT + 1 < len(times)
    assert by_line(retained, ()) == by_line(times, ())
    if library_lines == 1:
        assert by_line(retained, ("shop",)) == by_line(times, ("shop",))


def test_a_short_stack_keeps_its_statement_and_the_function_that_ran_it() -> None:
    statement, execute = ("SELECT ?", "<sql>", 0), ("_execute", f"{INSTALLED}/orm/backend.py", 7)
    line, caller = ("load", "/app/job.py", 4), ("main", "/app/job.py", 9)
    stack = (statement, execute, ("filter", f"{INSTALLED}/orm/query.py", 2), line, caller)

    assert shortened(stack, StackDetail.LEAF) == (statement, execute, line, TRUNCATED)
    assert shortened(stack, StackDetail.LINE) == (line, TRUNCATED)
    assert shortened((line,), StackDetail.LINE) == (line,)
