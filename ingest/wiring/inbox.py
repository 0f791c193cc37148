"""Wires up the push inbox: the buffer that endpoints write to, and the store that pages read."""

from django.conf import settings

from ingest.adapters.write_path.redis_inbox import InboxWriter, RedisInbox
from ingest.clock import unix_ms
from ingest.inbox.buffer import MAX_WAITING, InboxBuffer
from ingest.wiring import processes
from ingest.wiring.singleton import singleton


@singleton
def get_inbox_buffer() -> InboxBuffer:
    """Return the buffer in which pushes are recorded. A background thread flushes it to Redis."""
    is_on = settings.INGEST.inbox_rows > 0
    made = InboxBuffer(unix_ms, MAX_WAITING if is_on else 0)
    if is_on:
        InboxWriter(made, get_inbox()).start()
    return made


@singleton
def get_inbox() -> RedisInbox:
    """Return the inboxes of all tenants."""
    config = settings.INGEST
    return RedisInbox(processes.get_redis(), config.inbox_rows, config.inbox_tenants, round(config.inbox_keep_seconds))
