"""Sends one push request to the configured server. Redirects are not followed: they could leak the token.

The invariant: only phlareweb's own rejection, which has the header ``Phlare-Reason``, drops a profile. Any other
response may be that of a proxy whose backend is restarting, and is an outage.
"""

from __future__ import annotations

import base64
import json
import os
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from email.utils import parsedate_to_datetime
from hashlib import sha256
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from urllib.parse import unquote, unquote_to_bytes, urlsplit

from phlareweb.agent.delivery.protocol import Destination
from phlareweb.host.private_folders import secure_folder

TIMEOUT_SECONDS = 10.0
_PATH = "/push.v1.PusherService/Push"
_MAX_RESPONSE_BYTES = 1 << 16
_MAX_REASON_LENGTH = 300
#: These reasons have the status 429, but the same request would be rejected again.
_FINAL_REASONS = ("series_limit", "body_too_large")
_STARTING = "The server is starting"

#: Sends a request's body, given the seconds that it has waited. Raises PushError.
Push = Callable[[bytes, int], None]


class PushError(Exception):
    """A push failed. The message states the cause and contains no credentials."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        #: Equal for all failures of one kind, whatever the details in their messages.
        self.kind = reason or message.partition(":")[0]


class PushRejectedError(PushError):
    """The server rejected the push, and a retry would not help."""


class ServerBusyError(PushError):
    """The server or a proxy returned a retryable status."""


class ForeignResponseError(ServerBusyError):
    """Something other than phlareweb has responded, and not as a proxy usually does during a restart."""


class ServerStartingError(PushError):
    """The server is starting, and will accept the push afterwards."""


class NoOwnServerError(PushError):
    """No URL is configured, and this user runs no server. Nothing was sent."""


def attempt_push(push: Push, body: bytes, waited_ns: int) -> PushError | None:
    """Send a request, and return the error, if any."""
    try:
        push(body, max(waited_ns, 0) // 10**9)
    except PushError as error:
        return error
    return None


def public_url(url: str) -> str:
    """Return ``url`` without user, password, query and trailing slash."""
    parts = urlsplit(url)
    return parts._replace(netloc=parts.netloc.rpartition("@")[2], query="", fragment="").geturl().rstrip("/")


class PushClient:
    """The HTTP client for one destination."""

    def __init__(self, destination: Destination, records_folder: Path) -> None:
        self._url = url = urlsplit(destination.url)
        #: Exists once the URL has acknowledged a push with its id.
        self._mark = records_folder / f"{sha256(ascii(public_url(destination.url)).encode()).hexdigest()[:16]}.server"
        self._has_seen_id = False
        self._server_offset_ns: int | None = None  #: from the monotonic clock to the server's Unix time
        self._is_discovered = destination.is_discovered
        self._tls = ssl.create_default_context() if url.scheme == "https" else None
        self._headers: dict[str, str | bytes] = {"Content-Type": "application/proto", "User-Agent": "phlare-agent"}
        self._secrets = [destination.token, unquote(url.password or url.username or "")]
        if destination.token:
            self._headers["Authorization"] = f"Bearer {destination.token}".encode()
        elif url.username or url.password:
            pair = b":".join(unquote_to_bytes(part or "") for part in (url.username, url.password))
            self._secrets.append(base64.b64encode(pair).decode())
            self._headers["Authorization"] = f"Basic {self._secrets[-1]}"
        if destination.tenant:
            self._headers["X-Scope-OrgID"] = destination.tenant.encode()

    def push(self, body: bytes, waited_seconds: int = 0) -> None:
        """Send the profiles in ``body``, and return once the server has stored them. Raises PushError.

        With ``waited_seconds``, the server can tell a backlog, which it accepts, from a wrong clock.
        """
        if self._is_discovered and not self._is_own_server():
            raise NoOwnServerError("you run no server there, and PHLARE_URL names no other")
        try:
            response, content = self._post(body, {**self._headers, "Phlare-Waited-Seconds": str(waited_seconds)})
        except ssl.SSLCertVerificationError as error:
            hint = "set SSL_CERT_FILE to trust a private CA"
            raise PushError(f"TLS certificate verification failed: {error.verify_message} ({hint})") from error
        except ssl.SSLError as error:
            raise PushError(f"TLS error: {error.reason or error.strerror}") from error
        except TimeoutError as error:
            raise PushError(f"no response within {TIMEOUT_SECONDS:g} s") from error
        except OSError as error:
            if isinstance(error, ConnectionError) and self._is_local_server_running():
                raise ServerStartingError(_STARTING) from error
            raise PushError(error.strerror or str(error)) from error
        except HTTPException as error:
            raise PushError(f"invalid HTTP exchange ({type(error).__name__})") from error
        except ValueError as error:  # its message would repeat the header
            raise PushError("the URL or the tenant contains characters that HTTP does not allow") from error
        self._check(response, content)

    def server_time_ns(self) -> int | None:
        """Return the server's Unix time, or None if it has stored nothing yet or sends no date."""
        return None if self._server_offset_ns is None else time.monotonic_ns() + self._server_offset_ns

    def _is_own_server(self) -> bool:
        """Checked before each request, because any user can take the port of a server that has stopped."""
        from phlareweb.host import local_servers  # slow to import

        with suppress(OSError, RuntimeError):  # the user has no readable home folder
            return local_servers.is_own(self._url.geturl())
        return False

    def _is_local_server_running(self) -> bool:
        """Return whether this user has started ``phlareweb up`` for the URL. It is registered before it listens."""
        from phlareweb.host import local_servers  # slow to import

        with suppress(OSError, RuntimeError):  # the user has no readable home folder
            return local_servers.at(self._url.geturl(), local_servers.running()) is not None
        return False

    def _post(self, body: bytes, headers: dict[str, str | bytes]) -> tuple[HTTPResponse, bytes]:
        host, port = self._url.hostname or "", self._url.port
        if self._tls is None:
            connection = HTTPConnection(host, port or 80, timeout=TIMEOUT_SECONDS)
        else:
            connection = HTTPSConnection(host, port or 443, timeout=TIMEOUT_SECONDS, context=self._tls)
        try:
            connection.request("POST", self._url.path.rstrip("/") + _PATH, body, headers)
            response = connection.getresponse()
            return response, response.read(_MAX_RESPONSE_BYTES)
        finally:
            connection.close()

    def _check(self, response: HTTPResponse, content: bytes) -> None:
        status = response.status
        if status < 300:
            if not self._is_acknowledgement(response, content):
                what = "a web page" if response.headers.get_content_type() == "text/html" else f"HTTP {status}"
                raise ForeignResponseError(f"the response is {what}, not that of a profiling server")
            with suppress(ValueError, TypeError):
                date = parsedate_to_datetime(response.getheader("Date", ""))
                self._server_offset_ns = int(date.timestamp()) * 10**9 - time.monotonic_ns()
            return
        if status < 400:
            try:
                target = public_url(response.getheader("Location", "")).removesuffix(_PATH)
            except ValueError:
                target = "an invalid URL"
            raise ForeignResponseError(
                f"HTTP {status} redirect to {self._redact(target)}, which is not followed: configure the final URL"
            )
        try:
            text = str(json.loads(content)["message"])
        except (ValueError, KeyError, TypeError):
            text = response.reason
        if status == 503 and text.startswith(_STARTING):
            raise ServerStartingError(_STARTING)
        reason = response.getheader("Phlare-Reason", "")
        can_succeed = (status in (408, 429) or status >= 500) and status != 501 and reason not in _FINAL_REASONS
        error_type = ServerBusyError if can_succeed else PushRejectedError if reason else ForeignResponseError
        raise error_type(f"HTTP {status}: {self._redact(text).rstrip('.')}", reason)

    def _is_acknowledgement(self, response: HTTPResponse, content: bytes) -> bool:
        """Return whether a response with a status below 300 is that of a server that has stored the request."""
        if response.getheader("Phlare-Push-Id"):
            if not self._has_seen_id:
                self._has_seen_id = True
                with suppress(OSError):
                    secure_folder(self._mark.parent)
                    self._mark.touch(0o600)
            return True
        if response.status != 200 or content:
            return False
        if (content_type := response.getheader("Content-Type")) is not None:
            return content_type == "application/proto"
        # Either a proxy removes all headers, or it responds itself, as Caddy does without a route.
        return not (self._has_seen_id or os.path.exists(self._mark))

    def _redact(self, text: str) -> str:
        for secret in filter(None, self._secrets):
            text = text.replace(secret, "(hidden)")
        return text[:_MAX_REASON_LENGTH]
