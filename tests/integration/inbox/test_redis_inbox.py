"""The push inbox in a real Redis is bounded, sums the counts of several processes, and never delays a push."""

import threading
from collections import defaultdict
from random import Random

import pytest
import redis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ingest.adapters.redis.keys import INBOXES_KEY, inbox_keys
from ingest.adapters.write_path.redis_inbox import (
    BUSY_PERIOD_SECONDS,
    BUSY_ROWS,
    PERIOD_SECONDS,
)
from ingest.distributor.types import Outcome
from ingest.inbox.removal import is_expired, may_quote
from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import UnavailableError
from ingest.storage.parts.deletions import Deletion
from tests.support.ring.real_redis import Server
from tests.support.waiting import wait_for
from tests.support.writing.inbox_process import Process

pytestmark = pytest.mark.integration


def test_rows_are_returned_with_their_counts_most_recently_changed_first(client: redis.Redis) -> None:
    process = Process(client)
    for pod in (1, 2, 1, 3):
        process.push(pod)
        assert process.writer.write()
        process.now_ms += 1
    assert process.shown() == [("3", "accepted", 1), ("1", "accepted", 2), ("2", "accepted", 1)]
    row = process.inbox.rows("team-a")[1]
    assert (row.first_ms, row.document["at_ms"]) == (1_000, 1_002)


def test_the_flush_interval_is_longer_after_a_large_batch_of_rows(client: redis.Redis) -> None:
    process = Process(client)
    pauses = []
    for rows in (1, BUSY_ROWS, 1):
        for pod in range(rows):
            process.push(pod)
        assert process.writer.write()
        pauses.append(process.writer.pause_seconds)
    assert pauses == [PERIOD_SECONDS, BUSY_PERIOD_SECONDS, PERIOD_SECONDS]


def test_counts_of_several_processes_are_summed(client: redis.Redis) -> None:
    one, other = Process(client), Process(client)
    for process in (one, other, one):
        process.push(1)
        process.push(1, outcome=Outcome.REJECTED)
        assert process.writer.write()
    assert sorted(other.shown()) == [("1", "accepted", 3), ("1", "rejected", 3)]


def test_a_tenant_sees_only_its_own_pushes(client: redis.Redis) -> None:
    process = Process(client)
    process.push(1, "team-a")
    process.push(2, "team-b")
    assert process.writer.write()
    assert process.shown("team-a") == [("1", "accepted", 1)]
    assert process.shown("team-b") == [("2", "accepted", 1)]
    assert process.shown("stranger") == []


def test_a_deletion_removes_the_rows_about_its_profiles_and_no_later_ones(client: redis.Redis) -> None:
    process = Process(client)
    deletion = Deletion(matchers_to_json([Matcher("pod", "=~", "1|3")]), 0, 2**62)
    for pod in (1, 2, 3):
        process.push(pod)
        assert process.writer.write()
        process.now_ms += 1
    process.inbox.remove("team-a", lambda row: may_quote(row, deletion, created_ms=1_001))
    assert process.shown() == [("3", "accepted", 1), ("2", "accepted", 1)]
    assert client.hlen(inbox_keys("team-a")[0]) == 2 * 3 + 1
    process.inbox.remove("team-a", lambda row: is_expired(row, 10**9, now_ms=2_002))
    assert process.shown() == [("3", "accepted", 1)]


def test_a_busy_healthy_fleet_does_not_evict_a_failing_pod(client: redis.Redis) -> None:
    process = Process(client, max_rows=5)
    process.push(0, outcome=Outcome.REJECTED)
    for pod in range(1, 40):
        process.push(pod)
    assert process.writer.write()
    shown = process.shown()
    assert len(shown) == 6
    assert ("0", "rejected", 1) in shown


