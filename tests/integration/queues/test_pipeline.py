"""Push commands are pipelined on one connection, which may close at any time."""

import pytest
import redis

from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from tests.support.ring.real_redis import Server

pytestmark = pytest.mark.integration


@pytest.fixture
def connection(server: Server) -> PinnedConnection:
    return PinnedConnection(redis_client(f"unix://{server.socket}", 5.0, 5.0))


def test_each_command_gets_its_reply_even_if_other_commands_fail(connection: PinnedConnection) -> None:
    stored, rejected, found = connection.execute_each(("SET", "key", b"\x00\xff"), ("LPUSH", "key", 1), ("GET", "key"))
    assert (stored, found) == (b"OK", b"\x00\xff")
    assert isinstance(rejected, redis.ResponseError)
    with pytest.raises(redis.ResponseError):
        connection.execute(("GET", "key"), ("LPUSH", "key", 1))
    assert connection.execute(("GET", "key")) == [b"\x00\xff"]


def test_a_connection_closed_by_the_server_is_reopened(connection: PinnedConnection, client: redis.Redis) -> None:
    connection.execute(("SET", "key", "here"))
    client.execute_command("CLIENT", "KILL", "TYPE", "normal")
    assert connection.execute(("GET", "key")) == [b"here"]


def test_a_missing_server_raises_an_error_and_the_connection_recovers(
    connection: PinnedConnection, server: Server
) -> None:
    connection.execute(("PING",))
    server.kill()
    with pytest.raises(redis.ConnectionError):
        connection.execute(("PING",))
    server.start()
    assert connection.execute(("PING",)) == [b"PONG"]
