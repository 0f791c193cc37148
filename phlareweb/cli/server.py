"""The HTTP client of the CLI, with retries and readable error messages."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import IO, Any
from urllib.parse import urlencode

import click
import urllib3

from phlareweb.cli.output import printable
from phlareweb.common.text.urls import InvalidUrlError, parse_address

#: The read timeout. A query may take half a minute.
TIMEOUT_SECONDS = 60.0
CONNECT_SECONDS = 5.0

#: Maximum attempts per request, including the first, and the cap on the delay between two, even with Retry-After.
MAX_ATTEMPTS = 6
MAX_PAUSE_SECONDS = 10
BUSY_RETRY_OPTIONS: dict[str, Any] = {
    "allowed_methods": None,  # all
    "status_forcelist": (429, 502, 503, 504),
    "backoff_factor": 0.25,
    "backoff_max": MAX_PAUSE_SECONDS,
    "retry_after_max": MAX_PAUSE_SECONDS,
    "raise_on_status": False,
}
#: Repeats a request while the server is busy, and returns the last response. An unreachable server is an error at once.
WHILE_BUSY = urllib3.Retry(total=MAX_ATTEMPTS - 1, connect=0, read=0, other=0, **BUSY_RETRY_OPTIONS)

Parameters = Iterable[tuple[str, str]]


class RejectedError(click.ClickException):
    """The server rejected the request (exit code 1)."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(printable(f"{reason}: {message}" if reason else message))
        self.status = status
        self.reason = reason
        self.detail = message  #: the message without the reason prefix


class ServerUnreachableError(click.ClickException):
    """The server did not respond (exit code 3)."""

    exit_code = 3


@dataclass(frozen=True, slots=True)
class ServerResponse:
    """The status, lower-cased headers and body of an HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    attempts: int = 1

    def document(self) -> dict[str, Any]:
        """Parse the body as a JSON object. Return an empty dict if the body is not a JSON object."""
        try:
            read = json.loads(self.body)
        except ValueError:
            return {}
        return read if isinstance(read, dict) else {}

    @property
    def rejection(self) -> RejectedError:
        """The error described by the response body."""
        document = self.document()
        plain = self.body[:300].decode("utf-8", "replace").strip() or f"HTTP status {self.status}"
        return RejectedError(self.status, str(document.get("reason", "")), str(document.get("message", "")) or plain)


class Server:
    """A client for one server, with a fixed token and tenant."""

    def __init__(
        self, url: str, token: str = "", tenant: str = "", timeout_seconds: float = TIMEOUT_SECONDS, threads: int = 1
    ) -> None:
        """Create a client that ``threads`` threads may share. Raises ``click.BadParameter`` if ``url`` is invalid."""
        try:
            address = parse_address(url)
        except InvalidUrlError as error:
            raise click.BadParameter(f"{error}. Write http://host:4040.", param_hint="--url") from error
        if "?" in address.url:
            raise click.BadParameter("the URL has parameters. Write http://host:4040.", param_hint="--url")
        self.url = address.url.rstrip("/")
        self._headers = {
            "User-Agent": "phlare",
            **address.headers,
            **({"Authorization": f"Bearer {token}"} if token else {}),
            **({"X-Scope-OrgID": tenant} if tenant else {}),
        }
        timeout = urllib3.Timeout(connect=CONNECT_SECONDS, read=timeout_seconds)
        self._pool = urllib3.PoolManager(timeout=timeout, maxsize=threads)

    def close(self) -> None:
        """Close the idle connections."""
        self._pool.clear()

    def request(
        self,
        method: str,
        path: str,
        parameters: Parameters = (),
        body: bytes | IO[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
        retries: urllib3.Retry | None = None,
    ) -> ServerResponse:
        """Send a request, and repeat it as ``retries`` allows. Return the last response, whatever its status.

        Raises :class:`ServerUnreachableError` if the server does not respond, and :class:`click.UsageError` if a
        parameter is not valid UTF-8.
        """
        address = f"{self.url}{path}"
        try:
            query = urlencode(list(parameters))
        except UnicodeEncodeError as error:
            raise click.UsageError(f"{printable(error.object)} is not encoded as UTF-8.") from error
        try:
            response = self._pool.request(
                method,
                f"{address}?{query}" if query else address,
                body=body,
                headers={**self._headers, **(headers or {})},
                retries=retries or False,
                redirect=False,
            )
        except urllib3.exceptions.HTTPError as error:
            raise ServerUnreachableError(
                f"No server responds at {self.url} ({why_unreachable(error)}). Start one with `phlareweb up`, or "
                "set its address with --url."
            ) from error
        lowered = {name.lower(): value for name, value in response.headers.items()}
        if unread := lowered.get("phlare-unread-parameters"):
            click.echo(f"The server ignored unknown parameters: {printable(unread)}", err=True)
        repeats = len(response.retries.history) if response.retries else 0
        return ServerResponse(response.status, lowered, response.data, 1 + repeats)

    def get(self, path: str, parameters: Parameters = ()) -> dict[str, Any]:
        """Return the JSON object at ``path``. Raises :class:`RejectedError` unless the status is 200."""
        response = self.request("GET", path, parameters)
        if response.status != 200:
            raise response.rejection
        return response.document()

    def call(self, path: str, message: Mapping[str, Any]) -> ServerResponse:
        """Call a Connect RPC method. Raises :class:`RejectedError` unless the status is 200."""
        response = self.request(
            "POST", path, body=json.dumps(message).encode(), headers={"Content-Type": "application/json"}
        )
        if response.status != 200:
            raise response.rejection
        return response

    def get_bytes(self, path: str, parameters: Parameters = ()) -> ServerResponse:
        """Return the raw response for ``path``. Raises :class:`RejectedError` unless the status is 200."""
        response = self.request("GET", path, parameters)
        if response.status != 200:
            raise response.rejection
        return response


def why_unreachable(error: Exception) -> str:
    """Return the message of the innermost cause of a failed request, such as "Connection refused"."""
    cause: BaseException = error
    while cause.__cause__ is not None:
        cause = cause.__cause__
    return str(getattr(cause, "strerror", None) or cause or type(error).__name__)
