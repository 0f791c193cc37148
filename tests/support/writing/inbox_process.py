"""The part of a web process that records the outcomes of pushes in Redis."""

from __future__ import annotations

import redis

from ingest.adapters.write_path.redis_inbox import InboxWriter, RedisInbox
from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.inbox.buffer import InboxBuffer
from ingest.profiles.reasons import Reason


def labels_of(pod: int) -> tuple[tuple[str, str], ...]:
    return (("__name__", "process_cpu"), ("pod", str(pod)), ("service_name", "checkout"))


class Process:
    """A web process's inbox recorder, and the writer that flushes it to Redis."""

    def __init__(self, client: redis.Redis, max_rows: int = 10, max_tenants: int = 10, ttl_seconds: int = 60) -> None:
        self.now_ms = 1_000
        self.buffer = InboxBuffer(lambda: self.now_ms)
        self.inbox = RedisInbox(client, max_rows, max_tenants, ttl_seconds)
        self.writer = InboxWriter(self.buffer, self.inbox)

    def push(self, pod: int, tenant: str = "team-a", outcome: Outcome = Outcome.STORED, raw_bytes: int = 0) -> None:
        """Record one profile."""
        reason = Reason.SAMPLES_LIMIT if outcome is Outcome.REJECTED else None
        series = [RawSeries(labels_of(pod), (b"profile",))]
        item = ItemResult(0, 0, outcome, reason, "too many" if reason else "", raw_bytes=raw_bytes)
        result = PushResult("id", (item,))
        self.buffer.note(tenant, "push", "agent/1", 10, series, result)

    def shown(self, tenant: str = "team-a") -> list[tuple[str, str, int]]:
        """Return the pod, verdict and count of each row, most recently changed first."""
        found = []
        for row in self.inbox.rows(tenant):
            found.append((row.document["labels"]["pod"], str(row.document["verdict"]), row.count))
        return found
