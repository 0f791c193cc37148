"""The inbox lists binaries without symbols and agents that may miss work, with advice."""

import re
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Route, expect

pytestmark = pytest.mark.release

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = '<p id="status"></p><script type="module" src="/static/phlare/pages/inbox.js"></script>'
RESPONSES = {
    "/api/v1/inbox": {"rows": [], "cursor": 0, "enabled": True},
    "/api/v1/binaries": {
        "binaries": [
            {"build_id": "abcdef01", "name": "<b>libshop.so</b>", "state": "wanted"},
            {"build_id": "abcdef02", "name": "libnamed.so", "state": "ready"},
        ]
    },
    "/api/v1/inbox/findings": {
        "findings": [
            {
                "topic": "fault",
                "title": "Known fault",
                "advice": "Upgrade.",
                "services": [{"service_name": "<b>shop</b>", "text": "It loses memory."}],
            },
            {
                "topic": "silent",
                "title": "Nothing received",
                "advice": "Run `tail <b>log</b>`.",
                "services": [{"service_name": name, "text": "No profile."} for name in ("cart", "tax")],
            },
        ]
    },
}


def serve(route: Route) -> None:
    """Respond in place of a server with the page's own markup and scripts, two binaries and two agents."""
    path = urlsplit(route.request.url).path
    if path == "/inbox":
        template = (ROOT / "templates" / "ingest" / "inbox.html").read_text(encoding="utf-8")
        main = re.search(r"{% block main %}(.*){% endblock %}", template, re.DOTALL)
        assert main is not None
        route.fulfill(body=main[1] + SCRIPT, content_type="text/html; charset=utf-8")
    elif path in RESPONSES:
        route.fulfill(json=RESPONSES[path])
    else:
        route.fulfill(path=ROOT / path.lstrip("/"))


def test_only_binaries_without_symbols_are_listed_and_their_names_are_escaped(browser: Browser) -> None:
    page = browser.new_page()
    page.route("**/*", serve)  # nothing leaves the browser
    page.goto("http://127.0.0.1/inbox")
    section = page.locator("#nameless")
    expect(section).to_contain_text("phlare debuginfo upload FILE")
    expect(section.locator("tbody tr")).to_have_text(["<b>libshop.so</b>abcdef01"])
    page.close()


def test_services_are_grouped_by_advice_and_known_faults_are_expanded(browser: Browser) -> None:
    page = browser.new_page()
    page.route("**/*", serve)
    page.goto("http://127.0.0.1/inbox")
    groups = page.locator("#findings details")
    expect(groups.locator("summary")).to_have_text(["Known fault (1)", "Nothing received (2)"])
    expect(groups.nth(0).locator("li")).to_be_visible()
    expect(groups.nth(0).locator("li")).to_have_text("<b>shop</b>: It loses memory.")
    expect(groups.nth(1).locator("li").first).to_be_hidden()
    groups.nth(1).locator("summary").click()
    expect(groups.nth(1).locator("p")).to_have_text("Run tail <b>log</b>.")
    expect(groups.nth(1).locator("p code")).to_have_text("tail <b>log</b>")
    expect(groups.nth(1).locator("li")).to_have_text(["cart: No profile.", "tax: No profile."])
    page.close()
