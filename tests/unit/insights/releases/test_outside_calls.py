"""Work outside calls is judged as in a service without calls. Neither a health probe nor requests hide it."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.comparer import PerCallComparer
from phlareweb.cli.comparison_formats import Limit, as_text
from tests.support.comparing.consumers import consume, generated_releases, probe
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import CPU, Traffic

SECONDS, GATE = 240, Limit("+", 2)
BASE = {"main;decode": 0.2, "main;validate": 0.05, "main;store": 0.1}
#: Two threads. It cannot be told whether the second got slower or got more work.
THREADS, SHIFTED = ({"decode;read": 0.2, "validate;parse": cores, "validate;check": cores} for cores in (0.02, 0.2))
CART = View("GET /cart", 5, (Work("cart", 10, 30),))


def compared(traffic: Traffic) -> dict[str, Any]:
    sides = (traffic.selection(f'{{version="{version}"}}', (0, SECONDS)) for version in "12")
    return comparison_document(PerCallComparer(*traffic.stored()).compare(*sides, 0.02).value, CPU, 0.02)


def consumer(releases: Sequence[Mapping[str, float]], seconds: int = SECONDS) -> Traffic:
    traffic = Traffic()
    for version, cores in zip("12", releases, strict=True):
        consume(traffic, (0, seconds), cores, version=version)
    return traffic


def serving(traffic: Traffic, before: View, after: View) -> Traffic:
    for version, view in zip("12", (before, after), strict=True):
        serve(traffic, (0, SECONDS), [view], version=version)
    return traffic


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(30))
def test_a_probe_changes_no_verdict(seed: int) -> None:
    rng = Random(seed)
    traffic = consumer(generated_releases(rng))
    alone, view = compared(traffic), probe(rng)
    probed = compared(serving(traffic, view, view))

    assert probed["per_call"]
    assert (probed["verdict"], probed["named"]) == (alone["verdict"], alone["named"])
    assert bool(GATE.violations(probed)) == bool(GATE.violations(alone))
    significant = [finding for finding in alone["findings"] if finding["is_certain"] and abs(finding["points"]) > 3]
    assert all(finding["function"] in as_text(probed, GATE) for finding in significant)


def test_unchanged_probes_are_no_verdict_on_too_few_profiles() -> None:
    traffic = consumer([BASE, BASE | {"main;validate": 0.8}], seconds=30)
    for version in "12":
        serve(traffic, (0, 30), [View("GET /healthz", 1, (Work("health", 1, 1),))], replay=True, version=version)
    assert compared(traffic)["verdict"] == "unsure"


def test_a_shift_beside_steady_requests_is_not_called_unchanged() -> None:
    result = compared(serving(consumer([THREADS, SHIFTED]), CART, CART))
    assert (result["verdict"], result["named"]) == ("load", ["validate"])
    assert "outside calls" in result["caveat"]


def test_a_faster_route_does_not_hide_a_shift() -> None:
    faster = replace(CART, work=(Work("cart", 10, 10),))
    result = compared(serving(consumer([THREADS, SHIFTED]), CART, faster))
    assert result["verdict"] == "faster"
    assert "Outside calls, validate went from" in result["caveat"]


def test_a_slower_route_does_not_hide_a_new_function() -> None:
    slower = replace(CART, work=(Work("cart", 10, 70),))
    result = compared(serving(consumer([BASE, BASE | {"main;store;audit": 0.3}]), CART, slower))
    assert [handler["name"] for handler in result["handlers"]] == ["/cart"]
    assert result["lines"][1].startswith("audit is new")


@pytest.mark.parametrize("factor", [0.3, 3])
def test_a_server_loop_that_follows_the_traffic_beside_a_periodic_job_is_no_change(factor: float) -> None:
    traffic = consumer([{"parse_http": 0.05, "refresh": 0.05}, {"parse_http": 0.05 * factor, "refresh": 0.05}])
    assert compared(serving(traffic, CART, replace(CART, per_second=CART.per_second * factor)))["verdict"] == "equal"
