"""A lasting rise without a deploy is a finding with its start and cause, and no release is blamed for it."""

import re
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import pytest

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.checks import RELEASES, RISES, SERVICES
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.state import FindingsState
from ingest.insights.releases.comparer import PerCallComparer
from ingest.querier.types import Selection
from phlareweb.common.line_costs.wait_reasons import RUNNABLE
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import FAILING, plus
from tests.support.comparing.traffic import Traffic
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT

PAY = Work("pay", 20, 1, 60, library="recv")
ORDER, REFUND = (
    View(f"POST /{name}", rate, (Work(name, 10, 5, 20), PAY)) for name, rate in (("order", 0.4), ("refund", 0.2))
)
HEALTH = View("GET /healthz", 0.2, (PAY,))
USUAL = [ORDER, REFUND, HEALTH]
SLOW = [replace(view, work=(*view.work[:-1], replace(PAY, wait_ms=400))) for view in USUAL]


def run(traffic, first_minute, end_minute, views, **labels):
    serve(traffic, (60 * first_minute, 60 * end_minute), views, **{"version": "2", "host": "a", **labels})


def states(traffic, *minutes):
    """Yield the state after a check at each of the minutes. It is stored and loaded in between."""
    (querier, calls), state = traffic.stored(), FindingsState()
    sources = sources_of(querier, comparer=PerCallComparer(querier, calls))
    for minute in minutes:
        state = analyse(sources, state, traffic.start_ms + minute * 60_000, (SERVICES, RISES, RELEASES))
        assert not state.failed
        yield state


def test_a_slow_downstream_service_is_one_finding_until_it_recovers_and_the_release_is_not_blamed():
    traffic = Traffic()
    run(traffic, 0, 10, USUAL, version="1")
    run(traffic, 10, 22, USUAL)
    run(traffic, 22, 50, SLOW)
    run(traffic, 50, 60, USUAL)
    early, detected, later, recovered = (state.findings for state in states(traffic, 25, 30, 50, 59))

    assert early == recovered == []
    for [finding] in (detected, later):
        assert (finding.kind, finding.since_ms) == (FindingKind.RISE, traffic.start_ms + 22 * 60_000)
        assert finding.text.startswith("shop got slower without a deploy: POST /order lasts 4")
        assert (finding.title, finding.cause) == ("POST /order and 1 more", "pay (views.py:20): recv")
        assert re.fullmatch(r"8\d(\.\d)? ms → 4\d\d ms", finding.change)
        assert [link.text for link in finding.more] == ["All 2 routes and tasks that got worse then"]
        query = dict(parse_qsl(urlsplit(finding.path).query))
        assert (query["route"], query["baseline"], query["line"]) == ("/order", "@before", "/srv/views.py:20")


@pytest.mark.parametrize(
    ("cpu_ms", "wait_ms", "busy", "cause"),
    [
        pytest.param(30, 0, 10, "waiting for a core", id="an overloaded host"),
        pytest.param(150, 0, 4, "render (views.py:10): dumps", id="more work, which overloads the host"),
        pytest.param(30, 900, 4, "render (views.py:10): dumps", id="a longer wait on a busy host"),
    ],
)
def test_no_line_is_blamed_for_an_overloaded_host(cpu_ms, wait_ms, busy, cause):
    traffic = Traffic()
    run(traffic, 0, 15, [View("GET /", 0.5, (Work("render", 10, 30),))], runnable=RUNNABLE)
    run(traffic, 15, 25, [View("GET /", 0.5, (Work("render", 10, cpu_ms, wait_ms),))], runnable=RUNNABLE, busy=busy)
    [state] = states(traffic, 25)
    assert [finding.cause for finding in state.findings] == [cause]


def test_a_slower_release_is_no_rise():
    traffic = Traffic()
    run(traffic, 0, 15, USUAL, version="1")
    run(traffic, 15, 27, SLOW)
    [state] = states(traffic, 27)
    assert {finding.kind for finding in state.findings} == {FindingKind.RELEASE}


CHARGE = replace(PAY, destination="bank:443")


