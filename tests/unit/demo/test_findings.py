"""The demo's load follows the clock, but its home page has the same findings whenever it is run."""

import re
from urllib.parse import parse_qs, urlsplit

import pytest

from ingest.demo.schedule import DAY_SECONDS, STREAMS
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.calls.reader import CallReader
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.memory import MemoryCheck
from ingest.insights.findings.releases import judge_releases
from ingest.insights.findings.rise_findings import rise_findings
from ingest.insights.findings.rises import RiseCheck
from ingest.insights.findings.stalls import StallCheck
from ingest.insights.incidents.watch import update_incidents
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.detection import Releases
from ingest.insights.service_stats.destinations import match_destinations, read_traffic
from ingest.profiles.limits import Limits
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.cases import all_for_release_but
from tests.support.findings.checks import sources_of
from tests.support.promql.scripts import LoadedSeries
from tests.support.querying.demo_sources import demo_hour
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT

TRACKING = [one for one in STREAMS if "fastapi_2.4.0" in one.kinds]
PAYMENTS = [stream for stream in STREAMS if "payments_usual" in stream.kinds]
#: What the finding about each route says, and the line that it links to.
REGRESSIONS = {
    "/orders": ("21 queries", "app.py:78"),
    "/quote": ("waits in fetch_price", "app.py:100"),
    "/returns": ("KeyError", "app.py:110"),
}


@pytest.mark.slow
@pytest.mark.parametrize("minute", all_for_release_but(range(0, DAY_SECONDS // 60, 9), 0))
def test_the_three_regressions_and_the_blocking_call_are_named(minute: int) -> None:
    now_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier = demo_hour(now_ms, TRACKING).querier()
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: LoadedSeries(), lambda _: Limits()))
    releases = Releases(querier, None)  # type: ignore[arg-type]

    known = judge_releases(querier, comparer, releases, lambda *_: None, TENANT, "version", now_ms, {})
    [release] = known.values()
    assert not release.is_withdrawn
    links = [parse_qs(urlsplit(finding.path).query) for finding in release.findings]
    assert sorted(link["route"][0] for link in links) == sorted(REGRESSIONS)
    for finding, link in zip(release.findings, links, strict=True):
        text, line = REGRESSIONS[link["route"][0]]
        assert text in finding.text
        assert link["line"][0].endswith(line)

    [stall] = StallCheck(querier, TENANT, "version", [CPU_TIME], now_ms).findings()
    assert "fetch_carrier_label (app.py:119) in GET /label causes 100 %" in stall.text


@pytest.mark.generated
@pytest.mark.parametrize("minute", range(0, DAY_SECONDS // 60, 7))
def test_the_incident_is_found_with_its_start_destination_and_host(minute: int) -> None:
    now_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier = demo_hour(now_ms, PAYMENTS).querier()
    read_minutes = sources_of(querier).read_minutes
    check = RiseCheck(querier, HourlySeriesCache(), read_minutes, CallKinds(""), TENANT, "version", "payments", now_ms)

    rises = check.rises((), has_runs=False).rises

    [finding] = rise_findings("payments", rises)
    assert finding.title == "POST /payments"
    assert finding.since_ms == (now_ms // 60_000 - 15) * 60_000
    assert finding.cause == "post (payments.py:49): fraud-check:8080, on host pay-2"


@pytest.mark.generated
@pytest.mark.parametrize("minute", range(0, DAY_SECONDS // 60, 3))
def test_the_leak_of_the_storefront_is_named(minute: int) -> None:
    now_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier = demo_hour(now_ms, [one for one in STREAMS if one.leaking]).querier()
    [heap] = (
        one for one in querier.profile_types((TENANT,), now_ms - HOUR_MS, now_ms).value if one.sample_unit == "bytes"
    )

    finding = MemoryCheck(querier, TENANT, [], now_ms, "storefront").finding(heap)

    assert finding is not None
    assert re.fullmatch(
        r"Memory of storefront only grows: from .* MiB to \d{3} MiB in \d\d minutes\. "
        r"handleHome \(app\.js:\d+\) allocates most .*",
        finding.text,
    )


@pytest.mark.slow
@pytest.mark.parametrize("minute", all_for_release_but(range(0, DAY_SECONDS // 60, 13), 0))
def test_the_demo_shows_one_cascade_and_notifies_no_one(minute: int) -> None:
    now_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier, findings = demo_hour(now_ms, [*PAYMENTS, *TRACKING]).querier(), []
    for service in ("gateway", "payments", "tracking"):
        read_minutes = sources_of(querier).read_minutes
        check = RiseCheck(querier, HourlySeriesCache(), read_minutes, CallKinds(""), TENANT, "version", service, now_ms)
        findings += rise_findings(service, check.rises((), has_runs=False).rises)
    reader = ProcessStateReader(querier)
    links = match_destinations(read_traffic(reader, TENANT, now_ms))

    incidents = update_incidents(reader, TENANT, [], findings, links, now_ms)

    assert links == {"pay.internal:8080": "payments", "bank:8080": "", "fraud-check:8080": ""}
    assert sorted(incident.services for incident in incidents) == [["payments", "gateway"], ["tracking"]]
    assert all(incident.is_muted and not incident.fired_ms for incident in incidents)
