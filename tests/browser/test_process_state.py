"""From the home page, one click leads to a stuck line, a death or a memory limit. The alert form can watch them."""

import json
import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from phlareweb.common.profiles.process_state import HEAP_PEAK, LAST_STACKS
from phlareweb.common.proto import push_pb2
from tests.support.browser.axe import violations
from tests.support.browser.screens import OpenPage, fits_its_width, picture, screens
from tests.support.cluster.cluster import Cluster
from tests.support.findings.simulated_process import MIB, Call, SimulatedProcess, added, at_line, steady
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

#: The uploads reach this far into the future, so that they are current for as long as the tests take.
AHEAD = 540
EXPORT = (("method", "GET"), ("route", "/export/<name>"))


def simulated() -> list[SimulatedProcess]:
    now_ms = time.time_ns() // 10**6
    worker, dying, script = (
        SimulatedProcess((("host", "web-1"), ("process", number), ("service_name", service)), now_ms, 30)
        for service, number in (("shop", "0"), ("shop", "1"), ("nightly", "0"))
    )
    hung = [Call(-300, stack=at_line(31, "refund")), *(Call(start) for start in (-280, -260, -240))]
    worker.serve(-1800, AHEAD, [*steady(-1800, -300), *hung, Call(-40, labels=(("task", "send_mail"),))])
    for second in range(-1800, AHEAD, 30):
        worker.report_cgroup(second, 1300 + 40 * second / 60, 2048)
    dying.serve(-1800, -1500, [], "signal SIGSEGV")
    dying.serve(-1490, -600, [Call(-612, labels=EXPORT, stack=at_line(40, "export")), Call(-601)], "out of memory")
    dying.send(HEAP_PEAK, -600, at_line(5, "load_all_rows"), 400 * MIB)
    dying.send(LAST_STACKS, -600, (*at_line(9, "heartbeat"), added("out of memory")), 2)
    return [worker, dying, script.run(-1500, 10, 2).run(-600, 40, 6, "KeyError")]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("incidents") / "data"
    cluster = Cluster(folder, arguments=("--ingesters=1", "--zones=1"), environment={"PHLARE_TICK_SECONDS": "2"})
    cluster.start()
    try:
        request = push_pb2.PushRequest()
        for labels, profile in (push for process in simulated() for push in process.pushes()):
            pairs = [{"name": name, "value": value} for name, value in labels]
            request.series.add(labels=pairs).samples.add(raw_profile=profile)
        headers = {"Content-Type": "application/proto"}
        status, body, _ = cluster.request("POST", "/push.v1.PusherService/Push", request.SerializeToString(), headers)
        assert status == 200, body

        def kinds() -> set[str]:
            return {
                finding["kind"] for finding in json.loads(cluster.request("GET", "/api/v1/attention")[1])["findings"]
            }

        wait_for(lambda: kinds() >= {"stuck", "death", "limit"}, "the findings are listed")
        yield cluster
    finally:
        cluster.kill_everything()


@pytest.fixture
def home(open_page: OpenPage, site: Cluster) -> Page:
    page = open_page(port=site.port)
    page.goto("/")
    return page


def check_layout(page: Page, name: str) -> None:
    for screen in screens(page):
        assert fits_its_width(page)
        if screen in ("light-360", "dark-1400"):
            assert violations(page) == []
            picture(page, f"{name}-{screen}")


def test_a_stuck_call_leads_to_its_stack(home: Page) -> None:
    picture(home, "incidents-home")
    expect(home.locator(".finding", has_text="POST /pay").first).to_contain_text("refund (views.py:31)")
    home.get_by_role("link", name="POST /pay", exact=True).click()
    expect(home.locator("#running [open] .marked")).to_have_text(["refund views.py:31", "pay views.py:12"])
    picture(home, "incidents-endpoint")
    home.get_by_role("link", name="shop", exact=True).click()
    expect(home.locator("#running h2")).to_contain_text("5 calls at the last upload, 4 stuck")
    check_layout(home, "incidents-service")


def test_a_death_leads_to_what_the_process_did(home: Page) -> None:
    expect(home.locator(".finding", has_text="2 processes died")).to_contain_text("the last: out of memory")
    home.get_by_role("link", name="2 processes died").click()
    expect(home.locator("#death .holders")).to_have_text("load_all_rows views.py:5 400 MiB")
    check_layout(home, "incidents-death")


def test_a_warning_leads_to_the_memory_limit(home: Page) -> None:
    home.get_by_role("link", name="Memory limit of 2 GiB in about").click()
    expect(home.locator("[data-figure=limit]")).to_have_text("2 GiB")
    check_layout(home, "incidents-memory")


def test_a_script_opens_on_its_last_run(home: Page) -> None:
    home.get_by_role("link", name="nightly", exact=True).click()
    expect(home.locator("[data-figure=outcome]")).to_have_text("KeyError, exit status 1")
    check_layout(home, "incidents-runs")
    home.locator("#runs a").last.click()
    expect(home.locator("[data-figure=duration]")).to_have_text("10 s")


def test_the_form_creates_alerts_for_stuck_calls_deaths_and_silence(home: Page) -> None:
    for measure, now in (
        ("Stuck calls", "Now 4 calls for shop POST /pay"),
        ("Deaths of processes", "No process died in the last five minutes."),
        ("No data", "Profiles are arriving."),
        ("No calls or no data", ""),
    ):
        home.goto("/alerts?new=duration&service=shop")
        home.get_by_label("Measure").select_option(label=measure)
        if measure == "No calls or no data":
            expect(home.locator("#alert-threshold")).to_be_hidden()
            picture(home, "incidents-alert-form")
        else:
            expect(home.locator("#alert-now")).to_contain_text(now)
        home.get_by_role("button", name="Save alert").click()
        expect(home.get_by_role("button", name=f"Edit {measure}", exact=True)).to_be_visible()

    def has_fired() -> bool:
        home.reload()
        home.locator("#rules").wait_for()
        return "shop POST /pay has 4 stuck calls" in home.locator("#alerts").inner_text()

    wait_for(has_fired, "the alert fires")
