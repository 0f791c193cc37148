"""Workers send alerts to receivers. Through a real Redis, every process sees the delivery status and can request a
test.
"""

import base64
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest
import redis
from django.conf import settings as current
from msgspec import structs
from structlog.testing import capture_logs

from ingest.adapters.alerting.receiver_records import TEST_TASK, NotificationSubject, ReceiverKind, ReceiverTestRequest
from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.keys import GENERAL_QUEUE, RECEIVERS_KEY
from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.notifier import AlertOrigin
from ingest.application import receivers
from ingest.text.networks import parse_blocklist
from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.singletons import override
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.django_db]

PASSWORD = "hunter-2"
TAXES = NotificationSubject("team-a", "SlowTaxes")


@pytest.fixture
def chat(client: redis.Redis, settings) -> Iterator[Script]:  # type: ignore[no-untyped-def]
    """A configured chat that rejects three messages and accepts the later messages."""
    with (
        serving(*[ScriptedResponse(404, f"no hook {PASSWORD}")] * 3, ScriptedResponse(200, "ok")) as server,
        override(redis=client),
    ):
        url = server.url.replace("//", f"//root:{PASSWORD}@")
        names = {"alert_webhook": f"{url}/hooks/x1234567", "alertmanager_urls": (url, url), "release_webhook": url}
        settings.INGEST = replace(current.INGEST, **names)
        yield server


def carry_out_one(client: redis.Redis) -> None:
    """Process the next message as a worker does."""
    found = client.brpop([GENERAL_QUEUE], 20)
    assert found is not None
    parsed = parse_task_message(found[1])  # type: ignore[index]
    assert parsed is not None
    task, arguments = parsed
    assert task == TEST_TASK
    receivers.carry_out_test(*arguments)


