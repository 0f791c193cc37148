"""Findings about event-loop stalls."""

from collections.abc import Iterable
from urllib.parse import parse_qs, urlsplit

from ingest.insights.findings.kinds import FindingKind
from phlareweb.common.profiles.call_types import STALL_TIME, STALLS
from tests.support.findings.tenant import CPU, Tenant
from tests.support.profiles.stack_model import Location, plain

CART = (
    Location((("_run", "/usr/lib/python3.12/asyncio/events.py", 88),)),
    Location((("load_cart", "/srv/shop/cart.py", 41),)),
    Location((("get", "/srv/venv/site-packages/requests/api.py", 73),)),
)
COLLECTING = (*CART[:2], *plain("[garbage collection]"))


def running(minutes: Iterable[int] = range(70, 0, -1), version: str = "1.5", tenant: Tenant | None = None) -> Tenant:
    tenant = tenant or Tenant()
    for ago in minutes:
        tenant.add(CPU, ago - 0.1, {"main;serve": 10**10}, pod=f"pod-{version}", version=version)
    return tenant


def stall(
    tenant: Tenant, minutes: Iterable[int], stack: tuple[Location, ...] = CART, count: int = 3, route: str = "/cart"
) -> None:
    for ago in minutes:
        for one, value in ((STALLS, count), (STALL_TIME, count * 200 * 10**6)):
            tenant.add(one, ago - 0.1, {stack: value}, pod="pod-1.5", version="1.5", route=route)


def test_the_finding_names_the_release_the_route_and_the_line() -> None:
    stall(tenant := running(), range(20, 0, -1))
    [found] = tenant.findings()
    assert found.text == (
        "The event loop of shop 1.5 stalled 60 times in 20 minutes, for 200 ms on average. "
        "load_cart (cart.py:41) in /cart causes 100 % of the stalled time."
    )
    assert (found.chart.values[0], sum(filter(None, found.chart.values))) == (None, 60)
    assert found.path.startswith("/endpoint?service=shop&route=%2Fcart&release=1.5&line=")
    link = parse_qs(urlsplit(found.more[0].path).query)
    assert (link["type"], link["query"]) == ([STALL_TIME.id], ['{route="/cart", service_name="shop", version="1.5"}'])


def test_no_route_is_blamed_for_garbage_collection() -> None:
    stall(tenant := running(), range(20, 0, -1), COLLECTING)
    [found] = tenant.findings()
    assert found.text.endswith("on average. Garbage collection causes 100 % of the stalled time.")
    assert "route" not in found.path


def test_the_route_that_triggers_most_collections_does_not_hide_the_one_that_blocks() -> None:
    stall(tenant := running(), range(20, 0, -1), COLLECTING, count=4, route="/export")
    stall(tenant, range(20, 0, -1), count=3)
    stall(tenant, range(20, 0, -1), plain("main", "render"), count=2, route="/list")
    stall(tenant, range(20, 0, -1), plain("main", "parse"), count=1, route="/export")
    [found] = tenant.findings()
    assert found.text.endswith(
        "in /cart causes 30 % of the stalled time. Garbage collection causes 40 % of the stalled time."
    )


def test_a_single_burst_and_stalls_that_have_stopped_are_not_reported() -> None:
    for minutes, count in (([5], 100), (range(55, 30, -1), 3)):
        stall(tenant := running(), minutes, count=count)
        assert tenant.findings() == []


def test_stalls_during_start_ups_are_not_reported() -> None:
    starts = (50, 35, 20, 5)
    stall(tenant := running(ago - at for ago in starts for at in range(4)), starts, count=20)
    assert tenant.findings() == []


def test_stall_finding_is_removed_when_its_release_is_replaced() -> None:
    stall(tenant := running(range(70, 7, -1)), range(30, 7, -1))
    running(range(7, 0, -1), "1.6", tenant)
    assert [one.kind for one in tenant.findings(minutes_ago=7)] == [FindingKind.STALL]
    assert tenant.findings() == []
