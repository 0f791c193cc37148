"""The demo's profiles in an in-memory head."""

from __future__ import annotations

from collections.abc import Sequence

from ingest.demo.library import load_recordings
from ingest.demo.schedule import Stream, release_time, schedule
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import prepare_profile
from ingest.profiles.record.record import PushRecord
from ingest.storage.head.head import Head
from tests.support.querying.memory_sources import HOUR_MS, TENANT, MemorySources


def demo_hour(end_ms: int, streams: Sequence[Stream]) -> MemorySources:
    """Return the hour before ``end_ms``, with one push per stream and minute."""
    head = Head("head", TENANT, "a", 0)
    start_ns, end_ns = (end_ms - HOUR_MS) * 10**6, end_ms * 10**6
    for push in schedule(load_recordings(), start_ns, end_ns, 60, release_time(start_ns, end_ns), streams):
        prepared = prepare_profile(push.body, TENANT, push.labels, Limits(), push.time_ns)
        head.append(PushRecord(TENANT, 0, prepared.symbols, prepared.groups))
    return MemorySources({"a": head})
