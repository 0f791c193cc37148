"""A fixture with a client of a real Redis server."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import redis

from tests.support.ring.real_redis import Server


@pytest.fixture
def client(server: Server) -> Iterator[redis.Redis]:
    """A client of the server."""
    made = server.client()
    yield made
    made.close()
