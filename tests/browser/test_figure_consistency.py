"""All pages show the same figure for a quantity, and that figure matches a model of the pushed data.

The data has several pods, gaps, a service that stops, a rollback and rejected pushes.
"""

import json
import random
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import urlencode
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser.admin_session import signed_in
from tests.support.browser.explore_page import CPU, explore
from tests.support.browser.pages import TrackedPage, in_pixels
from tests.support.browser.screens import WIDE, picture
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.marked_profiles import push
from tests.support.profiles.pprof import pprof
from tests.support.site.push_requests import PUSH, push_request
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

MEMORY = "memory:inuse_space:bytes:space:bytes"
MIB = 1 << 20
BROWSER_ZONE = "Australia/Eucla"  # UTC+08:45, so that the minutes differ too
#: All times are in minutes before the data was pushed.
FIRST, RELEASED, ROLLED_BACK = 100, 45, 20
REJECTED = 3
#: For each service and pod, the minutes in which it pushes.
CPU_PODS = {
    ("checkout", "checkout-a"): range(1, FIRST + 1),
    ("checkout", "checkout-b"): range(1, FIRST + 1),
    ("checkout", "checkout-c"): [*range(1, 52), *range(63, 90)],
    ("billing", "billing-a"): [*range(1, 30), *range(42, FIRST + 1)],
}
MEMORY_PODS = {
    ("payments", "payments-a"): range(31, FIRST + 1),
    ("payments", "payments-b"): [*range(31, 48), *range(60, FIRST + 1)],
    ("payments", "payments-c"): range(40, 80),
    ("checkout", "checkout-a"): range(1, FIRST + 1),
}
ADMIN = "from django.contrib.auth.models import User; User.objects.create_superuser('operator', password='right')"


@dataclass(frozen=True)
class Profile:
    """One pushed profile. A pod pushes once per minute."""

    name: str
    labels: dict[str, str]
    second: int  #: Unix time
    value: int


@dataclass(frozen=True)
class Shop:
    """A cluster, and the model of its data."""

    cluster: Cluster
    now: int  #: a whole minute, in Unix seconds
    profiles: list[Profile]

    def range(self, minutes: tuple[int, int]) -> dict[str, str]:
        return {end: str(1000 * (self.now - 60 * ago)) for end, ago in zip(("from", "until"), minutes, strict=True)}

    def cpu_seconds(self, minutes: tuple[int, int], **labels: str) -> float:
        seconds = self._seconds(minutes)
        return sum(one.value for one in self._selected("process_cpu", labels) if one.second in seconds) / 1e9

    def cpu_span_ms(self, minutes: tuple[int, int], **labels: str) -> tuple[int, int]:
        seconds = [one.second for one in self._selected("process_cpu", labels) if one.second in self._seconds(minutes)]
        return 1000 * min(seconds), 1000 * max(seconds)

    def memory(self, minutes: tuple[int, int], **labels: str) -> float:
        """Add up the pods second by second, and average over the seconds in which any of them ran."""
        seconds, held = self._seconds(minutes), dict[int, int]()
        for one in self._selected("memory", labels):
            for second in filter(seconds.__contains__, range(one.second, one.second + 60)):
                held[second] = held.get(second, 0) + one.value
        return sum(held.values()) / len(held)

    def memory_at(self, minutes_ago: int, **labels: str) -> int:
        second = self.now - 60 * minutes_ago
        return sum(one.value for one in self._selected("memory", labels) if one.second <= second < one.second + 60)

    def _seconds(self, minutes: tuple[int, int]) -> range:
        return range(self.now - 60 * minutes[0], self.now - 60 * minutes[1])

    def _selected(self, name: str, labels: dict[str, str]) -> list[Profile]:
        return [one for one in self.profiles if one.name == name and labels.items() <= one.labels.items()]


