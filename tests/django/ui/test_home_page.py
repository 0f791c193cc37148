"""The first page: findings without scripts, stable links, and dismissal."""

import time
from collections.abc import Iterator

import pytest
from django.test import Client

from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.kinds import FindingKind
from tests.support.findings.stored_incidents import store_findings
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import FixedInbox, default_settings
from tests.support.site.page_text import html_of

pytestmark = pytest.mark.django_db
HOSTILE = "<script>alert(1)</script>"


@pytest.fixture
def inbox() -> Iterator[FixedInbox]:
    made = FixedInbox()
    with override(inbox=made, querier=MemorySources().querier(), tenant_settings=default_settings()):
        yield made


def judged(size: float = 10.0, text: str = "shop 1.5 got slower") -> Finding:
    chart = Sparkline("share of tax", (None, 0.1, 0.4), "share")
    found = Finding(
        kind=FindingKind.RELEASE, subject="shop", text=text, path="/explore?q=a", since_ms=1000, size=size, chart=chart
    )
    store_findings("anonymous", time.time_ns() // 1_000_000, (found,))
    return found


def page(client: Client) -> str:
    response = client.get("/")
    assert response.status_code == 200
    return html_of(response.content)


@pytest.mark.parametrize("query", ["query=%7Bservice_name%3D%22a%22%7D&from=now-1h", "type=x&tenant=t", "view=table"])
def test_old_query_bookmarks_redirect_to_the_right_page(client: Client, query: str) -> None:
    response = client.get(f"/?{query}")
    assert (response.status_code, response["Location"]) == (302, f"/explore?{query}")


def test_before_the_first_profile_the_page_explains_how_to_send_one(client: Client, inbox: FixedInbox) -> None:
    found = html_of(client.get("/", headers={"Host": "profiles.example:4040"}).content)
    assert "phlareweb demo --url http://profiles.example:4040" in found
    assert 'href="/start"' in found


def test_without_findings_the_page_says_nothing_needs_attention(client: Client, inbox: FixedInbox) -> None:
    store_findings("anonymous", 1)
    assert "Nothing needs attention." in page(client)


def test_a_finding_is_a_link_with_a_chart_and_its_text_is_escaped(client: Client, inbox: FixedInbox) -> None:
    judged(text=HOSTILE)
    found = page(client)
    assert '<a class="sentence whole" href="/explore?q=a">&lt;script&gt;alert(1)&lt;/script&gt;</a>' in found
    assert HOSTILE not in found
    assert 'd="M60.0 23.5L120.0 1.0"' in found


@pytest.mark.parametrize(
    ("unit", "shown"), [("share", "0.4 %"), ("seconds", "4 ms"), ("cores", "0.004 cores"), ("", "0.004")]
)
def test_a_chart_states_its_maximum_in_its_unit(client: Client, inbox: FixedInbox, unit: str, shown: str) -> None:
    chart = Sparkline("value", (0.001, 0.004), unit)
    found = Finding(kind=FindingKind.LOAD, subject="shop", text="shop is busy", path="/", chart=chart)
    store_findings("anonymous", 1, (found,))
    assert f"value, up to {shown}<" in page(client)


def test_a_dismissed_finding_returns_when_clearly_worse_or_on_request(client: Client, inbox: FixedInbox) -> None:
    one = judged()
    assert client.post("/aside", {"finding": one.id, "whom": "all"}).status_code == 302
    assert "1 dismissed" in page(client)
    assert [found["is_aside"] for found in client.get("/api/v1/attention").json()["findings"]] == [True]
    judged(size=15.0)
    assert "dismissed</summary>" not in page(client)
    judged()
    client.post("/aside", {"finding": one.id, "back": ""})
    assert "dismissed</summary>" not in page(client)


def test_unreadable_profiles_are_not_reported_as_healthy(client: Client, inbox: FixedInbox) -> None:
    store_findings("anonymous", 1, problem="The limit max_query_length is 1 ms.")
    found = page(client)
    assert "The profiles cannot be analysed: The limit max_query_length is 1 ms." in found
    assert "Nothing needs attention" not in found


def test_without_redis_the_page_shows_the_other_findings_and_the_outage(client: Client, inbox: FixedInbox) -> None:
    judged()
    inbox.is_down = True
    found = page(client)
    assert "shop 1.5 got slower" in found
    assert "Redis cannot be reached" in found
    assert "Nothing needs attention" not in found


def test_of_many_findings_the_first_are_listed_and_a_link_shows_all(client: Client, inbox: FixedInbox) -> None:
    findings = [Finding(kind=FindingKind.RELEASE, subject=str(number), text="slower", path="/") for number in range(50)]
    store_findings("anonymous", time.time_ns() // 1_000_000, findings)
    first = page(client)
    assert (first.count('class="finding"'), "<summary>40 more</summary>" in first) == (30, True)
    assert '<a href="/overview?all=1">Show all</a>' in first
    assert html_of(client.get("/overview?all=1").content).count('class="finding"') == 50


@pytest.mark.parametrize(
    ("referrer", "target"),
    [
        ("http://testserver/overview?from=now-6h&sort=cpu&q=shop", "/overview?from=now-6h&sort=cpu&q=shop"),
        ("https://elsewhere.example//elsewhere.example/", "/"),
        ("http://[", "/"),
        ("", "/"),
    ],
)
def test_dismissing_returns_to_the_page_as_it_was(
    client: Client, inbox: FixedInbox, referrer: str, target: str
) -> None:
    response = client.post("/aside", {"finding": judged().id, "whom": "all"}, headers={"Referer": referrer})
    assert response["Location"] == target