def release_finding(after, on_host_b=None):
    """Return the finding about a release on two hosts, whose route used to make one outgoing call."""
    traffic = Traffic()
    for host, work in (("a", after), ("b", on_host_b or after)):
        run(traffic, 0, 12, [View("POST /order", 0.5, (Work("order", 10, 20), CHARGE))], version="1", host=host)
        run(traffic, 12, 24, [View("POST /order", 0.5, work)], host=host)
    [state] = states(traffic, 24)
    [finding] = state.findings
    assert finding.kind is FindingKind.RELEASE
    return finding


def test_a_destination_that_got_slower_only_coincides_with_the_release():
    finding = release_finding((Work("order", 10, 20), replace(CHARGE, line=24, wait_ms=400)))
    assert finding.title == "POST /order"
    assert finding.cause == "bank:443 got slower; coincides with 2, which may not be the cause"
    assert "since 2" not in finding.text
    assert finding.text.endswith("This coincides with release 2, which may not be its cause.")
    assert dict(parse_qsl(urlsplit(finding.path).query))["line"] == "/srv/views.py:24"


@pytest.mark.parametrize(
    "work",
    [
        (CHARGE,) * 4,
        (replace(CHARGE, destination="other:443", wait_ms=400),),
        (replace(CHARGE, wait_ms=160), Work("pause", 30, 0, 400)),
        (replace(CHARGE, wait_ms=400), replace(FAILING, chance=0.6)),
    ],
    ids=["more calls", "new destination", "mostly another wait", "new exception"],
)
def test_a_release_is_blamed_for_its_own_changes(work):
    finding = release_finding((Work("order", 10, 20), *work))
    assert finding.title == "POST /order in 2"
    assert "coincides" not in finding.text + finding.cause


def test_a_release_finding_leads_with_the_largest_change_and_names_the_slow_host():
    order = Work("order", 10, 35)
    finding = release_finding((order, CHARGE), on_host_b=(order, CHARGE, Work("pause", 30, 0, 800)))
    assert re.match(
        r"shop got slower: POST /order lasts \d+ ms per request since 2, .* It takes \d+ ms of CPU", finding.text
    )
    assert finding.text.endswith("The host b accounts for it.")
    assert finding.cause.endswith(", on host b")


def test_the_slowest_host_is_not_named_if_all_got_slower():
    usual = (Work("order", 10, 20), CHARGE)
    finding = release_finding((*usual, Work("pause", 30, 0, 400)), on_host_b=(*usual, Work("pause", 30, 0, 1000)))
    assert "host" not in finding.text + finding.cause


def run_findings(*releases):
    """Return the rises of a script that ran every two minutes until now. Each release is a list of durations."""
    scripts, start_s = [], -120 * sum(map(len, releases))
    for version, durations in enumerate(releases):
        scripts.append(SimulatedProcess((("process", "0"), ("service_name", "shop"), ("version", str(version)))))
        for seconds in durations:
            scripts[-1].run(start_s, seconds, seconds / 2)
            start_s += 120
    return [finding for finding in tenant_of(*scripts).findings() if finding.kind is FindingKind.RISE]


def test_a_script_whose_latest_runs_take_much_longer_is_a_rise():
    [finding] = run_findings([1.2, 1.5, 1.3, 1.1, 1.4, 4, 9, 5, 6])
    assert (finding.title, finding.change, finding.since_ms) == ("job.py", "1.3 s → 6 s", NOW_MS - 4 * 120_000)
    assert finding.text.startswith("shop got slower without a deploy: job.py lasts 6 s per run, was 1.3.")
    assert dict(parse_qsl(urlsplit(finding.path).query))["tab"] == "runs"


@pytest.mark.parametrize(
    "releases",
    [
        [[1] * 6 + [9]],
        [[1] * 4 + [9] * 4],
        [[1] * 5 + [9] * 3 + [1]],
        [[1, 6, 1, 1, 1, 1, 1] + [9] * 3],
        [[0.2] * 5 + [0.9] * 3],
    ],
    ids=["one slow run", "short history", "recovered", "varied before", "under a second"],
)
def test_other_runs_are_no_rise(releases):
    assert run_findings(*releases) == []


