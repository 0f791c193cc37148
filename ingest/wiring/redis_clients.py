"""Builds the Redis clients. This module has few imports, because short commands load it."""

from collections.abc import Mapping
from typing import Any

import redis
from django.conf import settings

from ingest.adapters.redis.redis_connections import redis_client
from ingest.wiring.singleton import singleton
from ring.core.desc import MAIN_REDIS

#: Socket timeout for Redis. It is longer than any command takes, except for long blocking reads.
REDIS_TIMEOUT_SECONDS = 5.0
#: Timeout for polling a Redis server that has only queues. Pages wait for the poll, which is attempted twice.
MONITOR_TIMEOUT_SECONDS = 2.0


@singleton
def get_redis() -> redis.Redis:
    """Return the shared Redis client. Use it only for commands that return well within its timeout."""
    return main_redis(REDIS_TIMEOUT_SECONDS)


def main_redis(timeout_seconds: float, **options: Any) -> redis.Redis:
    """Return a new client for the main Redis server."""
    return named_redis(MAIN_REDIS, timeout_seconds, **options)


def named_redis(name: str, timeout_seconds: float, **options: Any) -> redis.Redis:
    """Return a new client for the Redis server ``name``: the main server, or an additional server for push queues."""
    if name == MAIN_REDIS:
        url, socket_options = settings.REDIS_URL, settings.REDIS_SOCKET_OPTIONS
    else:
        url, socket_options = settings.QUEUE_REDIS_URLS[name], settings.QUEUE_REDIS_SOCKET_OPTIONS[name]
    return redis_client(url, timeout_seconds, min(timeout_seconds, REDIS_TIMEOUT_SECONDS), **socket_options, **options)


def queue_clients() -> Mapping[str, redis.Redis]:
    """Return one monitoring client for each Redis server that may have push queues, keyed by server name."""
    return {MAIN_REDIS: get_redis(), **_get_other_queue_clients()}


@singleton
def _get_other_queue_clients() -> Mapping[str, redis.Redis]:
    return {name: named_redis(name, MONITOR_TIMEOUT_SECONDS) for name in settings.QUEUE_REDIS_URLS}
