"""A call fails if and only if its client saw a failure. Streams are calls of their own kind."""

from __future__ import annotations

import asyncio
import socket
import struct
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

import aiohttp
import pytest

from tests.integration.agent.programs.outcomes import FIRST_EVENT_SECONDS
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, environment
from tests.support.cluster.cluster import free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

NO_ROUTE = "[no route]"


class Client:
    """Records the route, kind and outcome of each request that it makes."""

    def __init__(self, port: int) -> None:
        self._port = port
        self.calls: Counter[tuple[str, str]] = Counter()
        self.failures: Counter[tuple[str, str]] = Counter()
        self.statuses: Counter[str] = Counter()  #: of the ordinary requests that did not fail
        self.first_event_ns: dict[tuple[str, str], int] = {}

    def is_served(self) -> bool:
        with socket.socket() as connection:
            return connection.connect_ex(("127.0.0.1", self._port)) == 0

    def _record(self, route: str, kind: str, has_failed: bool) -> None:
        self.calls[route, kind] += 1
        self.failures += Counter({(route, kind): int(has_failed)})

    def get(self, path: str, route: str) -> None:
        has_failed = True
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=HANG_SECONDS)) as connection:
            connection.request("GET", path)
            with suppress(HTTPException, ConnectionError), connection.getresponse() as response:
                response.read()
                has_failed = response.status >= 500
                self.statuses[f"HTTP {response.status}"] += not has_failed
        self._record(route, "", has_failed)

    def leave_upload(self, path: str, route: str) -> None:
        self._leave(f"POST {path} HTTP/1.1\r\nContent-Length: 100\r\nExpect: 100-continue", b"100 Continue")
        self._record(route, "", False)

    def leave_events(self, path: str, route: str) -> None:
        start_ns = time.monotonic_ns()
        self._leave(f"GET {path} HTTP/1.1", b"data: ping")
        self.first_event_ns[route, "stream"] = time.monotonic_ns() - start_ns
        self._record(route, "stream", False)

    def _leave(self, request: str, awaited: bytes) -> None:
        with socket.create_connection(("127.0.0.1", self._port), 120) as connection, connection.makefile("rb") as lines:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close with a reset
            connection.sendall(f"{request}\r\nHost: shop\r\n\r\n".encode())
            assert any(awaited in line for line in lines)

    def chat(self, path: str, route: str) -> None:
        async def is_echoed(text: str) -> bool:
            async with aiohttp.ClientSession() as session, session.ws_connect(url) as connection:
                await connection.send_str(text)
                return (await connection.receive()).data == text

        url = f"http://127.0.0.1:{self._port}{path}"
        for text in ("1", "2", "the handler raises"):
            self._record(route, "stream", not asyncio.run(is_echoed(text)))


#: By the server's command: the client's action, the path, and the route if it differs from the path.
REQUESTS = {
    "gunicorn outcomes:wsgi() --threads 4 --bind 127.0.0.1:{}": [
        *((Client.leave_upload, f"/{name}/upload", "") for name in ("flask", "django")),
        *((Client.leave_events, f"/{name}/events", "") for name in ("flask", "django")),
        (Client.chat, "/flask/echo", ""),
        (Client.get, "/flask/broken", ""),
        *((Client.get, f"/plain/{name}", NO_ROUTE) for name in ("empty", "silent", "lazy-silent", "text", "lazy-text")),
    ],
    "uvicorn --factory outcomes:asgi --lifespan off --port {}": [
        (Client.leave_upload, "/fastapi/upload", ""),
        (Client.leave_upload, "/django/upload", NO_ROUTE),
        *((Client.leave_events, f"/{name}/events", "") for name in ("fastapi", "django")),
        (Client.chat, "/fastapi/echo", ""),
        (Client.get, "/fastapi/cancelled", ""),
        *((Client.get, f"/plain/{name}", NO_ROUTE) for name in ("silent", "incomplete")),
        *((Client.get, f"/flask/pets/{status}", "/flask/pets/<int:status>") for status in (200, 500)),
    ],
    "aiohttp.web outcomes:aiohttp_app -H 127.0.0.1 -P {}": [
        (Client.leave_upload, "/aiohttp/upload", ""),
        (Client.leave_events, "/aiohttp/events", ""),
        (Client.chat, "/aiohttp/echo", ""),
        (Client.get, "/aiohttp/cancelled", ""),
    ],
}


def by_route_and_kind(receiver: ProfileReceiver, sample_type: str) -> Counter[tuple[str, str]]:
    totals: Counter[tuple[str, str]] = Counter()
    for sample in receiver.select(sample_type):
        totals[sample.labels["route"], sample.labels.get("call_kind", "")] += sample.value
    return totals


@pytest.mark.parametrize("command", REQUESTS, ids=lambda command: command.split()[0])
def test_calls_and_failures_agree_with_the_client(receiver: ProfileReceiver, command: str) -> None:
    client = Client(port := free_port())
    arguments = [*receiver.phlare_run(), sys.executable, "-m", *command.format(port).split()]

    with subprocess.Popen(arguments, cwd=PROGRAMS, env=environment(PHLARE_AGENT_UPLOAD_SECONDS="1")) as server:
        try:
            wait_for(client.is_served, "the server listens")
            for action, path, route in REQUESTS[command]:
                action(client, path, route or path)
            wait_for(lambda: receiver.total("calls") >= client.calls.total(), "all calls arrive")
        finally:
            server.terminate()

    assert by_route_and_kind(receiver, "calls") == client.calls
    assert by_route_and_kind(receiver, "failures") == client.failures
    assert by_route_and_kind(receiver, "outcomes") == client.calls
    statuses = Counter(sample.functions[0] for sample in receiver.select("outcomes") for _ in range(sample.value))
    assert sum(count for status, count in statuses.items() if "failed" in status) == client.failures.total()
    assert statuses >= client.statuses  # the client does not see the status of the requests that it leaves
    assert by_route_and_kind(receiver, "streams") == dict.fromkeys(client.first_event_ns, 1)
    for stream, waited_ns in client.first_event_ns.items():
        assert 0.99e9 * FIRST_EVENT_SECONDS <= by_route_and_kind(receiver, "first_byte")[stream] <= waited_ns
