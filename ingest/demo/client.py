"""The demo's HTTP push client.

Like an agent, it retries after transient errors and reports other errors immediately.
"""

from __future__ import annotations

import http.client
import json
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import SplitResult, urlencode, urlsplit

from ingest.demo.schedule import NEW_RELEASES, RELEASE_STEP_SECONDS, Push
from ingest.profiles.call_types import CPU_TIME
from ingest.profiles.suspects import DEMO_CLIENT
from ingest.text.urls import InvalidUrlError, parse_address

#: Maximum attempts per push, including the first.
MAX_ATTEMPTS = 8
#: The cap on the delay between attempts, including the server's Retry-After.
MAX_WAIT_SECONDS = 10.0
#: The initial backoff if the server is unreachable. It doubles with each attempt.
FIRST_WAIT_SECONDS = 0.25
TIMEOUT_SECONDS = 30.0
_RETRYABLE = frozenset({429, 502, 503, 504})


@dataclass(frozen=True, slots=True)
class DemoPushResult:
    """Result of one push."""

    stored: bool
    rejections: tuple[str, ...] = ()  #: rejection reasons, including those of a partial rejection
    message: str = ""
    attempts: int = 1


class PushClient:
    """A thread-safe client for ``POST /api/v1/profiles``, with one connection per thread."""

    def __init__(self, url: str, tenant: str, wait: Callable[[float], bool], token: str = "") -> None:
        """Create a client. ``token`` must have the push scope.

        ``wait(seconds)`` is called to sleep between attempts. If it returns True, the push is cancelled.
        """
        self._address = parse_url(url)
        self.url = self._address.geturl()  #: for display
        self._headers = {
            **parse_address(url).headers,
            "Content-Type": "application/octet-stream",
            "User-Agent": DEMO_CLIENT,
            **({"X-Scope-OrgID": tenant} if tenant else {}),
            **({"Authorization": f"Bearer {token}"} if token else {}),
        }
        self._wait = wait
        self._local = threading.local()
        self._opened: list[http.client.HTTPConnection] = []

    def close(self) -> None:
        """Close all connections. No push may be in progress."""
        for connection in self._opened:
            connection.close()

    def push(self, push: Push) -> DemoPushResult:
        """Push one profile, with retries. Retrying is safe because the server deduplicates profiles."""
        body = push.body
        path = f"{self._address.path}/api/v1/profiles?{urlencode(push.labels)}"
        result = DemoPushResult(stored=False)
        for attempt in range(1, MAX_ATTEMPTS + 1):
            result, wait_seconds = self._attempt(path, body, attempt)
            if wait_seconds is None or attempt == MAX_ATTEMPTS or self._wait(wait_seconds):
                break
        return result

    def add_rules(self, namespace: str, group: str) -> str:
        """Add a rule group. Return an error message, or an empty string on success."""
        path = f"{self._address.path}/prometheus/config/v1/rules/{namespace}"
        try:
            status, _, response_body = self._request("POST", path, group.encode())
        except (OSError, http.client.HTTPException) as error:
            return str(error) or type(error).__name__
        return "" if status == 202 else str(_document(response_body).get("message") or f"the server returned {status}")

    def earlier_release_time(self, start_ns: int) -> int | None:
        """Return the release time of an earlier run whose new releases have profiles after ``start_ns``.

        Return None if there is no such run, or if the query fails, as it does with a token that may only push.
        """
        step_ms = RELEASE_STEP_SECONDS * 1000
        start_ms = start_ns // 10**6 // step_ms * step_ms
        query = urlencode({"query": CPU_TIME.id + NEW_RELEASES, "from": start_ms, "step": f"{RELEASE_STEP_SECONDS}s"})
        try:
            _, _, body = self._request("GET", f"{self._address.path}/api/v1/timeline?{query}", None)
        except (OSError, http.client.HTTPException):
            return None
        step_ends_ms = [end_ms for line in _document(body).get("series", []) for end_ms in line["timestamps_ms"]]
        return (min(step_ends_ms) - step_ms) * 10**6 if step_ends_ms else None

    def is_ready(self) -> tuple[bool, str]:
        """Return whether the server accepts pushes, and the reason if it does not."""
        try:
            status, _, body = self._request("GET", f"{self._address.path}/ready", None)
        except (OSError, http.client.HTTPException) as error:
            return False, str(error) or type(error).__name__
        return status == 200, body.decode("utf-8", "replace").strip()

    def _attempt(self, path: str, body: bytes, attempt: int) -> tuple[DemoPushResult, float | None]:
        """Make one attempt. Return its result and the seconds to wait before a retry, or None for no retry."""
        try:
            status, retry_after, response_body = self._request("POST", path, body)
        except (OSError, http.client.HTTPException) as error:
            wait_seconds = min(FIRST_WAIT_SECONDS * 2 ** (attempt - 1), MAX_WAIT_SECONDS)
            return DemoPushResult(False, ("unreachable",), str(error) or type(error).__name__, attempt), wait_seconds
        if status == 200:
            return _parse_push_result(response_body, attempt), None
        reason, message = _rejection(status, response_body)
        result = DemoPushResult(False, (reason,), message, attempt)
        return result, (_wait_seconds(retry_after) if status in _RETRYABLE else None)

    def _request(self, method: str, path: str, body: bytes | None) -> tuple[int, str, bytes]:
        """Send one request. On failure the connection is closed, so that the next attempt reconnects."""
        connection = self._connection()
        try:
            connection.request(method, path, body=body, headers=self._headers)
            response = connection.getresponse()
            return response.status, response.headers.get("Retry-After", ""), response.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            raise

    def _connection(self) -> http.client.HTTPConnection:
        if not hasattr(self._local, "connection"):
            secure = self._address.scheme == "https"
            make = http.client.HTTPSConnection if secure else http.client.HTTPConnection
            self._local.connection = make(self._address.netloc, timeout=TIMEOUT_SECONDS)
            self._opened.append(self._local.connection)
        connection: http.client.HTTPConnection = self._local.connection
        return connection


def parse_url(url: str) -> SplitResult:
    """Split a server URL and drop its credentials. Raises ``InvalidUrlError`` if it is invalid."""
    try:
        parts = urlsplit(parse_address(url).url)
    except InvalidUrlError as error:
        raise InvalidUrlError(f"--url is not an address like http://127.0.0.1:4040: {error}") from error
    if parts.query:
        raise InvalidUrlError("--url is not an address like http://127.0.0.1:4040: it has parameters")
    return parts._replace(path=parts.path.rstrip("/"))


def _parse_push_result(response_body: bytes, attempt: int) -> DemoPushResult:
    document = _document(response_body)
    reasons = tuple(str(rejection.get("reason", "unknown")) for rejection in document.get("rejected", []))
    return DemoPushResult(bool(document.get("stored")) or bool(document.get("empty")), reasons, attempts=attempt)


def _rejection(status: int, response_body: bytes) -> tuple[str, str]:
    document = _document(response_body)
    return str(document.get("reason") or f"http_{status}"), str(document.get("message", ""))


def _document(response_body: bytes) -> dict[str, Any]:
    try:
        document = json.loads(response_body)
    except ValueError:
        return {}
    return document if isinstance(document, dict) else {}


def _wait_seconds(retry_after: str) -> float:
    """Return the delay from a ``Retry-After`` header. A date is treated like a missing header."""
    return min(float(retry_after), MAX_WAIT_SECONDS) if retry_after.isdecimal() else 1.0
