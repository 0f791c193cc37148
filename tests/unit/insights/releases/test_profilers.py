"""Another version or option of the profiler is no regression, and hides none."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from ingest.insights.releases.analysis.profilers import MOVED_WAITS
from ingest.insights.releases.comparer import PerCallComparer
from phlareweb.common.profiles.call_types import WALL_TIME
from tests.support.comparing.requests import View, Work, report_packages, serve
from tests.support.comparing.shop_releases import LIMIT, verdict
from tests.support.comparing.traffic import Traffic

#: The packages that each profiler lists.
VERSION_9: dict[str, str] = {}
VERSION_10, PLAIN, COUNTING = {"Python": "3.12"}, {"[profiler]": "0.11.0"}, {"[profiler]": "0.11.0 (outgoing)"}
FETCH = Work("prices", 9, 0.3, library="urlopen")
COUNTED = replace(FETCH, wait_ms=0.1, destination="prices:80")
HOOK = Work("prices", 9, 0.14, below="lib:urlopen phlareweb/agent/integrations/clients:on_response")


def compared(*sides: tuple[dict[str, str], Sequence[Work]]) -> dict[str, Any]:
    traffic = Traffic()
    for version, (packages, work) in zip("12", sides, strict=True):
        serve(traffic, (0, 80), [View("GET /", 8, (*work,) * 5)], stack_ms=10, version=version)
        if packages:
            report_packages(traffic, 0, packages, version=version)
    return verdict(traffic)


@pytest.mark.parametrize("earlier", [VERSION_9, VERSION_10, PLAIN])
def test_new_hooks_and_what_they_count_pass_without_a_tick(earlier: dict[str, str]) -> None:
    result = compared((earlier, [FETCH]), (COUNTING, [COUNTED, HOOK]))
    assert (result["verdict"], result["upgrades"], len(result["not_compared"])) == ("equal", [], 1)
    assert "Outgoing calls were not compared" in result["caveat"]


def test_a_regression_beside_new_hooks_fails_with_its_own_line() -> None:
    result = compared((PLAIN, [FETCH]), (COUNTING, [COUNTED, *[HOOK] * 3, Work("tax", 20, 0.3)]))
    assert LIMIT.violations(result)[0]["cause"]["line"] == 20


def test_the_first_outgoing_calls_fail_if_the_baseline_would_have_counted_them() -> None:
    result = compared((COUNTING, [FETCH]), (COUNTING, [COUNTED]))
    assert result["lines"] == ["GET / makes 5 outgoing calls per request, was 0, from views.py:9."]
    assert LIMIT.violations(result)


@pytest.mark.parametrize(("earlier", "fails"), [(VERSION_9, False), (VERSION_10, True)])
def test_the_first_queries_fail_if_the_baseline_would_have_counted_them(earlier: dict[str, str], fails: bool) -> None:
    assert bool(LIMIT.violations(compared((earlier, [FETCH]), (PLAIN, [replace(FETCH, queries=1)])))) is fails


WITH_PATH = {"[profiler]": "0.15.0 (critical_path)"}


def with_corrected_waits(added_ms: float, busy: float) -> Traffic:
    """The old profiler gave most of the wait in ``ask`` to a middleware. The new release waits ``added_ms`` longer."""
    shared = Work("ask", 9, 40, 10, library="recv"), Work("middleware", 3, wait_ms=190, library="wait")
    corrected = Work("ask", 9, 40), Work("ask", 10, wait_ms=200 + added_ms, library="recv")
    traffic = Traffic()
    for version, packages, work, load in (("1", PLAIN, shared, 1), ("2", WITH_PATH, corrected, busy)):
        serve(traffic, (0, 80), [View("GET /", 8, work)], load, runnable="[runnable]", version=version)
        report_packages(traffic, 0, packages, version=version)
    return traffic


@pytest.mark.parametrize("busy", [1, 4])
def test_a_wait_that_the_new_profiler_moves_to_another_line_is_no_regression(busy: float) -> None:
    assert verdict(with_corrected_waits(0, busy))["verdict"] == "equal"


def test_a_longer_wait_beside_a_moved_one_still_fails() -> None:
    assert LIMIT.violations(verdict(with_corrected_waits(400, 1)))


def test_wall_profiles_are_not_judged_across_the_upgrade() -> None:
    traffic = with_corrected_waits(0, 1)
    sides = (replace(traffic.selection(f'{{version="{one}"}}', (0, 80)), profile_type=WALL_TIME) for one in "12")

    comparison = PerCallComparer(*traffic.stored()).compare(*sides, 0.02).value

    assert (comparison.verdict, comparison.why_unsure) == ("unsure", MOVED_WAITS)
