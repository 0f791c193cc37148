"""A comparison of two runs names the line that has changed, and claims nothing about noise."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from phlareweb.agent.delivery.profiles import Stack
from phlareweb.cli.run_summary.comparison import RunLine, TimeKind, compare_runs
from phlareweb.cli.run_summary.layout import comparison_lines
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.common.profiles.call_sites import CallSite
from tests.support.agent.run_reports import finished_run, saved_run_of

FILE = "/app/job.py"
SAMPLE_NS, SECOND = 10**7, 10**9
FUNCTIONS, LINES = 30, 4


class Program:
    """Functions whose lines compute, or call later functions. A line is its text, so it can move."""

    def __init__(self, rng: Random) -> None:
        self.texts = [f"step_{rng.getrandbits(64):x}()" for _ in range(FUNCTIONS * LINES)]
        self.functions = {text: f"f{at // LINES}" for at, text in enumerate(self.texts)}
        self._callees = {text: rng.randint(at // LINES + 1, at // LINES + 9) for at, text in enumerate(self.texts)}
        self._original = list(self.texts)

    def insert(self, function: int, text: str) -> None:
        self.texts.insert(function * LINES, text)
        self.functions[text] = f"f{function}"

    def sample(self, rng: Random, function: int = 0) -> list[str]:
        """Return the lines of one sample, outermost first."""
        text = self._original[function * LINES + rng.randrange(LINES)]
        is_call = self._callees[text] < FUNCTIONS and rng.random() < 0.85
        return [text, *self.sample(rng, self._callees[text])] if is_call else [text]

    def run(self, samples: list[list[str]]) -> SavedRun:
        cpu = Counter[Stack]()
        for texts in samples:
            cpu[tuple(map(self.site, reversed(texts)))] += SAMPLE_NS
        return saved_run_of(finished_run(cpu, cpu_ns=cpu), {FILE: "\n".join(self.texts)})

    def site(self, text: str) -> CallSite:
        return CallSite(self.functions[text], FILE, self.texts.index(text) + 1)


@pytest.mark.slow
def test_runs_of_the_same_code_that_has_moved_rarely_differ() -> None:
    claims = 0
    for seed in range(12):
        rng = Random(seed)
        program = Program(rng)
        before = program.run([program.sample(rng) for _ in range(250)])
        program.insert(0, "import os")
        after = program.run([program.sample(rng) for _ in range(round(250 * rng.uniform(0.7, 1.4)))])
        claims += bool(compare_runs(after, before).changes)

    assert claims == 0
    assert comparison_lines(compare_runs(after, before))[1].startswith("No clear change")


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_a_new_call_is_the_only_change_and_not_its_callers_or_callees(seed: int) -> None:
    rng = Random(seed)
    program = Program(rng)
    before = program.run([program.sample(rng) for _ in range(250)])
    callers = max((program.sample(rng) for _ in range(9)), key=len)[:3]
    program.insert(int(program.functions[callers.pop()][1:]), new := "log.debug(render(tree))")
    extra = [[*callers, new, *program.sample(rng, 20)] for _ in range(50)]
    after = program.run([*(program.sample(rng) for _ in range(250)), *extra])

    [slower], [faster] = compare_runs(after, before).changes, compare_runs(before, after).changes

    assert slower[:5] == (RunLine(program.site(new)), TimeKind.CPU, 50 * SAMPLE_NS, 0, True)
    assert faster[:5] == (RunLine(program.site(new), is_in_baseline=True), TimeKind.CPU, 0, 50 * SAMPLE_NS, True)


@pytest.mark.parametrize(("edited", "cause"), [("", 2), ("if item in list(seen):", 30)])
def test_the_outermost_line_stands_for_a_change_unless_an_inner_one_was_edited(edited: str, cause: int) -> None:
    main, loop = ("main", FILE, 2), ("unique", FILE, 30)
    rest = {(("main", FILE, 1),): 2 * SECOND}
    texts = [f"line_{number}()" for number in range(1, 31)]
    before = saved_run_of(finished_run(rest, cpu_ns=rest), {FILE: "\n".join(texts)})
    cpu = rest | {(loop, main): SECOND}
    after = saved_run_of(finished_run(cpu, cpu_ns=cpu), {FILE: "\n".join([*texts[:-1], edited or texts[-1]])})

    [change] = compare_runs(after, before).changes

    assert (change.line.site.line, change.inner) == (cause, None if edited else RunLine(CallSite(*loop)))


@pytest.mark.parametrize(("factor", "lines"), [(1.4, []), (3, [1])])
def test_a_change_of_all_lines_alike_counts_only_beyond_the_speed_of_a_machine(factor: float, lines: list[int]) -> None:
    before, after = (
        {(("work", FILE, line), ("main", FILE, 1)): round(scale * SECOND) for line in range(5, 15)}
        for scale in (1, factor)
    )
    runs = (saved_run_of(finished_run(cpu, cpu_ns=cpu)) for cpu in (after, before))

    assert [change.line.site.line for change in compare_runs(*runs).changes] == lines


@pytest.mark.parametrize("folder", ["/app", "/other/checkout"])
def test_an_edit_is_found_in_another_checkout_but_not_in_another_file_of_the_same_name(folder: str) -> None:
    def run(root: str, package: str, text: str, seconds: int) -> SavedRun:
        main, helper = ("main", f"{root}/job.py", 1), ("work", f"{root}/{package}/utils.py", 1)
        wall = {(main,): SECOND, (helper, ("main", main[1], 2)): seconds * SECOND}
        return saved_run_of(finished_run(wall), {main[1]: "start()\nwork()", helper[1]: text})

    before = run("/app", "a", "sleep(1)", 1)

    [edited] = compare_runs(run(folder, "a", "sleep(9)", 9), before).changes
    assert (edited.line.site.function, edited.is_edited) == ("work", True)
    assert [change.is_edited for change in compare_runs(run(folder, "b", "sleep(9)", 9), before).changes] == [False]


@pytest.mark.parametrize(("text", "lines"), [("find(name, names)", []), ("find(name, list(names))", [2])])
def test_a_smaller_change_counts_if_its_line_was_edited(text: str, lines: list[int]) -> None:
    def run(second_line: str, samples: int) -> SavedRun:
        cpu = {(("main", FILE, 1),): 2 * SECOND, (("main", FILE, 2),): samples * SAMPLE_NS}
        return saved_run_of(finished_run(cpu, cpu_ns=cpu), {FILE: f"load()\n{second_line}"})

    changes = compare_runs(run(text, 28), run("find(name, names)", 7)).changes

    assert [change.line.site.line for change in changes] == lines
