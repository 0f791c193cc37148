"""Each kind of regression is found with its route, size and line, and each kind of harmless release passes."""

import re
from collections.abc import Sequence
from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import msgspec
import numpy as np
import pytest

from ingest.insights.findings.releases import judge_releases, waiting_releases
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.detection import Releases
from phlareweb.cli.comparison_formats import as_junit, as_markdown, as_text
from phlareweb.common.calls.measures import Measure
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import (
    CART,
    FAILING,
    LIMIT,
    LOAD,
    N_PLUS_1,
    ORDER,
    PARTNER,
    SECONDS,
    SITE,
    STOCK,
    WIDE,
    plus,
    released,
    verdict,
)
from tests.support.comparing.traffic import Traffic
from tests.support.querying.memory_sources import TENANT

REGRESSIONS = {
    "waiting": (
        [CART, ORDER, plus(STOCK, replace(PARTNER, wait_ms=550))],
        r"GET /stock lasts 6\d\d ms per request, was (9|10)\d \(median .*\)\. "
        r"It waits in ask \(views.py:60\), which calls recv\.",
    ),
    "slow tail": (
        [CART, ORDER, plus(STOCK, replace(PARTNER, wait_ms=900, chance=0.1))],
        r"GET /stock lasts .* p95 (\d{3} ms, was 1\d\d|1[.\d]* s, was 1\d\d ms)\)\. It waits in ask .*",
    ),
    "slow query": (
        [plus(CART, replace(LOAD, cpu_ms=0, wait_ms=200)), ORDER, STOCK],
        r"GET /cart lasts 2\d\d ms .* It spends \d{3} ms in SQL, was 2, from views.py:5\.",
    ),
    "failures": (
        [plus(CART, FAILING), ORDER, STOCK],
        r"GET /cart fails in [23]\d % of requests, was 0 %: KeyError, from views.py:91\.",
    ),
    "new route": (
        [*SITE, View("GET /similar", 0.5, (Work("similar", 70, 150, library="ratio"),))],
        r"GET /similar is new and takes 1[45]\d ms of CPU per request\. "
        r"Its most expensive code is similar \(views.py:70\), which calls ratio\.",
    ),
    "CPU time beside a lazy import": (
        [plus(CART, Work("tax", 12, 15), Work("<module>", 2, 30, library="_find_and_load")), ORDER, STOCK],
        r"GET /cart takes 5\d ms of CPU per request, .* The CPU time grew most in tax \(views.py:12\).*",
    ),
    "waiting everywhere": (
        [plus(one, replace(PARTNER, function="audit", line=3, wait_ms=60)) for one in SITE],
        r"The service lasts 1\d\d ms per call, was \d\d\. It waits in audit \(views.py:3\).*",
    ),
}


@pytest.mark.parametrize("kind", REGRESSIONS)
def test_a_regression_is_described_and_fails(kind: str) -> None:
    views, expected = REGRESSIONS[kind]
    found = verdict(released(views))
    assert re.fullmatch(expected, found["sentence"]), found["sentence"]
    assert LIMIT.violations(found)


HARMLESS = {
    "other mix of methods": ([replace(CART, per_second=0.4), replace(ORDER, per_second=2), STOCK], SITE),
    "renamed function": ([CART, replace(ORDER, work=(LOAD, Work("buy", 20, 40))), STOCK], SITE),
    "renamed route": (
        [replace(CART, per_second=5), replace(ORDER, name="POST /buy")],
        [replace(CART, per_second=5), ORDER],
    ),
    "cheap new route": ([*SITE, View("GET /about", 1, (Work("about", 80, 8),))], SITE),
    "baseline of version 0.8": (SITE, [replace(one, name=one.name.split()[1]) for one in SITE]),
}


@pytest.mark.parametrize("kind", HARMLESS)
def test_a_harmless_release_passes(kind: str) -> None:
    found = verdict(released(*HARMLESS[kind]))
    assert found["verdict"] == "equal", found["sentence"]


