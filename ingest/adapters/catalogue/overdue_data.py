"""Passes the failures of retention from the worker that runs it to the processes that report health.

Only workers can detect them, because their variables set the default retention periods.
"""

import json
from collections.abc import Sequence
from typing import Any, Final

import redis

from ingest.adapters.redis.keys import OVERDUE_KEY

_MAX_PROBLEMS: Final = 5


def save_overdue(client: redis.Redis, problems: Sequence[str], ttl_seconds: float) -> None:
    """Replace the reasons why expired data is still stored. Raises redis.RedisError."""
    if problems:
        client.set(OVERDUE_KEY, json.dumps(problems[:_MAX_PROBLEMS]), ex=round(ttl_seconds))
    else:
        client.delete(OVERDUE_KEY)


def read_overdue(client: redis.Redis) -> tuple[str, ...]:
    """Return the reasons that the last retention run saved. Raises redis.RedisError."""
    saved: Any = client.get(OVERDUE_KEY)
    return tuple(json.loads(saved)) if saved else ()