def test_a_failure_is_logged_once_and_shown_until_a_delivery_succeeds(chat: Script, client: redis.Redis) -> None:
    assert receivers.list_receivers() is None
    receivers.announce()
    (endpoint,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    with capture_logs() as lines:
        for _ in range(3):
            receivers.get_sender().deliver(endpoint, TAXES, {})
        known = {named.name: record for named, record in receivers.list_receivers() or ()}
        receivers.get_sender().deliver(endpoint, TAXES, {})
    assert list(known) == ["alertmanager", "alertmanager-2", "webhook", "release-webhook"]
    failing = known["webhook"]
    assert (failing.failures, failing.told_ms) == (3, 0)
    assert failing.problem == "The receiver has no endpoint at this path (HTTP 404)."
    assert failing.failing_ms > 0
    assert known["alertmanager"].problem == ""
    assert [(line["event"], line["receiver"]) for line in lines] == [
        ("receiver_failed", "webhook"),
        ("receiver_recovered", "webhook"),
    ]
    assert lines[0]["answer"] == '"no hook (hidden)"'
    stored = str([*map(client.hgetall, client.scan_iter("*:receiver:*")), client.get(RECEIVERS_KEY)])
    for secret in (PASSWORD, "x1234567"):
        assert secret not in str(lines)
        assert secret not in stored
    recovered = {named.name: record for named, record in receivers.list_receivers() or ()}["webhook"]
    assert (recovered.problem, recovered.failures, recovered.failing_ms) == ("", 0, 0)
    assert recovered.told_ms > 0


def test_a_rejected_message_among_accepted_messages_is_logged_once(chat: Script, client: redis.Redis) -> None:
    other = NotificationSubject("team-a", "Busy")
    chat.answers = [ScriptedResponse(status, "so") for status in (400, 200, 400, 200, 200)]
    receivers.announce()
    (endpoint,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    with capture_logs() as lines:
        for subject in (TAXES, other, TAXES, other):
            receivers.get_sender().deliver(endpoint, subject, {})
    assert [(line["event"], line["about"]) for line in lines] == [("message_refused", "SlowTaxes")]
    records = {named.name: record for named, record in receivers.list_receivers() or ()}
    assert records["webhook"].refused == {TAXES: 'The receiver rejects the message (HTTP 400). "so"'}
    receivers.get_sender().deliver(endpoint, TAXES, {})
    assert not any(record.refused for _, record in receivers.list_receivers() or ())


@pytest.mark.parametrize("name", ["alertmanager-2", "webhook", "release-webhook"])
def test_a_worker_sends_a_test_notification_and_the_caller_sees_the_result(
    chat: Script, client: redis.Redis, name: str
) -> None:
    chat.answers = [ScriptedResponse(200, "thanks")]
    receivers.announce()
    named = next(named for named, _ in receivers.list_receivers() or () if named.name == name)
    with ThreadPoolExecutor(1) as pool:
        pending = pool.submit(receivers.send_test, named, "team-a", "<!here>")
        carry_out_one(client)
        result = pending.result(HANG_SECONDS)
    assert (result.status, result.said, result.problem) == (200, '"thanks"', "")
    ((path, headers, body),) = chat.requests
    assert headers["Authorization"] == f"Basic {base64.b64encode(f'root:{PASSWORD}'.encode()).decode()}"
    message = json.loads(body)
    if name.startswith("alertmanager"):
        assert (path, headers["X-Scope-OrgID"]) == ("/api/v2/alerts", "team-a")
        assert message[0]["annotations"]["summary"] == "Test by <!here> from phlareweb; nothing is wrong."
    else:
        assert "Test by `<\u2060!here>` from phlareweb; nothing is wrong." in message["text"]
    assert client.keys("*:test") == []


def test_a_test_that_no_worker_takes_is_withdrawn(chat: Script, client: redis.Redis, monkeypatch) -> None:  # type: ignore[no-untyped-def]
    monkeypatch.setattr("ingest.adapters.alerting.receiver_records._TEST_SECONDS", 0.1)
    receivers.announce()
    ((named, _), *_rest) = receivers.list_receivers() or ()
    assert receivers.send_test(named, "", "root").problem == "No worker sent the test notification in time."
    carry_out_one(client)
    assert chat.requests == []


def test_no_message_is_sent_until_retry_after_has_passed(chat: Script, client: redis.Redis) -> None:
    chat.answers = [ScriptedResponse(429, "", (("Retry-After", "600"),)), ScriptedResponse(200)]
    (endpoint,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    results = [receivers.get_sender().deliver(endpoint, TAXES, {}) for _ in range(2)]
    assert ("rate-limiting" in results[0].problem, "Retry-After" in results[1].problem) == (True, True)
    (pause,) = client.keys("*:paused")
    assert (len(chat.requests), client.ttl(pause)) == (1, pytest.approx(570, abs=30))
    client.pexpire(pause, 1)
    wait_for(lambda: not receivers.get_sender().deliver(endpoint, TAXES, {}).problem, "the pause ends")


def test_a_body_that_is_too_large_is_resent_with_one_alert(chat: Script) -> None:
    chat.answers = [ScriptedResponse(413), ScriptedResponse(200)]
    (endpoint,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    alerts = [Alert((("alertname", "A"), ("pod", pod)), (), 1.0, 1, AlertState.FIRING, 1) for pod in "abc"]
    assert not receivers.get_sender().notify_of_alerts(endpoint, AlertOrigin("", "", 1), alerts, 1).problem
    assert [json.loads(body)["truncatedAlerts"] for _, _, body in chat.requests] == [0, 2]


def test_a_long_report_is_shortened_and_ends_with_its_link(chat: Script) -> None:
    (endpoint,) = receivers.endpoints(ReceiverKind.RELEASE_WEBHOOK)
    receivers.get_sender().announce(endpoint, TAXES, {"text": "a line\n" * 1000}, "https://profiles.example")
    text = json.loads(chat.requests[0][2])["text"]
    assert 1990 < len(text) <= 2000
    assert text.endswith("a line\nShortened. See https://profiles.example")


def test_forbidden_networks_apply_only_to_added_receivers(chat: Script, settings) -> None:  # type: ignore[no-untyped-def]
    chat.answers = [ScriptedResponse(200)]
    settings.INGEST = replace(current.INGEST, receiver_forbidden_networks=parse_blocklist(["127.0.0.0/8"]))
    (operators,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    added = replace(operators, named=structs.replace(operators.named, is_added=True))
    problems = [receivers.get_sender().deliver(endpoint, TAXES, {}).problem for endpoint in (operators, added)]
    assert (problems, len(chat.requests)) == (["", "The receiver's address is in a forbidden network."], 1)


def test_a_successful_test_clears_the_rejections_of_its_tenant(chat: Script) -> None:
    (endpoint,), sender = receivers.endpoints(ReceiverKind.WEBHOOK), receivers.get_sender()
    for subject in (TAXES, NotificationSubject("team-b", "SlowTaxes")):
        sender.records.record_rejection(endpoint.named, subject, "No such chat.")

    def tenants_after_test() -> list[str]:
        sender.send_test(endpoint, ReceiverTestRequest("webhook", "team-a", "admin"), "", 0)
        [(_, state)] = sender.records.states([endpoint.named])
        return sorted(subject.tenant for subject in state.refused)

    assert [tenants_after_test() for _ in range(4)] == [["team-a", "team-b"]] * 3 + [["team-b"]]


@pytest.mark.parametrize(("deliveries", "state"), [(0, "untested"), (2, "failing"), (4, "working")])
def test_the_state_of_a_receiver_outlasts_redis(chat: Script, client: redis.Redis, deliveries: int, state: str) -> None:
    receivers.announce()
    (endpoint,) = receivers.endpoints(ReceiverKind.WEBHOOK)
    for _ in range(deliveries):
        receivers.get_sender().deliver(endpoint, TAXES, {})
    before = dict(receivers.list_receivers() or ())

    client.flushall()
    receivers.announce()

    assert dict(receivers.list_receivers() or ()) == before
    assert before[endpoint.named].state(())[0] == state
