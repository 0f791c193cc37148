"""Messages to addresses that the operator named, and which releases were told there."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import msgspec
import redis
import urllib3

from ingest.adapters.redis.keys import NOTIFIED_PREFIX
from ingest.querier.releases import Release
from ingest.querier.types import UnavailableError
from ingest.text.urls import ServerUrl

_CONNECT_SECONDS: Final = 5.0
_READ_SECONDS: Final = 10.0
#: What is read of an answer: a sentence that says why.
_MOST_READ_BYTES: Final = 1000
_KEPT_SECONDS: Final = 30 * 86_400

_CREDENTIALS: Final = (
    "The receiver rejects the credentials",
    "Set user and password in its URL: https://user:password@host.",
)
#: What a status means that is no success, and what the operator can do; hundreds are for those that are not named.
_REFUSALS: Final[Mapping[int, tuple[str, str]]] = {
    300: ("The receiver redirects to another URL", "Redirects are not followed: configure the final URL."),
    400: (
        "The receiver rejects the message",
        "Its response gives the reason. Check that the URL belongs to the right server.",
    ),
    401: _CREDENTIALS,
    403: _CREDENTIALS,
    404: (
        "The receiver has no endpoint at this path",
        "Check the path in its URL. Deleting a chat channel also deletes its webhook.",
    ),
    429: ("The receiver is rate-limiting messages", "The message will be retried."),
    500: ("It failed", "Check the receiver's log. The message will be retried."),
}
#: Statuses that are about the one message: the next may be taken.
_ABOUT_MESSAGE: Final = frozenset({400, 413, 422})
_NO_HTTP: Final = ("The receiver's response is not valid HTTP", "Check its address.")
_AWAY: Final = "Check that it runs and that workers can reach it."


@dataclass(frozen=True, slots=True)
class DeliveryResult:
    """Result of sending a message. It contains nothing of the address."""

    status: int = 0  #: 0 = there was no answer
    said: str = ""  #: the beginning of the answer
    problem: str = ""  #: why the message was not taken; empty when it was
    advice: str = ""

    @property
    def is_refusal(self) -> bool:
        """Return whether the receiver works, but rejects this message."""
        return self.status in _ABOUT_MESSAGE

    def of_test(self, receiver: str) -> str:
        """Return the result of a test of a receiver in a sentence."""
        said = f"It answered: {self.said}" if self.said else ""
        if not self.problem:
            return f"{receiver} accepted the test (HTTP {self.status}). {said}".strip()
        return " ".join(filter(None, (f"{receiver}: {self.problem}", self.advice, said)))


def post(address: ServerUrl, path: str, message: Any, headers: Mapping[str, str]) -> DeliveryResult:
    """Send a message as JSON to a path below an address, which is all that it ever talks to."""
    headers = {**headers, **address.headers, "Content-Type": "application/json"}
    timeout = urllib3.Timeout(connect=_CONNECT_SECONDS, read=_READ_SECONDS)
    url = f"{address.url.rstrip('/')}{path}" if path else address.url
    try:
        with urllib3.PoolManager(timeout=timeout, retries=False) as pool:
            body = msgspec.json.encode(message)
            response = pool.request("POST", url, body=body, headers=headers, redirect=False, preload_content=False)
            said = address.hidden_in(_beginning(response))
    except urllib3.exceptions.HTTPError as error:
        return DeliveryResult(problem=_why(error), advice=_AWAY)
    if 200 <= response.status < 300:
        return DeliveryResult(response.status, said)
    status = response.status
    problem, advice = _REFUSALS.get(status) or _REFUSALS.get(status // 100 * 100) or _NO_HTTP
    return DeliveryResult(status, said, f"{problem} (HTTP {status}).", advice)


def _beginning(response: urllib3.BaseHTTPResponse) -> str:
    """Return the beginning of an answer, without waiting for all of it: a server may never end one."""
    try:
        read = response.read1(_MOST_READ_BYTES)
    except urllib3.exceptions.HTTPError:  # the status has come, and says what counts
        return ""
    return " ".join(read.decode("utf-8", "replace").split())


def _why(error: urllib3.exceptions.HTTPError) -> str:
    """Return why there was no answer, in the words of the system: those of the library have the address."""
    if isinstance(error, urllib3.exceptions.TimeoutError) and not isinstance(
        error, urllib3.exceptions.NewConnectionError
    ):
        return "The receiver did not respond in time."
    cause: BaseException = error
    while (before := cause.__cause__ or cause.__context__) is not None:
        cause = before
    if isinstance(cause, ssl.SSLError):
        words = getattr(cause, "verify_message", "") or (cause.reason or "TLS fails").replace("_", " ").lower()
    else:
        words = getattr(cause, "strerror", None) or ""
    return f"The receiver cannot be reached: {words}." if words else f"{_NO_HTTP[0]}."


class RedisNotifiedReleases:
    """Stores the releases with a message in Redis: see :class:`ingest.querier.release_watch.NotifiedReleases`."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def has(self, tenant: str, release: Release) -> bool:
        """Return whether a message about the release was sent."""
        try:
            return bool(self._client.exists(_key(tenant, release)))
        except redis.RedisError as error:
            raise UnavailableError(f"Redis does not respond: {error}") from error

    def add(self, tenant: str, release: Release) -> None:
        """Store a release for a month."""
        try:
            self._client.set(_key(tenant, release), "", ex=_KEPT_SECONDS)
        except redis.RedisError as error:
            raise UnavailableError(f"Redis does not respond: {error}") from error


def _key(tenant: str, release: Release) -> str:
    names = msgspec.json.encode([tenant, release.service_name, release.before, release.value])
    return NOTIFIED_PREFIX + hashlib.blake2b(names, digest_size=16).hexdigest()
