"""A release is compared once, and its verdict goes with its profiles."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ingest.adapters.insights import verdict_records
from ingest.insights.findings.releases import judge_releases
from ingest.insights.releases.comparer import PerCallComparer
from ingest.models import VerdictRecord
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import periods_of
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.wiring import processes
from ingest.wiring.calls import get_verdicts
from ingest.wiring.metrics import get_comparer
from phlareweb.common.text.service_lines import OUTSIDE_CALLS
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.comparing.traffic import Route, Traffic
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.reference import Condition, Query
from tests.support.model.workload import HOUR_MS, MINUTE_MS
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import html_of, text_of

pytestmark = pytest.mark.django_db

BEFORE, AFTER, SEARCH = Route("/cart", 1, 21, 30), Route("/cart", 1, 38, 50, 41), Route("/search", 0.5, 90)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[InProcessDeployment]:
    """Release 1.5 has run for 15 minutes."""
    traffic = Traffic(START_MS).run((0, 900), [BEFORE, SEARCH], version="1.4")
    with in_process(tmp_path, START_MS + 30 * MINUTE_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, traffic.run((900, 1800), [AFTER, SEARCH], version="1.5").profiles)
        yield deployment


def page(shop: InProcessDeployment, path: str = "/service", **parameters: object) -> str:
    return text_of(html_of(shop.get(path, {"service": "shop", **parameters})))


def test_pages_and_the_report_show_the_verdict_of_the_worker(shop: InProcessDeployment, monkeypatch) -> None:
    sources = processes.get_querier(), get_comparer(), processes.get_releases(), lambda *_: None
    judge_releases(*sources, DEFAULT_TENANT, "version", shop.now_ms, {}, verdicts=get_verdicts())
    monkeypatch.delattr(PerCallComparer, "compare")
    for start in ("now-1h", "now-5m", "now-7d"):
        assert "+41 queries" in page(shop, **{"from": start})
        assert "1.5 against 1.4 worse" in page(shop, tab="releases", **{"from": start})
    assert "41 queries" in page(shop, "/report", **{"from": "now-1h"})


@pytest.mark.slow
def test_the_report_of_a_month_shows_the_stored_verdict(shop: InProcessDeployment, monkeypatch) -> None:
    push(shop, Traffic(START_MS - 29 * 24 * HOUR_MS).run((0, 60), [BEFORE], version="1.4").profiles)
    page(shop, tab="releases")
    monkeypatch.delattr(PerCallComparer, "compare")
    assert "41 queries" in page(shop, "/report", **{"from": "now-30d"})


@pytest.mark.slow
def test_the_first_reader_stores_a_verdict_that_reads_back_the_same(shop: InProcessDeployment) -> None:
    assert "compare…" in page(shop)
    for chosen in ({"until": shop.now_ms}, {"query": '{pod!="x"}'}, {"baseline": "1.4"}):
        assert "+41 queries" in page(shop, verdicts=1, **chosen)
    assert not VerdictRecord.objects.exists()
    first = page(shop, tab="releases")
    assert "1.5 was compared with 1.4 from" in first
    assert page(shop, tab="releases") == first
    assert "+41 queries" in page(shop)
    assert "was compared" not in page(shop, tab="releases", until=shop.now_ms)


def test_a_verdict_says_nothing_of_later_routes_and_is_renewed_as_the_release_ages(shop: InProcessDeployment) -> None:
    page(shop, verdicts=1)
    shop.advance_to(START_MS + 32 * MINUTE_MS)
    push(shop, Traffic(START_MS).run((1800, 1900), [Route("/new", 1, 5)], version="1.5").profiles)
    routes, _, outside = page(shop).partition(OUTSIDE_CALLS)
    assert [routes.count(brief) for brief in ("not compared", "no significant change")] == [1, 1]
    assert "no significant change" in outside
    shop.advance_to(START_MS + 70 * MINUTE_MS)
    assert "compare…" in page(shop)


def test_no_verdict_is_stored_while_a_source_is_missing(shop: InProcessDeployment) -> None:
    for ingester in list(shop.network.stores)[:2]:
        shop.stop(ingester)
    assert "The numbers may be wrong" in page(shop, tab="releases")
    assert not VerdictRecord.objects.exists()


def test_a_deletion_hides_the_verdict_at_once_and_retention_removes_it(shop: InProcessDeployment) -> None:
    def remains(hours: int = 0, rules: str = "") -> bool:
        limits = Limits(compactor_blocks_retention_period_ns=hours * NS_PER_HOUR, compactor_retention_rules=rules)
        verdict_records.delete_expired(lambda _: periods_of(limits), shop.now_ms + 48 * HOUR_MS)
        return VerdictRecord.objects.exists()

    for expiring in ({"hours": 24}, {"rules": '{route="/cart"} 24h'}):
        page(shop, verdicts=1)
        assert remains(72, '{service_name="other"} 24h')
        assert remains(24, '{service_name="shop"} 72h')
        assert not remains(**expiring)
    page(shop, verdicts=1)
    shop.delete(Query("", (Condition("service_name", "=", "other"),), START_MS, shop.now_ms))
    assert remains()
    shop.delete(Query("", (Condition("route", "=", "/cart"),), START_MS, shop.now_ms))
    assert "/cart" not in page(shop, tab="releases", baseline="1.4")
    assert not remains()


@pytest.mark.parametrize(("version", "seconds"), [("1.4", (300, 400)), ("1.5", (1000, 1100))])
def test_late_profiles_outdate_a_verdict_but_punctual_ones_do_not(shop: InProcessDeployment, version, seconds) -> None:
    page(shop, verdicts=1)
    push(shop, Traffic(START_MS).run((1760, 1800), [AFTER], version="1.5", pod="punctual").profiles)
    assert "compare…" not in page(shop)
    push(shop, Traffic(START_MS).run(seconds, [SEARCH], version=version, pod="late").profiles)
    assert "compare…" in page(shop)


def test_a_deletion_removes_a_verdict_from_before_the_clock_was_set_back(shop: InProcessDeployment) -> None:
    with shop.clock_ahead(10 * MINUTE_MS):
        page(shop, verdicts=1)
    assert VerdictRecord.objects.exists()
    shop.delete(Query("", (Condition("route", "=", "/cart"),), START_MS, shop.now_ms))
    verdict_records.delete_expired(lambda _: periods_of(Limits()), shop.now_ms)
    assert not VerdictRecord.objects.exists()
