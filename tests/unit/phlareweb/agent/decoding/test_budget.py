"""Busy, steady handlers share the budget. Anything rare or new keeps the full rate."""

from random import Random

import pytest

from phlareweb.agent.config import agent_config
from phlareweb.agent.decoding.budget import MIN_STACKS_PER_UPLOAD, STACKS_PER_CPU_SECOND, StackBudget
from phlareweb.agent.delivery.program_name import is_test_run
from phlareweb.agent.schemas import NO_ROUTE
from phlareweb.common.variables import Variables

MS, GET = 10**6, ("method", "GET")
CART, PAGE = (("route", "/cart"), GET), (("route", "/<page>"), GET)


def serve(budget, traffic, uploads=18, seed=1):
    """Return the last plan, given each handler's calls per upload and median milliseconds. Half of them is CPU time."""
    rng = Random(seed)
    for _ in range(uploads):
        for handler, (calls, median_ms) in traffic.items():
            budget.durations[handler] += [int(median_ms * MS * rng.lognormvariate(0, 0.5)) for _ in range(calls)]
            budget.cpu_ns[handler] += sum(budget.durations[handler]) // 2
        budget.end_upload()
    return budget.plan().handlers


@pytest.mark.parametrize("load", [1, 30])
def test_stacks_grow_with_cpu_time_and_each_handler_gets_some(load):
    traffic = {(("task", str(rank)),): (load * 300 // rank**2, 40) for rank in range(1, 6)}

    plans = serve(StackBudget(10), traffic)

    cpu_ns = {handler: calls * median_ms * MS * 1.13 / 2 for handler, (calls, median_ms) in traffic.items()}
    stacks = [
        (cpu_ns[name] / plan.cpu_period_ns, 2 * cpu_ns[name] / plan.wall_period_ns) for name, plan in plans.items()
    ]
    assert sum(map(sum, stacks)) == pytest.approx(STACKS_PER_CPU_SECOND * sum(cpu_ns.values()) / 1e9, rel=0.15)
    assert min(map(min, stacks)) > 0.8 * MIN_STACKS_PER_UPLOAD


def test_a_rare_handler_has_the_full_rate_also_before_it_gets_its_name():
    post, form = (*PAGE, ("variant", "Post")), (*PAGE, ("variant", "Form"))
    traffic = {CART: (100, 30), post: (100, 30), (NO_ROUTE, GET): (100, 30)}

    assert serve(StackBudget(10), traffic).keys() == {*traffic, PAGE}
    assert serve(StackBudget(10), traffic | {form: (1, 500)}, uploads=5).keys() == {CART, post}


def test_a_handler_that_slows_down_has_the_full_rate_until_that_is_usual():
    budget, slower = StackBudget(10), {CART: (50, 60), PAGE: (50, 30)}
    before = serve(budget, {CART: (50, 30), PAGE: (50, 30)})[CART]

    assert serve(budget, slower, uploads=1).keys() == serve(budget, slower, uploads=10).keys() == {PAGE}
    assert serve(budget, slower, uploads=8)[CART].slow_after_ns == pytest.approx(2 * before.slow_after_ns, rel=0.2)


def test_a_small_slowdown_counts_once_it_lasts():
    serve(budget := StackBudget(10), {CART: (500, 40)})

    assert CART in serve(budget, {CART: (500, 50)}, uploads=2)
    assert CART not in serve(budget, {CART: (500, 50)}, uploads=1)


def test_noise_is_no_slowdown():
    serve(budget := StackBudget(10), {CART: (20, 30)})

    assert all(CART in serve(budget, {CART: (20, 30)}, uploads=1, seed=seed) for seed in range(200))


def test_a_handler_whose_traffic_stops_has_the_full_rate_at_once():
    serve(budget := StackBudget(10), {CART: (100, 30)})

    assert serve(budget, {}, uploads=1) == {}


@pytest.mark.parametrize(
    ("variables", "has_budget"),
    [({}, True), ({"PHLARE_AGENT_SAMPLE_RATE": "100"}, False), ({"PHLARE_AGENT_CLOCK": "wall"}, False)],
)
def test_a_chosen_rate_or_clock_disables_the_budget(variables, has_budget):
    assert agent_config(Variables(variables), "shop").has_budget == has_budget


def test_test_suites_are_recognized():
    suites = ["python -m pytest -x", "python /venv/bin/pytest", "python manage.py test shop", "python -m unittest"]
    others = ["python /venv/bin/gunicorn test", "python worker.py test", "python manage.py runserver"]

    assert [command for command in suites + others if is_test_run(command.split())] == suites
