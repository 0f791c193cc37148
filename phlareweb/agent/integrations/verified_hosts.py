"""Decides whether the address that a client connects to may be sent.

If a URL's password has an unescaped ``@``, ``/``, ``?`` or ``#``, parsers take a part of the credentials for the host.
The hooks see only the parsed host, which looks like any other. An address is therefore sent only with evidence that it
is one: its name has been resolved, it is an IP address, or the environment configures it as a host.

A host is named only with evidence that it is one. We rejected checking URLs, because a parser that we do not hook would
leak a password.
"""

from __future__ import annotations

import os
import re
import sys
from functools import lru_cache

from phlareweb.agent.schemas import OK

#: The status of a step that has a connection, but no response yet.
CONNECTED = "connected"

_SUCCESSES = (OK, "HTTP 2")
#: The beginnings of statuses that only an attempt with a resolved name can have. MySQL's 2005 is "unknown host".
_AFTER_RESOLUTION = (
    *(CONNECTED, "ECONNREFUSED", "ECONNRESET", "EHOSTUNREACH", "ENETUNREACH", "EPIPE"),
    *("HTTP ", "Redis ", "SQLSTATE ", "TLS ", "MySQL 1", "MySQL 2002", "MySQL 2003", "MySQL 2006", "MySQL 2013"),
)
_LITERAL = r"localhost|\[.*\]|\d+\.\d+\.\d+\.\d+"
#: Resolvers accept these as short forms of IPv4 addresses, so the ``1234`` of ``P@1234#`` always resolves.
_NUMBER = r"[\d.]+|0x[\da-fx.]+"
_HOST_VARIABLE = r"(?i)HOST|ADDR|SERVER|ENDPOINT"
#: What follows the last ``@`` is no part of the credentials, unless the value was cut off, for example at a ``#``.
_HOST_OF_URL = r"(?s)[\w+.-]+://(?:.*@(?=[\w.-]+[:/]))?([\w.-]+)[^@]*"


class VerifiedHosts:
    """The evidence of one process. The caller bounds the number of addresses, which have the form ``host:port``."""

    def __init__(self) -> None:
        self._verified: set[str] = set()
        #: A proxy accepts connections and sends errors for any name, so only a success verifies these.
        self._proxied: set[str] = set()

    def add(self, address: str) -> None:
        """Accept an address without evidence, because no URL parser has produced it."""
        self._verified.add(address)

    def note_proxy(self, address: str) -> None:
        self._proxied.add(address)

    def verify(self, address: str, status: str) -> bool:
        """Take the status of an attempt into account, and return whether the address may be sent."""
        if address in self._verified:
            return True
        host = re.sub(r":\d+\Z", "", address)
        always_connects = address in self._proxied or re.fullmatch(_NUMBER, host) is not None
        is_resolved = _implies_resolution(status) and not always_connects
        if status.startswith(_SUCCESSES) or is_resolved or re.fullmatch(_LITERAL, host) or is_configured(host):
            self._verified.add(address)
            return True
        return False


def _implies_resolution(status: str) -> bool:
    if status == "ETIMEDOUT":
        # A socket's timeout begins after the lookup, whereas that of a coroutine can interrupt it.
        events = sys.modules.get("asyncio.events")
        return events is None or events._get_running_loop() is None
    return status.startswith(_AFTER_RESOLUTION)


@lru_cache(maxsize=256)
def is_configured(host: str) -> bool:
    """Return whether an environment variable has this host, as in ``DB_HOST=db`` or ``CACHE=redis://cache/0``."""
    for name, value in os.environ.copy().items():
        if url := re.fullmatch(_HOST_OF_URL, value):
            if url[1].lower() == host:
                return True
        elif re.search(_HOST_VARIABLE, name) and re.sub(r":\d+\Z", "", value).lower() == host:
            return True
    return False
