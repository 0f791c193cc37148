"""Every figure on the explore page matches the API's result for the same query."""

import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser.explore_page import CHECKOUT, CPU, api, expect_functions, explore, formatted, loaded
from tests.support.cluster.cluster import Cluster
from tests.support.site.page_modules import NODE

pytestmark = pytest.mark.skipif(NODE is None, reason="no node on this machine; install Node 20 or later")

SERVICES = [
    ("checkout", CPU),
    ("catalog", "memory:inuse_space:bytes:space:bytes"),
    ("billing", CPU),
    ("storefront", "wall:wall:nanoseconds:wall:nanoseconds"),
]


def types_of(cluster: Cluster, service: str) -> set[str]:
    series = api(cluster, "series", query=f'{{service_name="{service}"}}', labels="__profile_type__")["series"]
    return {one["__profile_type__"] for one in series}


@pytest.mark.parametrize(("service", "wanted"), SERVICES, ids=[service for service, _ in SERVICES])
def test_self_and_total_of_the_ten_largest_functions_match_the_api(
    page: Page, cluster: Cluster, tmp_path: Path, service: str, wanted: str
) -> None:
    known = types_of(cluster, service)
    profile_type = wanted if wanted in known else sorted(known)[0]
    query = f'{{service_name="{service}"}}'
    end = api(cluster, "timeline", query=query, profile_type=profile_type)["series"][0]["timestamps_ms"][-1]
    # The newest profile of a gauge is valid until now, so the range ends before it.
    parameters = {"query": query, "from": end - 1_800_000, "until": end - 300_000}
    explore(page, view="table", type=profile_type, **{name: str(value) for name, value in parameters.items()})
    top = api(cluster, "top", profile_type=profile_type, limit=10, **parameters)
    expect_functions(page, top, tmp_path)


def test_timeline_groups_match_the_api(page: Page, cluster: Cluster, tmp_path: Path) -> None:
    end = api(cluster, "timeline", query=CHECKOUT, profile_type=CPU)["series"][0]["timestamps_ms"][-1]
    parameters: dict[str, Any] = {"query": CHECKOUT, "from": end - 1_800_000, "until": end}
    explore(page, type=CPU, group="region", **{name: str(value) for name, value in parameters.items()})
    response = api(cluster, "timeline", profile_type=CPU, group_by="region", **parameters)
    groups = {line["labels"]["region"]: line["values"] for line in response["series"]}
    whole = sum(sum(values) for values in groups.values())
    assert whole == api(cluster, "flamegraph", profile_type=CPU, **parameters)["total"]
    for region, values in groups.items():
        texts = formatted(
            tmp_path,
            [
                f"quantity({sum(values)}, 'nanoseconds')",
                f"percent({sum(values)} / {whole})",
                f"quantity({max(values)}, 'nanoseconds')",
            ],
        )
        cells = page.locator("#legend tbody tr", has_text=region).locator("td.number")
        expect(cells).to_have_text(texts)


def test_a_zoom_fetches_all_frames_of_the_subtree(page: Page, cluster: Cluster) -> None:
    """The server sends few frames at first. After a zoom, it sends all frames below the zoomed frame."""
    end = api(cluster, "timeline", query=CHECKOUT, profile_type=CPU)["series"][0]["timestamps_ms"][-1]
    parameters: dict[str, Any] = {"query": CHECKOUT, "profile_type": CPU, "from": end - 1_800_000, "until": end}
    whole = api(cluster, "flamegraph", max_nodes=0, **parameters)
    assert whole["hidden_nodes"] == 0

    def fewer(url: str) -> str:
        return re.sub(r"max_nodes=\d+", "max_nodes=20", url)

    page.route(
        "**/api/v1/flamegraph**",
        lambda route: (
            route.continue_() if "call_site" in route.request.url else route.continue_(url=fewer(route.request.url))
        ),
    )
    explore(page, view="flame", type=CPU, query=CHECKOUT, **{"from": str(parameters["from"]), "until": str(end)})
    expect(page.locator("#notices")).to_contain_text(re.compile(r"[\d,]+ small frames? .*[\d.]+ %"))
    page.locator("#search").fill("^other$")
    expect(page.locator("#search-result")).to_contain_text("1 function ·")
    page.locator("#search").fill("")
    page.locator("#flame").focus()
    with page.expect_response(lambda response: "call_site=" in response.url) as came:
        for key in ("ArrowDown", "ArrowDown", "Enter"):
            page.keyboard.press(key)
    deep = came.value.json()
    assert deep["hidden_nodes"] == 0
    loaded(page)
    page.locator("#search").fill("JSONEncoder.iterencode")
    expect(page.locator("#search-result")).to_contain_text("1 function ·")
