"""Sends notifications by SMTP, with the same deadline and forbidden networks as webhooks."""

import smtplib
import socket
import ssl
import textwrap
import time
from contextlib import ExitStack, closing, suppress
from email import policy
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from typing import Final
from urllib.parse import urlsplit

from ingest.adapters.alerting import webhook
from ingest.adapters.alerting.bounded_connection import ForbiddenAddressError, bounded_socket
from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.text.networks import NetworkBlocklist
from ingest.text.receiver_urls import query_parameters
from phlareweb.common.text.urls import ServerUrl

_DEFAULT_PORTS: Final = {"smtp": 587, "smtps": 465}
_MAX_SUBJECT_CHARACTERS: Final = 120
_MAX_REPLY_BYTES: Final = 1000
_PROBLEMS: Final[dict[type[Exception], tuple[str, str]]] = {
    smtplib.SMTPAuthenticationError: ("rejects the credentials", "Check the user name and password in the URL."),
    smtplib.SMTPSenderRefused: ("rejects the sender", "Check the URL's credentials and its parameter from."),
    smtplib.SMTPRecipientsRefused: ("rejects the recipient", "Check the URL's credentials and its parameter to."),
    smtplib.SMTPDataError: ("rejects the message", "Check the mail server's log."),
    smtplib.SMTPNotSupportedError: ("offers no encrypted login", "Use its port for STARTTLS, or smtps://."),
}
_OTHER_PROBLEM: Final = ("did not complete the session", "Check the port. Port 465 needs smtps://.")


def send_mail(address: ServerUrl, text: str, blocklist: NetworkBlocklist) -> DeliveryResult:
    """Mail ``text`` to the recipient in the URL. Credentials are sent only over verified TLS."""
    url, deadline = urlsplit(address.url), time.monotonic() + webhook.DELIVERY_SECONDS
    sender, recipient = (query_parameters(address)[name] for name in ("from", "to"))
    with ExitStack() as cleanup:

        class BoundedClient(smtplib.SMTP):
            def _get_socket(self, host: str, port: int, _timeout: float) -> socket.socket:
                connection = bounded_socket(host, port, deadline, blocklist, cleanup)
                if url.scheme == "smtps":
                    return ssl.create_default_context().wrap_socket(connection, server_hostname=host)
                return connection

        try:
            port = url.port or _DEFAULT_PORTS[url.scheme]
            client = cleanup.enter_context(closing(BoundedClient(address.host, port, sender.partition("@")[2])))
            if any(address.credentials):
                if url.scheme == "smtp":
                    client.starttls(context=ssl.create_default_context())
                client.login(*address.credentials)
            client.sendmail(sender, recipient, _message(text, sender, recipient))
        except (ForbiddenAddressError, UnicodeError, OSError) as error:
            if isinstance(error, smtplib.SMTPException) and time.monotonic() < deadline:
                return _failure(error, address)
            return webhook.connection_failure(error, deadline)
        with suppress(OSError):  # the message is accepted, so a retry would repeat it
            client.quit()
    return DeliveryResult()


def _message(text: str, sender: str, recipient: str) -> bytes:
    subject = textwrap.shorten("[phlareweb] " + text.partition("\n")[0], _MAX_SUBJECT_CHARACTERS, placeholder="…")
    # A mail client would decode an encoded word in a value.
    subject = subject.replace("=?", "= ?")
    # An 8-bit body would need the extension 8BITMIME at each relay.
    message = EmailMessage(policy.SMTP.clone(cte_type="7bit"))
    message["Subject"] = subject
    message["From"] = sender
    message["To"] = recipient
    message["Date"] = formatdate()
    message["Message-ID"] = make_msgid(domain=sender.partition("@")[2])
    message["Auto-Submitted"] = "auto-generated"
    message.set_content(text, cte="quoted-printable")
    return message.as_bytes()


def _failure(error: smtplib.SMTPException, address: ServerUrl) -> DeliveryResult:
    problem, advice = _PROBLEMS.get(type(error), _OTHER_PROBLEM)
    code, reply = getattr(error, "smtp_code", 0), getattr(error, "smtp_error", b"")
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        [(code, reply)] = error.recipients.values()
    said = reply[:_MAX_REPLY_BYTES].decode(errors="replace") if isinstance(reply, bytes) else ""
    return DeliveryResult(
        status=code if isinstance(error, smtplib.SMTPDataError) else 0,
        said=address.hidden_in(" ".join(said.split())),
        problem=f"The mail server {problem}{f' (SMTP {code})' if code > 0 else ''}.",
        advice=advice,
    )
