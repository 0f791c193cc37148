"""Quorum reads query as few sources as needed. Uses a real Redis, and threads in place of ingesters."""

import base64
import itertools
import json
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import msgspec
import pytest
import redis

from ingest.adapters.cluster.pending_uploads import TTL_SECONDS, PendingUploads, publish_oldest
from ingest.adapters.cluster.ring_membership import RingReaders
from ingest.adapters.read_path.redis_sources import RedisSources, send_reply
from ingest.adapters.redis.keys import BLOCKS_QUEUE, FOREGROUND_KEY, read_queue
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.querier.ports import BUCKET
from ingest.querier.quorum_read import QuorumGroup, QuorumReadTracker
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import PROTOCOL_VERSION, ReadOp, ReadReply, ReadRequest, encode_reply
from ring.client import RingClient
from ring.config import RingConfig
from tests.support.ring import rings
from tests.support.ring.real_redis import Server
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

SOURCES = ("a", "b", "c")
REQUEST = ReadRequest(ReadOp.DIGESTS, "team-a", "[]", 0, 1)
#: How long a hung source takes to respond: longer than any test waits.
HANGS = "hangs"
BREAKS = "breaks"
RESPONDS = "answers"
IS_IMPERSONATED = "another ingester responds"


@contextmanager
def responding(server: Server, behaviour: Mapping[str, str]) -> Iterator[list[str]]:
    """Run a thread per source, and yield the list of queried sources in order."""
    stopping = threading.Event()
    contacted: list[str] = []

    def serve(source: str) -> None:
        client = server.client()
        while not stopping.is_set():
            found = client.brpop([read_queue(source)], timeout=0.2)
            if found is None:
                continue
            (name, request, reply_to), *_rest = json.loads(base64.b64decode(json.loads(found[1])["body"]))
            contacted.append(name)
            if behaviour[source] == RESPONDS:
                send_reply(PinnedConnection(client), reply_to, name, ReadReply(rows=ord(name)), request)
            elif behaviour[source] == IS_IMPERSONATED:
                send_reply(PinnedConnection(client), reply_to, name, ReadReply(), request, responder="x")
            elif behaviour[source] == BREAKS:
                send_reply(PinnedConnection(client), reply_to, name, "it broke", request)
        client.close()

    threads = [threading.Thread(target=serve, args=(source,)) for source in SOURCES]
    for thread in threads:
        thread.start()
    try:
        yield contacted
    finally:
        stopping.set()
        for thread in threads:
            thread.join()


def read(client: redis.Redis, hedge_seconds: float = 30.0, timeout_seconds: float = 60.0) -> Mapping[str, object]:
    tracker = QuorumReadTracker(
        [QuorumGroup(source, (source,)) for source in SOURCES], needed=2, hedge_seconds=hedge_seconds
    )
    replies = RedisSources(client).query_quorum(dict.fromkeys(SOURCES, REQUEST), timeout_seconds, tracker)
    return {source: reply if isinstance(reply, str) else reply.rows for source, reply in replies.items()}


def test_a_query_stops_waiting_for_an_ingester_that_has_shut_down(server: Server, client: redis.Redis) -> None:
    ring = RingClient(client, RingConfig())
    for name, state in (("a", "A"), ("b", "L"), ("uploading", "L")):
        assert ring.store.publish(rings.instance(name, [ord(name[0])], state), None, "")
    ring.store.swap_lease("uploading", b"", b"held")
    ring.refresh()
    has_stopped = RingReaders(ring, None, None, 0).has_stopped
    assert [has_stopped(name) for name in ("a", "uploading")] == [False, False]
    with responding(server, {"a": RESPONDS, "b": HANGS, "c": HANGS}):
        replies = RedisSources(client, has_stopped).ask(dict.fromkeys(SOURCES, REQUEST), 60, lambda _: False)
    assert (replies["a"].rows, replies["b"], replies["c"]) == (ord("a"), "has shut down", "has shut down")