def test_the_least_recently_active_tenants_lose_their_inbox(client: redis.Redis) -> None:
    process = Process(client, max_tenants=2)
    for tenant in ("a", "b", "a", "c"):
        process.push(1, tenant)
        assert process.writer.write()
        process.now_ms += 1
    assert client.zrange(INBOXES_KEY, 0, -1) == [b"a", b"c"]
    assert [process.shown(tenant) != [] for tenant in "abc"] == [True, False, True]
    assert not client.exists(*inbox_keys("b"))


def test_every_key_of_a_tenant_expires(client: redis.Redis) -> None:
    process = Process(client, ttl_seconds=60)
    process.push(1)
    process.push(1, outcome=Outcome.REJECTED)
    assert process.writer.write()
    assert all(0 < client.ttl(key) <= 60 for key in inbox_keys("team-a"))


def test_a_follower_misses_no_row_after_redis_loses_the_inbox(client: redis.Redis) -> None:
    process = Process(client)
    for pod in range(5):
        process.push(pod)
        assert process.writer.write()
    cursor = process.inbox.rows("team-a")[0].sequence
    client.flushall()
    process.push(9)
    assert process.writer.write()
    assert [row.sequence > cursor for row in process.inbox.rows("team-a")] == [True]


@settings(max_examples=25, suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(
    st.lists(
        st.tuples(st.integers(0, 12), st.sampled_from("abc"), st.sampled_from([Outcome.STORED, Outcome.REJECTED])),
        max_size=80,
    ),
    st.integers(0, 2**32),
)
def test_the_inbox_stays_bounded_and_retains_the_newest_rows(
    client: redis.Redis, pushes: list[tuple[int, str, Outcome]], seed: int
) -> None:
    client.flushall()
    rng, process = Random(seed), Process(client, max_rows=4, max_tenants=2)
    model: defaultdict[str, dict[tuple[int, Outcome], None]] = defaultdict(dict)
    for pod, tenant, outcome in pushes:
        process.now_ms += 1
        process.push(pod, tenant, outcome)
        if rng.random() < 0.4:
            assert process.writer.write()
        if tenant in model:
            model[tenant].pop((pod, outcome), None)
        model[tenant][pod, outcome] = None
    assert process.writer.write()
    if pushes:
        pod, tenant, outcome = pushes[-1]
        assert (pod, "accepted" if outcome is Outcome.STORED else "rejected") in {
            (int(pod), verdict) for pod, verdict, _ in process.shown(tenant)
        }
    assert client.zcard(INBOXES_KEY) <= 2
    for tenant in "abc":
        rows_key, *orders = inbox_keys(tenant)
        assert all(client.zcard(order) <= 4 for order in orders)
        assert client.hlen(rows_key) <= 3 * 8 + 1
        shown = {(int(pod), verdict) for pod, verdict, _ in process.shown(tenant)}
        assert shown <= {
            (pod, "accepted" if outcome is Outcome.STORED else "rejected") for pod, outcome in model[tenant]
        }


def test_without_redis_recording_does_not_block_and_the_writer_resumes_afterwards(server: Server) -> None:
    client = redis.Redis(unix_socket_path=str(server.socket), socket_timeout=1, retry=None)
    process = Process(client)
    server.kill()
    for number in range(5000):
        process.buffer.note_unread(f"tenant-{number}", "rest", "", 0, Rejection(Reason.BAD_GZIP, "cut off"))
    assert not process.writer.write()
    with pytest.raises(UnavailableError):
        process.inbox.rows("team-a")
    server.start()
    process.push(1)
    assert process.writer.write()
    assert process.shown() == [("1", "accepted", 1)]
    client.close()


def test_a_thread_flushes_pushes_to_redis_within_a_second(client: redis.Redis) -> None:
    process = Process(client)
    process.writer.start()
    senders = [threading.Thread(target=lambda: [process.push(1) for _ in range(100)]) for _ in range(4)]
    for sender in senders:
        sender.start()
    for sender in senders:
        sender.join()
    wait_for(lambda: process.shown() == [("1", "accepted", 400)], "all pushes are in the inbox")
    process.push(2)
    process.writer.close()
    assert process.shown()[0] == ("2", "accepted", 1)
