"""Each figure of a generated installation is the ledger's, in every view that shows it.

``PHLARE_AGREEMENT_SEEDS=3,4,5`` runs other seeds.
"""

import os
from collections.abc import Iterator
from itertools import batched
from pathlib import Path

import pytest
from django.http import HttpRequest
from django.test import Client

from ingest.api.mcp.toolbox import TOOLS
from ingest.profiles.exports.formats import ExportFormat
from ingest.ui import urls as page_urls
from ingest.ui.service import tab_contents
from phlareweb.cli.main import cli
from phlareweb.cli.server import Parameters, Server, ServerResponse
from tests.support.agreement.ledger import END_MS, REGIONS, SCRIPTS, Figure, Ledger, Range, generate
from tests.support.agreement.probe import Probe, Reading, rounded
from tests.support.agreement.views import FILTERED, VIEWS, WITHOUT_FIGURES
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.workload import HOUR_MS
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import figures, html_of
from tests.support.site.routes import ROWS, Kind

SEEDS = [int(seed) for seed in os.environ.get("PHLARE_AGREEMENT_SEEDS", "1").split(",")]


def test_every_view_is_registered() -> None:
    queries = {row.route for row in ROWS if row.kind is Kind.QUERY and row.method == "GET"}
    views = {
        *(f"/{page.pattern}" for page in page_urls.urlpatterns),
        *(f"/{route}" for route in queries if route.startswith("api/v1/")),
        *(f"tab {name}" for name in tab_contents(HttpRequest(), is_script=False)),
        *(f"phlare {name}" for name in cli.commands),
        *(f"tool {tool.name}" for tool in TOOLS),
        *(f"export {name}" for name in ExportFormat),
    }
    assert sorted([*VIEWS, *(name for names in WITHOUT_FIGURES.values() for name in names)]) == sorted(views)


@pytest.fixture
def deployment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[InProcessDeployment]:
    """A database whose clock is at the end of the ledger, and which the commands use as their server."""

    def request(_server: Server, _method: str, path: str, parameters: Parameters = (), **_: object) -> ServerResponse:
        response = Client().get(path, dict(parameters))
        headers = {name.lower(): value for name, value in response.headers.items()}
        return ServerResponse(response.status_code, headers, response.getvalue())

    monkeypatch.setattr(Server, "request", request)
    with in_process(tmp_path, END_MS) as started, override(inbox=FixedInbox()):
        yield started


def deliver(deployment: InProcessDeployment, ledger: Ledger) -> None:
    for pushes in batched(ledger.pushes(), 100, strict=False):  # a request has a deadline
        push(deployment, list(pushes))


def differences(deployment: InProcessDeployment, ledger: Ledger, times: Range, region: str = "") -> Iterator[str]:
    """Read each service of a range through every view, or with a ``region`` through those that are filtered."""
    views = dict.fromkeys(VIEWS[name] for name in (FILTERED if region else VIEWS))
    ledger, unread = ledger.of_region(region) if region else ledger, set(views)
    for service in ledger.services(times):
        release = str(ledger.value(Figure.RELEASE, service, times))
        is_running = ledger.is_running(service, times.until_ms)
        probe = Probe(deployment, service, times, release, service not in SCRIPTS, is_running, region)
        for read in views:
            for reading in read(probe):
                unread.discard(read)
                true = ledger.value(reading.figure, service, times, reading.release)
                if not reading.agrees_with(true):
                    where = f"{read.__name__}, {probe.selector}, {times}"
                    yield f"{where}: {reading.figure} is {true}, not {reading.shown}"
    yield from (f"{read.__name__} has read nothing" for read in unread)


@pytest.mark.slow
@pytest.mark.django_db
@pytest.mark.parametrize("seed", SEEDS)
def test_every_view_shows_the_figures_of_the_ledger(deployment: InProcessDeployment, seed: int) -> None:
    ledger, cut_ms = generate(seed)
    deliver(deployment, ledger)
    for ingester in INGESTERS:  # SQL reads only the bucket
        deployment.flush(ingester, evict=ingester != INGESTERS[0])
    found = [
        line
        for times in (Range(START_MS, cut_ms), Range(cut_ms, END_MS))
        for line in differences(deployment, ledger, times)
    ]
    found += differences(deployment, ledger, Range(START_MS, END_MS), REGIONS[-1])
    deployment.wait_until_due(START_MS + HOUR_MS)
    deployment.compact()
    found += differences(deployment, ledger, Range(START_MS, START_MS + HOUR_MS))  # from roll-ups and sums
    assert not found, "\n".join(found)


@pytest.mark.slow
@pytest.mark.django_db
@pytest.mark.parametrize("seed", SEEDS)
def test_the_live_home_page_shows_the_last_minutes_of_each_service(deployment: InProcessDeployment, seed: int) -> None:
    ledger, _ = generate(seed)
    deliver(deployment, ledger)
    for later_ms in (0, 2_000, 63_000):
        deployment.advance_to(END_MS + later_ms)
        page = html_of(deployment.get("/", {}))
        for service in ledger.services(Range(START_MS, END_MS)):
            last_ms = max(entry.time_ms for entry in ledger.entries if entry.service == service)
            times = Range(last_ms - 170_000, last_ms + 1)
            shown = figures(page, f"{service} {ledger.value(Figure.RELEASE, service, times)}")
            steady = {"cores": Figure.CORES, "rate": Figure.CALLS_PER_SECOND, "memory": Figure.MEMORY}
            for name, figure in {"failed": Figure.FAILED_SHARE, **({} if service in SCRIPTS else steady)}.items():
                true = ledger.value(figure, service, times)
                assert Reading(figure, rounded(shown[name])).agrees_with(true), (service, later_ms, figure, true, shown)


@pytest.mark.slow
@pytest.mark.django_db
def test_a_range_with_equal_ends_selects_the_profiles_of_that_millisecond(deployment: InProcessDeployment) -> None:
    ledger, cut_ms = generate(SEEDS[0])
    deliver(deployment, ledger)
    probe = Probe(deployment, "shop", Range(cut_ms, cut_ms), "", is_server=True, is_running=True)
    for name in ("/api/v1/top", "/api/v1/timeline", "export collapsed", "phlare top"):
        reading = next(reading for reading in VIEWS[name](probe) if reading.figure is Figure.SAMPLED_CPU)
        assert reading.agrees_with(ledger.value(Figure.SAMPLED_CPU, "shop", Range(cut_ms, cut_ms + 1))), name
