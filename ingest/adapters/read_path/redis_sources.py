"""Asks sources over Redis: the request under a key, a Celery message that names it, the answers in one list.

The requests do not travel in the messages: a request that names single rows can be large, and Celery's transport wraps
message bodies in base64 JSON.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

import msgspec
import redis

from ingest.adapters.db.database import give_back
from ingest.adapters.read_path.fair_queue import Slice, adding
from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.keys import BLOCKS_QUEUE, REPLY_TTL_SECONDS, new_name, payload_key, read_queue, reply_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.querier.ports import BUCKET, CanDoWithout
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.querier.types import UnavailableError
from ingest.reading.messages import ReadReply, ReadRequest, decode_reply, encode_reply, encode_request
from ingest.reading.progress import current
from ingest.reading.slices import LIGHT, joined, sliced
from ingest.storage.parts.cancellation import QueryCancelledError, check_wanted

READ_TASK = "ingest.read"
READ_BLOCKS_TASK = "ingest.read_blocks"


class WireReply(msgspec.Struct, array_like=True):
    """One source's answer on the wire: MessagePack array of source, error text or empty, and the encoded reply."""

    source: str
    error: str
    body: bytes


#: How long an answer waits for sources it can do without: longer than a busy ingester takes, shorter than a person
#: notices that one of three is dead.
GRACE_SECONDS = 1.0
#: Pause between two looks whether the client of a query is still there.
LOOK_SECONDS = 0.5

_decoder = msgspec.msgpack.Decoder(WireReply)


@dataclass(slots=True)
class _Round:
    """One round of questions. Each request has a label, which its answer carries: the name of its source, and for the
    slices of what the bucket is asked a number behind.
    """

    line: PinnedConnection
    query: str
    timeout_seconds: float
    labels: list[str] = field(default_factory=list)  #: a request is named by its place
    unanswered: dict[str, str] = field(default_factory=dict)  #: names of requests by their labels
    unsent: list[Command] = field(default_factory=list)  #: leave with the next wait for an answer
    blocks: dict[str, int] = field(default_factory=dict)  #: whose samples a slice reads, by its label

    @property
    def ttl_seconds(self) -> int:
        """Seconds for which Redis keeps a request whose sender died before it could remove it."""
        return round(self.timeout_seconds) + 1

    def name(self, label: str) -> str:
        """Give a request with this label its name."""
        self.unanswered[label] = name = f"{self.query}.{len(self.labels)}"
        self.labels.append(label)
        return name

    def keep(self, name: str, request: ReadRequest) -> None:
        """Have Redis keep a request under its name."""
        self.unsent.append(("SET", payload_key(name), encode_request(request), "EX", self.ttl_seconds))

    def take_back(self) -> None:
        """Remove the requests that nobody has answered; an answer that comes all the same expires."""
        if self.unanswered:
            self.line.ask(("UNLINK", reply_key(self.query), *map(payload_key, self.unanswered.values())))


