"""From pasting a chat URL to the line behind a cascade, on a real server with the drill's recorded uploads."""

import json
import time
from collections import defaultdict

import pytest
from playwright.sync_api import expect

from phlareweb.common.proto import profile_pb2, push_pb2
from tests.support.browser.service_pages import check_layout, open_row
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.drill.recording import load
from tests.support.drill.scenarios import REPAIR_SECONDS, SCENARIOS
from tests.support.drill.shop import http_server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

[CASCADE] = (scenario for scenario in SCENARIOS if scenario.name == "cascade")
BATCH, MINUTE_NS = 200, 60 * 10**9


def push_until_repair(cluster):
    """Push the cascade so that it lasts until now. Without heartbeats, the end of the uploads is no outage."""
    start_ms, profiles = load(CASCADE.tenant)
    end_ms = start_ms + 1000 * REPAIR_SECONDS
    # Whole minutes, so that each run has the same steps.
    shift_ns, series = (time.time_ns() - end_ms * 10**6) // MINUTE_NS * MINUTE_NS, []
    for received_ms, labels, pprof in profiles:
        name, service = dict(labels)["__name__"], dict(labels)["service_name"]
        if received_ms < end_ms and service in (CASCADE.service, *CASCADE.affected) and "heartbeat" not in name:
            profile = profile_pb2.Profile.FromString(pprof)
            profile.time_nanos += shift_ns
            pairs = [{"name": label, "value": value} for label, value in labels]
            series.append({"labels": pairs, "samples": [{"raw_profile": profile.SerializeToString()}]})
    for first in range(0, len(series), BATCH):
        body = push_pb2.PushRequest(series=series[first : first + BATCH]).SerializeToString()
        assert (
            cluster.request("POST", "/push.v1.PusherService/Push", body, {"Content-Type": "application/proto"})[0]
            == 200
        )


def incident_services(cluster):
    return [
        set(incident["services"])
        for incident in json.loads(cluster.request("GET", "/api/v1/attention")[1])["incidents"]
    ]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Replaces the shared cluster, whose demo these tests do not need."""
    environment = {**OF_ANY_TIME, "PHLARE_TICK_SECONDS": "3"}
    arguments = "--ingesters=1", "--zones=1"
    cluster = Cluster(tmp_path_factory.mktemp("cascade") / "data", arguments=arguments, environment=environment)
    cluster.start()
    try:
        with cluster.halted("worker"):  # twenty minutes arrive at once, which no check is meant to see in parts
            push_until_repair(cluster)
        wait_for(lambda: incident_services(cluster) == [{CASCADE.service, *CASCADE.affected}], "one incident")
        yield cluster
    finally:
        cluster.kill_everything()


def test_a_pasted_url_gets_one_message_that_leads_to_the_line(page, cluster):
    texts = defaultdict(list)
    with http_server(lambda path, _, body: texts[path].append(json.loads(body)["text"])) as url:
        page.goto("/")
        check_layout(page, "cascade-home")
        page.get_by_role("link", name="Paste a chat URL").click()
        expect(page.get_by_label("Webhook URL")).to_be_focused()
        page.get_by_label("Webhook URL").fill(f"{url}/first")
        check_layout(page, "cascade-receiver")
        page.get_by_role("button", name="Add receiver").click()
        wait_for(lambda: "/first" in texts, "the opening message")

        [text] = texts["/first"]
        assert text.startswith("inventory is slow since ")
        page.goto(text.splitlines()[-1])
        check_layout(page, "cascade-incident")
        page.get_by_role("link", name="GET /price").click()
        expect(open_row(page).locator("summary")).to_contain_text(CASCADE.lines[0])

        cluster.kill("worker")
        second = json.dumps({"name": "second", "url": f"{url}/second", "incidents": True}).encode()
        assert cluster.request("POST", "/api/v1/receivers", second, {"Content-Type": "application/json"})[0] == 204
        wait_for(lambda: "/second" in texts, "a message from the restarted worker")
        page.goto("/")
        expect(page.locator("#no-receiver")).to_have_count(0)
        assert texts["/first"] == [text]

    page.get_by_role("link", name="Silence").click()
    page.get_by_role("dialog").get_by_role("button", name="Silence").click()
    expect(page.locator("#silences")).to_contain_text('service_name="inventory"')
    check_layout(page, "cascade-silenced")


def test_the_history_has_a_range_picker(page, cluster):
    page.goto("/")
    page.get_by_role("link", name="Incidents", exact=True).click()
    page.get_by_role("button", name="Last 24 hours").click()
    page.get_by_role("button", name="Last 7 days").click()
    page.wait_for_url("**/incidents?*from=now-7d*")
    expect(page.locator(".incident")).to_have_count(1)


def test_a_destination_leads_to_its_service_and_can_be_named(page, cluster):
    page.goto("/")
    page.get_by_role("link", name="gateway", exact=True).click()
    expect(page.locator(".ongoing")).to_contain_text(CASCADE.lines[0])
    check_layout(page, "cascade-service")
    page.get_by_role("link", name="GET /checkout").first.click()
    open_row(page).get_by_role("link", name="orders").click()
    page.get_by_role("link", name="Dependencies").click()
    expect(page.locator("#callees a")).to_have_text(["inventory"])
    expect(page.locator("#callers a")).to_have_text(["gateway"])

    page.get_by_text("Name a destination").click()
    page.locator("select[name=destination]").select_option(index=1)
    page.get_by_role("textbox", name="Service").fill("<b>carrier</b>")
    check_layout(page, "cascade-dependencies")
    page.get_by_role("button", name="Save").click()
    expect(page.locator("#callees a")).to_have_text(["inventory", "<b>carrier</b>"])
