"""Helpers that drive and inspect the explore page."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from playwright.sync_api import Page, expect

from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster
from tests.support.site.page_modules import NODE, ROOT
from tests.support.waiting import HANG_SECONDS

CHECKOUT = '{service_name="checkout"}'
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
#: Requests that the header of every page sends.
_OF_THE_HEADER = ("/api/v1/whoami", "/api/v1/health")


def explore(page: Page, **state: str) -> None:
    """Open the page with this state in its URL, and wait until it has loaded."""
    page.goto(f"/explore?{urlencode(state)}" if state else "/explore")
    loaded(page)


def loaded(page: Page) -> None:
    """Wait until the page shows the state in its URL."""
    has_status(page, "loaded")


def api_path(url: str) -> str:
    """Return a request's path below ``/api/v1/``, or an empty string if the request is not one of the
    page's queries.
    """
    path = urlsplit(url).path
    return path.removeprefix("/api/v1/") if path.startswith("/api/v1/") and path not in _OF_THE_HEADER else ""


def has_state(page: Page, **state: str) -> None:
    """Expect each of these parameters in the URL."""
    for name, value in state.items():
        expect(page).to_have_url(re.compile(rf"[?&]{name}=[^&]*{re.escape(urlencode({'': value})[1:])}"))


def api(cluster: Cluster, path: str, **parameters: object) -> dict[str, Any]:
    """Send the API the same query as the page."""
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
    assert status == 200, body
    response: dict[str, Any] = json.loads(body)
    return response


def formatted(folder: Path, expressions: list[str]) -> list[str]:
    """Format numbers with the page's own ``format.js``, in one run of the script engine."""
    assert NODE is not None
    (folder / "package.json").write_text('{"type": "module"}', "utf-8")
    module = (ROOT / "static" / "phlare" / "lib" / "format.js").read_text("utf-8")
    script = f"{module}\nconsole.log(JSON.stringify([{', '.join(expressions)}]));"
    run = [NODE, "--input-type=module", "-"]
    done = subprocess.run(
        run, input=script, cwd=folder, capture_output=True, text=True, timeout=HANG_SECONDS, check=True
    )
    texts: list[str] = json.loads(done.stdout)
    return texts


def expect_functions(page: Page, top: dict[str, Any], folder: Path) -> None:
    """Expect the page's table to show the total and the functions of an ``/api/v1/top`` response."""
    unit = json.dumps(top["unit"])
    expressions = [f"quantity({top['total']}, {unit})"]
    for row in top["functions"]:
        for value in (row["self"], row["total"]):
            expressions += [f"quantity({value}, {unit})", f"percent({value} / {top['total']})"]
    texts = formatted(folder, expressions)
    held = "in use on average, from" if top["in_use"] else "in"
    expect(page.locator("#facts")).to_contain_text(f"{texts[0]} {held} {top['profiles']} profile")
    rows = page.locator("#functions .list-body [role=row]")
    shown = {}
    for number in range(12):
        cells = rows.nth(number).locator("[role=gridcell]")
        if cells.count():
            name, own, total = (cells.nth(at) for at in range(3))
            shown[(name.get_attribute("title") or "").partition("\n")[0]] = [  # followed by its source location
                text for cell in (own, total) for text in cell.locator("span, small").all_inner_texts()
            ]
    expected = {row["name"]: texts[1 + 4 * at : 5 + 4 * at] for at, row in enumerate(top["functions"])}
    # Functions with equal values may be in any order, so those that tie for tenth place may not be shown.
    last = top["functions"][-1]["self"]
    certain = [row["name"] for row in top["functions"] if row["self"] > last]
    assert certain or last == 0 or len({row["self"] for row in top["functions"]}) == 1
    for name in certain:
        assert shown[name] == expected[name]
