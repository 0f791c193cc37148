"""Outgoing calls are counted and timed by destination, and nothing else of them is sent."""

from __future__ import annotations

import json
import socket
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest

from phlareweb.agent.integrations.destinations import UNNAMED_HOST
from tests.integration.agent.programs.outgoing import DELAY, KINDS, delay
from tests.integration.agent.programs.unescaped_passwords import NO_DNS
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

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
        while kind == "upload" and self.rfile.readline() + self.rfile.readline() != b"0\r\n\r\n":
            pass
        if kind in ("headers", "error"):
            delay(self.headers["Thread"])
        self.send_response(503 if kind == "error" else 200)
        self.send_header(*(("Transfer-Encoding", "chunked") if kind == "chunks" else ("Content-Length", "5")))
        self.send_header("Connection", "close")
        self.end_headers()
        for part in (b"2\r\nxy", b"\r\n3\r\nzzy\r\n", b"0\r\n\r\n") if kind == "chunks" else (b"xy", b"zzy"):
            if kind in ("body", "chunks"):
                delay(self.headers["Thread"])
            self.wfile.write(part[:1] if kind == "truncated" else part)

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


def injected_seconds(client: str) -> float:
    return DELAY * (1 if client.endswith("redis") else 6 if client.endswith("grpc") else 7)


def check_calls(receiver: ProfileReceiver, services: Services, mode: str, output: str) -> None:
    """Check the counts, and that each time is between the services' delays and the program's own clock."""
    measured = json.loads(output)
    expected = {client: expected_calls(client, services, measured["grpc_port"]) for client in CLIENTS[mode]}
    total = sum(sum(calls.values()) for calls, _ in expected.values())
    wait_for(lambda: receiver.total("requests") >= total, "all outgoing calls arrive")

    assert receiver.total("requests") == total
    for client, (calls, failures) in expected.items():
        assert by_destination(receiver, "requests", client) == calls, client
        assert by_destination(receiver, "errors", client) == failures, client
    statuses: Counter[str] = Counter()
    for sample in receiver.select("attempts"):
        statuses[sample.functions[0].partition(": ")[2]] += sample.value
    http_clients = sum(not client.endswith(("redis", "grpc")) for client in expected)
    assert sum(count for status, count in statuses.items() if not status.startswith("then ")) == total
    assert statuses.total() - statuses["ok"] - statuses["HTTP 200"] >= receiver.total("errors")
    assert (statuses["HTTP 503"], statuses["ECONNREFUSED"]) == (http_clients, http_clients)
    assert not [text for text in receiver.texts if "xyzzy" in text]
    for client in expected:
        seconds = by_destination(receiver, "duration", client).total() / 1e9
        assert injected_seconds(client) <= seconds <= measured["seconds"][f"via_{client}"], client


@pytest.mark.parametrize("mode", CLIENTS)
@pytest.mark.oldest
def test_counts_are_exact_and_times_include_every_delay(
    receiver: ProfileReceiver, services: Services, mode: str
) -> None:
    done = receiver.profile([sys.executable, "outgoing.py", mode, *services], no_proxy="*")

    check_calls(receiver, services, mode, done.stdout)
    assert "not counted" not in done.stderr
    assert "supported" not in done.stderr


def test_they_are_also_counted_without_the_native_extension(receiver: ProfileReceiver, services: Services) -> None:
    start = f"from phlareweb import agent; agent.start('plain', {receiver.url!r})"
    program = "import runpy; runpy.run_path('outgoing.py', run_name='__main__')"
    code = f"import sys; sys.modules['phlareweb.agent._native'] = None; {start}; {program}"

    done = run([sys.executable, "-c", code, "threads", *services], no_proxy="*")

    check_calls(receiver, services, "threads", done.stdout)


