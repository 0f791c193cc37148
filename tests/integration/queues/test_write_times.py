"""The earliest write time since a mark is a true lower bound, whatever Redis has dropped or lost."""

import pytest
import redis

from ingest.adapters.read_path.write_times import WriteTimes
from ingest.adapters.redis.keys import write_times_key
from ingest.querier.types import UnavailableError

pytestmark = pytest.mark.integration


def test_the_earliest_write_of_a_tenant_since_a_mark_is_returned(client: redis.Redis) -> None:
    times = WriteTimes(client, lambda: 0.0)
    times.note({"shop": 10_000})
    assert not client.exists(write_times_key("shop")), "nobody asks"
    first, earliest_ms = times.since("shop", 0)
    assert (earliest_ms, times.since("shop", first)) == (0, (first, None))
    times.note({"shop": 61_000, "other": 5})
    second, _ = times.since("shop", first)
    times.note({"shop": 90_000})
    assert [times.since("shop", mark)[1] for mark in (first, second)] == [60_000, 90_000]
    assert client.ttl(write_times_key("shop")) > 0


def test_dropped_or_lost_entries_invalidate_everything(client: redis.Redis) -> None:
    times = WriteTimes(client, lambda: 0.0)
    marks = []
    for number in range(1, 400):
        marks.append(times.since("shop", 0)[0])
        times.note({"shop": number * 5000})
    assert client.zcard(write_times_key("shop")) <= 256
    assert [times.since("shop", marks[at])[1] for at in (0, 100, 200)] == [0, 0, 201 * 5000]
    last = times.since("shop", 0)[0]
    client.delete(write_times_key("shop"))
    assert times.since("shop", last)[1] == 0


def test_a_write_time_that_redis_rejected_is_recorded_later(client: redis.Redis) -> None:
    seconds = 0.0
    times = WriteTimes(client, lambda: seconds)
    client.set(write_times_key("broken"), "no sorted set")
    mark, _ = times.since("shop", 0)
    times.note({"broken": 0, "shop": 20_000})
    client.delete(write_times_key("broken"))
    seconds = 2.0
    times.note({"shop": 90_000})
    assert times.since("shop", mark)[1] == 20_000


def test_no_write_time_is_guessed_while_redis_is_unavailable() -> None:
    with pytest.raises(UnavailableError):
        WriteTimes(redis.Redis(unix_socket_path="/nowhere", retry=None), lambda: 0.0).since("shop", 0)
