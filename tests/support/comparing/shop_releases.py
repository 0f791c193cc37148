"""The routes of a simulated shop, and the verdict on a release that changes them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any

from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.comparer import PerCallComparer
from phlareweb.cli.comparison_formats import Limit
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import CPU, Traffic

LIMIT, SECONDS = Limit("+", 2), 300
LOAD, PARTNER = Work("load", 5, 1, 1, queries=1, library="execute"), Work("ask", 60, wait_ms=80, library="recv")
CART = View("GET /cart", 1, (LOAD, Work("cart", 10, 10)))
ORDER = View("POST /cart", 0.5, (LOAD, Work("order", 20, 40)))
STOCK = View("GET /stock", 1, (Work("stock", 30, 20), PARTNER))
SITE = (CART, ORDER, STOCK)
FAILING, N_PLUS_1 = (
    Work("loan", 91, raises="KeyError", chance=1 / 3),
    replace(LOAD, function="row", line=13, queries=40),
)


def plus(view: View, *work: Work) -> View:
    return replace(view, work=(*view.work, *work))


def released(
    after: Sequence[View], before: Sequence[View] = SITE, seconds: int = SECONDS, seed: int = 1, **how: Any
) -> Traffic:
    traffic = Traffic(rng=Random(seed))
    serve(traffic, (0, seconds), before, replay=how.get("replay", False), version="1")
    serve(traffic, (seconds, 2 * seconds), after, version="2", **how)
    return traffic


def verdict(traffic: Traffic) -> dict[str, Any]:
    """Compare over the last hour, like ``phlare compare`` by default."""
    sides = (traffic.selection(f'{{version="{one}"}}', (-2400, 1200)) for one in "12")
    return comparison_document(PerCallComparer(*traffic.stored()).compare(*sides, 0.02).value, CPU, 0.02)


WIDE = [View(f"GET /{name}", 1, (Work(name, 10, 20),)) for name in "abcde"]
