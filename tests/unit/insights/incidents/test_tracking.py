"""An incident sends one message when it has lasted, and one when it is over."""

import random
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from ingest.alerting.rules.notifier import AlertOrigin
from ingest.alerting.rules.payloads import for_webhook
from ingest.insights.findings.causes import Wait
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.tracking import track
from ingest.insights.incidents.wording import as_alert, headline, plain, symptom_path
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import CallSite
from tests.support.findings.troubles import LINKS, MINUTE_MS, START_MS, cascade, linked, notifications, outage, rise


def at(minute: int) -> int:
    return START_MS + minute * MINUTE_MS


def messages(findings_at: Callable[[int], Sequence[Finding]], minutes: int) -> list[tuple[int, str]]:
    sent = notifications((at(minute), findings_at(minute)) for minute in range(minutes))
    return [((time_ms - START_MS) // MINUTE_MS, plain(headline(incident))) for time_ms, incident in sent]


def chat_texts(findings: Sequence[Finding], host: str) -> list[str]:
    origin = AlertOrigin("", "", 0)
    return [for_webhook(origin, [as_alert(sent)], (), host)["text"] for _, sent in notifications([(at(9), findings)])]


def test_the_messages_name_the_culprit_its_line_and_the_victims() -> None:
    cause = "GET /price 28 ms → 798 ms, in `price (inventory.py:17)`: `SELECT current_price(?)`."
    assert chat_texts(cascade(9), "chat.example") == [
        f"inventory is slow since 13:17 UTC: {cause} It also slows gateway (2 routes).",
        f"Resolved: inventory was slow for 9 min from 13:17 UTC: {cause} It also slowed gateway (2 routes).",
    ]


@pytest.mark.parametrize("host", ["hooks.slack.com", "discord.com"])
def test_names_mention_no_one(host: str) -> None:
    name = "`<!channel> @everyone\nhttps://evil.example"
    findings = [rise(name, name, sql=name, outlier=name, release=name), rise(f"{name}2", name, outlier=name)]
    for text in chat_texts(findings, host):
        assert not any(active in text for active in ("<!", "@everyone", "://", "\n"))
        assert "evil" not in "".join(text.split("`")[::2])


def test_a_burst_sends_nothing_however_long_its_finding_lingers() -> None:
    assert messages(lambda minute: cascade(min(minute, 4)), 8) == []


def test_victims_that_come_first_and_recover_last_cause_no_messages_of_their_own() -> None:
    sent = messages(lambda minute: cascade(minute)[: 3 if 3 <= minute < 10 else 2], 12)
    assert sent == [(5, "inventory is slow"), (19, "inventory was slow")]


def test_a_victim_that_stays_listed_is_not_blamed_on_other_trouble_and_gets_a_lasting_link() -> None:
    def findings(minute: int) -> list[Finding]:
        return [rise("inventory", "/lock", minute, after=9e9), *cascade(min(minute, 10))[: 3 if minute <= 10 else 2]]

    sent = notifications((at(minute), findings(minute)) for minute in range(30))
    price, lock = (incident for _, incident in sent if incident.closed_ms)
    assert (price.services, lock.services) == (["inventory", "gateway"], ["inventory"])
    assert all(f"until={at(10)}" in symptom_path(price, symptom) for symptom in price.symptoms)


def test_down_notifies_at_once_and_its_deaths_do_not_prolong_it() -> None:
    def findings(minute: int) -> list[Finding]:
        death = outage(FindingKind.DEATH, "shop", at(min(minute, 5)))
        return [death, outage(FindingKind.DOWN, "shop")] if 1 <= minute <= 5 else [death]

    assert messages(findings, 60) == [(1, "shop is down"), (13, "shop was down")]


def test_a_slow_service_that_goes_down_notifies_again() -> None:
    sent = messages(
        lambda minute: [rise("shop", "/", minute), outage(FindingKind.DOWN, "shop", at(6))][: 1 + minute // 6], 9
    )
    assert sent[:2] == [(5, "shop is slow"), (6, "shop is down")]


def test_an_outage_notifies_although_its_route_has_long_been_slow_without_a_line() -> None:
    failures = {"measure": Measure.FAILURES, "before": 0.0, "after": 1.0, "is_severe": True, "since_ms": at(300)}

    def findings(minute: int) -> list[Finding]:
        failing = rise("shop", "/", minute - 300, site=None, ending="HTTP 503", **failures)
        return [rise("shop", "/", minute, site=None, wait=Wait.CORE), *[failing] * (minute > 300)]

    assert messages(findings, 310)[:2] == [(5, "shop is slow"), (305, "shop is failing")]


def test_a_severe_burst_does_not_escalate_a_warning() -> None:
    def findings(minute: int) -> list[Finding]:
        return [rise("shop", "/", minute, is_severe=10 < minute <= 13, severe_ms=at(10))]

    assert [minute for minute, _ in messages(findings, 20)] == [5, 27]


def test_services_that_crash_together_are_one_message_even_if_they_restart_at_different_rates() -> None:
    def findings(minute: int) -> list[Finding]:
        deaths = [outage(FindingKind.DEATH, service, at(minute)) for service in "abcdefg"]
        return [*deaths, *(outage(FindingKind.DOWN, service) for service in "gfedcba"[: 2 * minute])]

    opening, closing = (
        plain(as_alert(sent).summary)
        for _, sent in notifications((at(minute), findings(minute)) for minute in range(9))
    )
    assert "lost together: a, b, c, d, e, f, g." in opening
    assert closing.startswith("Resolved: 7 services were down")
    assert messages(findings, 9)[0][0] == 2


def test_a_service_that_no_message_has_named_notifies_when_it_is_found_dead_too() -> None:
    sent = messages(lambda minute: [outage(FindingKind.DOWN, service) for service in "ab"[: 1 + minute]], 3)
    assert sent[:2] == [(0, "a is down"), (1, "2 services are down")]


def test_deaths_notify_once_they_keep_returning() -> None:
    sent = messages(lambda minute: [outage(FindingKind.DEATH, "shop", at(minute // 20 * 20))], 120)
    assert sent == [(41, "shop is losing processes"), (135, "shop lost processes")]


def episodes(period: int, length: int) -> Callable[[int], list[Finding]]:
    def findings(minute: int) -> list[Finding]:
        count, age = divmod(minute, period)
        return [rise("shop", "/", minute, episodes=count + 1, episode_ms=at(minute - age))] if 0 < age <= length else []

    return findings


def test_intermittent_trouble_is_one_incident() -> None:
    assert messages(episodes(10, 5), 60) == [(5, "shop is slow"), (86, "shop was slow")]
    assert messages(episodes(10, 1), 60) == [(21, "shop is slow"), (82, "shop was slow")]


def test_a_relapse_after_the_closing_message_notifies_as_fast_as_the_first_time() -> None:
    assert [minute for minute, _ in messages(episodes(20, 6), 30)] == [5, 14, 25, 34]


@pytest.mark.parametrize("seed", range(20))
def test_whatever_the_findings_each_symptom_has_one_incident_and_each_opening_one_closing(seed: int) -> None:
    rng, incidents, labels = random.Random(seed), list[Incident](), {}
    services = ("inventory", "orders", "gateway")
    periods = {(service, route): sorted(rng.sample(range(40), 2)) for service in services for route in ("/a", "/b", "")}
    for minute in range(80):
        findings = [
            rise(service, route, minute - start, calls=rng.choice(["", *LINKS]), since_ms=at(start))
            if route
            else outage(FindingKind.DOWN, service, at(start))
            for (service, route), (start, end) in periods.items()
            if start <= minute < end and rng.random() < 0.9
        ]
        incidents = track(incidents, linked(findings, at(minute)), lambda _: True, at(minute))
        current = [symptom.finding for incident in incidents for symptom in incident.symptoms if not symptom.is_over]
        assert sorted(current) == sorted(finding.id for finding in findings)
        fired = {incident.id: incident.labels_of(0) for incident in incidents if incident.fired_ms}
        assert labels.items() <= fired.items()
        labels = fired
    assert labels
    assert all(incident.closed_ms for incident in incidents)


def test_a_slow_route_does_not_hide_the_failures_of_another() -> None:
    failing = rise("shop", "/returns", 9, release="2", measure=Measure.FAILURES, before=0.0, after=0.25)

    opening, _ = chat_texts([rise("shop", "/orders", 9, release="2"), failing], "chat.example")

    assert opening.startswith("shop is slow and failing since")
    assert opening.endswith("It also affects 1 other route. GET /returns 0 % → 25 % failed.")


def test_services_that_break_one_after_another_are_all_named_in_a_few_messages() -> None:
    failures = {"measure": Measure.FAILURES, "before": 0.0, "after": 1.0, "is_severe": True, "calls": "10.0.0.1:80"}
    callers = [f"caller{number:02}" for number in range(16)]

    def findings(minute: int) -> list[Finding]:
        broken = (rise(name, "/", minute, **failures) for name in callers[:minute])
        return [outage(FindingKind.DOWN, "inventory"), *broken]

    *firing, _closing = (
        plain(as_alert(sent).summary)
        for _, sent in notifications((at(minute), findings(minute)) for minute in range(30))
    )
    assert all(name in firing[-1] for name in callers)
    assert len(firing) == 8


#: What makes a route fail. Each is one reason, at whichever line it shows, except for a plain exception.
_REASONS = (
    {"exception": "KeyError"},
    {"exception": "KeyError", "site": CallSite("helper", "/srv/helpers.py", 3)},
    {"exception": "KeyError", "reason": "ENOSPC"},
    {"exception": "HTTPError", "calls": "partner:443", "reason": "HTTP 503"},
    {"exception": "HTTPError", "calls": "partner:443", "reason": "HTTP 401"},
    {"exception": "HTTPError"},
)


def failing(service: str, route: str, start: int, minute: int, **cause: Any) -> Finding:
    times = {"since_ms": at(start), "severe_ms": at(start)}
    failures = {"measure": Measure.FAILURES, "before": 0.0, "after": 1.0, "is_severe": True}
    return rise(service, route, minute - start, **times, **failures, **cause)


@pytest.mark.parametrize("seed", range(40))
def test_each_reason_for_which_routes_break_is_named_in_time_and_notifies_at_most_once(seed: int) -> None:
    rng = random.Random(seed)
    outages = [
        (rng.choice(["shop", "shop", "billing"]), f"/route{letter}", rng.randrange(10), rng.choice(_REASONS))
        for letter in "abcdefg"[: rng.randint(2, 7)]
    ]

    def findings(minute: int) -> list[Finding]:
        return [
            failing(service, route, start, minute, **why) for service, route, start, why in outages if start < minute
        ]

    by_reason = defaultdict(list)
    for service, route, start, why in outages:
        by_reason[service, str(why), route if why.keys() == {"exception"} else ""].append((start, route))
    sent = notifications((at(minute), findings(minute)) for minute in range(20))
    firing = [(time_ms, plain(as_alert(incident).summary)) for time_ms, incident in sent if not incident.closed_ms]

    assert len(firing) <= len(by_reason)
    for (service, *_), routes in by_reason.items():
        in_time = " ".join(text for time_ms, text in firing if time_ms <= at(min(routes)[0] + 5))
        assert any(f"GET {route}" in in_time for _, route in routes), (service, routes, in_time)


def test_a_route_that_breaks_at_another_line_gets_a_message_with_that_line() -> None:
    def findings(minute: int) -> list[Finding]:
        outages = (("/export", 0), ("/checkout", 6))
        return [
            failing("shop", route, start, minute, exception="KeyError") for route, start in outages if start < minute
        ]

    _, (time_ms, worse), _ = notifications((at(minute), findings(minute)) for minute in range(15))
    assert time_ms == at(11)
    assert "GET /checkout 0 % → 100 % failed, in checkout (shop.py:17): KeyError." in plain(as_alert(worse).summary)


def test_an_upgrade_repeats_no_message_about_failures() -> None:
    symptoms = linked([failing("shop", route, 0, 9, exception="KeyError") for route in ("/a", "/b")], at(9))
    [announced] = track([], symptoms, lambda _: True, at(9))
    [upgraded] = track([replace(announced, announced_failures=None)], symptoms, lambda _: True, at(10))
    assert (upgraded.fired_ms, upgraded.escalations_ms) == (at(9), ())
