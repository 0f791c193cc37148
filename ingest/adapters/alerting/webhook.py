"""Posts notifications to receivers."""

import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec
import urllib3

from ingest.adapters.alerting.bounded_connection import ForbiddenAddressError, bounded_pool
from ingest.text.networks import NetworkBlocklist
from phlareweb.common.text.urls import ServerUrl

#: Deadline for a whole delivery, from the name lookup to the response.
DELIVERY_SECONDS: Final = 15.0
#: A longer ``Retry-After`` is cut to this, so that one wrong header cannot mute a receiver for days.
_MAX_RETRY_AFTER_SECONDS: Final = 3600
_ANY_NETWORK: Final = NetworkBlocklist()
#: How much of a response body is read. Enough for an error message.
_MAX_READ_BYTES: Final = 1000

_CREDENTIALS: Final = (
    "The receiver rejects the credentials",
    "Set the user name and password in the receiver's URL: https://user:password@host.",
)
#: Problem and advice by HTTP status. Statuses that are not listed use the entry of their class (300, 400 or 500).
_PROBLEMS_BY_STATUS: Final[Mapping[int, tuple[str, str]]] = {
    300: ("The receiver redirects to another URL", "Redirects are not followed: configure the final URL."),
    400: (
        "The receiver rejects the message",
        "The receiver's response gives the reason. Check that the URL belongs to the right server.",
    ),
    401: _CREDENTIALS,
    403: _CREDENTIALS,
    404: (
        "The receiver has no endpoint at this path",
        "Check the path in the receiver's URL. Deleting a chat channel also deletes its webhook.",
    ),
    429: ("The receiver is rate-limiting messages", "The message will be retried."),
    500: ("The receiver failed", "Check the receiver's log. The message will be retried."),
}
#: HTTP statuses and SMTP replies that mean that only this message was rejected. The next one may be accepted.
_ABOUT_MESSAGE: Final = frozenset({400, 413, 422, 550, 552, 554})
_NO_HTTP: Final = ("The receiver's response is not valid HTTP", "Check its address.")
_AWAY: Final = "Check that the receiver is running and that workers can reach it."


@dataclass(frozen=True, slots=True)
class DeliveryResult:
    """The result of sending a notification. Contains no part of the receiver's URL."""

    status: int = 0  #: the HTTP status, or the reply code with which a mail server rejected the content; else 0
    said: str = ""  #: the start of the response body
    problem: str = ""  #: why delivery failed; empty on success
    advice: str = ""
    retry_after_seconds: float = 0.0  #: how long the receiver wants no further message

    @property
    def is_rejection(self) -> bool:
        """Return whether the receiver is working but rejected this particular message."""
        return self.status in _ABOUT_MESSAGE

    def of_test(self, receiver: str) -> str:
        """Describe the result of a test notification for the user."""
        said = f"Response: {self.said}" if self.said else ""
        if not self.problem:
            return f"{receiver} accepted the test{f' (HTTP {self.status})' if self.status else ''}. {said}".strip()
        return " ".join(filter(None, (f"{receiver}: {self.problem}", self.advice, said)))


_TIMED_OUT: Final = DeliveryResult(problem="The receiver did not respond in time.", advice=_AWAY)
_FORBIDDEN: Final = DeliveryResult(
    problem="The receiver's address is in a forbidden network.",
    advice="Use another URL, or ask the operator to change PHLARE_RECEIVER_FORBIDDEN_NETWORKS.",
)


def post(
    address: ServerUrl, path: str, message: Any, headers: Mapping[str, str], blocklist: NetworkBlocklist = _ANY_NETWORK
) -> DeliveryResult:
    """POST `message` as JSON to `path` under the receiver's URL. Redirects are not followed."""
    target = replace(address, url=f"{address.url.rstrip('/')}{path}") if path else address
    headers = {**headers, "Content-Type": "application/json"}
    return _request("POST", target, msgspec.json.encode(message), headers, blocklist)


def get(address: ServerUrl) -> DeliveryResult:
    """GET one of the operator's URLs. Redirects are not followed."""
    return _request("GET", address, None, {}, _ANY_NETWORK)


def _request(
    method: str, address: ServerUrl, body: bytes | None, headers: Mapping[str, str], blocklist: NetworkBlocklist
) -> DeliveryResult:
    url, headers, deadline = address.url, {**headers, **address.headers}, time.monotonic() + DELIVERY_SECONDS
    try:
        target = urllib3.util.parse_url(url).request_uri
        with (
            bounded_pool(url, deadline, blocklist) as pool,
            pool.urlopen(method, target, body, headers, redirect=False, preload_content=False) as response,
        ):
            if time.monotonic() >= deadline:  # headers that the deadline cut off look complete
                return _TIMED_OUT
            said = address.hidden_in(_beginning(response))
    except (ForbiddenAddressError, UnicodeError, urllib3.exceptions.HTTPError) as error:
        return connection_failure(error, deadline)
    if 200 <= response.status < 300:
        return DeliveryResult(response.status, said)
    status = response.status
    problem, advice = _PROBLEMS_BY_STATUS.get(status) or _PROBLEMS_BY_STATUS.get(status // 100 * 100) or _NO_HTTP
    return DeliveryResult(status, said, f"{problem} (HTTP {status}).", advice, _retry_after_seconds(response))


def _retry_after_seconds(response: urllib3.BaseHTTPResponse) -> float:
    """Return the pause that the receiver asks for, or 0 if there is no valid one.

    ``Retry-After`` has seconds or a date, but at Discord's unversioned URLs milliseconds. Discord's own header is
    always in seconds. It is absent for the global limit, which ends before the regular retry.
    """
    try:
        seconds = urllib3.Retry().get_retry_after(response) or 0
        if "X-RateLimit-Global" in response.headers or "X-RateLimit-Reset-After" in response.headers:
            seconds = min(seconds, float(response.headers.get("X-RateLimit-Reset-After", 0)))
        return min(max(0, seconds), _MAX_RETRY_AFTER_SECONDS)
    except urllib3.exceptions.InvalidHeader, ValueError, OverflowError:
        return 0


def _beginning(response: urllib3.BaseHTTPResponse) -> str:
    """Return the start of the response body. The rest is not read, because the body could be endless."""
    try:
        read = response.read1(_MAX_READ_BYTES)
    except urllib3.exceptions.HTTPError:  # the status code is enough
        return ""
    return " ".join(read.decode("utf-8", "replace").split())


def connection_failure(error: Exception, deadline: float) -> DeliveryResult:
    """Describe a connection failure.

    The description is based on the underlying error, because urllib3's own messages contain the secret URL.
    """
    if isinstance(error, ForbiddenAddressError):
        return _FORBIDDEN
    if isinstance(error, UnicodeError):  # from encoding the host name
        return DeliveryResult(problem="The receiver's host name is invalid.", advice="Check its address.")
    cause: BaseException = error
    while (before := cause.__cause__ or cause.__context__) is not None:
        cause = before
    if isinstance(cause, TimeoutError) or time.monotonic() >= deadline:
        return _TIMED_OUT
    if isinstance(cause, ssl.SSLError):
        reason = getattr(cause, "verify_message", "") or (cause.reason or "TLS fails").replace("_", " ").lower()
    else:
        reason = getattr(cause, "strerror", None) or ""
    problem = f"The receiver cannot be reached: {reason}." if reason else f"{_NO_HTTP[0]}."
    return DeliveryResult(problem=problem, advice=_AWAY)