def generate(now: int) -> Iterator[Profile]:
    rng = random.Random(1)
    for name, pods in (("process_cpu", CPU_PODS), ("memory", MEMORY_PODS)):
        for number, ((service, pod), minutes) in enumerate(pods.items()):
            for ago in sorted(minutes, reverse=True):
                labels = {"service_name": service, "pod": pod}
                is_withdrawn = service == "checkout" and ROLLED_BACK < ago <= RELEASED
                if name == "memory":
                    size = MIB * (300 + 4 * (FIRST - ago) if service == "payments" else 30)
                else:
                    size = (30 if is_withdrawn else 18) * 10**9
                    labels["version"] = "1.5.0" if is_withdrawn else "1.4.0"
                yield Profile(name, labels, now - 60 * ago + 1 + 7 * number, round(size * rng.uniform(0.7, 1.3)))


def encoded(one: Profile) -> bytes:
    stacks, time_ns = {("main", "work"): one.value}, one.second * 10**9
    if one.name == "memory":
        return pprof(stacks, time_ns, (("inuse_space", "bytes"),), ("space", "bytes"))
    return pprof(stacks, time_ns)


def judged_ms(cluster: Cluster) -> int:
    return int(json.loads(cluster.request("GET", "/api/v1/attention")[1])["judged_ms"] or 0)


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    cluster = Cluster(tmp_path_factory.mktemp("shop") / "data", environment={**OF_ANY_TIME, "PHLARE_TICK_SECONDS": "2"})
    cluster.start()
    try:
        cluster.wait_until_whole(3)
        now = int(time.time()) // 60 * 60
        made = Shop(cluster, now, list(generate(now)))
        # One request, so that the home page's first analysis sees all profiles. Concatenated protobuf messages merge.
        requests = (push_request(encoded(one), labels={"__name__": one.name, **one.labels}) for one in made.profiles)
        body = b"".join(one.SerializeToString() for one in requests)
        pushed_ms = time.time() * 1000
        assert cluster.request("POST", f"/{PUSH}", body, {"Content-Type": "application/proto"}, 120)[0] == 200
        for _ in range(REJECTED):
            assert push(cluster, pprof(), {"service_name": "search", "path": "x" * 5000}) == 400
        cluster.manage("shell", "-c", ADMIN)
        wait_for(lambda: judged_ms(cluster) >= pushed_ms, "the profiles are analysed")
        yield made
    finally:
        cluster.kill_everything()


@pytest.fixture
def page(browser: Browser, shop: Shop) -> Iterator[Page]:
    """A page of the shop's cluster, in a browser that is not in UTC."""
    url = f"http://127.0.0.1:{shop.cluster.port}"
    tracked = TrackedPage(browser.new_page(base_url=url, timezone_id=BROWSER_ZONE, viewport=in_pixels(WIDE)), url)
    yield tracked.page
    tracked.page.close()
    tracked.verdict()


def in_unit(value: float, *units: tuple[int, str]) -> str:
    size, unit = next(one for one in units if value >= one[0])
    return f"{value / size:.0f} {unit}" if value / size >= 100 else f"{value / size:.3g} {unit}"


def memory_text(size: float) -> str:
    return in_unit(size, (1024 * MIB, "GiB"), (MIB, "MiB"))


def cpu_text(seconds: float) -> str:
    return in_unit(seconds, (3600, "h"), (60, "min"))


def selector(**labels: str) -> str:
    return "{" + ", ".join(f'{name}="{value}"' for name, value in labels.items()) + "}"


def expect_listed(page: Page, amounts: dict[str, str]) -> None:
    """Expect these amounts in the Explore page's list of services."""
    for name, amount in amounts.items():
        expect(page.locator(f'#services [data-key="{name}"] .total')).to_have_text(amount)


def expect_legend(page: Page, amounts: dict[str, str]) -> None:
    for name, amount in amounts.items():
        expect(page.locator("#legend tbody tr", has_text=name).locator(".number").first).to_have_text(amount)


def expect_graph(page: Page, amount: str) -> None:
    expect(page.locator("#facts")).to_contain_text(re.compile(f"^{re.escape(amount)} in "))


