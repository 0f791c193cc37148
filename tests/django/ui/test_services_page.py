"""The Services page is complete without scripts: sorted, filtered, and with growing services first."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from datetime import datetime
from html import unescape
from urllib.parse import parse_qs, urlsplit
from zoneinfo import ZoneInfo

import pytest
from django.test import Client

from ingest.ui.time_zone import COOKIE
from ingest.wiring import processes
from tests.support.reading.memory_sources import NOW_MS
from tests.support.site.fakes import default_settings
from tests.unit.querier.test_overview import START_MS, Fleet, rolled_back


@pytest.fixture
def shown() -> Iterator[Callable[..., str]]:
    """Return the page of three services, of which one got a release that uses more CPU."""
    fleet = Fleet()
    for hours_ago, version in ((1, "1.4"), (0, "1.5")):
        fleet.ran("<b>large", 4, hours_ago)
        fleet.ran("shop", 2 - hours_ago, hours_ago, version=version)
    fleet.held("cache", 1 << 20)
    with processes.override(querier=fleet.sources.querier(), tenant_settings=default_settings()):
        yield (
            lambda **parameters: (
                Client().get("/overview", {"from": START_MS, "until": NOW_MS, **parameters}).content.decode()
            )
        )


def names(page: str) -> list[str]:
    return re.findall(r'<tr data-text="[^"]*"><th scope="row"><a [^>]+>([^<]+)</a>', page)


@pytest.mark.parametrize(
    ("parameters", "listed"),
    [
        ({}, ["&lt;b&gt;large", "shop", "cache"]),
        ({"sort": "cores-growth"}, ["shop", "&lt;b&gt;large", "cache"]),
        ({"sort": "memory"}, ["cache", "&lt;b&gt;large", "shop"]),
        ({"q": "1.5 SH"}, ["shop"]),
    ],
)
def test_services_are_sorted_and_filtered(shown: Callable[..., str], parameters: dict, listed: list[str]) -> None:
    assert names(shown(**parameters)) == listed


def test_a_more_expensive_release_links_to_its_comparison(shown: Callable[..., str]) -> None:
    page = shown()
    [address] = re.findall(r'<a href="([^"]+)"><b>shop</b></a> uses 1 cores more than before; release 1.5 is new', page)
    parameters = parse_qs(urlsplit(unescape(address)).query)
    assert parameters["left_query"] == ['{service_name="shop", version="1.4"}']
    assert parameters["right_query"] == ['{service_name="shop", version="1.5"}']
    assert '<td class="number risen">+100 %</td><td class="number share-of-all">33.3 %</td>' in page


@pytest.mark.parametrize(("cookie", "zone"), [("", "UTC"), ("Asia/Kathmandu", "Asia/Kathmandu"), ("Mars/Base", "UTC")])
def test_a_rollback_is_named_with_its_time_in_the_chosen_zone(client: Client, cookie: str, zone: str) -> None:
    client.cookies[COOKIE] = cookie
    with processes.override(querier=rolled_back(25).sources.querier(), tenant_settings=default_settings()):
        page = client.get("/overview", {"from": START_MS, "until": NOW_MS}).content.decode()
    at = datetime.fromtimestamp((NOW_MS - 25 * 60_000 - 1) // 1000, ZoneInfo(zone))
    assert re.search(rf'>1.4 <small class="dim">rolled back from 1.5 at <time [^>]+ {zone}">[^<]+ {at:%H:%M}<', page)
    assert f"disabled>{zone}</button>" in page


def test_an_invalid_range_is_rejected_with_a_message(shown: Callable[..., str]) -> None:
    assert "is not a time" in shown(until="soon")
