"""Requests without a route are divided among the functions that handle them, whatever dispatches to those."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from phlareweb.common.line_costs.handlers import MAX_HANDLERS, SHARED, handler_shares
from phlareweb.common.profiles.call_sites import CallSite

Path = tuple[CallSite, ...]


def line(function: str, number: int = 1) -> CallSite:
    return CallSite(function, "/srv/app.py", number)


def shares_of(paths: Counter[Path]) -> dict[str, float]:
    return {cost.line.function: cost.value for cost in handler_shares(paths, paths.total(), 0.0)}


def generated_application(rng: Random) -> tuple[Counter[Path], dict[str, float]]:
    """Return the paths of middleware, a router, decorators and handlers with shared helpers, and the true times."""
    paths: Counter[Path] = Counter()
    trunk: Path = ()
    for number in range(rng.randrange(4)):
        paths[(*trunk, line(f"middleware{number}", 1), line(f"check{number}"))] = rng.randint(0, 20)
        trunk += (line(f"middleware{number}", 2),)
    is_if_chain = rng.random() < 0.3
    times = {f"view{number}": float(rng.randint(200, 300)) for number in range(rng.randint(2, 5))}
    if not is_if_chain:
        times["view0"] *= rng.choice([1, 10])
    # The decorator of a single view is itself the outermost function that differs.
    has_decorators = not is_if_chain and len(times) > 2
    decorators = tuple(line(f"wrapper{number}") for number in range(rng.randrange(3) * has_decorators))
    for number, (view, time) in enumerate(times.items()):
        to_view = (*trunk, line("route", 10 + number * is_if_chain), *(decorators if number else ()))
        steps = [rng.random() for _ in range(rng.randint(1, 4))]
        for step, weight in enumerate(steps):
            paths[(*to_view, line(view, step), line(f"helper{step}"))] = round(time * weight / sum(steps))
    return paths, times


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(100))
def test_each_handler_gets_its_own_time(seed: int) -> None:
    paths, times = generated_application(Random(seed))

    shares = shares_of(paths)

    assert sum(shares.values()) == pytest.approx(1)
    del shares[SHARED.function]
    assert shares == pytest.approx({view: time / paths.total() for view, time in times.items()}, abs=0.005)


def test_the_number_of_handlers_is_bounded() -> None:
    shares = shares_of(Counter({(line("route"), line(f"view{number}")): 10 for number in range(20)}))

    assert len(shares) == MAX_HANDLERS + 1
    assert shares[SHARED.function] == pytest.approx(1 - MAX_HANDLERS / 20)


def test_stacks_that_do_not_differ_have_no_handlers() -> None:
    assert shares_of(Counter({(line("app", 1), line("view", 2)): 90, (line("app", 1), line("view", 3)): 10})) == {}