@pytest.mark.generated
@pytest.mark.parametrize(
    ("views", "seconds", "busy", "expected"),
    [
        *((views, SECONDS, 2, ["equal", "equal"]) for views in (SITE, [ORDER], [STOCK])),
        *((views, 30, 3, ["equal", "equal"]) for views in (SITE, [STOCK])),
        ([ORDER], 30, 3, ["equal", "unsure"]),
        ([STOCK], 30, 10, ["equal", "unsure"]),
        *((views, 30, 10, ["unsure", "unsure"]) for views in (SITE, [ORDER])),
        *((views, SECONDS, 50, ["unsure", "unsure"]) for views in (SITE, [ORDER], [STOCK])),
    ],
)
def test_a_busy_host_is_not_blamed_on_the_release(
    views: Sequence[View], seconds: int, busy: float, expected: list[str]
) -> None:
    """Without thread states, nothing shows that the host alone has made the calls last many times as long."""
    found = [verdict(released(views, views, seconds, seed, busy=busy, replay=True)) for seed in range(2)]
    assert [one["verdict"] for one in found] == expected
    assert [one["sentence"] for one in found if one["handlers"]] == []


def test_a_longer_wait_is_found_on_a_busy_host() -> None:
    found = verdict(released(REGRESSIONS["waiting"][0], busy=5))
    assert [(one["name"], one["cause"]["line"]) for one in found["handlers"]] == [("/stock", 60)]


@pytest.mark.parametrize("seconds", [10, 30, 120])
def test_a_test_suite_gets_a_verdict_on_a_route_that_it_calls_once_per_upload(seconds: int) -> None:
    rare = replace(CART, per_second=0.1)
    found = verdict(released([plus(rare, N_PLUS_1), ORDER], [rare, ORDER], seconds, replay=True))
    assert found["sentence"] == "GET /cart runs 41 queries per request, was 1, from views.py:13."
    assert LIMIT.violations(found)


def test_one_failing_pod_or_one_incident_is_not_a_regression() -> None:
    pods, incident, broken = Traffic(), released([CART], [CART]), plus(CART, FAILING)
    serve(incident, (2 * SECONDS, 2 * SECONDS + 20), [replace(broken, per_second=5)], version="2")
    for pod in "abcdef":
        serve(pods, (0, 100), [CART], version="1", pod=pod)
        serve(pods, (100, 200), [broken if pod == "a" else CART], version="2", pod=pod)
    assert [verdict(one)["verdict"] for one in (pods, incident)] == ["equal", "equal"]


def test_no_format_shows_a_pass_for_a_route_that_was_not_compared() -> None:
    found = verdict(released([*SITE, replace(CART, name="GET /[a](b)", per_second=0.1)], seconds=30, replay=True))
    reason = "Not compared (no calls in the baseline): GET /[a](b)."
    assert reason in as_text(found, LIMIT)
    assert as_markdown(found, LIMIT).startswith("❔")
    assert f"{reason}`" in as_markdown(found, LIMIT)
    assert '"GET /[a](b)"><skipped message="no calls in the baseline"' in as_junit(found, LIMIT)


def test_each_worse_route_has_a_finding_that_opens_its_line() -> None:
    traffic = released([plus(CART, FAILING), plus(ORDER, N_PLUS_1), STOCK], seconds=660)
    querier, counts = traffic.stored()
    comparer, now_ms = PerCallComparer(querier, counts), traffic.start_ms + 1_320_000
    [one] = judge_releases(
        querier, comparer, Releases(querier, None), lambda *_: None, TENANT, "version", now_ms, {}
    ).values()
    links = [urlsplit(finding.path) for finding in one.findings]
    assert {link.path for link in links} == {"/endpoint"}
    assert [[dict(parse_qsl(link.query)).get(name) for name in ("method", "line", "show")] for link in links] == [
        ["GET", "/srv/views.py:91", "failed"],
        ["POST", "/srv/views.py:13", None],
    ]
    [failing], [querying] = (msgspec.json.decode(msgspec.json.encode(finding.evidence)) for finding in one.findings)
    assert [failing[name] for name in ("measure", "before")] == ["failures", 0]
    assert [failing["cause"][name] for name in ("exception", "release")] == ["KeyError", "2"]
    assert [querying[name] for name in ("measure", "before", "after")] == ["queries", 1, 41]


def test_a_release_that_follows_a_run_of_one_minute_is_waiting() -> None:
    traffic = released(SITE, seconds=60)
    querier, now_ms = traffic.stored()[0], traffic.start_ms + 120_000
    known = judge_releases(querier, querier, Releases(querier, None), lambda *_: None, TENANT, "version", now_ms, {})
    assert [one.text for one in waiting_releases(known, now_ms)] == ["shop 2 will be compared with 1 in 9 minutes."]


