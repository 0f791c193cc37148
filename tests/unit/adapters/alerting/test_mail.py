"""Notifications reach a real SMTP server, within the limits that apply to webhooks."""

import email.policy
import socket
import ssl
from contextlib import contextmanager

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from ingest.adapters.alerting import webhook
from ingest.adapters.alerting.mail import send_mail
from ingest.text.networks import parse_blocklist
from ingest.text.receiver_urls import parse_receiver_url
from tests.support.cluster.certificates import write_certificate
from tests.support.cluster.cluster import free_port

TEXT = "café is slow: 28 ms → 798 ms =?utf-8?q?x?=\n.\nBcc: other@example.com"
LOGIN = "ops%40example.com:s3cret@"


class Mailbox:
    def __init__(self, reply):
        self.reply, self.envelopes, self.logins, self.port = reply, [], [], free_port()

    async def handle_DATA(self, _server, _session, envelope):
        self.envelopes.append(envelope)
        return self.reply

    def authenticate(self, _server, _session, _envelope, _mechanism, login):
        self.logins.append(login)
        return AuthResult(success=tuple(login) == (b"ops@example.com", b"s3cret"), handled=False)


@contextmanager
def mail_server(reply="250 OK", **options):
    mailbox = Mailbox(reply)
    options |= {"authenticator": mailbox.authenticate, "auth_require_tls": False}
    controller = Controller(mailbox, "127.0.0.1", mailbox.port, server_hostname="mail", ready_timeout=60, **options)
    controller.start()
    try:
        yield mailbox
    finally:
        controller.stop()


@pytest.fixture
def tls(tmp_path, monkeypatch):
    certificate, key = write_certificate(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


def send(port, start="smtp://", forbidden=()):
    address, _ = parse_receiver_url(f"{start}127.0.0.1:{port}?from=phlare@example.com&to=ops+alerts@example.com")
    return send_mail(address, TEXT, parse_blocklist(forbidden))


@pytest.mark.parametrize(
    ("start", "option"),
    [("smtp://", "tls_context"), (f"smtp://{LOGIN}", "tls_context"), (f"smtps://{LOGIN}", "ssl_context")],
)
def test_the_text_arrives_unchanged(tls, start, option):
    with mail_server(**{option: tls}) as mailbox:
        assert send(mailbox.port, start).of_test("ops") == "ops accepted the test."
    [envelope] = mailbox.envelopes
    mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
    assert (envelope.mail_from, envelope.rcpt_tos) == ("phlare@example.com", ["ops+alerts@example.com"])
    assert mail["Subject"].strip() == "[phlareweb] café is slow: 28 ms → 798 ms = ?utf-8?q?x?="
    assert mail.get_content().splitlines() == TEXT.splitlines()
    assert envelope.content.isascii()
    assert bool(mailbox.logins) is (LOGIN in start)


@pytest.mark.parametrize(("has_tls", "cause"), [(False, "no encrypted login"), (True, "certificate")])
def test_credentials_need_verified_tls(tls, monkeypatch, has_tls, cause):
    monkeypatch.delenv("SSL_CERT_FILE")
    with mail_server(tls_context=tls if has_tls else None) as mailbox:
        assert cause in send(mailbox.port, f"smtp://{LOGIN}").problem
    assert mailbox.logins == mailbox.envelopes == []


def test_wrong_credentials_are_named(tls):
    with mail_server(tls_context=tls) as mailbox:
        assert send(mailbox.port, "smtp://a:b@").problem == "The mail server rejects the credentials (SMTP 535)."


@pytest.mark.parametrize(("reply", "is_rejection"), [("554 spam", True), ("451 later", False)])
def test_a_rejected_message_does_not_hold_back_the_others(reply, is_rejection):
    with mail_server(reply) as mailbox:
        result = send(mailbox.port)
    assert (result.is_rejection, result.said, reply[:3] in result.problem) == (is_rejection, reply[4:], True)


def test_the_deadline_and_forbidden_networks_apply(monkeypatch):
    monkeypatch.setattr(webhook, "DELIVERY_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        assert "in time" in send(unresponsive.getsockname()[1]).problem
        assert "forbidden network" in send(unresponsive.getsockname()[1], forbidden=["private"]).problem
