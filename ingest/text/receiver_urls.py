"""Parses the URLs of notification receivers. The scheme selects the message format, as in ``ntfy+https://host/topic``.

The format is never guessed from the host: a plain URL of these services may lead to a template or a workflow that reads
Alertmanager's JSON.
"""

import re
from dataclasses import replace
from enum import StrEnum
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from phlareweb.common.text.urls import InvalidUrlError, ServerUrl, parse_address


class MessageFormat(StrEnum):
    """What a receiver accepts. The value is the start of its URL."""

    WEBHOOK = ""
    TEAMS = "teams+"
    GOOGLE_CHAT = "googlechat+"
    TELEGRAM = "telegram+"
    NTFY = "ntfy+"
    PAGERDUTY = "pagerduty+"
    MAIL = "smtp"


_MAILBOX: Final = r"[\w!#$%&'*+/=?^`{|}~.-]+@[\w-]{1,63}(\.[\w-]{1,63})*"
#: The query parameters that a format needs: name, pattern, and description.
_REQUIRED: Final = {
    MessageFormat.TELEGRAM: (("chat_id", r"-?\d+|@\w+", "a chat's number or a channel's @name"),),
    MessageFormat.PAGERDUTY: (("routing_key", r"\w{32}", "the integration key of 32 characters"),),
    MessageFormat.MAIL: (("from", _MAILBOX, "one e-mail address"), ("to", _MAILBOX, "one e-mail address")),
}


def parse_receiver_url(text: str) -> tuple[ServerUrl, MessageFormat]:
    """Return a receiver's address and format. Raises InvalidUrlError."""
    message_format = max((candidate for candidate in MessageFormat if text.lower().startswith(candidate)), key=len)
    if message_format is MessageFormat.MAIL:
        address = parse_address(text, ("smtp", "smtps"))
        if not "".join(address.credentials).isascii():
            raise InvalidUrlError("the user name and password for SMTP must be ASCII")
    else:
        address = parse_address(text[len(message_format) :])
    for name, pattern, description in _REQUIRED.get(message_format, ()):
        if not re.fullmatch(pattern, query_parameters(address).get(name, ""), re.ASCII):
            raise InvalidUrlError(f"the URL needs the parameter {name}, with {description}")
    path = urlsplit(address.url).path
    if message_format is MessageFormat.NTFY and not re.search(r"/[\w-]{1,64}$", path, re.ASCII):
        raise InvalidUrlError("the URL does not end with a topic, as in https://ntfy.sh/TOPIC")
    if message_format is MessageFormat.TELEGRAM and not path.lower().endswith("/sendmessage"):
        raise InvalidUrlError("the URL's path is not /botTOKEN/sendMessage")
    return address, message_format


def query_parameters(address: ServerUrl) -> dict[str, str]:
    """Return the URL's query parameters. A plus sign stays, as in ``ops+alerts@example.com``.

    The values of a repeated parameter are joined with commas, so that none is ignored.
    """
    pairs = parse_qsl(urlsplit(address.url).query.replace("+", "%2B"))
    return {name: ",".join(value for other, value in pairs if other == name) for name, _ in pairs}


def without_query(address: ServerUrl) -> ServerUrl:
    """Return the address without its query string."""
    return replace(address, url=address.url.partition("?")[0])
