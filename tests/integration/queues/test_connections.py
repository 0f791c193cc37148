"""What every process requires of a Redis connection: a primary, a recent enough server, and one URL syntax."""

import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import kombu
import pytest
import redis

from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.write_path.redis_memory import RedisMemory
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.ring.real_redis import Server
from tests.support.ring.servers import Replicated, replicated
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

TRANSPORT = "ingest.adapters.redis.redis_broker:Transport"


@pytest.fixture
def pair() -> Iterator[Replicated]:
    with replicated() as made:
        yield made


def broker(url: str) -> kombu.Connection:
    return kombu.Connection(url, transport=TRANSPORT)


def test_after_a_failover_a_write_switches_writers_and_readers_to_the_new_primary(pair: Replicated) -> None:
    writer, reader = redis_client(pair.url, 2, 2), redis_client(pair.url, 2, 2)
    writer.set("key", "old")
    assert reader.get("key") == b"old"
    pair.switch_over()
    writer.set("key", "new")
    pair.client(0).replicaof("127.0.0.1", "1")  # a replica that has lost its primary, so its data stays stale
    writer.set("key", "newer")
    assert reader.get("key") == b"newer"
    writer.close()
    reader.close()


def test_a_blocking_read_continues_on_the_new_primary(pair: Replicated) -> None:
    reader = redis_client(pair.url, 20, 2)

    def read() -> object:
        while True:
            try:
                return reader.blpop(["list"], 15)
            except redis.ConnectionError:
                continue  # the URL did not point to the new primary yet

    with ThreadPoolExecutor(1) as threads:
        waiting = threads.submit(read)
        wait_for(lambda: pair.client(0).info("clients")["blocked_clients"] == 1, "it waits")
        pair.switch_over()
        wait_for(lambda: pair.client(1).info("clients")["blocked_clients"] == 1, "it waits at the other")
        pair.client(1).rpush("list", "x")
        assert waiting.result(HANG_SECONDS) == (b"list", b"x")
    reader.close()


def test_celery_drops_a_connection_whose_server_became_a_replica(pair: Replicated) -> None:
    with broker(pair.url) as connection:
        queue = connection.SimpleQueue("tasks")
        queue.put({"number": 1})
        queue.get(timeout=5).ack()
        pair.switch_over()
        with pytest.raises(connection.connection_errors):
            queue.get(timeout=5)
    with broker(pair.url) as connection:
        queue = connection.SimpleQueue("tasks")
        queue.put({"number": 2})
        assert queue.get(timeout=5).payload == {"number": 2}


@pytest.mark.parametrize("options", ["?db=3", "?db=3&protocol=2"])
def test_celery_and_our_clients_parse_a_url_the_same_way(server: Server, options: str) -> None:
    owner = server.client()
    owner.config_set("requirepass", "s/cret")
    url = f"unix://:s%2Fcret@{server.socket}{options}"
    with broker(url) as connection:
        connection.SimpleQueue("tasks").put({})
        assert "cret" not in connection.as_uri()
    client = redis_client(url, 2, 2)
    assert client.llen("tasks") == 1
    assert client.connection_pool.connection_kwargs["db"] == 3
    client.close()


def test_two_hundred_threads_can_block_on_one_redis_client_concurrently(server: Server) -> None:
    client = redis_client(f"unix://{server.socket}", 30, 5)
    with ThreadPoolExecutor(200) as threads:
        waiting = [threads.submit(client.blpop, [f"list-{number}"], 25) for number in range(200)]
        wait_for(lambda: server.client().info("clients")["blocked_clients"] == 200, "all wait")
        for number in range(200):
            client.rpush(f"list-{number}", "x")
        assert all(one.result(HANG_SECONDS) for one in waiting)
    client.close()


class OldServer(socketserver.StreamRequestHandler):
    """Reports an old Redis version and supports nothing else."""

    greeting = b""

    def handle(self) -> None:
        while count := self.rfile.readline():  # "*2", then a length and a word for each
            words = [self.rfile.readline() for _ in range(2 * int(count[1:]))][1::2]
            responses = {b"HELLO\r\n": self.greeting, b"INFO\r\n": b"$20\r\nredis_version:5.0.14\r\n"}
            self.wfile.write(responses.get(words[0], b"-ERR not known here\r\n"))


@contextmanager
def old_server(greeting: bytes) -> Iterator[str]:
    """Serve until the end of the block; yields the URL."""
    handler = type("Handler", (OldServer,), {"greeting": greeting})
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as old:
        threading.Thread(target=old.serve_forever, daemon=True).start()
        yield f"redis://127.0.0.1:{old.server_address[1]}"
        old.shutdown()


REDIS_6_0 = b"%2\r\n$7\r\nversion\r\n$6\r\n6.0.16\r\n$5\r\nproto\r\n:3\r\n"
REDIS_5 = b"-ERR unknown command `HELLO`, with args beginning with: `3`, \r\n"


@pytest.mark.parametrize(("greeting", "version"), [(REDIS_6_0, "6.0.16"), (REDIS_5, "5.0.14")], ids=["6.0", "5"])
def test_a_server_that_is_too_old_is_rejected_with_its_version(greeting: bytes, version: str) -> None:
    message = rf"too old: Redis 6.2 or later, or Valkey, is required.*{version}"
    with (
        old_server(greeting) as url,
        closing(redis_client(url, 2, 2)) as client,
        pytest.raises(redis.ConnectionError, match=message),
    ):
        client.ping()


@pytest.mark.parametrize(("role", "module"), [("web", "phlareweb.wsgi"), ("beat", "phlareweb.celery")])
def test_no_process_starts_on_a_server_that_is_too_old(role: str, module: str, tmp_path: Path) -> None:
    with old_server(REDIS_6_0) as url:
        variables = {"PHLARE_ROLE": role, "PHLARE_REDIS_URL": url, "PHLARE_DATA_DIR": str(tmp_path)}
        ended = subprocess.run(
            [sys.executable, "-c", f"import {module}"],
            cwd=ROOT,
            env={**clean_environment(), "DJANGO_SETTINGS_MODULE": "phlareweb.settings", **variables},
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
        )
    assert ended.returncode == 1
    assert (
        ended.stderr.strip()
        == "Redis is too old: Redis 6.2 or later, or Valkey, is required; the server's version is 6.0.16"
    )


def test_one_rejected_write_does_not_stop_pushes_when_memory_usage_cannot_be_read(server: Server) -> None:
    server.client().execute_command("ACL", "SETUSER", "app", "on", ">x", "~*", "&*", "+@all", "-info")
    client = redis_client(f"unix://app:x@{server.socket}", 2, 2)
    memory = RedisMemory(client, 1 << 30, tuple)
    memory.saw_full()
    assert memory.rejection() is not None
    memory.poll()
    assert memory.rejection() is None
    client.close()
