"""Outgoing calls are counted and timed by destination, and nothing else of them is sent."""

from __future__ import annotations

import json
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest

from phlareweb.agent.integrations.destinations import UNNAMED_HOST
from tests.integration.agent.programs.outgoing import DELAY, KINDS
from tests.integration.agent.receiver import ProfileReceiver, receiving, run
from tests.support.cluster.cluster import wait_for
from tests.support.cluster.queue_redis import QueueRedis

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

BLOCKING_CLIENTS = ("http_client", "urllib", "requests", "httpx", "redis")
CLIENTS = {
    "threads": (*BLOCKING_CLIENTS, "grpc"),
    "gevent": BLOCKING_CLIENTS,
    "asyncio": ("async_httpx", "aiohttp", "async_redis", "async_grpc"),
}


class SlowService(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind = self.path.partition("?")[0].rpartition("/")[2]
        time.sleep(DELAY * (kind in ("headers", "error")))
        self.send_response(503 if kind == "error" else 200)
        self.send_header(*(("Transfer-Encoding", "chunked") if kind == "chunks" else ("Content-Length", "5")))
        self.send_header("Connection", "close")
        self.end_headers()
        for part in (b"2\r\nxy", b"\r\n3\r\nzzy\r\n", b"0\r\n\r\n") if kind == "chunks" else (b"xy", b"zzy"):
            time.sleep(DELAY * (kind in ("body", "chunks")))
            self.wfile.write(part)

    def log_message(self, *_arguments: object) -> None:
        pass


class Services(NamedTuple):
    port: str
    closed_port: str
    redis_url: str


@pytest.fixture(scope="module")
def services() -> Iterator[Services]:
    with ThreadingHTTPServer(("127.0.0.1", 0), SlowService) as server, socket.socket() as closed, QueueRedis() as redis:
        server.socket.listen(64)
        closed.bind(("127.0.0.1", 0))
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield Services(str(server.server_port), str(closed.getsockname()[1]), redis.url)
        server.shutdown()


def by_destination(receiver: ProfileReceiver, sample_type: str, client: str = "") -> Counter[str]:
    totals: Counter[str] = Counter()
    for sample in receiver.select(sample_type, client and f"via_{client}", __name__="outgoing"):
        totals += Counter({sample.functions[0]: sample.value})
    return totals


def expected_calls(client: str, services: Services, grpc_port: int) -> tuple[dict[str, int], dict[str, int]]:
    """Return the calls and the failures that a client of the program makes."""
    if client.endswith("redis"):
        return {"redis BLPOP": 1, "redis SET": 1, "redis PIPELINE": 1, "redis": 1}, {"redis": 1}
    if client.endswith("grpc"):
        return {f"127.0.0.1:{grpc_port}": 5}, {f"127.0.0.1:{grpc_port}": 1}
    service, closed = f"127.0.0.1:{services.port}", f"127.0.0.1:{services.closed_port}"
    return {service: len(KINDS), closed: 1}, {service: 1, closed: 1}


def check_calls(receiver: ProfileReceiver, services: Services, mode: str, output: str) -> dict[str, float]:
    """Check the counts. Return each client's time as a fraction of the time by the program's own clock."""
    measured = json.loads(output)
    expected = {client: expected_calls(client, services, measured["grpc_port"]) for client in CLIENTS[mode]}
    total = sum(sum(calls.values()) for calls, _ in expected.values())
    wait_for(lambda: receiver.total("requests") >= total, 30, "all outgoing calls arrive")

    assert receiver.total("requests") == total
    for client, (calls, failures) in expected.items():
        assert by_destination(receiver, "requests", client) == calls, client
        assert by_destination(receiver, "errors", client) == failures, client
    assert not [text for text in receiver.texts if "xyzzy" in text]
    return {
        client: by_destination(receiver, "duration", client).total() / 1e9 / measured["seconds"][f"via_{client}"]
        for client in expected
    }


@pytest.mark.parametrize("mode", CLIENTS)
def test_counts_are_exact_and_times_agree_with_the_programs_clock(services: Services, mode: str) -> None:
    best = dict.fromkeys(CLIENTS[mode], 0.0)
    # That clock also runs while the program waits for a core between a client's methods.
    for _ in range(6):
        with receiving() as receiver:
            done = receiver.profile([sys.executable, "outgoing.py", mode, *services], no_proxy="*")
            fractions = check_calls(receiver, services, mode, done.stdout)
        assert "not counted" not in done.stderr
        assert "supported" not in done.stderr
        assert max(fractions.values()) <= 1.01
        best = {client: max(best[client], fraction) for client, fraction in fractions.items()}
        if min(best.values()) >= 0.9:
            break

    assert min(best.values()) >= 0.9, best


def test_they_are_also_counted_without_the_native_extension(receiver: ProfileReceiver, services: Services) -> None:
    start = f"from phlareweb import agent; agent.start('plain', {receiver.url!r})"
    program = "import runpy; runpy.run_path('outgoing.py', run_name='__main__')"
    code = f"import sys; sys.modules['phlareweb.agent._native'] = None; {start}; {program}"

    done = run([sys.executable, "-c", code, "threads", *services], no_proxy="*")

    check_calls(receiver, services, "threads", done.stdout)


def test_no_path_key_header_or_credential_reaches_an_upload(
    receiver: ProfileReceiver, services: Services, tmp_path: Path
) -> None:
    command = [sys.executable, "private_requests.py", services.port, services.redis_url, str(tmp_path)]

    receiver.profile(command, "--sql", no_proxy="*")
    wait_for(lambda: by_destination(receiver, "requests")["redis AUTH"] == 40, 30, "all outgoing calls arrive")

    commands = {"redis", "redis SET", "redis GET", "redis AUTH"}
    assert by_destination(receiver, "requests").keys() == {f"127.0.0.1:{services.port}", UNNAMED_HOST, *commands}
    assert not [text for text in receiver.texts if "zq" in text.lower()]
    wait_for(lambda: receiver.total("runs"), 30, "the run arrives")
    for kind in ("requests", "errors"):
        assert receiver.total(f"backlog_{kind}", call_kind="run") == receiver.total(kind)


def test_a_setting_turns_them_off(receiver: ProfileReceiver, services: Services) -> None:
    code = (
        f"import redis, sqlite3; redis.from_url({services.redis_url!r}).ping(); sqlite3.connect('').execute('SELECT 1')"
    )

    receiver.profile([sys.executable, "-c", code], PHLARE_AGENT_OUTGOING="0")
    wait_for(lambda: receiver.total("queries"), 30, "the later query arrives")

    assert not receiver.select("requests")
