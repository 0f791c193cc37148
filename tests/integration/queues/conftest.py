"""A client of a real server, private to one test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import redis

from tests.integration.ring.conftest import Server, server

__all__ = ["server"]


@pytest.fixture
def client(server: Server) -> Iterator[redis.Redis]:
    """A client of the server."""
    made = server.client()
    yield made
    made.close()
