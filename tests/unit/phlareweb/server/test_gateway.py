"""The parts of the gateway, with a client and a clock that the test controls."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from types import SimpleNamespace

import pytest

from phlareweb.server.gateway.environ import build_environ
from phlareweb.server.gateway.request_body import MIN_BYTES_PER_SECOND, BodyBuffer, BodyError, BodyReceiver, RequestBody

MIB = 1 << 20
TIMEOUT_SECONDS = 30


@dataclass
class Clock:
    seconds: float = 0.0

    def __call__(self) -> float:
        return self.seconds


@dataclass
class Client:
    """Stands in for the web server's side of a request, and drives the coroutine that receives its body."""

    receiver: BodyReceiver
    length: int
    status: HTTPStatus | None = None
    chunk: bytes = b""
    body: RequestBody = field(init=False)

    def __post_init__(self) -> None:
        self.body = RequestBody(self.receiver, self, self.length)
        self._receiving = self.body.receive(self.length)
        self.send(b"")

    def reader(self) -> Client:
        return self

    def read(self) -> Client:
        return self

    def __await__(self):
        yield self
        return self.chunk, False

    def send(self, chunk: bytes) -> None:
        self.chunk = chunk
        self._resume(partial(self._receiving.send, None))

    def cancel(self) -> None:
        self._resume(partial(self._receiving.throw, asyncio.CancelledError()))

    def _resume(self, step: Callable[[], object]) -> None:
        try:
            step()
        except StopIteration:
            self.status = HTTPStatus.OK
        except BodyError as error:
            self.status = error.status
            self.body.release()


@pytest.mark.parametrize(
    ("bytes_per_second", "status"), [(MIN_BYTES_PER_SECOND, None), (100, HTTPStatus.REQUEST_TIMEOUT)]
)
def test_slow_body_times_out_only_below_the_minimum_rate(bytes_per_second: int, status: HTTPStatus | None) -> None:
    clock = Clock()
    client = Client(BodyReceiver(TIMEOUT_SECONDS, clock), 4 * MIB)
    while clock.seconds < 5 * TIMEOUT_SECONDS and client.status is None:
        client.send(bytes(bytes_per_second))
        clock.seconds += 1
        client.receiver.abort_overdue()
    assert client.status == status


def test_fast_start_does_not_extend_the_idle_timeout() -> None:
    clock = Clock()
    client = Client(BodyReceiver(TIMEOUT_SECONDS, clock), 4 * MIB)
    client.send(bytes(3 * MIB))
    statuses = []
    for clock.seconds in (TIMEOUT_SECONDS - 1, TIMEOUT_SECONDS):
        client.receiver.abort_overdue()
        statuses.append(client.status)
    assert (statuses, client.receiver.memory.used_bytes) == ([None, HTTPStatus.REQUEST_TIMEOUT], 0)


def test_a_full_buffer_evicts_the_body_that_has_stalled_longest() -> None:
    receiver = BodyReceiver(TIMEOUT_SECONDS, Clock())
    receiver.memory = BodyBuffer(1000)
    first, second, third = (Client(receiver, 900) for _ in range(3))
    for client in (first, second, first, third):
        client.send(bytes(300))
    assert [one.status for one in (first, second, third)] == [None, HTTPStatus.SERVICE_UNAVAILABLE, None]
    assert receiver.memory.used_bytes == 900


def test_a_buffer_full_of_complete_bodies_rejects_the_new_one() -> None:
    receiver = BodyReceiver(TIMEOUT_SECONDS, Clock())
    receiver.memory = BodyBuffer(1000)
    clients = [Client(receiver, 600) for _ in range(2)]
    for client in clients:
        client.send(bytes(600))
    assert [one.status for one in clients] == [HTTPStatus.OK, HTTPStatus.SERVICE_UNAVAILABLE]


def test_a_large_body_moves_to_disk_unchanged() -> None:
    client = Client(BodyReceiver(TIMEOUT_SECONDS, Clock()), 5 * MIB)
    chunks = [bytes([number]) * (MIB // 8) for number in range(40)]
    for chunk in chunks:
        client.send(chunk)
    with client.body.file as file:
        file.seek(0)
        is_unchanged = file.read() == b"".join(chunks)
    assert (client.status, is_unchanged) == (HTTPStatus.OK, True)
    assert (client.receiver.memory.used_bytes, client.receiver.disk.used_bytes) == (0, 5 * MIB)


def test_the_environment_joins_repeated_headers_and_drops_those_with_underscores() -> None:
    headers = [("cookie", "a=1"), ("cookie", "b=2"), ("x-user", "a"), ("x-user", "b"), ("x_user", "forged")]
    scope = SimpleNamespace(
        method="GET",
        path="/ö",
        query_string="a=%C3%B6",
        http_version="2",
        scheme="http",
        server="[::1]:4040",
        client="[2001:db8::1]:5000",
        authority="example.test",
        headers=SimpleNamespace(items=lambda: [*headers, ("content-type", "text/plain")]),
    )
    environ = build_environ(scope)
    assert {name: value for name, value in environ.items() if name.startswith(("HTTP_", "CONTENT_"))} == {
        "HTTP_COOKIE": "a=1;b=2",
        "HTTP_X_USER": "a,b",
        "HTTP_HOST": "example.test",
        "CONTENT_TYPE": "text/plain",
    }
    assert (environ["REMOTE_ADDR"], environ["PATH_INFO"].encode("latin-1").decode()) == ("2001:db8::1", "/ö")
