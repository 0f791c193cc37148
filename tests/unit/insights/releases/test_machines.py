"""Sides without a machine in common neither pass nor fail by CPU time that the machines' speeds can explain."""

from dataclasses import replace

import pytest

from ingest.insights.releases.analysis.machines import OTHER_MACHINES, are_different_machines
from tests.support.comparing.requests import View, Work
from tests.support.comparing.scoreboard import Site, compared, releases

CART, SEARCH = View("GET /cart", 1.5, (Work("cart", 10, 20),)), View("GET /search", 1.5, (Work("search", 20, 30),))
ALONE, BOTH = Site((CART,), seconds=120), Site((CART, SEARCH), seconds=120)


def verdict(base: Site, head: Site, head_host: str) -> tuple[str, str]:
    result = compared(releases(replace(base, host="runner-1"), replace(head, host=head_host), 1, 2))
    return result["verdict"], result["why_unsure"]


@pytest.mark.parametrize("site", [ALONE, BOTH], ids=["one route", "two routes"])
@pytest.mark.parametrize(("speed", "on_one_host"), [(0.5, "faster"), (1, "equal"), (2, "slower")])
def test_the_same_code_at_another_speed_is_unsure(site: Site, speed: float, on_one_host: str) -> None:
    assert verdict(site, replace(site, speed=speed), "runner-2") == ("unsure", OTHER_MACHINES)
    assert verdict(site, replace(site, speed=speed), "runner-1") == (on_one_host, "")


@pytest.mark.parametrize(
    ("base", "head"),
    [
        (ALONE, ALONE.times(20)),
        (BOTH, BOTH.times(2.5)),
        (ALONE, ALONE.plus(Work("row", 13, queries=20))),
        (ALONE, ALONE.plus(Work("loan", 91, raises="KeyError", chance=0.3))),
        (ALONE, ALONE.plus(Work("ask", 60, wait_ms=200, library="recv"))),
    ],
    ids=["twenty times", "one route of two", "queries", "failures", "a wait"],
)
def test_what_no_machine_explains_is_still_slower(base: Site, head: Site) -> None:
    assert verdict(base, head, "runner-2") == ("slower", OTHER_MACHINES)


@pytest.mark.parametrize(
    ("left", "right", "is_different"),
    [
        ("a", "b", True),
        ("a", "b c d e", True),
        ("a b", "b c", False),
        ("a b c d", "e f g h", False),
        ("", "b", False),
        ("0123456789ab", "ba9876543210", False),
    ],
)
def test_machines_differ_only_if_few_are_known_and_none_is_shared(left: str, right: str, is_different: bool) -> None:
    before, after = ([(("host", host),) for host in hosts.split()] for hosts in (left, right))
    assert are_different_machines(before, after) is is_different
