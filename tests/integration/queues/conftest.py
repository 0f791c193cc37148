"""A client of a real server, private to one test."""

from tests.support.ring.real_redis import server
from tests.support.ring.redis_client import client

__all__ = ["client", "server"]