def test_new_failures_name_their_exception_and_a_slow_host_is_named():
    traffic = Traffic()
    run(traffic, 0, 12, [ORDER, REFUND])
    run(traffic, 0, 12, [ORDER], host="b")
    run(traffic, 12, 24, [ORDER, plus(REFUND, replace(FAILING, chance=0.6))])
    run(traffic, 12, 24, SLOW[:1], host="b")
    [state] = states(traffic, 24)
    failing, slower = (finding.text for finding in state.findings)
    assert "POST /refund fails in" in failing
    assert "was 0 %. The cause is loan (views.py:91): KeyError." in failing
    assert slower.endswith("The host b accounts for it.")


def test_a_script_that_got_slower_with_a_deploy_names_the_release():
    [finding] = run_findings([1] * 5, [9] * 2)
    assert finding.text.startswith("shop got slower after the deploy of 1: job.py lasts 9 s per run, was 1.")


def order(*work):
    return [View("POST /order", 0.3, (Work("order", 10, 20), *work))]


HANGING = Work("pause", 30, 0, 3000)


def test_a_severe_release_is_listed_within_two_minutes_and_stays_one_finding_after_its_verdict():
    traffic = Traffic()
    run(traffic, 0, 4, order(), version="1")
    run(traffic, 4, 17, order(HANGING))
    [early], [later] = (state.findings for state in states(traffic, 6, 17))

    assert (early.kind, later.kind) == (FindingKind.RISE, FindingKind.RELEASE)
    assert early.title == later.title == "POST /order in 2"
    for finding in (early, later):
        [evidence] = (entry for entry in finding.evidence if entry.is_severe)
        assert (evidence.cause.release, evidence.cause.site.line, evidence.since_ms) == (
            "2",
            30,
            traffic.start_ms + 4 * 60_000,
        )


@pytest.mark.parametrize(("processes", "is_listed"), [(24, False), (1, True)])
def test_slow_calls_are_no_rise_if_each_is_the_first_of_its_process(processes, is_listed):
    traffic = Traffic()
    run(traffic, 0, 13, [replace(order()[0], per_second=0.1)])
    slow = [replace(order(HANGING, HANGING)[0], per_second=0.1)]
    for call in range(24):
        serve(traffic, (600 + 5 * call, 601 + 5 * call), slow, replay=True, process=str(call % processes))
    [state] = states(traffic, 12)
    assert bool(state.findings) is is_listed


def test_a_slowdown_and_the_failures_that_come_with_it_each_have_their_own_line():
    traffic = Traffic()
    run(traffic, 0, 6, order(CHARGE))
    run(traffic, 6, 9, order(replace(CHARGE, wait_ms=4000), replace(FAILING, chance=0.6)))
    [state] = states(traffic, 9)
    causes = [finding.cause for finding in state.findings]
    assert causes == ["loan (views.py:91): KeyError", "pay (views.py:20): bank:443"]
    assert state.findings[1].evidence[0].cause.destination == "bank:443"


def test_a_nightly_script_is_compared_with_earlier_nights():
    script = SimulatedProcess((("process", "0"), ("service_name", "shop")))
    for nights_ago, seconds in zip(range(6, -1, -1), [10, 11, 9, 10, 10, 50, 50], strict=True):
        script.run(-86_400 * nights_ago - 120, seconds, 1)
    [finding] = (finding for finding in tenant_of(script).findings() if finding.kind is FindingKind.RISE)
    assert (finding.change, finding.chart.label) == ("10 s → 50 s", "mean duration, 6 days")


def test_hours_that_were_cached_one_by_one_equal_those_read_at_once():
    traffic, cache = Traffic(), HourlySeriesCache()
    for hour, views in ((-5, USUAL), (-4, [ORDER]), (-2, SLOW)):
        run(traffic, 60 * hour, 60 * hour + 1, views)
    querier, _ = traffic.stored()
    for hour in range(-5, 1):
        recent = Selection((TENANT,), (), None, (traffic.start_ms // 3_600_000 + hour) * 3_600_000, NOW_MS)
        cached, fresh = (
            {key: steps.table.tolist() for key, steps in source.before(querier, CallKinds(""), recent).items()}
            for source in (cache, HourlySeriesCache())
        )
        assert cached == fresh
    assert max(len(starts) for starts, *_ in cached.values()) == 3
