"""An excuse needs as much evidence as an accusation, and a large change is never passed over in silence."""

import re
from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from phlareweb.cli.comparison_formats import as_markdown, as_text
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import LIMIT, ORDER, WIDE, plus, released, verdict
from tests.support.comparing.traffic import Traffic

ROUTES = (1, 2, 3, 4, 7, 20, 50)


class Regression:
    """Some routes of a random service compute, wait or query four times as much, or more."""

    def __init__(self, seed: int) -> None:
        self._seed, rng = seed, Random(seed)
        self._views = [
            View(f"GET /{number}", rng.uniform(0.8, 1.2), self._work(number, rng))
            for number in range(ROUTES[seed % len(ROUTES)])
        ]
        self._cost = ("wait_ms", "cpu_ms", "wait_ms", "queries")[seed % 4]
        # A short run shows CPU time only through the duration.
        self._seconds = 80 if self._cost == "cpu_ms" else rng.choice([30, 80])
        self._how = {"replay": rng.random() < 0.5, "runnable": rng.choice(["", "[runnable]"]), "stack_ms": 4}
        self.more_routes = rng.randint(min(2, len(self._views)), len(self._views))

    @staticmethod
    def _work(number: int, rng: Random) -> tuple[Work, ...]:
        query = Work("load", 5, wait_ms=rng.uniform(100, 200), queries=3, library="execute")
        return Work(f"view{number}", 10, rng.uniform(10, 20)), query

    def judged(self, factor: int = 4, routes: int = 1, rare_routes: int = 0) -> dict[str, Any]:
        def worse(view: View) -> View:
            work = (replace(one, **{self._cost: factor * getattr(one, self._cost)}) for one in view.work)
            return replace(view, work=tuple(work))

        traffic = Traffic(rng=Random(self._seed))
        after = [*map(worse, self._views[:routes]), *self._views[routes:]]
        for version, views in (("1", self._views), ("2", after)):
            self._serve(traffic, version, range(0, self._seconds, 10), views)
        for number in range(rare_routes):
            self._add_rare_route(traffic, f"GET /rare{number}")
        return verdict(traffic)

    def _add_rare_route(self, traffic: Traffic, name: str) -> None:
        """Add fewer than ten calls per side, of any cost. They mostly get slower, which would be the best excuse."""
        rng = traffic.rng
        starts = rng.sample(range(0, self._seconds, 10), rng.randint(1, self._seconds // 10))
        scale = 10 ** rng.uniform(0, 3)
        for version, factor in (("1", scale), ("2", scale * 10 ** rng.uniform(-0.5, 1.5))):
            work = Work("rare", 70, factor * rng.random(), factor * rng.random(), queries=round(scale))
            how = {"replay": True, "busy": rng.choice([1, 10]), "stack_ms": 0}
            self._serve(traffic, version, starts, [View(name, 0.1, (work,))], **how)

    def _serve(self, traffic: Traffic, version: str, starts: Sequence[int], views: list[View], **how: Any) -> None:
        for start in starts:
            at = start + (self._seconds if version == "2" else 0)
            serve(traffic, (at, at + 1), views, version=version, **self._how | how)


def fails_for_a_frequent_route(document: dict[str, Any]) -> bool:
    return any("name" in change and "rare" not in change["name"] for change in LIMIT.violations(document))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(14))
@pytest.mark.generated
def test_neither_rare_routes_nor_a_larger_size_let_a_clear_regression_pass(seed: int) -> None:
    regression = Regression(seed)
    wider = {"routes": regression.more_routes}
    for variant in ({}, {"rare_routes": 1 + seed % 12}, {"factor": 20}, wider, wider | {"rare_routes": 3}):
        document = regression.judged(**variant)
        assert fails_for_a_frequent_route(document), (variant, document["sentence"], document["caveat"])


@pytest.mark.parametrize("per_second", [0.1, 1])
@pytest.mark.parametrize("other", ["GET /", "GET /healthz"])
def test_another_route_that_waits_longer_is_no_excuse(other: str, per_second: float) -> None:
    before, after = (
        [View("GET /orders", 5, (Work("orders", 9, 1, ms),)), View(other, per_second, (Work("ready", 5, 1, other_ms),))]
        for ms, other_ms in ((200, 1), (600, 800))
    )
    assert LIMIT.violations(verdict(released(after, before, seconds=20, replay=True)))


@pytest.mark.parametrize(
    ("views", "reason"),
    [(WIDE, "other routes and tasks slowed down too, as on a busy host. The same"), ([ORDER], "no line of your code")],
)
def test_what_is_put_down_to_the_host_is_named_with_its_size(views: list[View], reason: str) -> None:
    document = verdict(released(views, views, seconds=100, busy=3))

    assert document["verdict"] == "equal"
    assert document["lines"][0] == "No change counts against the code."
    assert re.search(rf"/\w+ lasts \d+ ms, was \d+\. That does not count, because {reason}", as_text(document, LIMIT))
    assert len(document["discounted"]) == len(views)
    assert as_markdown(document, LIMIT).startswith("❔")


def test_a_mean_that_one_incident_has_doubled_is_named_too() -> None:
    traffic = released([ORDER], [ORDER], seconds=100)
    serve(
        traffic, (130, 131), [plus(replace(ORDER, per_second=0.1), Work("retry", 7, 0, 9000))], replay=True, version="2"
    )

    assert re.match(r"No change counts .* POST /cart lasts .* a short period", verdict(traffic)["sentence"])