@pytest.mark.parametrize(
    ("trailer", "rejected_version"),
    [
        pytest.param([], 0, id="before version 1"),
        pytest.param([0.5], 1, id="version 1, which sends no number"),
        pytest.param([0.5, PROTOCOL_VERSION - 1], None, id="the preceding version"),
        pytest.param([0.5, PROTOCOL_VERSION + 1, "a new field"], None, id="the next version"),
        pytest.param([0.5, PROTOCOL_VERSION + 2], PROTOCOL_VERSION + 2, id="two versions ahead"),
    ],
)
@pytest.mark.parametrize("source", ["a", BUCKET])
def test_a_reply_is_used_only_if_its_sender_is_at_most_one_version_away(
    server: Server, client: redis.Redis, source: str, trailer: list[object], rejected_version: int | None
) -> None:
    def respond() -> None:
        with server.client() as own:
            _, message = own.brpop([read_queue("a"), BLOCKS_QUEUE], timeout=HANG_SECONDS)
            (label, _, reply_to), *_ = json.loads(base64.b64decode(json.loads(message)["body"]))
            own.rpush(reply_to, msgspec.msgpack.encode([label, "", encode_reply(ReadReply(rows=7)), "", *trailer]))

    with ThreadPoolExecutor(1) as pool:
        pool.submit(respond)
        reply = RedisSources(client).ask({source: REQUEST}, 60, lambda _: False)[source]

    if rejected_version is None:
        assert reply.rows == 7
    else:
        assert f"uses version {rejected_version} of the read protocol" in reply


def test_two_responses_of_three_suffice_and_the_third_source_is_not_queried(
    server: Server, client: redis.Redis
) -> None:
    with responding(server, dict.fromkeys(SOURCES, RESPONDS)) as contacted:
        assert read(client) == {"a": ord("a"), "b": ord("b")}
    assert sorted(contacted) == ["a", "b"]
    wait_for(lambda: not client.exists(FOREGROUND_KEY), "background reads may continue")
    assert client.keys("phlare:*") == [], "nothing is left of the requests"


def test_a_failing_source_is_replaced_immediately(server: Server, client: redis.Redis) -> None:
    with responding(server, {"a": RESPONDS, "b": BREAKS, "c": RESPONDS}):
        assert read(client) == {"a": ord("a"), "b": "it broke", "c": ord("c")}


def test_an_unresponsive_source_is_replaced_after_the_delay_and_reported(server: Server, client: redis.Redis) -> None:
    with responding(server, {"a": HANGS, "b": RESPONDS, "c": RESPONDS}):
        found = read(client, hedge_seconds=0.2)
    assert (found["b"], found["c"]) == (ord("b"), ord("c"))
    assert str(found["a"]).startswith("no response within")


def test_at_the_deadline_the_responses_so_far_are_returned(server: Server, client: redis.Redis) -> None:
    with responding(server, dict.fromkeys(SOURCES, HANGS)) as contacted:
        found = read(client, hedge_seconds=0.1, timeout_seconds=1.0)
    assert sorted(contacted) == ["a", "b", "c"]
    assert all(str(reply).startswith("no response within") for reply in found.values())


def test_without_redis_no_source_can_be_queried(server: Server, client: redis.Redis) -> None:
    server.kill()
    with pytest.raises(UnavailableError, match="Redis cannot be reached"):
        read(client)


def test_the_oldest_unuploaded_data_is_taken_over_all_ring_members(client: redis.Redis) -> None:
    clock = itertools.count(step=TTL_SECONDS)
    unuploaded = PendingUploads(client, lambda: next(clock))
    assert unuploaded.oldest_ms(SOURCES) is None
    for instance, oldest_ms in (("a", 300), ("b", 200), ("gone", 100)):
        publish_oldest(client, instance, oldest_ms)
    assert unuploaded.oldest_ms(SOURCES) == 200
    publish_oldest(client, "b", None)
    assert unuploaded.oldest_ms(SOURCES) == 300


def test_a_reply_from_another_ingester_than_the_one_asked_is_an_error(server: Server, client: redis.Redis) -> None:
    with responding(server, {"a": IS_IMPERSONATED, "b": RESPONDS, "c": RESPONDS}):
        assert read(client) == {"a": "its queue is consumed by x", "b": ord("b"), "c": ord("c")}
