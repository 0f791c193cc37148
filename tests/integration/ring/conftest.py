"""A real server for the ring, private to one test, on a Unix socket."""

from collections.abc import Iterator

import pytest

from tests.support.ring.members import Cluster
from tests.support.ring.real_redis import Server, server

__all__ = ["server"]


@pytest.fixture
def cluster(server: Server) -> Iterator[Cluster]:
    """An empty ring on a real server."""
    made = Cluster(server)
    yield made
    made.close()
