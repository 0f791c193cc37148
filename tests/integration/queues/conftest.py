"""A client of a real server, private to one test."""

from __future__ import annotations

from tests.support.ring.real_redis import server
from tests.support.ring.redis_client import client

__all__ = ["client", "server"]
