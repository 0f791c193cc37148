"""The demo's HTTP push client.

Like an agent, it retries after transient errors and reports other errors immediately.
"""

import threading
from collections.abc import Sequence
from dataclasses import dataclass

import click
import urllib3

from ingest.demo.schedule import NEW_RELEASES, RELEASE_STEP_SECONDS, Push
from ingest.profiles.labels.labels import LABEL_DELTA
from ingest.profiles.suspects import DEMO_CLIENT
from phlareweb.cli.server import BUSY_RETRY_OPTIONS, Server, ServerUnreachableError, why_unreachable
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.common.proto import push_pb2

#: Maximum attempts per push, including the first.
MAX_ATTEMPTS = 8
_PUSH_PATH = "/push.v1.PusherService/Push"
_HEADERS = {"Content-Type": "application/octet-stream", "User-Agent": DEMO_CLIENT}
_PUSH_HEADERS = _HEADERS | {"Content-Type": "application/proto"}
#: The statuses that one profile of a batch, or the size of the batch, can cause.
_CAUSED_BY_CONTENT = (400, 413, 429)


@dataclass(frozen=True, slots=True)
class DemoPushResult:
    """Result for one profile."""

    reason: str = ""  #: why the profile was not stored; empty if it was
    message: str = ""
    attempts: int = 1


class PushClient:
    """The demo's requests to a server. Thread-safe."""

    def __init__(self, server: Server, stop: threading.Event) -> None:
        """Create a client. Once ``stop`` is set, no further retry is scheduled."""
        self._retries = _retries_until(stop)
        self._server = server
        self.url = server.url  #: for display

    def close(self) -> None:
        """Close all connections. No push may be in progress."""
        self._server.close()

    def push(self, batch: Sequence[Push]) -> list[DemoPushResult]:
        """Push the profiles in one request, with retries. Return the result of each.

        The protocol rejects a request as a whole, although it stores the valid profiles. The profiles of a rejected
        batch are therefore sent again one by one, which is safe because the server deduplicates them.
        """
        try:
            response = self._server.request("POST", _PUSH_PATH, (), _request_body(batch), _PUSH_HEADERS, self._retries)
        except ServerUnreachableError as error:
            return [DemoPushResult("unreachable", error.message)] * len(batch)
        if response.status == 200:
            return [DemoPushResult(attempts=response.attempts)] * len(batch)
        if len(batch) > 1 and response.status in _CAUSED_BY_CONTENT:
            return [result for push in batch for result in self.push([push])]
        reason = response.headers.get("phlare-reason") or f"http_{response.status}"
        return [DemoPushResult(reason, str(response.document().get("message", "")), response.attempts)] * len(batch)

    def add_rules(self, namespace: str, group: str) -> str:
        """Add a rule group. Return an error message, or an empty string on success."""
        path = f"/prometheus/config/v1/rules/{namespace}"
        try:
            response = self._server.request("POST", path, body=group.encode(), headers=_HEADERS)
        except ServerUnreachableError as error:
            return error.message
        if response.status == 202:
            return ""
        return str(response.document().get("message") or f"the server returned {response.status}")

    def earlier_release_time(self, start_ns: int) -> int | None:
        """Return the release time of an earlier run whose new releases have profiles after ``start_ns``.

        Return None if there is no such run, or if the query fails, as it does with a token that may only push.
        """
        step_ms = RELEASE_STEP_SECONDS * 1000
        start_ms = start_ns // 10**6 // step_ms * step_ms
        query = {"query": CPU_TIME.id + NEW_RELEASES, "from": str(start_ms), "step": f"{RELEASE_STEP_SECONDS}s"}
        try:
            timeline = self._server.get("/api/v1/timeline", query.items())
        except click.ClickException:
            return None
        step_ends_ms = [end_ms for line in timeline.get("series", []) for end_ms in line["timestamps_ms"]]
        return (min(step_ends_ms) - step_ms) * 10**6 if step_ends_ms else None

    def is_ready(self) -> tuple[bool, str]:
        """Return whether the server accepts pushes, and the reason if it does not."""
        try:
            response = self._server.request("GET", "/ready")
        except ServerUnreachableError as error:
            return False, why_unreachable(error)
        return response.status == 200, response.body.decode("utf-8", "replace").strip()


def _request_body(batch: Sequence[Push]) -> bytes:
    request = push_pb2.PushRequest()
    for push in batch:
        series = request.series.add()
        for name, value in (*push.labels, (LABEL_DELTA, "false")):  # the Go recordings are from godeltaprof
            series.labels.add(name=name, value=value)
        series.samples.add(raw_profile=push.body)
    return request.SerializeToString()


def _retries_until(stop: threading.Event) -> urllib3.Retry:
    """Return retries that also wait for a server that restarts, which is safe because it deduplicates profiles."""

    class RetryUntilStopped(urllib3.Retry):
        def is_exhausted(self) -> bool:
            return stop.is_set() or super().is_exhausted()

    return RetryUntilStopped(total=MAX_ATTEMPTS - 1, **BUSY_RETRY_OPTIONS)