def test_a_little_new_work_in_every_request_is_found() -> None:
    found = verdict(released([plus(one, Work("is_robot", 7, 3, library="match")) for one in SITE]))
    assert (found["handlers"][0]["name"], found["handlers"][0]["cause"]["line"]) == ("", 7)


def test_statistics_agree_with_the_true_durations_of_uneven_pods() -> None:
    traffic = Traffic()
    runs = serve(traffic, (0, 200), SITE, pod="a"), serve(traffic, (50, 120), SITE, busy=3, pod="b")
    summaries = traffic.stored()[1].summaries(traffic.selection("{}", (0, 200)), list(Measure), by_handler=True).value
    assert len(summaries) == len(SITE)
    for (group, _), stats in summaries.items():
        true = [*runs[0][group.handler.title], *runs[1][group.handler.title]]
        assert (stats.calls, stats.total(Measure.DURATION)) == (len(true), pytest.approx(sum(true)))
        assert stats.mean_or_none(Measure.FAILURES) == 0
        for q in (0.5, 0.95):
            assert stats.histogram.quantile(q) == pytest.approx(np.quantile(true, q, method="inverted_cdf"), rel=0.04)


def on_machine(views: Sequence[View], factor: float) -> list[View]:
    return [replace(one, work=tuple(replace(work, cpu_ms=work.cpu_ms * factor) for work in one.work)) for one in views]


def test_routes_that_got_faster_do_not_inflate_the_size_of_a_regression() -> None:
    found = verdict(released([plus(WIDE[0], Work("strip", 14, 4)), *on_machine(WIDE[1:], 0.8)], WIDE))
    [slower] = found["handlers"]
    assert (slower["name"], slower["points"]) == ("/a", pytest.approx(100 * 4 / 88, rel=0.2))


@pytest.mark.parametrize("busy", [1, 3])
def test_a_common_rise_that_a_machine_can_cause_passes_but_is_mentioned(busy: float) -> None:
    found = verdict(released(on_machine(WIDE, 1.22), WIDE, busy=busy))
    assert found["verdict"] == "equal"
    assert re.match(r"Most routes and tasks take (19|2\d) % more CPU time", found["caveat"])


def test_a_large_common_rise_fails_and_names_the_machine_unless_a_line_accounts_for_it() -> None:
    even = verdict(released(on_machine(WIDE, 1.5), WIDE))
    added = verdict(released([plus(one, Work("is_robot", 7, 10)) for one in WIDE], WIDE))
    assert LIMIT.violations(even)
    assert LIMIT.violations(added)
    assert ["a slower machine" in one["caveat"] for one in (even, added)] == [True, False]


@pytest.mark.parametrize(("price_ms", "fails"), [(50, False), (60, True)])
def test_a_small_growth_of_a_function_counts_only_if_its_routes_grew(price_ms: float, fails: bool) -> None:
    def site(price: float, render: float) -> list[View]:
        return [View(f"GET /{one}", 3, (Work(one, 5, price, library="sum"), Work(one, 9, render))) for one in "abc"]

    assert bool(LIMIT.violations(verdict(released(site(price_ms, 36), site(60, 30))))) is fails


@pytest.mark.parametrize(("machine", "other_route"), [(0.8, 1), (1.26, 1), (1, 1.5)])
def test_work_that_moved_is_no_cause_whatever_else_changed(machine: float, other_route: float) -> None:
    moved = replace(WIDE[0], work=(Work("a", 10, 12), Work("a", 10, 8, library="encode")))
    after = on_machine([moved, *on_machine(WIDE[1:2], other_route), *WIDE[2:]], machine)
    result = verdict(released(after, WIDE))
    assert "encode" not in result["sentence"]
    assert bool(LIMIT.violations(result)) is (other_route > 1)


def test_an_evenly_slower_machine_does_not_hide_a_slower_route() -> None:
    site = [replace(one, per_second=3) for one in WIDE[:3]]
    found = verdict(released(on_machine([*on_machine(site[:1], 1.16), *site[1:]], 1.1), site))
    assert [one["name"] for one in found["handlers"]] == ["/a"]


@pytest.mark.slow
def test_a_machine_that_slows_some_routes_more_than_others_is_rarely_blamed_on_the_release() -> None:
    factors = 1.0, 1.1, 1.15, 1.18, 1.25  # of a Wagtail site whose host became busy
    slowed = [on_machine([view], factor)[0] for view, factor in zip(WIDE, factors, strict=True)]
    # With only five routes, sampling noise sometimes hides much of the common change.
    assert sum(verdict(released(slowed, WIDE, seed=seed))["verdict"] != "equal" for seed in range(1, 13)) <= 2


