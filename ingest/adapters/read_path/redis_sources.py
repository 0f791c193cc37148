"""Sends read requests to ingesters and block workers through Redis.

Each request is stored under a Redis key, and a Celery message refers to that key. All replies to a query arrive in one
Redis list.

Requests are not embedded in the messages, because Celery's transport wraps message bodies in base64 and JSON, and a
request can be large if it lists individual rows.

The version of the read protocol is in each reply, not only in the ring, because block workers have no ring entry.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

import msgspec
import redis

from ingest.adapters.db.database import release_connection
from ingest.adapters.read_path.direct_reads import READ_TASK
from ingest.adapters.read_path.fair_queue import Slice, adding
from ingest.adapters.read_path.priority import apply_priority
from ingest.adapters.redis.celery_internals import read_message
from ingest.adapters.redis.keys import BLOCKS_QUEUE, REPLY_TTL_SECONDS, new_name, payload_key, read_queue, reply_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.querier.ports import BUCKET, CanDoWithout, QuorumSources, Sources
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import (
    PROTOCOL_VERSION,
    ReadReply,
    ReadRequest,
    decode_reply,
    encode_reply,
    encode_request,
)
from ingest.query_executor.progress import current
from ingest.query_executor.series_limit import SeriesCounter, TooManySeriesError
from ingest.query_executor.slices import LIGHT, join_replies, split_request
from ingest.scheduling.account import MEMORY_PER_REPLY_BYTE, charge_cpu, current_client, reserve_memory
from ingest.scheduling.cancellation import check_wanted
from ingest.scheduling.errors import QueryCancelledError

READ_BLOCKS_TASK = "ingest.read_blocks"


class WireReply(msgspec.Struct, array_like=True):
    """The wire format of a reply: a MessagePack array. Every protocol version can decode it."""

    source: str  #: copied from the request
    error: str  #: empty on success
    body: bytes
    responder: str = ""  #: the id of the ingester that has executed the request
    cpu_seconds: float | None = None  #: of the thread that has executed the request; sent from version 1 on
    protocol_version: int = 1  #: sent from version 2 on

    def why_incompatible(self) -> str:
        """Return why this process may misread the body, or "" if the sender is at most one version away."""
        version = 0 if self.cpu_seconds is None else self.protocol_version
        if abs(version - PROTOCOL_VERSION) <= 1:
            return ""
        return (
            f"it uses version {version} of the read protocol, and this process version {PROTOCOL_VERSION}. Upgrade a "
            "running cluster one release at a time, or stop all processes and start them with the same release"
        )


#: How long a query waits for optional sources. This is long enough for a busy ingester to reply, but short enough that
#: users do not notice one dead replica.
GRACE_SECONDS = 1.0
#: Interval between checks whether the query's client is still connected.
CANCEL_POLL_SECONDS = 0.5

#: Separates the client from the rest of a request's name.
_CLIENT_SEPARATOR = "~"

_decoder = msgspec.msgpack.Decoder(WireReply)


@dataclass(slots=True)
class _Round:
    """The state of one set of requests that are sent in parallel.

    Each request has a label, and its reply carries the same label. The label is the name of the source. If a bucket
    query is split into slices, each slice's label also has a number.
    """

    connection: PinnedConnection
    query: str
    timeout_seconds: float
    #: the name of each request includes the index of its label in this list
    labels: list[str] = field(default_factory=list)
    unanswered: dict[str, str] = field(default_factory=dict)  #: request names by label
    stopped: set[str] = field(default_factory=set)  #: ingesters whose replies are no longer awaited
    unsent: list[Command] = field(default_factory=list)  #: sent together with the next wait for a reply
    blocks: dict[str, int] = field(default_factory=dict)  #: number of blocks that each slice reads, by label
    slice_series: SeriesCounter | None = None  #: set if there are slices
    reply_bytes: int = 0  #: the size of the replies so far

    @property
    def ttl_seconds(self) -> int:
        """The TTL of a request in Redis. The TTL only takes effect if the sender dies before removing the request."""
        return round(self.timeout_seconds) + 1

    def name(self, label: str) -> str:
        """Register a request with this label and return its name, which :func:`client_of` can parse."""
        self.unanswered[label] = name = f"{self.query}.{len(self.labels)}{_CLIENT_SEPARATOR}{current_client()}"
        self.labels.append(label)
        return name

    def store_request(self, name: str, request: ReadRequest) -> None:
        """Queue the command that stores a request under its name."""
        self.unsent.append(("SET", payload_key(name), encode_request(request), "EX", self.ttl_seconds))

    def withdraw(self) -> None:
        """Withdraw the requests that have no reply yet.

        A reply that arrives later is never read, and its Redis key expires.
        """
        if self.unanswered:
            self.connection.execute(("UNLINK", reply_key(self.query), *map(payload_key, self.unanswered.values())))


class RedisSources(Sources, QuorumSources):
    """Queries ingesters and block workers through their queues."""

    def __init__(self, client: redis.Redis, has_stopped: Callable[[str], bool] = lambda _: False) -> None:
        """Create the client. A query stops waiting for an ingester once ``has_stopped`` returns True for it."""
        self._has_stopped = has_stopped
        self._client = client

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        """Query several sources in parallel. Return a reply or an error message for each source.

        Once all required sources have replied, wait at most :data:`GRACE_SECONDS` for the optional sources. Raises
        UnavailableError if Redis is unavailable, and TooManySeriesError once the slices of a bucket query have too many
        series.
        """
        replies: dict[str, ReadReply | str] = {}
        with self._round(timeout_seconds) as fanout:
            started_seconds = time.monotonic()
            self._send(fanout, requests)
            self._collect(fanout, time.monotonic() + timeout_seconds, can_do_without, replies)
        return _by_source(fanout.labels, replies, time.monotonic() - started_seconds)

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        """Query the sources that ``tracker`` selects.

        Returns a reply or an error message for each request that was sent. Raises UnavailableError if Redis is
        unavailable.
        """
        replies: dict[str, ReadReply | str] = {}
        with self._round(timeout_seconds) as fanout:
            started_seconds = time.monotonic()
            step = tracker.on_start(started_seconds)
            while True:
                now_seconds = time.monotonic()
                left_seconds = started_seconds + timeout_seconds - now_seconds
                if step.ask:
                    self._send(fanout, {source: requests[source] for source in step.ask})
                if step.done or left_seconds <= 0:
                    break
                if step.wake_at_seconds is not None:
                    left_seconds = min(left_seconds, step.wake_at_seconds - now_seconds)
                reply = self._next_reply(fanout, left_seconds)
                now_seconds = time.monotonic()
                if reply is None:
                    step = tracker.on_timer(now_seconds)
                    continue
                replies[reply.source] = result = reply.error or decode_reply(reply.body)
                is_good = not isinstance(result, str) and not result.damaged
                step = tracker.on_reply(reply.source, is_good, now_seconds)
        return _by_source(fanout.labels, replies, time.monotonic() - started_seconds)

    @contextmanager
    def _round(self, timeout_seconds: float) -> Iterator[_Round]:
        """Start a fan-out. On exit, outstanding requests are withdrawn, so that sources stop work that is
        not needed.
        """
        release_connection()  # the wait may last until the query times out
        fanout = _Round(PinnedConnection(self._client), new_name(), timeout_seconds)
        try:
            fanout.unsent += apply_priority(fanout.connection)
            try:
                yield fanout
            except QueryCancelledError, TooManySeriesError:
                fanout.withdraw()
                raise
            fanout.withdraw()
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        finally:
            fanout.connection.release()
        # Only now, because a wait for memory must not count against the deadline of the sources.
        reserve_memory(MEMORY_PER_REPLY_BYTE * fanout.reply_bytes)

    def _next_reply(self, fanout: _Round, wait_seconds: float) -> WireReply | None:
        """Send the queued commands and wait for a reply. Return None on timeout.

        Raises QueryCancelledError if the client has disconnected.
        """
        until_seconds = time.monotonic() + wait_seconds
        while True:
            check_wanted()
            left_seconds = until_seconds - time.monotonic()
            # Wait at least a millisecond, because BLPOP with a timeout of 0 blocks indefinitely.
            timeout = min(max(left_seconds, 0.001), CANCEL_POLL_SECONDS)
            unsent, fanout.unsent = fanout.unsent, []
            found = fanout.connection.execute(*unsent, ("BLPOP", reply_key(fanout.query), timeout))[-1]
            if found is not None:
                reply = _decoder.decode(found[1])
                fanout.reply_bytes += len(reply.body)
                charge_cpu(reply.cpu_seconds or 0.0)
                if reply.source in fanout.stopped:
                    continue
                fanout.unanswered.pop(reply.source, None)
                if problem := reply.why_incompatible():
                    return WireReply(reply.source, problem, b"")
                if reply.responder not in ("", reply.source):
                    return WireReply(reply.source, f"its queue is consumed by {reply.responder}", b"")
                return reply
            for label in fanout.unanswered.keys() - fanout.stopped:
                if _source_of(label) != BUCKET and self._has_stopped(label):
                    fanout.stopped.add(label)
                    return WireReply(label, "has shut down", b"")
            if left_seconds <= CANCEL_POLL_SECONDS:
                return None

    def _send(self, fanout: _Round, requests: Mapping[str, ReadRequest]) -> None:
        for source, request in requests.items():
            if source == BUCKET:
                self._send_to_workers(fanout, request)
                continue
            name, queue = fanout.name(source), read_queue(source)
            fanout.store_request(name, request)
            fanout.unsent.append(
                ("LPUSH", queue, read_message(READ_TASK, [source, name, reply_key(fanout.query)], queue))
            )

    def _send_to_workers(self, fanout: _Round, request: ReadRequest) -> None:
        slices, fanout.slice_series = [], SeriesCounter(request)
        for number, sliced_request in enumerate(split_request(request)):
            label = f"{BUCKET}/{number}"
            slices.append(Slice(label, fanout.name(label), reply_key(fanout.query)))
            fanout.store_request(slices[-1].request_name, sliced_request)
            if sliced_request.op not in LIGHT:
                fanout.blocks[label] = len(sliced_request.sums or sliced_request.blocks)
        if fanout.blocks:
            current().begin(sum(fanout.blocks.values()))
        fanout.unsent += [
            adding(request.tenant, slices, fanout.ttl_seconds),
            ("LPUSH", BLOCKS_QUEUE, *map(slice_message, slices)),
        ]

    def _collect(
        self,
        fanout: _Round,
        until_seconds: float,
        can_do_without: CanDoWithout,
        replies: dict[str, ReadReply | str],
    ) -> None:
        waiting = set(fanout.labels)
        waiting_by_source = Counter(map(_source_of, waiting))  # a long range has thousands of slices
        in_grace = False
        while waiting:
            pending = {source for source, count in waiting_by_source.items() if count}
            if not in_grace and replies and can_do_without(pending):
                in_grace = True
                until_seconds = min(until_seconds, time.monotonic() + GRACE_SECONDS)
            left_seconds = until_seconds - time.monotonic()
            if left_seconds <= 0:
                return
            reply = self._next_reply(fanout, left_seconds)
            if reply is None:
                return
            if reply.source in waiting:
                waiting.remove(reply.source)
                waiting_by_source[_source_of(reply.source)] -= 1
            current().add(fanout.blocks.get(reply.source, 0))
            replies[reply.source] = result = reply.error or decode_reply(reply.body)
            if fanout.slice_series and _source_of(reply.source) == BUCKET and isinstance(result, ReadReply):
                fanout.slice_series.add(result)


def slice_message(query_slice: Slice) -> bytes:
    """Return the Celery message for a slice of a query. A worker takes whichever slice is next in the fair queue."""
    return read_message(
        READ_BLOCKS_TASK, [query_slice.source, query_slice.request_name, query_slice.reply_to], BLOCKS_QUEUE
    )


def client_of(request_name: str) -> str:
    """Return the client whose query a request belongs to. It is empty for background work."""
    return request_name.partition(_CLIENT_SEPARATOR)[2]


def _source_of(label: str) -> str:
    return BUCKET if label.startswith(f"{BUCKET}/") else label


def _by_source(
    labels: Sequence[str], replies: Mapping[str, ReadReply | str], waited_seconds: float
) -> dict[str, ReadReply | str]:
    """Combine the replies by source. A source fails if any of its slices failed or has no reply."""
    results: dict[str, list[ReadReply | str]] = {}
    for label in labels:
        results.setdefault(_source_of(label), []).append(
            replies.get(label, f"no response within {waited_seconds:.1f} s")
        )
    found: dict[str, ReadReply | str] = {}
    for source, given in results.items():
        errors = [reply for reply in given if isinstance(reply, str)]
        found[source] = errors[0] if errors else join_replies([reply for reply in given if not isinstance(reply, str)])
    return found


def send_reply(
    connection: PinnedConnection,
    reply_to: str,
    source: str,
    reply: ReadReply | str,
    request_name: str,
    responder: str = "",
    cpu_seconds: float = 0.0,
) -> None:
    """Send a reply and delete its request. The reply expires if the querier does not read it."""
    error, body = (reply, b"") if isinstance(reply, str) else ("", encode_reply(reply))
    wire = WireReply(source, error, body, responder, cpu_seconds, PROTOCOL_VERSION)
    connection.execute(
        ("RPUSH", reply_to, msgspec.msgpack.encode(wire)),
        ("EXPIRE", reply_to, REPLY_TTL_SECONDS),
        ("UNLINK", payload_key(request_name)),
    )
