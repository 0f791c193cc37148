"""The cost of a release is the net cost of all its changes."""

from dataclasses import replace

import pytest

from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.reports.explanation import Explainer
from tests.support.comparing.requests import View, Work
from tests.support.comparing.shop_releases import SECONDS, released

LOOKUP, RENDER = Work("lookup", 5, 40), Work("render", 9, 10)
FAILURE = Work("lookup", 4, 0.1, raises="KeyError", chance=0.5)


@pytest.mark.parametrize(("render_ms", "share"), [(60, pytest.approx(30 / 80, abs=0.05)), (10, None)])
def test_calls_that_fail_early_are_no_saving(render_ms: int, share: object) -> None:
    def site(*work: Work) -> list[View]:
        return [View("GET /lookup", 1, work[1:]), View("GET /render", 1, work[:1])]

    after = site(replace(RENDER, cpu_ms=render_ms), replace(LOOKUP, cpu_ms=20), FAILURE)
    traffic = released(after, site(RENDER, LOOKUP), replay=True)
    querier, counts = traffic.stored()
    sides = (traffic.selection(f'{{version="{release}"}}', (0, 2 * SECONDS)) for release in "12")

    assert Explainer(querier, PerCallComparer(querier, counts), ()).compare_selections(*sides).added_by_change == share
