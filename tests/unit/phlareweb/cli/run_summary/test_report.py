"""The summary of `phlare run` is readable, and its memory is bounded."""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from itertools import takewhile
from pathlib import Path
from random import Random

import pytest

from phlareweb.agent import schemas
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.run_profile import MAX_SAMPLES
from phlareweb.cli.run_summary.call_tree import call_tree
from phlareweb.cli.run_summary.flame_graphs import flame_graph
from phlareweb.cli.run_summary.layout import report_lines
from phlareweb.cli.run_summary.line_paths import line_paths, self_times
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.program_costs import MAX_HANDLERS, ProgramCosts
from phlareweb.cli.run_summary.stack_sums import Quota, StackSums
from phlareweb.common.line_costs.costs import CostKind
from tests.support.agent.run_reports import finished_run, saved_run_of

LIBRARY = "/env/lib/python3.12/site-packages/"
IMPORTER = ("_find_and_load", "<frozen importlib._bootstrap>", 1176)
SECOND = 10**9


def summary_of(wall: dict[Stack, int], start_ns: int = 0) -> list[str]:
    return report_lines(saved_run_of(finished_run(wall), start_ns=start_ns))[1:]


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


def test_the_row_of_a_shared_helper_names_the_lines_at_which_its_callers_divide() -> None:
    helper, main = (("send", "/app/job.py", 2), ("api", "/app/job.py", 5)), ("<module>", "/app/job.py", 20)
    callers = {("stock", "/app/job.py", 9): 3000, ("prices", "/app/job.py", 7): 400, ("ping", "/app/job.py", 11): 100}
    assert summary_of({(*helper, caller, main): ms * 10**6 for caller, ms in callers.items()}) == [
        "  3.5 s send (job.py:2): waiting 3.5 s",
        "      3 s called from stock (job.py:9)",
        "      400 ms called from prices (job.py:7)",
    ]


def test_a_program_without_a_dominant_line_begins_with_a_tree_without_pass_through_lines() -> None:
    def site(function: str, line: int) -> tuple[str, str, int]:
        return function, "/app/tool.py", line

    start = (site("main", 2), IMPORTER, site("<module>", 1))
    logging = (site("render", 20), site("to_text", 15), site("convert", 10), *start)
    wall = {(site("write", 100 + n), *logging): 2 * SECOND for n in range(20)}
    wall |= {(site("read", 200 + n), site("convert", 9), *start): SECOND for n in range(50)}
    # No single path to this line is large enough to be listed.
    wall |= {(site("token", 30), site("peek", 300 + n), site("convert", 9), *start): SECOND for n in range(10)}

    assert summary_of(wall)[:5] == [
        "Lines with all that they call:",
        "  60 %   1 min convert (tool.py:9)",
        "  10 %    10 s   token (tool.py:30)",
        "  40 %    40 s convert (tool.py:10)",
        "Innermost lines:",
    ]


def test_the_package_behind_the_command_counts_unless_it_runs_the_users_code() -> None:
    tool, library = ("check", f"{LIBRARY}linter/checks.py", 4), ("parse", f"{LIBRARY}parser.py", 8)
    wall = {(library, tool): 2 * SECOND, (tool, ("hook", "/app/plugin.py", 3), tool): SECOND}

    [table] = saved_run_of(finished_run(wall), command_package="linter").summary.tables

    assert [(row.figure, row.place) for row in table.rows] == [
        ("2 s", "check (checks.py:4)"),
        ("1 s", "hook (plugin.py:3)"),
    ]


@pytest.mark.parametrize("seed", range(10))
def test_the_stacks_of_a_saved_run_add_up_to_the_rows_of_its_table(seed: int) -> None:
    rng = Random(seed)
    frames = [(name, file, line) for name in "ab" for file in ("/app/a.py", f"{LIBRARY}b.py") for line in (1, 2)]
    wall, cpu = (
        {tuple(rng.choices(frames, k=rng.randint(1, 5))): rng.randint(1, 99) * 10**7 for _ in range(40)}
        for _ in range(2)
    )

    run = saved_run_of(finished_run(wall, unsampled_ns=SECOND, cpu_ns=cpu))

    [table], paths = run.long_summary.tables, line_paths(run.stacks, run.own_code).duration
    assert (sum(paths.values()), run.cpu_ns) == pytest.approx((sum(wall.values()) + SECOND, sum(cpu.values())))
    shares = {site: share for site, share in zip(table.sites, table.shares, strict=True) if site.file}
    assert {site: self_times(paths)[site] / run.duration_ns for site in shares} == pytest.approx(shares) != {}
    tree = call_tree(paths, 100)
    for at, row in enumerate(tree):
        below = takewhile(lambda other: other.depth > row.depth, tree[at + 1 :])  # noqa: B023
        assert sum(child.time_ns for child in below if child.depth == row.depth + 1) <= row.time_ns
        assert row.time_ns <= sum(time_ns for path, time_ns in paths.items() if row.line in path)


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
    program, uploads, routes = ProgramCosts(), 50, 1000
    for upload in range(uploads):
        numbers = range(upload * routes, (upload + 1) * routes)
        samples = {(((f"f{n}", "/app/a.py", n),), (("route", f"/{n % (2 * MAX_HANDLERS)}"),)): [7, 1] for n in numbers}
        program.add([ProcessProfile(schemas.WALL, 0, 1, samples)], ())

    groups = [group for groups in program.samples_by_call().values() for group in groups]
    stacks = [values[0] for group in groups for values in group.stacks.values()]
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

    graph = json.loads(json.dumps(flame_graph("CPU time", "nanoseconds", stacks, OwnCode())))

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