class RedisSources:
    """Asks ingesters and block workers through their queues."""

    def __init__(self, client: redis.Redis, queue_of: Callable[[str], str] = read_queue) -> None:
        """``queue_of`` says where an ingester takes its reads."""
        self._client = client
        self._queue_of = queue_of

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        """Ask several sources at once; returns a reply, or the reason why there is none, for each.

        Sources that the answer can do without get :data:`GRACE_SECONDS` after the others.

        Raises UnavailableError when Redis itself cannot be reached: then nobody was asked.
        """
        started_seconds = time.monotonic()
        replies: dict[str, ReadReply | str] = {}
        with self._round(timeout_seconds) as asked:
            self._send(asked, requests)
            self._collect(asked, time.monotonic() + timeout_seconds, can_do_without, replies)
        return _by_source(asked.labels, replies, time.monotonic() - started_seconds)

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, asking: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        """Send those of ``requests`` that ``asking`` chooses, when it chooses them. Returns for each of them a reply,
        or the reason why there is none.

        Raises UnavailableError when Redis itself cannot be reached.
        """
        started_seconds = time.monotonic()
        replies: dict[str, ReadReply | str] = {}
        with self._round(timeout_seconds) as asked:
            step = asking.started(started_seconds)
            while True:
                now_seconds = time.monotonic()
                left_seconds = started_seconds + timeout_seconds - now_seconds
                if step.ask:
                    self._send(asked, {source: requests[source] for source in step.ask})
                if step.done or left_seconds <= 0:
                    break
                if step.wake_at_seconds is not None:
                    left_seconds = min(left_seconds, step.wake_at_seconds - now_seconds)
                reply = self._next_reply(asked, left_seconds)
                now_seconds = time.monotonic()
                if reply is None:
                    step = asking.waited(now_seconds)
                    continue
                replies[reply.source] = answer = reply.error or decode_reply(reply.body)
                is_good = not isinstance(answer, str) and not answer.damaged
                step = asking.answered(reply.source, is_good, now_seconds)
        return _by_source(asked.labels, replies, time.monotonic() - started_seconds)

    @contextmanager
    def _round(self, timeout_seconds: float) -> Iterator[_Round]:
        """Open a round of questions. At its end the requests are taken back, so that nobody works for an asker who has
        what it needs, or has given up.
        """
        asked = _Round(PinnedConnection(self._client), new_name(), timeout_seconds)
        try:
            try:
                yield asked
            except QueryCancelledError as error:
                asked.take_back()
                raise UnavailableError("The client has stopped waiting.") from error
            asked.take_back()
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        finally:
            asked.line.release()

    def _next_reply(self, asked: _Round, wait_seconds: float) -> WireReply | None:
        """Send the remaining requests and wait for an answer. Raises QueryCancelledError once our own
        client is gone.
        """
        until_seconds = time.monotonic() + wait_seconds
        while True:
            check_wanted()
            left_seconds = until_seconds - time.monotonic()
            # A wait of nothing is a short one, for 0 would mean for ever.
            timeout = min(max(left_seconds, 0.001), LOOK_SECONDS)
            unsent, asked.unsent = asked.unsent, []
            found = asked.line.ask(*unsent, ("BLPOP", reply_key(asked.query), timeout))[-1]
            if found is not None:
                reply = _decoder.decode(found[1])
                asked.unanswered.pop(reply.source, None)
                return reply
            if left_seconds <= LOOK_SECONDS:
                return None

    def _send(self, asked: _Round, requests: Mapping[str, ReadRequest]) -> None:
        give_back()  # the answers may take as long as a query may
        for source, request in requests.items():
            if source == BUCKET:
                self._send_to_workers(asked, request)
                continue
            name, queue = asked.name(source), self._queue_of(source)
            asked.keep(name, request)
            asked.unsent.append(
                ("LPUSH", queue, task_message(READ_TASK, [source, name, reply_key(asked.query)], queue))
            )

    def _send_to_workers(self, asked: _Round, request: ReadRequest) -> None:
        slices = []
        for number, one in enumerate(sliced(request)):
            label = f"{BUCKET}/{number}"
            slices.append(Slice(label, asked.name(label), reply_key(asked.query)))
            asked.keep(slices[-1].request_name, one)
            if one.op not in LIGHT:
                asked.blocks[label] = len(one.blocks)
        if asked.blocks:
            current().begin(sum(asked.blocks.values()))
        asked.unsent += [
            adding(request.tenant, slices, asked.ttl_seconds),
            ("LPUSH", BLOCKS_QUEUE, *map(slice_message, slices)),
        ]

    def _collect(
        self,
        asked: _Round,
        until_seconds: float,
        can_do_without: CanDoWithout,
        replies: dict[str, ReadReply | str],
    ) -> None:
        waiting = set(asked.labels)
        in_grace = False
        while waiting:
            if not in_grace and replies and can_do_without({_source_of(label) for label in waiting}):
                in_grace = True
                until_seconds = min(until_seconds, time.monotonic() + GRACE_SECONDS)
            left_seconds = until_seconds - time.monotonic()
            if left_seconds <= 0:
                return
            reply = self._next_reply(asked, left_seconds)
            if reply is None:
                return
            waiting.discard(reply.source)
            current().add(asked.blocks.get(reply.source, 0))
            replies[reply.source] = reply.error or decode_reply(reply.body)


def slice_message(one: Slice) -> bytes:
    """Return the message that calls a worker for a slice; workers that know no turns answer the slice it names."""
    return task_message(READ_BLOCKS_TASK, [one.source, one.request_name, one.reply_to], BLOCKS_QUEUE)


def _source_of(label: str) -> str:
    return BUCKET if label.startswith(f"{BUCKET}/") else label


def _by_source(
    labels: Sequence[str], replies: Mapping[str, ReadReply | str], waited_seconds: float
) -> dict[str, ReadReply | str]:
    """Return the answer of each source; it has none when one to a slice is missing."""
    answers: dict[str, list[ReadReply | str]] = {}
    for label in labels:
        answers.setdefault(_source_of(label), []).append(
            replies.get(label, f"no response within {waited_seconds:.1f} s")
        )
    found: dict[str, ReadReply | str] = {}
    for source, given in answers.items():
        errors = [one for one in given if isinstance(one, str)]
        found[source] = errors[0] if errors else joined([one for one in given if not isinstance(one, str)])
    return found


def send_reply(line: PinnedConnection, reply_to: str, source: str, reply: ReadReply | str, request_name: str) -> None:
    """Answer a query; what the asker does not read any more expires. The request is done and goes."""
    wire = WireReply(source, reply, b"") if isinstance(reply, str) else WireReply(source, "", encode_reply(reply))
    line.ask(
        ("RPUSH", reply_to, msgspec.msgpack.encode(wire)),
        ("EXPIRE", reply_to, REPLY_TTL_SECONDS),
        ("UNLINK", payload_key(request_name)),
    )
