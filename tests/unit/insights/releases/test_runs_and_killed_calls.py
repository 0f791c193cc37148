"""The gate fails for a dearer script after three runs per side, and for calls that die with their process."""

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from phlareweb.cli.comparison_formats import Limit, as_junit, as_markdown, as_text
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.common.profiles.process_state import DEATHS
from tests.support.comparing.runs import compared, release, runs
from tests.support.findings.simulated_process import SERVER, Call, SimulatedProcess, at_line, steady

GATE = Limit("+", 2)


@pytest.mark.parametrize("wait_seconds", [0.5, 600])
@pytest.mark.parametrize("base", [(1, 1.1, 0.9), (1, 1.1, 0.9, 1)])
def test_a_script_that_takes_more_than_twice_the_cpu_time_fails(base: Sequence[float], wait_seconds: float) -> None:
    result = compared(runs("1", base, wait_seconds), runs("2", (2.2, 2, 2.4), wait_seconds))
    assert result["lines"][0].startswith("job.py takes 2.2 s of CPU per run, was 1.")
    assert "job.py:3" in result["lines"][0]
    assert GATE.violations(result)


@pytest.mark.parametrize("head", [(1.05, 0.95, 1), (1.4, 1.3, 1.5), (1, 9, 1.1), (0.8, 2.2, 2.2)])
def test_noise_and_single_slow_runs_pass(head: Sequence[float]) -> None:
    result = compared(runs("1", (1, 1.1, 0.9)), runs("2", head))
    assert (result["verdict"], GATE.violations(result)) == ("equal", [])


@pytest.mark.parametrize(("before_s", "after_s"), [(2, 20), (0.4, 4)])
def test_a_script_that_waits_much_longer_fails(before_s: float, after_s: float) -> None:
    assert GATE.violations(compared(runs("1", (1, 1, 1), before_s), runs("2", (1, 1, 1), after_s)))


def test_two_runs_give_seconds_per_run_but_no_verdict() -> None:
    result = compared(runs("1", (1, 1)), runs("2", (3, 3)))
    assert (result["verdict"], GATE.violations(result)) == ("unsure", [])
    assert "Not compared (fewer than 3 runs on a side): job.py." in as_text(result, GATE)
    assert "2 2 1.00 s 3.00 s 1.50 s 3.50 s job.py" in " ".join(as_text(result, GATE).split())
    assert "| `job.py` | 2 | 2 | 1.00 s | 3.00 s | 1.50 s | 3.50 s |" in as_markdown(result, GATE)


def computing(version: str, cpu_seconds: Mapping[str, float], count: int = 1) -> SimulatedProcess:
    """Run a script for a minute, ``count`` times. It calls each function of ``cpu_seconds`` throughout."""
    script = release(version)
    for number in range(count):
        script.run(-3000 + 1000 * int(version) + 100 * number, 60, sum(cpu_seconds.values()), functions=cpu_seconds)
    return script


@pytest.mark.parametrize("counts", [(1, 1), (1, 3), (3, 2)])
@pytest.mark.parametrize("seconds", [0.2, 30])
def test_twenty_times_the_work_fails_after_a_single_run(counts: tuple[int, int], seconds: float) -> None:
    base, head = ({"_find_and_load": 1, "test_total": factor * seconds} for factor in (1, 20))
    result = compared(computing("1", base, counts[0]), computing("2", head, counts[1]))
    assert (result["verdict"], bool(GATE.violations(result))) == ("slower", True)


@pytest.mark.parametrize(
    "head", [{"_find_and_load": 10, "work": 1}, {"_find_and_load": 2, "work": 2}], ids=["no bytecode", "twice"]
)
def test_a_single_dearer_run_never_passes(head: dict[str, float]) -> None:
    result = compared(computing("1", {"_find_and_load": 1, "work": 1}), computing("2", head))
    assert result["verdict"] in ("unsure", "slower")
    assert result["handlers"] == []


def cause_changes(result: Mapping[str, Any]) -> dict[str, str]:
    return {finding["function"]: finding["change"] for finding in result["findings"] if finding["is_cause"]}


@pytest.mark.parametrize("counts", [(1, 1), (1, 2), (3, 3)])
@pytest.mark.parametrize(
    ("base", "changed", "change"),
    [
        ({"parse": 5, "render": 5}, {"render": 20}, "grew"),
        ({"parse": 8, "render": 2, "log": 0.3}, {"render": 8, "log": 0.45}, "grew"),
        ({"parse": 5, "render": 3, "write": 3}, {"render": 12, "write": 12}, "grew"),
        ({"parse": 5, "render": 20}, {"render": 5}, "shrank"),
    ],
    ids=["even", "small function between", "majority", "faster"],
)
def test_work_that_is_constant_per_run_is_no_cause(
    base: dict[str, float], changed: dict[str, float], change: str, counts: tuple[int, int]
) -> None:
    result = compared(computing("1", base, counts[0]), computing("2", base | changed, counts[1]))
    assert cause_changes(result) == dict.fromkeys(changed.keys() - {"log"}, change)
    assert "parse" not in result["sentence"]
    assert bool(GATE.violations(result)) is (change == "grew")


