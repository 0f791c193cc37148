"""Alerts are grouped by rule, ordered by urgency, matched with silences, and turned into findings."""

import json
from collections.abc import Sequence

import msgspec
import pytest

from ingest.alerting.rules.alert_groups import ActiveAlert, AlertGroup, group_alerts
from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.evaluation import RuleState
from ingest.alerting.rules.groups import Group, Rule
from ingest.alerting.rules.silences import Silence, active_silences
from ingest.alerting.rules.templates import Piece
from ingest.alerting.rules.worker import StoredRuleGroup
from ingest.insights.findings.alerts import alert_subject, charted_quantity, of_alerts
from ingest.insights.findings.findings import Dismissal, Finding, Sparkline, worst_first


def alert(name: str, state: AlertState = AlertState.FIRING, summary: str = "", **labels: str) -> Alert:
    pairs = tuple(sorted({"alertname": name, **labels}.items()))
    return Alert(pairs, (), 1.0, 1000, state, 2000, summary=(Piece(summary, True),))


def pods(count: int, name: str = "Memory", severity: str = "warning") -> list[Alert]:
    return [alert(name, summary="too high", job="pay", pod=f"p{n}", severity=severity) for n in range(count)]


def grouped(*by_rule: Sequence[Alert], silences: Sequence[Silence] = ()) -> list[AlertGroup]:
    group = Group("g", tuple(Rule(dict(alerts[0].labels)["alertname"], "up", True) for alerts in by_rule))
    states = {key: RuleState(1, alerts=tuple(alerts)) for key, alerts in zip(group.rule_keys(), by_rule, strict=True)}
    return group_alerts([StoredRuleGroup(1, 1, "t", "n", group, False, msgspec.msgpack.encode(states))], silences)


def findings(*by_rule: Sequence[Alert], silences: Sequence[Silence] = (), may_silence: bool = True) -> list[Finding]:
    return worst_first(of_alerts(grouped(*by_rule, silences=silences), "", {}, may_silence))


def silence(name: str, value: str, state: str = "active", **flags: bool) -> list[Silence]:
    matcher = {"name": name, "value": value, "isRegex": False, **flags}
    fields = {"id": "s", "endsAt": "2030-01-01T00:00:00.000Z", "createdBy": "ada", "comment": ""}
    return active_silences(json.dumps([{**fields, "status": {"state": state}, "matchers": [matcher]}]).encode())


def test_rules_are_ordered_by_status_then_by_severity() -> None:
    rules = [
        pods(1, "Silenced", "critical"),
        [alert("Pending", AlertState.PENDING, severity="critical")],
        [alert("Resolved", AlertState.RESOLVED)],
        pods(1, "Info", "info"),
        [alert("Plain")],
        pods(1000),
        [alert("Mixed", pod="a", severity="info"), alert("Mixed", pod="b", severity="Critical")],
    ]
    silences = silence("alertname", "Silenced")
    names = [group.rule.name for group in grouped(*rules, silences=silences)]
    assert names == ["Mixed", "Memory", "Plain", "Info", "Pending", "Silenced"]
    assert [one.text.split()[2] for one in findings(*rules, silences=silences)] == [*names[:4], "Silenced"]


def test_a_finding_lists_the_labels_that_differ() -> None:
    (found,) = findings(pods(8))
    assert (found.text, found.severity) == ("The alert Memory is firing (8 alerts): too high", "warning")
    assert found.details == (*(f"pod=p{n}" for n in range(6)), "and 2 more")
    (found,) = findings([alert("Slow", summary=f"{name} is slow", service_name=name) for name in "ab"])
    assert (found.text, found.path) == (
        "The alert Slow is firing: a is slow (and 1 more)",
        f"/alerts?rule={found.subject}",
    )


def test_a_single_alert_shows_its_labels_and_leads_to_the_profiles_of_its_service() -> None:
    (found,) = findings([alert("Slow", summary="tax takes 40 %", service_name="shop")], may_silence=False)
    assert (found.text, found.since_ms, found.details) == (
        "The alert Slow is firing: tax takes 40 %",
        2000,
        ("service_name=shop",),
    )
    assert found.path.startswith("/explore?query=%7Bservice_name%3D%22shop")
    assert [link.text for link in found.more] == ["Details"]


def test_a_chart_that_was_drawn_before_the_rise_ends_at_the_alerts_value() -> None:
    failing = msgspec.structs.replace(alert("Failing"), value=0.054)
    charts = {alert_subject(failing): Sparkline("failed calls", (0.0, None), "share")}
    (finding,) = of_alerts(grouped([failing]), "", charts, False)
    assert finding.chart == Sparkline("failed calls", (0.0, None, 0.054), "share")


def test_a_dismissed_rule_reappears_when_it_spreads_or_escalates() -> None:
    (found,) = findings(pods(2))
    dismissal = Dismissal(found.id, found.size, 5000)
    later = [pods(1), pods(3), pods(1, severity="critical")]
    assert [dismissal.hides(findings(alerts)[0]) for alerts in later] == [True, False, False]


@pytest.mark.parametrize(
    ("silences", "silenced"),
    [
        (silence("pod", "p1"), [1]),
        (silence("pod", "p1", isEqual=False), [0, 2]),
        (silence("pod", "p[01]|2", isRegex=True), [0, 1]),
        (silence("zone", ".+", isRegex=True, isEqual=False), [0, 1, 2]),
        (silence("pod", "p1", "expired") + silence("pod", "p2", "pending"), []),
    ],
)
def test_silences_match_as_in_alertmanager(silences: list[Silence], silenced: list[int]) -> None:
    (group,) = grouped(pods(3), silences=silences)
    assert [one.alert for one in group.alerts if one.silence] == [pods(3)[n] for n in silenced]


@pytest.mark.parametrize(
    ("url", "is_link"),
    [
        ("https://wiki.example/a?b=c#d", True),
        ("HTTP://wiki/a", True),
        ("javascript:alert(1)//https://wiki", False),
        ("data:text/html,x", False),
        ("//wiki.example/a", False),
        ("docs/how-to/runbook.md", False),
        ("https://wiki.example/a and then restart", False),
    ],
)
def test_only_web_urls_are_runbook_links(url: str, is_link: bool) -> None:
    for name in ("runbook_url", "runbook"):
        assert ActiveAlert(Alert((), ((name, url),), 1.0, 1), None).runbook_url == (url if is_link else "")


@pytest.mark.parametrize(
    ("measure", "summary", "unit"),
    [
        ("cpu", '{{ printf "%.2f" $value }} cores', "cores"),
        ("duration", "", "seconds"),
        ("", "takes {{ $value | humanizePercentage }} of the CPU time", "share"),
        ("", "lasts {{ humanizeDuration $value }}", "seconds"),
        ("", "uses {{ $value | humanize1024 }}B", "bytes"),
        ("", "has {{ $value | humanize1024 }} open files", ""),
        ("", "{{ $labels.ratio | humanizePercentage }} at {{ $value }}", ""),
    ],
)
def test_the_chart_of_a_rule_has_the_unit_that_the_rule_states(measure: str, summary: str, unit: str) -> None:
    rule = Rule("Slow", "up", True, labels=(("phlare_measure", measure),), annotations=(("summary", summary),))
    assert charted_quantity(rule)[1] == unit
