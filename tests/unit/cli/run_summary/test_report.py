"""The summary of `phlare run` is readable, and its memory is bounded."""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from pathlib import Path
from random import Random

import pytest

from ingest.cli.run_summary.flame_graphs import flame_graph
from ingest.cli.run_summary.program_costs import MAX_HANDLERS, ProgramCosts
from ingest.cli.run_summary.report import RunReport
from ingest.cli.run_summary.stack_sums import Quota, StackSums
from ingest.insights.line_costs.costs import CostKind
from phlareweb.agent import schemas
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.run_profile import MAX_SAMPLES
from phlareweb.agent.delivery.source_files import SourceRequest
from tests.support.agent.run_reports import finished_run

LIBRARY = "/env/lib/python3.12/site-packages/"
IMPORTER = ("_find_and_load", "<frozen importlib._bootstrap>", 1176)
SECOND = 10**9


def summary_of(wall: dict[Stack, int], start_ns: int = 0) -> list[str]:
    report = RunReport(start_ns, has_page=False)
    report.add(finished_run(wall), SourceRequest(0, 0, 0))
    return report.lines()[1:]


@pytest.mark.parametrize(
    ("inner", "outer"),
    [
        ("clean.<locals>.<listcomp>", "clean"),
        ("A.f.<locals>.<lambda>.<locals>.<genexpr>", "A.f"),
        ("<lambda>", "<module>"),
    ],
)
def test_a_comprehension_or_lambda_is_in_the_row_of_its_line(inner: str, outer: str) -> None:
    line = (outer, "/app/job.py", 3)
    wall = {((inner, "/app/job.py", 3), line): 2 * SECOND, (line,): SECOND}
    assert summary_of(wall) == [f"  3 s {outer} (job.py:3): waiting 3 s"]


def test_an_import_is_named_and_its_inner_functions_are_not() -> None:
    line, package = ("<module>", "/app/shop/__init__.py", 1), ("<module>", f"{LIBRARY}pandas/__init__.py", 9)
    wall = {(("compile", f"{LIBRARY}pandas/core.py", 5), package, IMPORTER, line): 2 * SECOND, (IMPORTER, line): SECOND}
    assert summary_of(wall) == ["  3 s <module> (shop/__init__.py:1): waiting 3 s", "      in import pandas"]


def test_the_library_call_is_the_public_function_in_which_the_line_spends_most() -> None:
    line, wrapper = ("load", "/app/job.py", 7), ("timed.<locals>.wrapper", f"{LIBRARY}httpx/_utils.py", 3)
    call = (("Client.get", f"{LIBRARY}httpx/_client.py", 900), ("_retry", wrapper[1], 9), wrapper, line)
    wall = {((name, "/usr/lib/python3.12/ssl.py", 5), *call): 2 * SECOND for name in ("read", "write")}
    assert summary_of(wall | {(line,): 3 * SECOND})[1:] == [
        "      in httpx.Client.get",
        "      2 s ssl.read",
        "      2 s ssl.write",
    ]


def test_a_file_that_has_changed_since_the_start_has_no_text(tmp_path: Path) -> None:
    (path := tmp_path / "job.py").write_text("import time\n\ttime.sleep(1)\n")
    wall: dict[Stack, int] = {(("<module>", str(path), 2),): SECOND}

    assert summary_of(wall, start_ns=time.time_ns())[1:] == ["      | time.sleep(1)"]
    assert summary_of(wall, start_ns=path.stat().st_ctime_ns - 1)[1:] == []


@pytest.mark.parametrize("seed", range(5))
def test_full_sums_lose_detail_but_no_time(seed: int) -> None:
    rng, sums, by_line = Random(seed), StackSums(Quota(limit=50)), Counter[int]()
    for number in range(2000):
        line, value = rng.randint(1, 20) if number < 1000 else number, rng.randint(1, 1000)
        sums.add(((f"generated_{number}", "<string>", 1), ("main", "/app/job.py", line)), {"cpu": value}, ())
        by_line[line] += value

    costs = sums.costs("cpu", CostKind.CPU)
    assert len(costs) <= 101
    assert sum(cost.value for cost in costs) == by_line.total()
    assert all(sum(cost.value for cost in costs if cost.line.line == line) == by_line[line] for line in range(1, 21))


@pytest.mark.slow
def test_endless_new_routes_and_stacks_take_bounded_memory() -> None:
    program, uploads, routes = ProgramCosts(has_wall_stacks=True), 50, 1000
    for upload in range(uploads):
        numbers = range(upload * routes, (upload + 1) * routes)
        samples = {(((f"f{n}", "/app/a.py", n),), (("route", f"/{n % (2 * MAX_HANDLERS)}"),)): [7, 1] for n in numbers}
        program.add([ProcessProfile(schemas.WALL, 0, 1, samples)], ())

    groups = [group for groups in program.samples_by_call().values() for group in groups]
    stacks = [values[0] for group in groups for values in group.wall_stacks.values()]
    assert len(groups) <= MAX_HANDLERS
    assert len(stacks) <= MAX_SAMPLES
    assert sum(stacks) == 7 * uploads * routes


@pytest.mark.parametrize("seed", range(5))
def test_each_frame_of_the_graph_has_the_time_of_its_stacks_and_lies_within_its_caller(seed: int) -> None:
    rng = Random(seed)
    stacks = [
        (tuple((rng.choice("abc"), "", 0) for _ in range(rng.randint(0, 5))), rng.randint(50, 99)) for _ in range(99)
    ]
    expected = Counter[tuple[str, ...]]()
    for stack, value in stacks:
        for depth in range(len(stack) + 1):
            expected[("total", *(name for name, _, _ in reversed(stack)))[: depth + 1]] += value

    graph = json.loads(json.dumps(flame_graph("CPU time", "nanoseconds", stacks, ())))

    found: dict[tuple[str, ...], int] = {}
    callers = [(0, 10**9, ())]
    for level in graph["levels"]:
        frames, end = [], 0
        for offset, total, _, name in zip(*[iter(level)] * 4, strict=True):
            start, end = end + offset, end + offset + total
            [path] = [(*path, graph["names"][name]) for left, right, path in callers if left <= start and end <= right]
            found[path] = total
            frames.append((start, end, path))
        callers = frames
    assert found == expected
    assert all(re.fullmatch("#[0-9a-f]{6}", colour) for colour in graph["colours"])
