"""Each service gets what its documentation asks for, on a local mock."""

import json
import random
from xml.etree import ElementTree

import pytest

from ingest.adapters.alerting.receiver_records import ReceiverInfo, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.alerting.rules.alerts import INCIDENT_LABEL, Alert, AlertState
from ingest.alerting.rules.notifier import AlertOrigin
from ingest.alerting.rules.payloads import for_webhook
from ingest.alerting.rules.service_payloads import REQUESTS_BY_FORMAT
from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.incidents.wording import as_alert
from ingest.text.networks import parse_blocklist
from ingest.text.receiver_urls import MessageFormat, parse_receiver_url
from phlareweb.common.text.urls import InvalidUrlError
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.findings.troubles import MINUTE_MS, START_MS, notifications, outage, rise

ROUTE = "GET /<users/all>/<b>&[a](b)*c*"
LINK = "https://profiles.example/incidents?id=7&tenant=a"
KEY = "0123456789abcdef" * 2
PATHS = {
    MessageFormat.WEBHOOK: "/hook",
    MessageFormat.TEAMS: "/workflows/1/triggers/manual/paths/invoke?sp=%2Ftriggers&sig=s",
    MessageFormat.GOOGLE_CHAT: "/v1/spaces/A/messages?key=k&token=t%3D",
    MessageFormat.TELEGRAM: "/bot1:token/sendMessage?chat_id=-100",
    MessageFormat.NTFY: "/ops",
    MessageFormat.PAGERDUTY: f"/v2/enqueue?routing_key={KEY}",
}


def message(severity="critical", route=ROUTE, incident="7", is_resolved=False):
    labels = (("alertname", "Incident"), (INCIDENT_LABEL, incident), ("service_name", "shop"), ("severity", severity))
    alert = Alert(
        labels, (("summary", f"shop fails: {route}"),), 1.0, 1000,
        state=AlertState.RESOLVED if is_resolved else AlertState.FIRING, fired_ms=1000, resolved_ms=2000 * is_resolved,
        summary=(Piece("shop fails: ", True), Piece(route, False)),
    )  # fmt: skip
    return for_webhook(AlertOrigin("https://profiles.example", "a", 60_000), [alert], (), "127.0.0.1")


def send(message_format, sent, status=200, forbidden=()):
    with serving(ScriptedResponse(status)) as service:
        address, parsed = parse_receiver_url(f"{message_format}{service.url}{PATHS[message_format]}")
        endpoint = ReceiverEndpoint(ReceiverInfo("ops", ReceiverKind.WEBHOOK, "", ""), address, "", parsed)
        result = endpoint.send(sent, "", {}, parse_blocklist(forbidden))
    assert bool(result.problem) is (status != 200 or bool(forbidden))
    return [(path, json.loads(body)) for path, _, body in service.requests]


@pytest.mark.parametrize("message_format", sorted(set(MessageFormat) - {MessageFormat.MAIL}))
def test_every_format_reports_failures_and_respects_forbidden_networks(message_format):
    assert len(send(message_format, message(), status=503)) == 1
    assert send(message_format, message(), forbidden=["private"]) == []


@pytest.mark.parametrize("message_format", sorted(set(PATHS) - {MessageFormat.PAGERDUTY}))
def test_a_release_message_needs_only_its_text(message_format):
    assert "shop 1.5 is slower" in str(send(message_format, {"text": "shop 1.5 is slower"}))


def test_a_plain_url_gets_the_unchanged_message_at_any_host():
    assert send(MessageFormat.WEBHOOK, message()) == [("/hook", message())]
    assert parse_receiver_url("https://ntfy.sh/ops?template=alertmanager")[1] is MessageFormat.WEBHOOK