def expect_diff(page: Page, profile_type: str, times: dict[str, str], amounts: dict[str, str]) -> None:
    """Compare two selectors, and expect their amounts."""
    sides = dict(zip(("left", "right"), amounts, strict=True))
    state = {f"{side}_{name}": value for side in sides for name, value in {**times, "query": sides[side]}.items()}
    page.goto(f"/diff?{urlencode({**state, 'type': profile_type})}")
    for side, query in sides.items():
        expect(page.locator(f"#{side}-total")).to_have_text(amounts[query])


def test_pages_agree_on_the_memory_of_a_stopped_service(page: Page, shop: Shop) -> None:
    minutes = (66, 5)  # not a multiple of any step
    times = shop.range(minutes)
    services = {name: memory_text(shop.memory(minutes, service_name=name)) for name in ("payments", "checkout")}
    pods = {pod: memory_text(shop.memory(minutes, pod=pod)) for pod in ("payments-a", "payments-b", "payments-c")}
    assert shop.memory(minutes) < shop.memory(minutes, service_name="payments"), "so no page may list the total"

    explore(page, query=selector(service_name="payments"), type=MEMORY, group="pod", **times)
    expect_listed(page, {**services, "All services": "3 services"})
    expect_graph(page, services["payments"])
    expect_legend(page, pods)
    picture(page, "figures-memory")
    page.get_by_role("button", name="Open payments-b").click()
    expect_graph(page, pods["payments-b"])
    expect_diff(page, MEMORY, times, {selector(service_name=name): amount for name, amount in services.items()})
    page.goto(f"/overview?{urlencode(times)}")
    held = shop.memory_at(minutes[1], service_name="checkout")
    expect(page.get_by_role("row", name="checkout").locator("[data-figure=memory]")).to_have_text(memory_text(held))
    expect(page.get_by_role("row", name="payments")).to_contain_text("last seen")
    expect(page.get_by_role("row", name="payments")).not_to_contain_text("iB")


def test_pages_agree_on_total_memory_while_all_services_run(page: Page, shop: Shop) -> None:
    minutes = (95, 35)
    times, total = shop.range(minutes), memory_text(shop.memory(minutes))
    services = {name: memory_text(shop.memory(minutes, service_name=name)) for name in ("payments", "checkout")}
    explore(page, query="{}", type=MEMORY, group="service_name", **times)
    expect_listed(page, {**services, "All services": total})
    expect_graph(page, total)
    expect_legend(page, services)
    page.goto(f"/overview?{urlencode(times)}")
    held = shop.memory_at(minutes[1], service_name="payments")
    expect(page.get_by_role("row", name="payments").locator("[data-figure=memory]")).to_have_text(memory_text(held))
    page.goto(f"/report?{urlencode({**times, 'service': 'checkout'})}")
    expect(page.locator(".figures")).to_contain_text(services["checkout"])
    core_hours = shop.cpu_seconds(minutes, service_name="checkout") / 3600
    expect(page.locator(".figures")).to_contain_text(f"Core hours {core_hours:#.3g}")
    cores = page.locator(".figures dd").first.inner_text().strip()
    report = page.request.get(f"/api/v1/report?{urlencode({**times, 'service': 'checkout', 'format': 'json'})}").json()
    assert cores == f"{core_hours * 3_600_000 / (report['until_ms'] - report['from_ms']):#.3g}"
    # These profiles have no duration, so the period begins with the step of the first, and ends within an interval.
    first_ms, last_ms = shop.cpu_span_ms(minutes, service_name="checkout")
    assert first_ms - 5000 < report["from_ms"] <= first_ms
    assert last_ms < report["until_ms"] <= last_ms + 60_000
    page.goto(f"/service?{urlencode({**times, 'service': 'checkout'})}")
    expect(page.locator("[data-figure=cores]")).to_have_text(cores)