@pytest.mark.parametrize("library", ["_handle_fromlist", "compile"])
def test_a_module_that_the_first_request_imports_is_not_new_work(library: str) -> None:
    traffic = released(on_machine(WIDE, 1.15), WIDE)
    first = plus(replace(WIDE[0], per_second=0.1), Work("<module>", 5, 1000, library=library))
    serve(traffic, (SECONDS, SECONDS + 10), [first], replay=True, version="2")
    assert verdict(traffic)["handlers"] == []


def test_a_busy_host_is_mentioned() -> None:
    found = verdict(released(WIDE, WIDE, busy=3))
    assert found["verdict"] == "equal"
    assert re.match(r"Most routes and tasks last (2\.9|3\.[0-3]) times as long\. A busy host", found["caveat"])


def test_garbage_collection_is_not_waiting() -> None:
    found = verdict(released([plus(WIDE[0], Work("clone", 12, 60, is_collection=True)), *WIDE[1:]], WIDE, busy=1.3))
    assert found["sentence"].endswith("The CPU time grew most in clone (views.py:12), which calls dumps.")


def test_the_wait_of_one_route_on_a_busy_host_is_not_reported_for_the_whole_service() -> None:
    views = [View(f"GET /{name}", 1, (Work(name, 10, 5),)) for name in "abcdefgh"]
    before, after = ([plus(one, replace(LOAD, cpu_ms=0, wait_ms=ms)) for one in views] for ms in (4, 10))
    found = verdict(released([plus(after[0], replace(PARTNER, wait_ms=90)), *after[1:]], before, busy=3))
    assert [one["name"] for one in found["handlers"]] == ["/a"]
    # The other routes go from 5 + 4 ms to 5 + 10 ms, and wait 14 ms for a core.
    assert re.match(r"Most routes and tasks last 3\.[1-3] times as long", found["caveat"])


def test_a_rare_expensive_route_does_not_hide_a_new_route() -> None:
    site = [*WIDE, View("GET /admin", 0.2, (Work("admin", 10, 700),))]
    found = verdict(released([*site, View("GET /similar", 1, (Work("similar", 70, 16),))], site))
    assert [(one["name"], one["is_new"]) for one in found["handlers"]] == [("/similar", True)]


def test_a_rare_route_of_uneven_cost_does_not_hide_a_slower_route() -> None:
    sitemap = View("GET /sitemap", 0.2, (Work("sitemap", 10, 100), Work("sitemap", 11, 2000, chance=0.3)))
    found = verdict(released([*on_machine(WIDE[:1], 1.2), *WIDE[1:], sitemap], [*WIDE, sitemap]))
    assert [one["name"] for one in found["handlers"]] == ["/a"]


def unrouted(*views: View) -> list[View]:
    return [replace(one, name="GET [no route]") for one in views]


@pytest.mark.parametrize("frequent", [ORDER, STOCK], ids=["computes", "waits"])
def test_another_mix_of_requests_without_routes_neither_fails_nor_gets_a_tick(frequent: View) -> None:
    before, after = (unrouted(replace(CART, per_second=3), replace(frequent, per_second=rate)) for rate in (0.5, 5))
    found = verdict(released(after, before))
    assert as_markdown(found, LIMIT).count("❔") == 1
    assert "another mix of requests looks the same): GET [no route]" in found["caveat"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (SITE, [plus(CART, N_PLUS_1), ORDER, STOCK]),
        (SITE, [plus(CART, FAILING), ORDER, STOCK]),
        (SITE, [plus(CART, replace(PARTNER, function="audit", wait_ms=150)), ORDER, STOCK]),
        ([ORDER], [plus(ORDER, *ORDER.work)]),
    ],
    ids=["queries", "failures", "new wait", "only endpoint"],
)
def test_a_regression_that_traffic_cannot_explain_fails_without_routes(
    before: Sequence[View], after: Sequence[View]
) -> None:
    assert LIMIT.violations(verdict(released(unrouted(*after), unrouted(*before))))


def test_a_much_longer_route_without_a_cause_gets_no_tick() -> None:
    found = verdict(released([ORDER], [ORDER], busy=4))
    assert as_markdown(found, LIMIT).count("❔") == 1
    assert found["caveat"].endswith("a busy host can): POST /cart.")
