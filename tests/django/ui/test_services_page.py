"""The table of services is sorted and filtered without scripts."""

import re
from collections.abc import Callable, Iterator
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from django.test import Client

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.ui.services import MAX_ROWS
from ingest.ui.time_zone import COOKIE
from tests.support.findings.stored_incidents import store_findings
from tests.support.querying.memory_sources import NOW_MS
from tests.support.querying.service_fleet import START_MS, Fleet, rolled_back
from tests.support.singletons import override
from tests.support.site.fakes import FixedInbox, default_settings
from tests.support.site.page_text import html_of

pytestmark = pytest.mark.django_db


@pytest.fixture
def shown() -> Iterator[Callable[..., str]]:
    """Return the page of three services, of which one got a release that uses more CPU."""
    fleet = Fleet()
    for hours_ago, version in ((1, "1.4"), (0, "1.5")):
        fleet.ran("<b>large", 4, hours_ago)
        fleet.ran("shop", 2 - hours_ago, hours_ago, version=version)
    fleet.held("cache", 1 << 20, minutes=1)
    with override(querier=fleet.sources.querier(), tenant_settings=default_settings(), inbox=FixedInbox()):
        yield (
            lambda **parameters: html_of(
                Client().get("/overview", {"from": START_MS, "until": NOW_MS, **parameters}).content
            )
        )


def names(page: str) -> list[str]:
    return re.findall(r'<tr data-text="[^"]*"><th scope="row"><a [^>]+>([^<]+)</a>', page)


@pytest.mark.parametrize(
    ("parameters", "listed"),
    [
        ({}, ["&lt;b&gt;large", "shop", "cache"]),
        ({"sort": "name"}, ["&lt;b&gt;large", "cache", "shop"]),
        ({"sort": "memory"}, ["cache", "&lt;b&gt;large", "shop"]),
        ({"q": "1.5 SH"}, ["shop"]),
    ],
)
def test_services_are_sorted_and_filtered(shown: Callable[..., str], parameters: dict, listed: list[str]) -> None:
    assert names(shown(**parameters)) == listed


@pytest.mark.parametrize(("cookie", "zone"), [("", "UTC"), ("Asia/Kathmandu", "Asia/Kathmandu"), ("Mars/Base", "UTC")])
def test_a_rollback_is_named_with_its_time_in_the_chosen_zone(client: Client, cookie: str, zone: str) -> None:
    client.cookies[COOKIE] = cookie
    with override(querier=rolled_back(25).sources.querier(), tenant_settings=default_settings(), inbox=FixedInbox()):
        page = html_of(client.get("/overview", {"from": START_MS, "until": NOW_MS}).content)
    at = datetime.fromtimestamp((NOW_MS - 25 * 60_000 - 1) // 1000, ZoneInfo(zone))
    assert re.search(rf'>1.4 <small>rolled back from 1.5 at <time [^>]+ {zone}">[^<]+ {at:%H:%M}<', page)
    assert f"disabled>{zone}</button>" in page


def test_an_invalid_range_is_rejected_with_a_message(shown: Callable[..., str]) -> None:
    assert "is not a time" in shown(until="soon")


@pytest.mark.slow
def test_of_many_services_the_troubled_and_the_largest_are_listed_and_the_filter_finds_each(client: Client) -> None:
    fleet, services = Fleet(), [f"shop{number:02}" for number in range(MAX_ROWS + 3)]
    for cores, service in enumerate(reversed(services), start=1):
        fleet.ran(service, cores, last_minutes=60 if service == services[-2] else 30)
    smallest = Finding(kind=FindingKind.RELEASE, service=services[-1], subject="", text="got slower", path="/")
    store_findings("anonymous", NOW_MS, [smallest])

    def page(**parameters: str) -> str:
        return html_of(client.get("/overview", {"from": START_MS, "until": NOW_MS, **parameters}).content)

    def rows(html: str) -> set[str]:
        return set(re.findall(r"<tr data-text.*?</tr>", html))

    with override(querier=fleet.sources.querier(), tenant_settings=default_settings(), inbox=FixedInbox()):
        first, whole, filtered = page(), page(all="1"), page(q=services[-3].upper())
        assert names(page(q="none")) == []
    assert names(whole) == [services[-1], *services[:-1]]
    assert names(first) == names(whole)[:MAX_ROWS]
    assert f"the first {MAX_ROWS} of {len(services)}" in first
    assert names(filtered) == [services[-3]]
    assert rows(first) | rows(filtered) < rows(whole), "the figures and sparklines are the same"
