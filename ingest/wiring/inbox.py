"""Wires up the push inbox: the buffer that endpoints write to, and the store that pages read."""

from __future__ import annotations

import time
from functools import partial

from django.conf import settings

from ingest.adapters.write_path.redis_inbox import InboxWriter, RedisInbox
from ingest.inbox.buffer import MAX_WAITING, InboxBuffer
from ingest.wiring import processes
from ingest.wiring.once import once


def _build_inbox_buffer() -> InboxBuffer:
    is_on = settings.INGEST.inbox_rows > 0
    made = InboxBuffer(lambda: time.time_ns() // 1_000_000, MAX_WAITING if is_on else 0)
    if is_on:
        InboxWriter(made, get_inbox()).start()
    return made


#: Returns the buffer in which pushes are recorded. A background thread flushes it to Redis.
get_inbox_buffer = partial(once, "inbox_buffer", _build_inbox_buffer)


def get_inbox() -> RedisInbox:
    """Return the inboxes of all tenants."""
    config = settings.INGEST
    return once(
        "inbox",
        lambda: RedisInbox(
            processes.get_redis(), config.inbox_rows, config.inbox_tenants, round(config.inbox_keep_seconds)
        ),
    )