def test_teams_gets_an_adaptive_card_without_markdown():
    [(path, body)] = send(MessageFormat.TEAMS, message())
    [attachment] = body["attachments"]
    assert (path, body["type"]) == (PATHS[MessageFormat.TEAMS], "message")
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    [block], [action] = attachment["content"]["body"], attachment["content"]["actions"]
    assert block == {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": f"shop fails: {ROUTE}"}]}
    assert (action["type"], action["url"]) == ("Action.OpenUrl", LINK)


def test_google_chat_gets_no_unknown_field_and_no_mention():
    [(path, body)] = send(MessageFormat.GOOGLE_CHAT, message())
    assert (path, list(body)) == (PATHS[MessageFormat.GOOGLE_CHAT], ["text"])
    assert "<users/" not in body["text"]
    assert body["text"].replace("\u2060", "") == f"shop fails: `{ROUTE}`\n{LINK}"


def test_telegram_gets_well_formed_html_in_which_values_are_code():
    [(path, body)] = send(MessageFormat.TELEGRAM, message())
    assert (path, body["chat_id"], body["parse_mode"]) == ("/bot1:token/sendMessage", "-100", "HTML")
    [code] = ElementTree.fromstring(f"<text>{body['text']}</text>")
    assert (code.tag, code.text, code.tail) == ("code", ROUTE, f"\n{LINK}")


@pytest.mark.parametrize(("options", "priority"), [({}, 4), ({"severity": "warning"}, 3), ({"is_resolved": True}, 3)])
def test_ntfy_gets_json_at_its_root(options, priority):
    body = {"topic": "ops", "message": f"shop fails: {ROUTE}\n{LINK}", "priority": priority, "click": LINK}
    assert send(MessageFormat.NTFY, message(**options)) == [("/", body)]


def test_long_texts_fit_the_limits_of_the_services():
    long = message(route="𠮷" * 9000)
    assert len(send(MessageFormat.NTFY, long)[0][1]["message"].encode()) < 4096
    assert len(send(MessageFormat.TELEGRAM, long)[0][1]["text"].encode("utf-16-le")) <= 2 * 4096
    assert len(send(MessageFormat.PAGERDUTY, long)[0][1]["payload"]["summary"]) <= 1024
    assert len(json.dumps(send(MessageFormat.TEAMS, long)[0][1])) < 28_000


def test_pagerduty_gets_the_required_fields():
    (path, event), _ = send(MessageFormat.PAGERDUTY, message(severity="high"))
    assert (path, event["routing_key"], event["event_action"]) == ("/v2/enqueue", KEY, "trigger")
    assert event["payload"].items() >= {("summary", f"shop fails: {ROUTE}"), ("source", "shop"), ("severity", "error")}
    assert (event["links"][0]["href"], len(event["dedup_key"]) <= 255) == (LINK, True)


@pytest.mark.parametrize(
    ("severity", "in_pagerduty", "in_ntfy"),
    [("page", "critical", 4), ("Ticket", "warning", 3), ("low", "info", 3), ("p1", "error", 3)],
)
def test_a_severity_has_the_rank_that_the_alerts_page_gives_it(severity, in_pagerduty, in_ntfy):
    assert send(MessageFormat.PAGERDUTY, message(severity))[0][1]["payload"]["severity"] == in_pagerduty
    assert send(MessageFormat.NTFY, message(severity))[0][1]["priority"] == in_ntfy


def test_a_blocked_telegram_bot_is_not_advised_to_set_a_password():
    with serving(ScriptedResponse(403)) as service:
        address, parsed = parse_receiver_url(f"telegram+{service.url}{PATHS[MessageFormat.TELEGRAM]}")
        endpoint = ReceiverEndpoint(ReceiverInfo("ops", ReceiverKind.WEBHOOK, "", ""), address, "", parsed)
        assert "unblock the bot" in endpoint.send(message(), "", {}, parse_blocklist(())).advice


def test_an_incident_that_gets_worse_has_two_alerts_in_pagerduty_until_it_ends():
    slow, down = rise("shop", "/"), outage(FindingKind.DOWN, "shop")
    checks = (START_MS + 5 * MINUTE_MS, [slow]), (START_MS + 6 * MINUTE_MS, [slow, down])
    open_alerts, seen = {}, []
    for _, incident in notifications(checks):
        for number in range(len(incident.escalations_ms) + 1):
            sent = for_webhook(AlertOrigin("", "", 0), [as_alert(incident, number)], (), "127.0.0.1")
            for _, event in send(MessageFormat.PAGERDUTY, sent):
                if event["event_action"] == "resolve":
                    open_alerts.pop(event["dedup_key"], None)
                else:
                    open_alerts.setdefault(event["dedup_key"], event["payload"]["severity"])
        seen.append(list(open_alerts.values()))
    assert seen == [["warning"], ["warning", "critical"], []]


def test_pagerduty_has_one_open_alert_per_group_with_its_current_severity():
    address, _ = parse_receiver_url(f"pagerduty+http://127.0.0.1{PATHS[MessageFormat.PAGERDUTY]}")
    generator, ongoing, open_alerts = random.Random(1), {}, {}
    for _ in range(200):
        incident, severity = generator.choice("abc"), generator.choice(["warning", "critical"])
        ongoing[incident] = severity
        if is_resolved := generator.random() < 0.3:
            del ongoing[incident]
        sent = message(severity, incident, incident, is_resolved)
        for _, event in REQUESTS_BY_FORMAT[MessageFormat.PAGERDUTY](address, sent):
            if event["event_action"] == "resolve":
                open_alerts.pop(event["dedup_key"], None)
            else:  # a trigger does not change an open alert
                open_alerts.setdefault(event["dedup_key"], event["payload"])
        assert sorted((one["summary"][-1], one["severity"]) for one in open_alerts.values()) == sorted(ongoing.items())


def test_pagerduty_resolves_nothing_while_omitted_alerts_fire():
    truncated = {**message(is_resolved=True), "status": "firing", "truncatedAlerts": 1}
    assert send(MessageFormat.PAGERDUTY, truncated) == []


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("telegram+https://host/bots3cret/sendMessage", "chat_id"),
        ("telegram+https://host/bots3cret?chat_id=1", "sendMessage"),
        ("pagerduty+https://host/v2/enqueue?routing_key=s3cret", "32 characters"),
        ("ntfy+https://:s3cret@host/", "topic"),
        ("teams+smtp://host/s3cret", "https://"),
        ("smtp://a:s3cret@host?to=a@example.com", "parameter from"),
        ("smtp://a:s3cret@host?from=a@example.com&to=a@example.com&to=b@example.com", "one e-mail address"),
        ("smtp://a:s3cret@host?from=a@example.com&to=a@example.com%0ABcc:b", "one e-mail address"),
        ("smtp://a:s3creté@host?from=a@example.com&to=a@example.com", "ASCII"),
    ],
)
def test_an_unusable_url_is_rejected_with_the_cause_and_without_its_secret(url, cause):
    with pytest.raises(InvalidUrlError, match=cause) as raised:
        parse_receiver_url(url)
    assert "s3cret" not in str(raised.value)
