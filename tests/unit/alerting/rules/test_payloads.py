"""A webhook message describes the whole alert group, and its text fits into a chat message."""

import pytest
from msgspec.structs import replace

from ingest.alerting.rules.alerts import NEVER_NOTIFY, Alert, AlertState, is_due, resolve_all, with_notification
from ingest.alerting.rules.evaluation import RuleState
from ingest.alerting.rules.notifier import AlertOrigin, firing_alerts
from ingest.alerting.rules.payloads import MAX_LISTED, for_webhook
from ingest.alerting.rules.silences import Silence, matchers_of

ORIGIN = AlertOrigin("https://profiles.example", "team-a", 60_000)
LINK = "https://profiles.example/alerts?tenant=team-a"


def firing(route: str, name: str = "Failing") -> Alert:
    return Alert((("alertname", name), ("route", route)), (), 1.0, 1, state=AlertState.FIRING, fired_ms=1)


def resolved(route: str) -> Alert:
    return replace(firing(route), state=AlertState.RESOLVED, resolved_ms=60_001)


def test_a_group_fires_while_any_alert_fires_and_lists_the_change_first() -> None:
    message = for_webhook(ORIGIN, [resolved("/a")], [firing(f"/{number}") for number in range(MAX_LISTED)], "")
    assert (message["status"], message["truncatedAlerts"], message["alerts"][0]["status"]) == ("firing", 1, "resolved")
    assert message["text"] == "Resolved after 1m: Failing: route=/a"


def test_editing_a_firing_rule_does_not_resolve_its_alert() -> None:
    message = for_webhook(ORIGIN, [resolved("/a")], [firing("/a")], "")
    assert (message["status"], [alert["status"] for alert in message["alerts"]]) == ("firing", ["firing"])


def test_a_silenced_alert_is_not_listed_but_keeps_its_group_open() -> None:
    message = for_webhook(ORIGIN, [resolved("/a")], [], "", silenced=1)
    assert [alert["labels"]["route"] for alert in message["alerts"]] == ["/a"]
    assert (message["status"], message["truncatedAlerts"]) == ("firing", 1)


def test_tenants_have_different_group_keys() -> None:
    keys = [for_webhook(AlertOrigin("", tenant, 1), [firing("/")], [], "")["groupKey"] for tenant in ("", "a")]
    assert keys == ['{}:{alertname="Failing"}', '{}/{tenant="a"}:{alertname="Failing"}']


def test_a_group_spans_rules_and_omits_what_the_receiver_must_not_see() -> None:
    seen, muted = (
        with_notification(firing("/silenced"), "chat", 1),
        replace(firing("/"), labels=(*firing("/").labels, NEVER_NOTIFY)),
    )
    groups = [
        {"a": RuleState(alerts=(firing("/a"), resolved("/b"))), "b": RuleState(alerts=(firing("/c", "Other"), muted))},
        {"a": RuleState(alerts=(seen,)), "b": RuleState(alerts=(firing("/silenced"),))},
    ]
    silences = [Silence("id", matchers_of({"route": "/silenced"}), 0, "", "")]
    assert firing_alerts(groups, "Failing", "chat", silences) == ([firing("/a")], 1)
    assert not is_due(muted, "chat", 0, 60_000)


@pytest.mark.parametrize(("host", "limit"), [("discord.com", 2000), ("chat.example", 2000), ("hooks.slack.com", 4000)])
def test_the_text_of_a_large_outage_fits_and_counts_the_omitted_alerts(host: str, limit: int) -> None:
    text = for_webhook(ORIGIN, [resolved("/a"), *(firing(f"/{number}") for number in range(500))], [], host)["text"]
    *lines, footer = text.split("\n")
    assert limit - 40 < len(text) <= limit
    assert lines == [f"Firing: Failing: route=/{number}" for number in range(len(lines))]
    assert footer == f"{501 - len(lines)} more alerts not shown. See {LINK}"


def test_a_shortened_line_leaves_no_value_unescaped() -> None:
    text = for_webhook(ORIGIN, [firing("[click](evil.example) " * 200)], [], "")["text"]
    assert text == f"Firing: Failing: route=…\nSee {LINK}"


def test_the_alert_of_a_deleted_rule_is_closed_without_claiming_a_recovery() -> None:
    message = for_webhook(ORIGIN, resolve_all([firing("/a")], 60_001), [], "")
    assert message["status"] == "resolved"
    assert message["text"] == "Closed, because its rule was deleted or changed: Failing: route=/a"
