"""``/api/v1/compare`` says what got slower, why, and how sure that is."""

import pytest

from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SIDES = {"left_query": CPU + '{version="1"}', "right_query": CPU + '{version="2"}'}


@pytest.fixture
def released(site: Site) -> Site:
    for version, more in (("1", {}), ("2", {("main", "price_items", "load_tax_rate"): 800})):
        for minute in range(8):
            stacks = {("main", "price_items", "add"): 500 + minute, ("main", "log"): 500, **more}
            body = pprof(stacks, time_ns=(site.now_ms - 60_000 * minute) * 1_000_000)
            address = f"/api/v1/profiles?service_name=web&version={version}"
            assert site.client.post(address, body, content_type="application/x").status_code == 200
    return site


def test_the_cause_comes_first_with_its_shares(released: Site) -> None:
    response = released.get("compare", **SIDES).json()
    assert response["sentence"] == "load_tax_rate is new: 44 % of CPU, called from price_items."
    assert response["named"] == ["load_tax_rate", "price_items"]
    assert (response["verdict"], response["why_unsure"], response["unit"]) == ("slower", "", "nanoseconds")
    assert (response["left"], response["right"]["profiles"]) == ({"profiles": 8, "total": 8028}, 8)
    first = response["findings"][0]
    assert first["points"] == pytest.approx(100 * first["right_share"])
    reported = {name: first[name] for name in ("function", "change", "left_share", "callers", "is_certain", "is_cause")}
    assert reported == {
        "function": "load_tax_rate", "change": "new", "left_share": 0.0, "callers": ["price_items"],
        "is_certain": True, "is_cause": True,
    }  # fmt: skip


def test_smallest_change_sets_the_threshold_for_findings(released: Site) -> None:
    response = released.get("compare", **SIDES, smallest_change=60).json()
    assert (response["verdict"], response["findings"], response["smallest_change_points"]) == ("equal", [], 60)
    assert released.get("compare", **SIDES, smallest_change=0).status_code == 400


def test_a_side_without_profiles_gives_the_verdict_unsure(released: Site) -> None:
    response = released.get("compare", **SIDES | {"right_query": CPU + '{version="3"}'}).json()
    assert (response["verdict"], response["why_unsure"]) == ("unsure", "The second selection has no profiles.")