@pytest.mark.parametrize("scale", [0.5, 1, 1.3, 4])
def test_a_faster_function_is_found_in_a_run_of_another_length(scale: float) -> None:
    base = {"parse": 5.0, "render": 5.0, "write": 5.0}
    head = {function: scale * seconds for function, seconds in (base | {"render": 0.5}).items()}
    assert cause_changes(compared(computing("1", base), computing("2", head))) == {"render": "shrank"}


def test_runs_say_nothing_about_a_side_that_has_other_work_too() -> None:
    sides = release("1"), release("2")
    for number, (process, seconds) in enumerate(zip(sides, (1, 4), strict=True)):
        process.run(-3000 + 1000 * number, 1, 0.01)
        for at in range(-3000 + 1000 * number, -2940 + 1000 * number, 10):
            for function, cpu_seconds in {"parse": 1, "render": seconds, "write": seconds}.items():
                process.send(CPU_TIME, at, (SERVER, (function, "/app/worker.py", 1)), cpu_seconds * 1e9)
    assert compared(*sides)["verdict"] == "load"


def serving(version: str, finished: int, ending: str, hung: int = 2) -> SimulatedProcess:
    start, process = -3000 + 1000 * int(version), release(version)
    process.serve(start, start + 100, steady(start, start + 2 * finished))
    for first in range(start + 100, start + 100 + 10 * hung, 10):
        process.serve(first, first + 5, [Call(first + 4.6, stack=at_line(20))], ending)
    return process


@pytest.mark.parametrize("finished", [29, 0])
def test_two_killed_calls_fail_the_gate(finished: int) -> None:
    result = compared(serving("1", 31, "", hung=0), serving("2", finished, "signal SIGKILL"))
    share = "6.5" if finished else "100"
    assert result["lines"][0] == (
        f"POST /pay fails in {share} % of requests, was 0 %: process ended: signal SIGKILL, from views.py:20."
    )
    assert GATE.violations(result)


@pytest.mark.parametrize(("base_hung", "ending"), [(0, "signal SIGTERM"), (1, "signal SIGKILL")])
def test_a_shutdown_and_deaths_that_are_not_new_pass(base_hung: int, ending: str) -> None:
    assert not GATE.violations(compared(serving("1", 35, ending, base_hung), serving("2", 29, ending)))


def crashing(version: str) -> SimulatedProcess:
    """Migrate the database, and then die three times at boot."""
    process = release(version).run(-900, 1, 0.5)
    stack = ("<module>", "/app/shop.py", 1), ("ImportError", "", 0), ("exit status 3", "", 0)
    for at in (-800, -790, -780):
        process.send(DEATHS, at, stack, 1)
    return process


def test_a_release_that_only_crashed_fails_every_gate() -> None:
    result = compared(serving("1", 31, "", hung=0), crashing("2"))
    assert result["lines"] == [
        "The release crashed 3 times and completed none of its work: ImportError, from shop.py:1."
    ]
    assert as_markdown(result, Limit("+", 100)).startswith("❌")
    assert 'failures="1"' in as_junit(result, GATE)


def test_a_release_that_serves_after_its_crashes_is_compared() -> None:
    (head := crashing("2")).serve(-700, -600, steady(-700, -640))
    assert compared(serving("1", 31, "", hung=0), head)["verdict"] == "equal"


def test_answered_probes_do_not_excuse_a_crash() -> None:
    probes = [Call(at, 0.01, (("method", "GET"), ("route", "/healthz")), (SERVER,)) for at in range(-700, -680)]
    (head := crashing("2")).serve(-700, -680, probes)
    assert compared(serving("1", 31, "", hung=0), head)["crashes"]["cause"] == "ImportError"


def test_the_repair_of_a_release_that_only_crashed_is_not_slower() -> None:
    base, head = crashing("1"), release("2")
    head.serve(-700, -600, steady(-700, -600))
    for at in range(-900, -800, 10):
        base.send(CPU_TIME, at, (SERVER, ("load_app", "/app/shop.py", 1)), 1e9)
    result = compared(base, head)
    assert result["why_unsure"].startswith("The baseline crashed")
    assert not GATE.violations(result)


def test_a_script_whose_only_run_crashed_fails() -> None:
    result = compared(runs("1", [1, 1]), release("2").run(-900, 1, 0.5, "KeyError"))
    assert GATE.violations(result) == [{"count": 1, "cause": "KeyError", "position": "job.py:7"}]


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("moved", [1, 3])
@pytest.mark.parametrize("added", [0, 5])
def test_a_new_function_counts_only_if_it_adds_work(count: int, moved: float, added: float) -> None:
    base = {"parse": 4, "check": 5, "write": 3, "log": 2}
    head = base | {"check": 5 - moved, "resolve": moved + added}
    result = compared(computing("1", base, count), computing("2", head, count))
    assert bool(GATE.violations(result)) is bool(added)
    assert not any(finding["is_outside_calls"] for finding in result["findings"])


@pytest.mark.parametrize("machine", [0.85, 1.2])
def test_work_that_moved_in_a_script_passes_on_another_machine(machine: float) -> None:
    base = {"parse": 4.0, "check": 4.0, "write": 2.0}
    head = {name: machine * seconds for name, seconds in (base | {"parse": 2, "check": 2, "resolve": 4}).items()}
    assert not GATE.violations(compared(computing("1", base, 3), computing("2", head, 3)))
