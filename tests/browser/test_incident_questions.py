"""The questions of an incident, asked of real programs. Pages, commands and MCP tools give the same answers."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.support.browser.home_page import is_listed
from tests.support.browser.screens import picture
from tests.support.browser.service_pages import follow, open_row, seconds
from tests.support.browser.shop_incident import SLOW_SECONDS, USUAL_SECONDS, cause_incident, position
from tests.support.clients.coding_agent import run_against_server, text_of
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("questions") / "data"
    cluster = Cluster(folder, arguments=("--ingesters=1", "--zones=1"), environment={"PHLARE_TICK_SECONDS": "2"})
    cluster.start()
    try:
        yield cluster
    finally:
        cluster.kill_everything()


@pytest.fixture(scope="module")
def incident(cluster, tmp_path_factory):
    with cause_incident(f"http://127.0.0.1:{cluster.port}", tmp_path_factory.mktemp("programs")) as incident:
        wait_for(lambda: is_listed(cluster, "is stuck"), "the refund is stuck")
        yield incident


@pytest.fixture
def home(open_page, cluster, incident):
    page = open_page(port=cluster.port)
    page.goto("/")
    return page


@pytest.fixture
def ask(cluster, incident):
    """Run a command and call its MCP tool over the same range. Returns the command's output, which the tool repeats."""
    url = f"http://127.0.0.1:{cluster.port}"

    def ask(command, tool, service, **options):
        options = {"from": str(incident.start_ms - 600_000), "until": str(incident.end_ms), **options}
        flags = [f"--{name}={value}" for name, value in options.items()]
        if command == "running":
            flags = [f"--at={options['until']}"]
        arguments = [Path(sys.executable).with_name("phlare"), command, service, f"--url={url}", *flags]
        output = subprocess.run(arguments, capture_output=True, text=True, check=True).stdout
        with ThreadPoolExecutor(1) as pool:  # Playwright occupies this thread's event loop
            script = partial(text_of, tool=tool, service=service, **options)
            answer = pool.submit(run_against_server, script, f"{url}/mcp").result()
        assert all(line.strip() in answer for line in output.splitlines()), answer
        return output

    return ask


def test_which_downstream_service_slowed_down_and_for_which_host(home, incident, ask):
    slowdown = {"from": str(incident.start_ms), "until": str(incident.end_ms)}
    # A rise is a finding only after seven minutes, so the range is chosen as dragging over a chart does.
    home.goto(f"/service?service=shop&baseline=@before&from={slowdown['from']}&until={slowdown['until']}")
    follow(home, "GET /order")
    picture(home, "questions-downstream")
    row, output = open_row(home), ask("lines", "endpoint_lines", "shop", base="before", **slowdown)
    expect(row.locator(".statement code").first).to_have_text(incident.payments)
    now, before = re.search(r"call in (.+) was \S+× in (.+)", row.locator(".statement").first.inner_text()).groups()
    assert f"{now} (was {before}) {incident.payments}" in output
    assert USUAL_SECONDS <= seconds(before) < seconds(now)
    expect(row.locator(".callee:not(.dim)").first).to_contain_text(position('return ask("PAYMENTS")'))
    assert re.search(r"called from order \((\S+)\)", output)[1] == position('return ask("PAYMENTS")')

    expect(home.locator("#outlier")).to_contain_text("The host web-2 is slower")
    slow, others = re.search(r"The host web-2 is slower: its calls last (.+), and all others (.+)\.", output).groups()
    expect(home.locator("#outlier")).to_contain_text(re.compile(f"{slow}.*{others}", re.DOTALL))
    assert seconds(slow) - seconds(others) == pytest.approx(SLOW_SECONDS - USUAL_SECONDS, rel=0.2)


def test_where_calls_are_stuck(home, ask):
    line = position("ledger.acquire()")
    expect(home.locator(".finding-cause").first).to_have_text(f"refund ({line})")
    follow(home, "GET /refund/<int:amount>")
    expect(home.locator("#running [open] .marked").first).to_have_text(f"refund {line}")
    assert re.search(rf"1 STUCK.*\n  1 for up to .* in refund \(\S+/{line}\)", ask("running", "running_calls", "shop"))


def test_why_a_worker_died(home, ask):
    picture(home, "questions-home")
    follow(home, "A process died")
    expect(home.locator("#death")).to_contain_text(position("ctypes.string_at"))
    output = ask("deaths", "process_deaths", "shop")
    assert re.match(rf"1 death\.\n.* web-3.*: signal SIGSEGV\n.*{position('ctypes.string_at')}", output)
    assert f"resident memory {home.locator('[data-figure=resident]').inner_text()}" in output


def test_what_the_last_run_of_a_job_did_differently(home, ask):
    follow(home, "nightly")
    picture(home, "questions-job")
    expect(home.locator("[data-figure=outcome]")).to_have_text("KeyError, exit status 1")
    expect(home.locator("[data-figure=queries]")).to_have_text("300")
    _, last, previous = ask("runs", "script_runs", "nightly").splitlines()
    assert f"KeyError, exit status 1; took {home.locator('[data-figure=duration]').inner_text()};" in last
    assert "queries 300;" in last
    assert "queries 100;" in previous


def test_which_upgrade_slowed_a_release(home, ask):
    follow(home, "catalog")
    follow(home, "GET /titles")
    picture(home, "questions-upgrade")
    row, output = open_row(home), ask("lines", "endpoint_lines", "catalog")
    expect(row.locator(".badge")).to_have_text("slugs 2.0 → 2.1")
    now, before = (row.locator(column).inner_text() for column in (".line-value", ".line-before"))
    assert re.search(rf"  {now} \(was {before}\) titles .*\n +grew in the upgrade slugs 2.0 → 2.1", output), output
