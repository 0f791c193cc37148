"""The home, service and endpoint pages show the figures of a known workload, and agree with each other."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from html import unescape
from itertools import product
from pathlib import Path

import pytest

from phlareweb.common.text.service_lines import endpoint_lines, line_table_lines
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import _LIMITS, in_process
from tests.support.model.workload import DAY_MS
from tests.support.profiles.pprof_model import Frame
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import figures, html_of, line_rows, open_row, text_of
from tests.support.site.service_uploads import (
    END_MS,
    MIB,
    MS,
    SERVER,
    GetPage,
    Stacks,
    bucket,
    uploads,
)

pytestmark = pytest.mark.django_db

ROUTE, STATEMENT, ERROR = "/<i>books", "SELECT <i>name FROM author", "<i>Error"
BOOKS = {"service": "shop", "route": ROUTE, "method": "GET"}
EXECUTE = ("CursorWrapper._execute", "/env/site-packages/django/db/backends/utils.py", 100)
RECEIVE = ("readinto", "/usr/lib/python3.11/socket.py", 700)
TIMES = {"from": START_MS, "until": END_MS}


def own(line: int, *callees: Frame) -> tuple[Frame, ...]:
    return SERVER, ("books", "/app/views.py", line), *callees


#: A minute of 1.4, from the profiler of version 0.8: 60 calls of 30 ms, whose wall time is counted twice.
OLD: Stacks = {
    "calls": [(((ROUTE, "", 0),), (60, 1800 * MS))],
    "sql": [(own(10, EXECUTE), (60, 300 * MS))],
    "process_cpu": [((SERVER,), (300 * MS,))],
    "wall": [((SERVER,), (1800 * MS,)), (own(10, EXECUTE), (300 * MS,)), (own(12, RECEIVE), (1200 * MS,))],
}
#: A minute of 1.5, whose lines have moved by two: 58 calls of 100 ms and 2 of 700 ms.
NEW: Stacks = {
    "calls": [(((ROUTE, "", 0),), (60, 7200 * MS))],
    "call_durations": [((bucket(100),), (58, 5800 * MS)), ((bucket(700),), (2, 1400 * MS))],
    "call_failures": [(own(14, RECEIVE, (ERROR, "", 0)), (6, 600 * MS))],
    "call_samples": [((bucket(700), *own(14, RECEIVE)), (700 * MS, 0, 1)), ((bucket(100), SERVER), (100 * MS, 0, 1))],
    "sql": [(own(12, EXECUTE, (STATEMENT, "<sql>", 0)), (1500, 3600 * MS))],
    "process_cpu": [((SERVER,), (300 * MS,)), (own(12), (600 * MS,)), (own(12, EXECUTE), (900 * MS,))],
    "wall": [
        ((SERVER,), (300 * MS,)),
        (own(12), (600 * MS,)),
        (own(12, EXECUTE), (3600 * MS,)),
        (own(14, RECEIVE), (2400 * MS,)),
    ],
}


@pytest.fixture
def page(tmp_path: Path) -> Iterator[GetPage]:
    """Pages of a service that began 20 minutes ago. 1.5 runs for the last 10, with a second pod for the last 5."""
    profiles = [one for at in range(40, 50) for one in uploads(OLD, at, {"route": ROUTE}, pod="a", version="1.4")]
    for pod, first in (("b", 50), ("c", 55)):
        for minute in range(first, 60):
            profiles += uploads(NEW, minute, {"route": ROUTE, "method": "GET"}, pod=pod, version="1.5")
            memory: Stacks = {"memory": [(own(20), ((10 * (minute - first + 1) * MIB),) * 2)]}
            profiles += uploads(memory, minute, {}, pod=pod, version="1.5")
    profiles += uploads({"sql": [(own(1, EXECUTE), (900, MS))]}, 50, {}, pod="b", version="1.5")  # at start-up
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)
        deployment.flush(INGESTERS[0], evict=True)

        def get(path: str, start: int = START_MS, **parameters: str) -> str:
            html = html_of(deployment.get(path, {"from": start, "until": END_MS, **parameters}))
            assert not any(text in html for text in (ROUTE, STATEMENT, ERROR))
            return html

        yield get


def test_every_figure_is_true_and_the_same_on_each_page_that_shows_it(page: GetPage) -> None:
    cores = (10 * 0.3 + 15 * 1.8) / 1200
    for start in (START_MS, END_MS - 7 * DAY_MS):
        home = figures(page("/overview", start), "shop 1.5")
        assert home == {"rate": "1.25/s", "p95": home["p95"], "failed": "10.0 %", "cores": "0.025", "memory": "150 MiB"}
    assert float(home["p95"].removesuffix(" ms")) == pytest.approx(100, rel=0.05)
    service, endpoint = page("/service", service="shop"), figures(page("/endpoint", **BOOKS))
    assert home.items() <= figures(service).items()
    assert endpoint.items() >= {"calls": "900", "mean": "120 ms", "queries": "25", "p95": home["p95"]}.items()
    assert figures(service, f"GET {ROUTE}").items() <= endpoint.items()
    assert figures(page("/service", service="shop", tab="queries"), f"GET {ROUTE}").items() <= endpoint.items()
    assert figures(page("/service", service="shop", tab="releases"), "1.5").items() <= endpoint.items()
    assert "views.py:20 150 MiB" in open_row(page("/service", service="shop", tab="memory"))
    assert f"Cores {cores:.3f}" in text_of(page("/report", service="shop"))
    assert f"takes {cores:.3f} cores: the average" in text_of(page("/libraries"))


def test_a_young_release_is_not_reported_as_healthy_and_its_constant_load_is_flat(page: GetPage) -> None:
    until = str(START_MS + 53 * 60_000)
    assert "shop 1.5 has run too briefly for an automatic verdict" in page("/overview", until=until)
    chart = json.loads(unescape(re.findall(r'data-chart="([^"]*)"', page("/service", service="shop", until=until))[0]))
    assert set(chart["lines"][0]) == {1}
    assert [mark["text"] for mark in chart["marks"]] == ["1.5"]


def test_the_lines_add_up_to_the_mean_duration_beside_the_same_lines_of_the_previous_release(page: GetPage) -> None:
    for start in (START_MS, END_MS - 8 * 60_000):  # the shorter range has no profile of 1.4
        assert line_rows(html := page("/endpoint", start, **BOOKS)) == [
            "books → CursorWrapper._execute views.py:12 N+1: 25 queries SQL 60 ms CPU 10 ms 70 ms 1.4: 5 ms +65 ms",
            "books → readinto views.py:14 waiting 40 ms 1.4: 20 ms +20 ms",
            "Framework and libraries CPU 5 ms 1.4: 5 ms",
            "Not sampled unknown 5 ms 1.4: \N{EN DASH} +5 ms",
        ]
    assert f"{STATEMENT} 25\N{MULTIPLICATION SIGN} per call in 60 ms" in open_row(html)
    assert "phlare run --source" in open_row(html)
    assert "SQL time includes another 15 ms of CPU time" in html
    assert "views.py:14" in open_row(page("/endpoint", **BOOKS, line="/app/views.py:14"))
    everything = page("/endpoint", **BOOKS, code="all")
    assert line_rows(everything)[1].startswith("readinto socket.py:700 waiting 40 ms")
    assert "120 ms 30 ms +90 ms" in text_of(everything)


def test_the_slowest_and_the_failed_calls_have_their_own_lines(page: GetPage) -> None:
    slow = page("/endpoint", **BOOKS, show="slow")
    assert "mean of 15 recorded calls" in slow
    assert line_rows(slow)[0].endswith("views.py:14 waiting 700 ms All calls: 40 ms +660 ms")
    # The recorded calls have samples but no counts, so the absence of a statement says nothing.
    assert f"{STATEMENT} not counted · All calls: 25× in 60 ms" in text_of(slow)
    failed = page("/endpoint", **BOOKS, show="failed")
    assert open_row(failed).startswith(f"{ERROR} views.py:14 in books 90 calls 10.0 %")
    assert "None of these calls was recorded with its stacks" in failed


def test_a_statement_is_not_new_if_the_baseline_sent_no_statements(page: GetPage) -> None:
    assert re.search(f"{re.escape(STATEMENT)} 25× per call in 60 ms (?!new)", text_of(page("/endpoint", **BOOKS)))


def test_notable_stalls_are_named_beside_their_victims(tmp_path: Path) -> None:
    calls: Stacks = {name: NEW[name] for name in ("calls", "process_cpu", "wall")}
    profiles = []
    for minute in range(40, 60):
        for (service, stalled_ms), (process, part) in product((("shop", 3000), ("calm", 250)), (("1", 2), ("2", 1))):
            stalls: Stacks = {"stalls": [(own(30, RECEIVE), (part * stalled_ms * MS, 5))]}
            profiles += uploads(calls, minute, {"route": ROUTE, "method": "GET"}, service_name=service, process=process)
            profiles += uploads(
                stalls, minute, {"route": "/<i>slots", "method": "GET"}, service_name=service, process=process
            )
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)

        def get(path: str, **parameters: str) -> str:
            return html_of(deployment.get(path, {**TIMES, **BOOKS, **parameters}))

        notice = (
            "The event loop stalled 200 times for 900 ms on average, up to 10.0 % of a process's time. "
            "books (views.py:30) in GET /<i>slots causes 100 % of the stalled time. "
            "Other calls on that loop wait meanwhile, at their own await or before they are counted."
        )
        for html in (get("/service"), get("/endpoint"), get("/endpoint", show="slow")):
            assert notice in text_of(html)
            assert "<i>" not in html
            assert re.search(r'id="stalls">[^<]+<a href="/endpoint[^"]+slots[^"]+line=[^"]+views.py%3A30"', html)
        assert notice in endpoint_lines(json.loads(get("/api/v1/endpoints")))
        assert notice in line_table_lines(json.loads(get("/api/v1/lines")))
        assert "stalled" not in get("/service", service="calm")


def test_outgoing_calls_a_compiled_driver_and_the_queue_are_shown_and_unknown_for_an_old_profiler(
    tmp_path: Path,
) -> None:
    destination = ("<i>stock:80", "<outgoing>", 0)
    new: Stacks = {
        "calls": [(((ROUTE, "", 0),), (60, 7200 * MS))],
        "call_queue": [((bucket(2000),), (30, 60_000 * MS))],
        "outgoing": [(own(14, destination), (720, 9000 * MS, 30))],  # concurrent, so longer than the wait
        "sql": [(own(16, (STATEMENT, "<sql>", 0)), (60, 1200 * MS))],
        "process_cpu": [(own(16), (1800 * MS,))],
        "wall": [(own(14, RECEIVE), (5400 * MS,)), (own(16), (1800 * MS,))],
    }
    labels = {"route": ROUTE, "method": "GET"}
    profiles = [
        upload
        for version, stacks, first in (("1.4", OLD, 40), ("1.5", new, 50))
        for minute in range(first, first + 10)
        for upload in uploads(stacks, minute, labels, pod=version, version=version)
    ]
    profiles += uploads({"calls": OLD["calls"], "process_cpu": OLD["process_cpu"]}, 59, labels, service_name="plain")
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)
        html, service, plain = (
            html_of(deployment.get(path, {"from": START_MS, "until": END_MS, **BOOKS, **more}))
            for path, more in (("/endpoint", {}), ("/service", {}), ("/endpoint", {"service": "plain"}))
        )
        lines = list(line_table_lines(json.loads(deployment.get("/api/v1/lines", {**TIMES, "service": "shop"}))))

    assert figures(html).items() >= {"mean": "120 ms", "queue": "2 s", "outgoing": "12"}.items()
    assert 'data-figure="outgoing">12</dd></div>' in html  # without a baseline
    assert "in the queue 2 s (was \N{EN DASH})" in lines[1]
    assert ["<b>In the queue</b>" in page for page in (html, service, plain)] == [True, True, False]
    assert figures(service, f"GET {ROUTE}").items() >= {"queue": "2 s", "outgoing": "12"}.items()
    assert "views.py:14 N+1: 12 outgoing calls waiting for outgoing calls 90 ms" in line_rows(html)[0]
    assert "views.py:16 1 query SQL 20 ms CPU 10 ms 30 ms" in line_rows(html)[1]
    assert f"{destination[0]} 12\N{MULTIPLICATION SIGN} per call in 150 ms, 4.2 % of them failed" in open_row(html)
    assert f"      150 ms (was \N{EN DASH}) {destination[0]}: 12 times per call, 4.2 % of them failed" in lines
    assert any(line.endswith("SQL 20 ms, CPU 10 ms, 1 query") for line in lines)
    assert destination[0] not in html
    assert (figures(plain)["queries"], "queue" in figures(plain)) == ("\N{EN DASH}", False)


def test_figures_that_were_not_recorded_are_unknown_rather_than_zero(page: GetPage) -> None:
    html = page("/endpoint", service="shop", route=ROUTE, release="1.4")
    unknown = dict.fromkeys(("p50", "p95", "p99", "failed", "outgoing"), "\N{EN DASH}")
    assert figures(html) == {"calls": "600", "mean": "30 ms", "queries": "1", **unknown}
    assert "phlare run --sql" in html
    assert "No timed calls" in page("/endpoint", service="shop", route="/other")
    assert "No profiles of this service" in page("/service", service="other")
    assert "Release 9 has no profiles" in page("/service", service="shop", release="9")


@pytest.mark.parametrize(("old_pod_until", "expected"), [(59, "100 MiB"), (60, "180 MiB"), (55, "80 MiB")])
def test_memory_does_not_add_a_pod_to_the_pod_that_it_replaced(tmp_path: Path, old_pod_until: int, expected: str):
    profiles = []
    for pod, minutes, size in (("old", range(50, old_pod_until), 100 * MIB), ("new", [59], 80 * MIB)):
        for minute in minutes:
            profiles += uploads(NEW | {"memory": [(own(20), (size, size))]}, minute, {}, pod=pod, version="1.5")
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)
        home = html_of(deployment.get("/overview", {"from": START_MS, "until": END_MS}))
    assert figures(home, "shop 1.5")["memory"] == expected


@pytest.mark.slow
@pytest.mark.parametrize(("max_series", "oldest_mean"), [(10_000, "120 ms"), (300, "\N{EN DASH}")])
def test_a_service_has_a_page_although_its_releases_times_its_routes_exceed_the_series_limit(
    tmp_path: Path, monkeypatch, max_series: int, oldest_mean: str
) -> None:
    monkeypatch.setattr("tests.support.model.in_process._LIMITS", replace(_LIMITS, max_query_series=max_series))
    stacks, profiles = {name: NEW[name] for name in ("calls", "call_durations", "process_cpu")}, []
    for minute, route in product(range(60), "abcd"):
        profiles += uploads(stacks, minute, {"route": f"/{route}", "method": "GET"}, version=f"1.{minute}")
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)
        for release in ("1.59", "1.3"):
            overview = html_of(deployment.get("/service", {**TIMES, "service": "shop", "release": release}))
            assert figures(overview, "GET /a")["calls"] == "60"
            assert figures(overview)["rate"] == "4/s"
        releases = html_of(deployment.get("/service", {**TIMES, "service": "shop", "tab": "releases"}))
    assert {figures(releases, f"1.{minute}")["calls"] for minute in range(60)} == {"240"}
    means = re.findall(r'data-title="Mean">([^<]*)', releases)
    assert (means[0], means[-1]) == ("120 ms", oldest_mean)


def test_the_flame_graph_comparison_and_report_of_a_service_have_its_tabs(page: GetPage) -> None:
    def tabs(html: str) -> str:
        return text_of("".join(re.findall(r'<nav class="page-tabs" aria-label="Service">.*?</nav>', html)))

    service = page("/service", service="shop", tab="releases")
    assert tabs(service) == "Overview Releases Queries Memory Checks Flame graph Report"
    for path in ("/explore", "/diff", "/report"):
        assert re.search(f'href="{path}\\?[^"]*service=shop', service)
        assert tabs(page(path, service="shop")) == tabs(service)
        assert not tabs(page(path))
