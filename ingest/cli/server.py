"""Talking to a server: one request, one answer, and errors in a sentence."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import IO, Any
from urllib.parse import urlencode

import click
import urllib3

from ingest.cli.output import printable
from ingest.text.urls import InvalidUrlError, parse_address

#: Longest wait for an answer: a query may take half a minute.
TIMEOUT_SECONDS = 60.0
CONNECT_SECONDS = 5.0

#: Attempts of a request, the first included, and the longest pause between two whatever the server asks for.
MAX_ATTEMPTS = 6
MAX_PAUSE_SECONDS = 10.0
_RETRYABLE = frozenset({429, 502, 503, 504})

Parameters = Iterable[tuple[str, str]]


class RejectedError(click.ClickException):
    """The server refused: exit code 1."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(printable(f"{reason}: {message}" if reason else message))
        self.status = status
        self.reason = reason
        self.told = message  #: without the reason


class ServerUnreachableError(click.ClickException):
    """Nobody answered: exit code 3."""

    exit_code = 3


@dataclass(frozen=True, slots=True)
class ServerResponse:
    """A response of the server."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def document(self) -> dict[str, Any]:
        """Return the body read as a JSON object; an empty one when it is something else."""
        try:
            read = json.loads(self.body)
        except ValueError:
            return {}
        return read if isinstance(read, dict) else {}

    @property
    def refusal(self) -> RejectedError:
        """The refusal that the body tells of."""
        document = self.document()
        plain = self.body[:300].decode("utf-8", "replace").strip() or f"HTTP status {self.status}"
        return RejectedError(self.status, str(document.get("reason", "")), str(document.get("message", "")) or plain)


class Server:
    """One server, as one user and tenant."""

    def __init__(self, url: str, token: str = "", tenant: str = "", timeout_seconds: float = TIMEOUT_SECONDS) -> None:
        """Raises click.BadParameterError for an address that is none."""
        try:
            address = parse_address(url)
        except InvalidUrlError as error:
            raise click.BadParameter(f"{error}. Write http://host:4040.", param_hint="--url") from error
        self.url = address.url.rstrip("/")
        self._headers = {
            "User-Agent": "phlare",
            **address.headers,
            **({"Authorization": f"Bearer {token}"} if token else {}),
            **({"X-Scope-OrgID": tenant} if tenant else {}),
        }
        timeout = urllib3.Timeout(connect=CONNECT_SECONDS, read=timeout_seconds)
        self._pool = urllib3.PoolManager(timeout=timeout, retries=False)

    def request(
        self,
        method: str,
        path: str,
        parameters: Parameters = (),
        body: bytes | IO[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> ServerResponse:
        """Make one request, whatever its status. Raises :class:`ServerUnreachableError` when nobody answers, and
        :class:`click.UsageError` for a parameter that is no text.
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
            )
        except urllib3.exceptions.HTTPError as error:
            raise ServerUnreachableError(
                f"No server responds at {self.url} ({_why(error)}). Start one with `phlareweb up`, or set its "
                "address with --url."
            ) from error
        lowered = {name.lower(): value for name, value in response.headers.items()}
        if unread := lowered.get("phlare-unread-parameters"):
            click.echo(f"The server ignored unknown parameters: {printable(unread)}", err=True)
        return ServerResponse(response.status, lowered, response.data)

    def get(self, path: str, parameters: Parameters = ()) -> dict[str, Any]:
        """Return the JSON object at ``path``. Raises :class:`RejectedError` for every status but 200."""
        answer = self.request("GET", path, parameters)
        if answer.status != 200:
            raise answer.refusal
        return answer.document()

    def call(self, path: str, message: Mapping[str, Any]) -> ServerResponse:
        """Call a method by Connect. Raises :class:`RejectedError` for every status but 200."""
        answer = self.request(
            "POST", path, body=json.dumps(message).encode(), headers={"Content-Type": "application/json"}
        )
        if answer.status != 200:
            raise answer.refusal
        return answer

    def get_bytes(self, path: str, parameters: Parameters = ()) -> ServerResponse:
        """Return the answer at ``path``. Raises :class:`RejectedError` for every status but 200."""
        answer = self.request("GET", path, parameters)
        if answer.status != 200:
            raise answer.refusal
        return answer


def repeated(request: Callable[[], ServerResponse]) -> ServerResponse:
    """Make a request, and again while the server asks for it."""
    for _ in range(MAX_ATTEMPTS - 1):
        answer = request()
        if answer.status not in _RETRYABLE:
            return answer
        time.sleep(min(pause_seconds(answer), MAX_PAUSE_SECONDS))
    return request()


def pause_seconds(answer: ServerResponse) -> float:
    """Return the pause that the server asks for; a second when it names none."""
    asked = answer.headers.get("retry-after", "")
    return float(asked) if asked.isascii() and asked.isdigit() and len(asked) < 6 else 1.0


def _why(error: Exception) -> str:
    cause: BaseException = error
    while cause.__cause__ is not None:
        cause = cause.__cause__
    return str(getattr(cause, "strerror", None) or cause or type(error).__name__)
