"""Streams and health checks are counted, but their duration is not a latency."""

from dataclasses import replace

import numpy as np
import pytest

from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.services import read_services, with_calls
from ingest.profiles.calls import health_check_matcher
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from phlareweb.common.calls.measures import Measure
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import FAILING, LIMIT, SITE, plus, released, verdict
from tests.support.comparing.traffic import Traffic

PAGE = View("GET /page", 1, (Work("render", 10, 5, 450),))


def stream(seconds: float) -> View:
    return View("GET /events", 0.5, (Work("publish", 80, 20 * seconds, 1000 * seconds, queries=seconds),), "stream")


def health_check(wait_ms: float) -> View:
    return View("GET /healthz", 30, (Work("ping", 70, 0.2, wait_ms),))


@pytest.mark.parametrize(
    ("route", "kind"),
    [
        *((route, CallKind.HEALTH_CHECK) for route in ("/health", "healthz/", "^health-check/$", "/api/v1/ping")),
        *((route, CallKind.HEALTH_CHECK) for route in ("/-/ready", "/health/live", "/grpc.health.v1.Health/Check")),
        *((route, CallKind.ORDINARY) for route in ("", "/", "/health/records", "/orders/<id>/ready", "/shopping")),
    ],
)
def test_default_recognizes_usual_health_checks_only(route, kind):
    assert CallKinds(DEFAULT_LIMITS.health_check_routes).of({"route": route}) is kind
    assert CallKinds("").of({"route": route}) is CallKind.ORDINARY


@pytest.mark.parametrize("routes", ["(", ".*", "/health|"])
def test_setting_must_be_valid_and_must_not_match_tasks(routes):
    assert isinstance(health_check_matcher(routes), Rejection)


@pytest.mark.parametrize("by_handler", [False, True], ids=["home page", "service page"])
def test_percentiles_of_a_service_are_those_of_its_ordinary_calls(by_handler):
    traffic = Traffic()
    durations = serve(traffic, (0, 200), [PAGE, stream(4), plus(health_check(3), FAILING)])
    querier, calls = traffic.stored()
    reader = PageReader(querier, "", calls)
    sel = replace(traffic.selection("{}", (-60, 300)), profile_type=None)

    [service] = with_calls(reader, sel, read_services(reader, sel), by_handler)

    summary, calls = service.summary(""), sum(map(len, durations.values()))
    assert summary.p95_ns == pytest.approx(np.quantile(durations[PAGE.name], 0.95), rel=0.03)
    assert summary.calls == summary.measured_calls(Measure.FAILURES) == calls
    assert summary.mean(Measure.FAILURES) == pytest.approx(len(durations["GET /healthz"]) / calls / 3, rel=0.1)


@pytest.mark.parametrize("others", [(), SITE], ids=["alone", "beside requests"])
def test_clients_that_stay_longer_are_no_regression(others):
    document = verdict(released([*others, stream(4)], [*others, stream(1)], seconds=150))
    assert (document["verdict"], document["handlers"]) == ("equal", [])
    assert "Streams are judged by their failures only" in document["caveat"]


@pytest.mark.parametrize(
    ("before_ms", "after_ms", "is_slower"), [(100, 2100, True), (900, 900, False), (0, 900, False)]
)
def test_a_stream_is_judged_by_its_first_bytes_if_both_sides_measure_them(before_ms, after_ms, is_slower):
    before, after = replace(stream(1), first_byte_ms=before_ms), replace(stream(4), first_byte_ms=after_ms)
    document = verdict(released([after], [before], seconds=150))
    assert bool(LIMIT.violations(document)) is is_slower
    assert document["sentence"].startswith("GET /events sends its first bytes after") is is_slower
    assert ("first bytes" in document["caveat"]) is bool(before_ms)


def test_the_same_route_is_slower_if_it_is_not_a_stream():
    before, after = (replace(stream(seconds), kind="") for seconds in (1, 4))
    assert verdict(released([*SITE, after], [*SITE, before], seconds=150))["verdict"] == "slower"


def test_a_slower_health_check_is_no_regression():
    before, after = (replace(health_check(wait_ms), per_second=1) for wait_ms in (3, 300))
    assert verdict(released([*SITE, after], [*SITE, before], seconds=150))["verdict"] == "equal"


@pytest.mark.parametrize("view", [stream(1), replace(health_check(3), per_second=1)], ids=["stream", "health check"])
def test_failures_still_count(view):
    [change] = verdict(released([*SITE, plus(view, FAILING)], [*SITE, view], seconds=150))["handlers"]
    assert (f"GET {change['name']}", change["failure_change"]) == (view.name, "grew")