def test_pages_agree_on_cpu_in_a_range_that_starts_before_the_first_profile(page: Page, shop: Shop) -> None:
    minutes = (360, 5)
    times = shop.range(minutes)
    seconds = {name: shop.cpu_seconds(minutes, service_name=name) for name in ("checkout", "billing")}
    services = {name: cpu_text(one) for name, one in seconds.items()}
    explore(page, query="{}", type=CPU, group="service_name", **times)
    expect_listed(page, {**services, "All services": cpu_text(sum(seconds.values()))})
    expect_graph(page, cpu_text(sum(seconds.values())))
    expect_legend(page, services)
    expect_diff(page, CPU, times, {selector(service_name=name): amount for name, amount in services.items()})

    period = 60 * (FIRST - minutes[1]) - 1  # from the first profile
    cores = {"checkout": f"{seconds['checkout'] / period:.3f}", "billing": f"{seconds['billing'] / period:.3f}"}
    total = f"{sum(seconds.values()) / period:.2f} cores"
    page.goto(f"/overview?{urlencode(times)}")
    for name, amount in cores.items():
        expect(page.get_by_role("row", name=name).locator("[data-figure=cores]")).to_have_text(amount)
    page.goto(f"/libraries?{urlencode({**times, 'by': 'function'})}")
    expect(page.locator("#headline")).to_contain_text(total)
    page.get_by_role("link", name="work", exact=True).click()
    for name, amount in cores.items():
        expect(page.locator("#services-costs").get_by_role("row", name=name).locator(".total")).to_have_text(amount)


def test_pages_agree_on_the_time_of_a_rollback_in_utc_and_local_time(page: Page, shop: Shop) -> None:
    times = shop.range((65, 5))
    page.goto("/")
    for zone in ("UTC", BROWSER_ZONE):
        if zone != "UTC":
            with page.expect_navigation():
                page.get_by_role("button", name="UTC", exact=True).click()
        at = datetime.fromtimestamp(shop.now - 60 * ROLLED_BACK, ZoneInfo(zone))
        page.goto("/")
        # The release was withdrawn before the first analysis, so the home page has nothing to report or to retract.
        expect(page.locator(".finding", has_text="checkout")).to_have_count(0)
        expect(page.get_by_role("row", name="checkout")).to_contain_text(
            re.compile(rf"1.4.0\s+rolled back from 1.5.0 at\s+({at:%b} {at.day},\s+)?{at:%H:%M}")
        )
        picture(page, "figures-services")
        explore(page, query=selector(service_name="checkout"), type=CPU, **times)
        since = f"{at:%H:%M}" if at.hour or at.minute else f"{at:%b} {at.day}"
        expect(page.locator("#releases li").first).to_have_text(f"Compare 1.4.0 with 1.5.0 since {since}")
        expect(page.locator("#time-zone")).to_have_text(zone)
    with page.expect_response(lambda response: "/api/v1/releases" in response.url) as releases:
        page.locator('#services [data-key="billing"]').click()
    assert releases.value.json()["releases"] == []
    expect(page.locator("#releases")).to_be_hidden()


def test_pages_agree_on_the_counts_of_stored_and_rejected_profiles(page: Page, shop: Shop) -> None:
    stored = len(shop.profiles)
    page.goto("/limits")
    expect(page.locator("#received-total")).to_contain_text(f"{stored} stored, {REJECTED} not stored")
    expect(page.locator("#figures div", has_text="Limits reached").locator("span")).to_have_text("1")
    expect(page.locator("#limits tr", has_text="Max label value length")).to_contain_text(f"{REJECTED} rejected")
    picture(page, "figures-limits")
    page.goto("/inbox")
    for status, count in (("Accepted", stored), ("Rejected", REJECTED)):
        expect(page.locator("#figures div", has_text=status).locator("span")).to_have_text(str(count))
    signed_in(page)
    for tile, count in (("tenants", 1), ("received", stored), ("rejected", REJECTED)):
        expect(page.locator(f'[data-tile="{tile}"] .admin-figure')).to_have_text(str(count))
    picture(page, "figures-admin")
