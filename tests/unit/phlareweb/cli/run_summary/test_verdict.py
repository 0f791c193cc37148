"""``--against`` says "no clear change" only of comparable runs, and only if no cost of theirs differs widely."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from random import Random

import pytest

from phlareweb.agent import schemas
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.cli.run_summary.comparison import compare_runs
from phlareweb.cli.run_summary.documents import comparison_document
from phlareweb.cli.run_summary.layout import comparison_lines, report_lines
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.page import run_page
from phlareweb.cli.run_summary.regrouping import with_own_code
from phlareweb.cli.run_summary.saved_run import SavedRun, decode_run, encode_run
from tests.support.agent.run_reports import CONDITIONS, finished_run, saved_run_of

MS, SECOND, MIB = 10**6, 10**9, 1 << 20
MAIN = (("main", "/app/job.py", 1),)
RUN = saved_run_of(finished_run({MAIN: 2 * SECOND}))
#: The usual cost of a call, which a test multiplies by up to ten.
COSTS = {"cpu": 20 * MS, "wait": 20 * MS, "queries": 1, "sql": 20 * MS, "requests": 1, "outgoing": 20 * MS}
COSTS |= {"failures": 0, "memory": 2 * MIB}


def suite(routes: dict[str, tuple[int, dict[str, int]]], rng: Random) -> SavedRun:
    """Return a run of a minute. Each route has a number of calls, and costs that vary by up to a fifth."""
    totals, profiles = CallTotals(), defaultdict(dict)
    for line, (route, (calls, usual)) in enumerate(routes.items(), 10):
        labels, stack = (("method", "GET"), ("route", route)), (("view", "/app/views.py", line), *MAIN)
        cost = {name: round(size * rng.uniform(0.8, 1.2)) if size > 100 else size for name, size in usual.items()}
        duration_ns = cost["cpu"] + cost["wait"] + cost["sql"] + cost["outgoing"]
        totals.add(labels, [duration_ns] * calls)
        for _ in range(calls * cost["failures"]):
            totals.add_failure(labels, duration_ns, (("KeyError", "", 0), *stack))
        profiles[schemas.WALL][stack, labels] = [calls * duration_ns, 1 + calls * duration_ns // (50 * MS)]
        profiles[schemas.CPU][stack, labels] = [calls * cost["cpu"], 1 + calls * cost["cpu"] // (10 * MS)]
        profiles[schemas.QUERIES][stack, labels] = [calls * cost["queries"], calls * cost["sql"]]
        profiles[schemas.OUTGOING][stack, labels] = [calls * cost["requests"], calls * cost["outgoing"], 0]
        profiles[schemas.PEAK][stack, ()] = [cost["memory"]]
    parts = [ProcessProfile(schema, 0, 1, samples) for schema, samples in (totals.drain() | profiles).items()]
    return decode_run(encode_run(saved_run_of([*parts, *finished_run({MAIN: 60 * SECOND})])))


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(64))
def test_a_tenfold_cost_of_any_route_is_a_change_and_noise_is_none(seed: int) -> None:
    rng, name = Random(seed), list(COSTS)[seed % len(COSTS)]
    routes = {
        f"/{number}": (
            rng.choice([1, 1, 2, 4, 9, 50]),
            {cost: size * rng.randint(1, 10) for cost, size in COSTS.items()},
        )
        for number in range(rng.randint(1, 12))
    }
    calls, costs = routes["/0"]
    before, same = suite(routes, rng), suite(routes, rng)
    after = suite(routes | {"/0": (calls, costs | {name: 10 * costs[name] or 1})}, rng)

    assert not compare_runs(same, before).handlers
    assert compare_runs(same, before).memory.has_changed is False
    for comparison in (compare_runs(after, before), compare_runs(before, after)):
        text = "\n".join(comparison_lines(comparison))
        assert comparison_document(comparison)["has_changed"] is True
        assert "No clear change" not in text
        assert "GET /0" in text or "views.py:10" in text


@pytest.mark.parametrize(
    ("difference", "words"),
    [
        ({"conditions": CONDITIONS._replace(python="3.11.2")}, "ran on Python 3.11.2, and this run on 3.15.1"),
        ({"conditions": CONDITIONS._replace(host="runner")}, "ran on the host runner"),
        ({"conditions": CONDITIONS._replace(host="", processor="Model 2")}, "had the processor Model 2"),
        ({"conditions": CONDITIONS._replace(profiler="0.9")}, "profiled by phlareweb 0.9"),
        ({"conditions": CONDITIONS._replace(options=())}, "only this run was profiled with outgoing"),
        ({"conditions": None}, "of the baseline were not recorded"),
        ({"history_key": "folder-other"}, "another command"),
        ({"has_failed": True}, "only the baseline has failed"),
    ],
)
def test_runs_that_are_not_comparable_say_so_first(difference: dict, words: str) -> None:
    comparison = compare_runs(RUN, replace(RUN, **difference))
    lines, document = comparison_lines(comparison), comparison_document(comparison)

    assert lines[0].startswith("phlare: Not comparable: ")
    assert words in lines[0]
    assert words in run_page(RUN, comparison)
    assert not any("No clear change" in line for line in lines)
    assert (document["verdict"], document["has_changed"]) == ("unsure", None)


def test_another_checkout_or_container_is_comparable() -> None:
    baseline = replace(RUN, history_key="elsewhere-key", conditions=CONDITIONS._replace(host=""))

    assert comparison_document(compare_runs(RUN, baseline))["verdict"] == "equal"


def test_a_total_that_no_line_explains_is_said_to_have_changed() -> None:
    comparison = compare_runs(saved_run_of(finished_run({MAIN: 2 * SECOND}, unsampled_ns=4 * SECOND)), RUN)

    assert comparison_lines(comparison)[1] == "The duration changed, but no line explains that."
    assert comparison.verdict == "unsure"


@pytest.mark.parametrize(("peak_mib", "verdict"), [(25, "equal"), (200, "changed")])
def test_resident_memory_is_compared_without_a_profile_of_it(peak_mib: int, verdict: str) -> None:
    runs = (replace(RUN, peak_resident_bytes=size * MIB) for size in (peak_mib, 20))

    assert compare_runs(*runs).verdict == verdict


def test_the_users_code_is_decided_when_runs_are_shown() -> None:
    cpu = {(("total", "/env/lib/python3.15/site-packages/ledger/a.py", 2), *MAIN): 2 * SECOND}
    recorded = saved_run_of(finished_run(cpu, cpu_ns=cpu))
    with_package = with_own_code(recorded, OwnCode(("ledger",)))

    assert report_lines(recorded)[1].startswith("  2 s main (job.py:1)")
    assert report_lines(with_package)[1] == "  2 s total (a.py:2): CPU 2 s"
    assert compare_runs(with_package, recorded).verdict == compare_runs(recorded, with_package).verdict == "equal"