def test_truncated_responses_proxies_and_calls_that_feed_an_upload(
    receiver: ProfileReceiver, services: Services
) -> None:
    command = [sys.executable, "unusual_calls.py", services.port, services.closed_port]

    upload_seconds = float(receiver.profile(command, no_proxy="", http_proxy="").stdout)
    wait_for(lambda: receiver.total("requests") >= 14, "all outgoing calls arrive")

    for case, expected in {"truncated": (4, 4), "proxy": (4, 0), "upload": (6, 0)}.items():
        assert (receiver.total("requests", case=case), receiver.total("errors", case=case)) == expected, case
    destinations = {sample.functions[0] for sample in receiver.select("duration", case="proxy")}
    assert destinations == {f"127.0.0.1:{services.closed_port}"}
    assert receiver.total("duration", "<genexpr>", case="upload") >= 8 * DELAY * 1e9
    assert receiver.total("duration", case="upload") <= upload_seconds * 1e9  # the uploads do not count it again


def test_no_path_key_header_or_credential_reaches_an_upload(
    receiver: ProfileReceiver, services: Services, tmp_path: Path
) -> None:
    command = [sys.executable, "private_requests.py", services.port, services.redis_url, str(tmp_path)]

    receiver.profile(command, "--sql", no_proxy="*")
    wait_for(lambda: by_destination(receiver, "requests")["redis AUTH"] == 40, "all outgoing calls arrive")

    commands = {"redis", "redis SET", "redis GET", "redis AUTH"}
    assert by_destination(receiver, "requests").keys() == {f"127.0.0.1:{services.port}", UNNAMED_HOST, *commands}
    assert not [text for text in receiver.texts if "zq" in text.lower()]
    wait_for(lambda: receiver.total("runs"), "the run arrives")
    for kind in ("requests", "errors"):
        assert receiver.total(f"backlog_{kind}", call_kind="run") == receiver.total(kind)


def test_no_client_sends_a_part_of_an_unescaped_password(receiver: ProfileReceiver, services: Services) -> None:
    command = [sys.executable, "malformed_urls.py", services.closed_port]
    done = receiver.profile(command, no_proxy="", http_proxy="", https_proxy="", **NO_DNS)
    wait_for(lambda: receiver.total("runs"), "the run arrives")

    assert not [text for text in receiver.texts if "zq" in text.lower()]
    for client in done.stdout.split():
        outcomes = {sample.functions[0] for sample in receiver.select("attempts", client=client)}
        assert any(UNNAMED_HOST in outcome or "[cluster]" in outcome for outcome in outcomes), (client, outcomes)
    named = {sample.functions[0] for sample in receiver.select("attempts", client="well-formed")}
    assert named == {f"redis cache:{services.closed_port}: ECONNREFUSED", "redis cahce:6379: EAI_NONAME"}


@pytest.mark.parametrize(("free_text", "queues"), [("1", {"celery", "_", "user.7"}), ("0", {"celery", "_"})])
@pytest.mark.release
def test_a_routing_key_is_free_text(receiver: ProfileReceiver, free_text: str, queues: set[str]) -> None:
    code = """if True:
        import celery
        @celery.Celery(broker="memory://").task(name="notify")
        def task():
            pass
        for key in ("celery", "user.zq@example.com", "user.7"):
            task.apply_async(exchange="events", routing_key=key)
            task.apply(routing_key=key)
    """

    receiver.profile([sys.executable, "-c", code], PHLARE_AGENT_FREE_TEXT=free_text)
    wait_for(lambda: receiver.total("calls", __name__="calls", task="notify") == 3, "the tasks arrive")

    assert {sample.labels["queue"] for sample in receiver.select("calls", task="notify")} == queues
    assert not [text for text in receiver.texts if "zq@" in text]


def test_a_setting_turns_them_off(receiver: ProfileReceiver, services: Services) -> None:
    code = (
        f"import redis, sqlite3; redis.from_url({services.redis_url!r}).ping(); sqlite3.connect('').execute('SELECT 1')"
    )

    receiver.profile([sys.executable, "-c", code], PHLARE_AGENT_OUTGOING="0")
    wait_for(lambda: receiver.total("queries"), "the later query arrives")

    assert not receiver.select("requests")
