"""All of a service's CPU time is on its page and in the API, whether or not the service also answers calls."""

import json
import re
from html import unescape
from pathlib import Path
from random import Random

import pytest

from ingest.insights.releases.analysis.profilers import MOVED_WAITS
from phlareweb.common.text.service_lines import OUTSIDE_CALLS, endpoint_lines, line_table_lines
from tests.support.comparing.consumers import consume, generated_releases, probe
from tests.support.comparing.requests import View, Work, report_packages, serve
from tests.support.comparing.traffic import Traffic
from tests.support.model.in_process import in_process
from tests.support.site.call_requests import START_MS, push
from tests.support.site.page_text import html_of, line_rows, text_of

pytestmark = pytest.mark.django_db

SECONDS = 60
TIMES = {"from": START_MS, "until": START_MS + 1000 * SECONDS}


def outside_row(page: str) -> str:
    return page[page.index('<tr id="outside-calls"') :].partition("</tr>")[0]


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_a_probe_hides_no_line(tmp_path: Path, seed: int) -> None:
    rng, traffic = Random(seed), Traffic(START_MS)
    releases, view, task = generated_releases(rng), probe(rng), rng.choice(["", "Task-1"])
    for service in ("alone", "probed"):
        traffic.rng = Random(seed)
        for version, cores, start_s in zip("12", releases, (0, SECONDS // 2), strict=True):
            consume(traffic, (start_s, start_s + SECONDS // 2), cores, task, service_name=service, version=version)
    serve(traffic, (SECONDS // 2, SECONDS), [view], replay=True, service_name="probed", version="2")

    with in_process(tmp_path, TIMES["until"]) as deployment:
        push(deployment, traffic.profiles)
        alone, probed = (
            html_of(deployment.get("/service", {**TIMES, "service": name})) for name in ("alone", "probed")
        )

    assert view.name in probed
    assert line_rows(probed) == line_rows(alone) != []


def test_a_small_share_is_a_row_that_leads_to_its_lines(tmp_path: Path) -> None:
    traffic = Traffic(START_MS)
    consume(traffic, (0, SECONDS), {"main;<i>refresh": 0.03, "main;flush": 0.01})
    serve(traffic, (0, SECONDS), [View("GET /cart", 18, (Work("cart", 10, 20),))], replay=True)

    with in_process(tmp_path, TIMES["until"]) as deployment:
        push(deployment, traffic.profiles)

        def get(path: str, **parameters: str) -> str:
            return html_of(deployment.get(path, {**TIMES, "service": "shop", **parameters}))

        page, opened = get("/service"), get("/service", show="outside")
        endpoints, lines = (
            json.loads(get("/api/v1/endpoints")),
            json.loads(get("/api/v1/lines", endpoint=OUTSIDE_CALLS)),
        )

    outside = endpoints["outside_calls"]
    assert outside["cpu_ns"] == pytest.approx(0.04e9 * SECONDS, rel=0.03)
    assert outside["share"] == pytest.approx(0.04 / (0.04 + 0.36), rel=0.05)
    assert f"{100 * outside['share']:.1f} % of the CPU time" in text_of(outside_row(page))
    assert "show=outside" in unescape(outside_row(page))
    assert 'id="breakdown"' not in page
    assert [row.split()[0] for row in line_rows(opened)] == ["<i>refresh", "flush"]
    assert "<i>refresh" not in opened
    assert [line["share"] for line in lines["outside_calls"]["lines"]] == pytest.approx([0.75, 0.25], abs=0.02)
    assert re.fullmatch(r"\[outside calls\]: [\d.]+ ?% of the CPU time, 2\.\d+ s", list(endpoint_lines(endpoints))[-1])
    assert re.search(r"7\d[.\d]* ?% <i>refresh \(consumer.py:\d+\)", list(line_table_lines(lines))[2])


@pytest.mark.parametrize(("view", "title"), [("GET /healthz", OUTSIDE_CALLS), ("GET /cart", "GET /cart")])
def test_the_default_table_is_not_that_of_a_health_check(tmp_path: Path, view: str, title: str) -> None:
    traffic = Traffic(START_MS)
    consume(traffic, (0, SECONDS), {"main;refresh": 0.3})
    serve(traffic, (0, SECONDS), [View(view, 1, (Work("answer", 10, 20),))], replay=True)

    with in_process(tmp_path, TIMES["until"]) as deployment:
        push(deployment, traffic.profiles)
        lines = json.loads(html_of(deployment.get("/api/v1/lines", {**TIMES, "service": "shop"})))

    assert lines["title"] == title


@pytest.mark.parametrize(("earlier", "has_warning"), [("0.14.0", True), ("0.15.0 (critical_path)", False)])
def test_a_table_warns_if_the_profiler_has_moved_its_waits(tmp_path: Path, earlier: str, has_warning: bool) -> None:
    traffic = Traffic(START_MS)
    for version, profiler, start_s in (("1", earlier, 0), ("2", "0.15.1 (critical_path)", SECONDS // 2)):
        views = [View("GET /cart", 4, (Work("cart", 10, 5, 50),))]
        serve(traffic, (start_s, start_s + SECONDS // 2), views, version=version)
        report_packages(traffic, start_s + 1, {"[profiler]": profiler}, version=version)

    with in_process(tmp_path, TIMES["until"]) as deployment:
        push(deployment, traffic.profiles)
        lines = json.loads(html_of(deployment.get("/api/v1/lines", {**TIMES, "service": "shop"})))
        page = html_of(deployment.get("/endpoint", {**TIMES, "service": "shop", "route": "/cart", "method": "GET"}))

    assert (lines["baseline_warning"] == MOVED_WAITS, MOVED_WAITS in text_of(page)) == (has_warning, has_warning)
