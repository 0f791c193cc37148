"""The pages, the REST API, ``phlare`` and MCP give the same account of statuses, servers, queues and schedules."""

import json
import re
from html import unescape
from pathlib import Path

import pytest

from phlareweb.common.profiles.call_types import CALL_OUTCOMES, DESTINATION_OUTCOMES, TASKS_DELAYED, TASKS_SENT
from phlareweb.common.text.outcome_lines import outcome_lines
from tests.support.findings.simulated_process import PAY, added, steady
from tests.support.site.process_state_site import END_MS, MARKUP, process, section, site_with

pytestmark = pytest.mark.django_db


def test_statuses_servers_and_queues_have_the_same_figures_everywhere(tmp_path: Path) -> None:
    shop = process(0).serve(-1800, 0, steady(-1800, 0))
    for at in range(-1800, 0, 30):
        shop.send(CALL_OUTCOMES, at, (added("HTTP 200" if at < -600 else "HTTP 403"),), 12, PAY)
        shop.send(CALL_OUTCOMES, at, (added("HTTP 500 failed: ENOSPC"),), 3, PAY)
    attempts = {"postgresql db:5432: ok": 70, "postgresql db:5432: SQLSTATE 53300": 20, "[other]": 5}
    attempts |= {"postgresql db:5432: SQLSTATE 23505": 10, "http [::1]:80: HTTP 200": 8, "http [::1]:80: then EPIPE": 2}
    for frame, count in attempts.items():
        shop.send(DESTINATION_OUTCOMES, -90, (added(frame),), count, PAY)
    for kind, count in ((TASKS_SENT, 359), (TASKS_DELAYED, 9)):
        shop.send(kind, -90, (added(f"shop.mail to {MARKUP}"),), count, PAY)

    with site_with(tmp_path, shop) as site:
        pages = site.page("/service", service="shop"), site.page("/endpoint", service="shop", **dict(PAY))
        dependencies, lines = site.page("/service", service="shop", tab="dependencies"), site.tool("call_outcomes")
        assert lines == list(outcome_lines(site.api("outcomes")))

    assert lines == [
        "shop POST /pay: 900 calls, 240 rejected, 180 failed (480 HTTP 200, 240 HTTP 403, 180 HTTP 500 ENOSPC)",
        "shop -> postgresql db:5432: 100 attempts, 10 rejected, 20 failed "
        "(70 ok, 20 SQLSTATE 53300, 10 SQLSTATE 23505)",
        "shop -> http [::1]:80: 8 attempts, 0 rejected, 2 failed (8 HTTP 200, 2 then EPIPE)",
        f"shop queue {MARKUP}: 359 sent (9 with a delay)",
    ]
    for page in pages:
        assert section(page, "statuses").startswith("200: 480 · 403: 240 · 500 ENOSPC (no space left")
        [chart] = re.findall(r'data-chart="([^"]*)">\s*<figcaption><b>Statuses', page)
        assert [(line[0], line[-1]) for line in json.loads(unescape(chart))["lines"]] == [(80, 0), (0, 80), (20, 20)]
    assert "db:5432 postgresql 100 10.0 % 20.0 % 20 × SQLSTATE 53300 (too many connections)" in section(
        dependencies, "servers"
    )
    assert section(dependencies, "queues").endswith(f"{MARKUP} 359 9 –")


@pytest.mark.parametrize(("last", "words"), [(-300, "Next run due"), (-3000, "Overdue")])
def test_a_regular_script_shows_when_it_is_due(tmp_path: Path, last: int, words: str) -> None:
    script = process(0, "sync")
    for number in range(8):
        script.run(last - 900 * number, 20 + 30 * (number % 3), 1)

    with site_with(tmp_path, script) as site:
        page, [schedule] = site.page("/service", service="sync"), site.api("runs")["schedules"]
        assert "sync job.py runs every 15 minutes" in site.tool("script_runs")[-1]

    assert f"job.py runs every 15 minutes. {words}" in section(page, "schedules")
    assert (schedule["due_ms"], schedule["is_overdue"]) == (END_MS + 1000 * (last + 900), words == "Overdue")
