"""A line is split into expressions, a library call into its lines, and parallel work shows its cost."""

from __future__ import annotations

import argparse
import difflib
from collections import Counter
from dataclasses import replace
from types import CodeType, SimpleNamespace

from phlareweb.agent import schemas
from phlareweb.agent.decoding.line_tables import BEYOND_LINE, ColumnRange, columns_at
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.cli.run_summary.expressions import Expression, ExpressionTimes, split_line
from phlareweb.cli.run_summary.layout import neighbour_lines, report_lines
from phlareweb.cli.run_summary.neighbours import find_neighbours
from phlareweb.cli.run_summary.saved_run import decode_run, encode_run
from tests.support.agent.run_reports import finished_run, saved_run_of

SECOND = 10**9
MINER, NUMPY = "/env/site-packages/miner/apriori.py", "/env/site-packages/numpy/fromnumeric.py"
MAIN = ("main", "/app/job.py", 1)


def code_objects(code):
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from code_objects(constant)


def test_columns_are_those_that_python_reports():
    codes = [
        code
        for module in (argparse, difflib)
        for code in code_objects(module.__spec__.loader.get_code(module.__name__))
    ]
    for code in codes[::3]:
        for index, (line, end_line, start, end) in enumerate(code.co_positions()):
            expected = None if start is None else (start, end if end_line == line else BEYOND_LINE)
            assert columns_at(code.co_linetable, 2 * index) == expected


def test_a_damaged_table_has_no_columns():
    assert [columns_at(table, 0) for table in (b"", b"\x80", b"\xd0\x01", b"\xf0\x41")] == [None] * 4


def test_an_expression_is_shown_without_the_listed_ones_inside_it():
    text = "é = np.all(X[:, columns], axis=1)"
    times = Counter({ColumnRange(5, 34): 30, ColumnRange(12, 25): 69, ColumnRange(0, 2): 1})

    assert split_line(text, times, []) == [("X[:, columns]", 0.69), ("np.all(…, axis=1)", 0.3)]


def test_a_part_that_has_nearly_all_of_the_time_is_named_unless_it_is_the_whole_line():
    def split(indexing_ns, reduction_ns):
        parts = {(7, 20): indexing_ns, (0, 21): reduction_ns}
        samples = {((MAIN, ("", "", start), ("", "", end)), ()): [ns] for (start, end), ns in parts.items()}
        (times := ExpressionTimes()).add([ProcessProfile(schemas.EXPRESSIONS, 0, SECOND, samples)])
        return list(times.split_lines(lambda _: SimpleNamespace(line=lambda _: "np.all(X[:, columns])")).values())

    assert split(99 * SECOND, SECOND) == [[("X[:, columns]", 0.99)]]
    assert split(SECOND, 99 * SECOND) == []


def test_the_instructions_of_a_comprehension_are_one_expression():
    times = Counter({ColumnRange(3, 8): 2, ColumnRange(13, 14): 1, ColumnRange(0, BEYOND_LINE): 1})

    assert split_line("f([x * x for x in a],", times, [(2, 20)]) == [("[x * x for x in a]", 0.75), ("f(…,…", 0.25)]


def test_a_dominating_library_call_shows_its_own_lines_with_path_and_text():
    hot, warm = ("apriori", MINER, 2), ("apriori", MINER, 1)
    times = {(("all", NUMPY, 9), hot, MAIN): 2 * SECOND, (hot, MAIN): SECOND, (warm, MAIN): SECOND}
    run = saved_run_of(finished_run(times, cpu_ns=times), {MINER: "combine()\nnp.all(X[:, columns])"})

    assert report_lines(run)[-2:] == [
        f"      CPU 3 s at {MINER}:2 | np.all(X[:, columns])",
        f"      CPU 1 s at {MINER}:1 | combine()",
    ]
    split = replace(run, expressions={(MINER, 2): [Expression("X[:, columns]", 0.7), Expression("np.all(…)", 0.3)]})
    saved = decode_run(encode_run(split))
    lines = neighbour_lines(saved, find_neighbours(saved, "apriori.py:2"))
    assert "      | np.all(X[:, columns])\n       70 % X[:, columns]\n       30 % np.all(…)" in "\n".join(lines)


def test_work_in_parallel_leads_with_its_cpu_time_and_is_ranked_by_it():
    load, crunch = ("load", "/app/job.py", 2), ("crunch", "/app/job.py", 3)
    run = saved_run_of(finished_run({(MAIN,): SECOND, (load,): SECOND // 20}, cpu_ns={(crunch,): 2 * SECOND}))

    assert report_lines(run)[1] == "  2 s crunch (job.py:3): CPU 2 s, in parallel with other lines"
