"""The functions behind the Celery tasks: decode the message, run the use case, encode the answer."""

from __future__ import annotations

import time
from collections.abc import Callable
from enum import StrEnum
from functools import partial

import msgspec
import redis
import structlog

from ingest.adapters.catalogue.unreadable_blocks import note_unreadable
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.adapters.read_path.fair_queue import Slice, take_turn
from ingest.adapters.read_path.redis_sources import send_reply, slice_message
from ingest.adapters.redis.keys import BLOCKS_QUEUE, payload_key
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.ingester.service import Ingester
from ingest.querier.ports import BUCKET
from ingest.reading.blocks import execute_on_blocks
from ingest.reading.messages import ReadReply, ReadRequest, decode_request
from ingest.storage.parts.cancellation import CancellationCheck, QueryCancelledError, reading_while

log = structlog.get_logger(__name__)

#: Pause between two looks whether anybody still waits for what is being read.
LOOK_SECONDS = 0.25


class IngesterWorker:
    """Hands an ingester what is asked of it; its pushes come by :mod:`ingest.adapters.write_path.push_queue`."""

    def __init__(self, ingester: Ingester, client: redis.Redis) -> None:
        self._ingester = ingester
        self._client = client
        self._requests, self._replies = PinnedConnection(client), PinnedConnection(client)

    def read(self, source: str, request_name: str, reply_to: str) -> None:
        """Fetch the request and queue it for a reading thread."""
        request = _fetch_request(self._requests, request_name)
        if request is not None:
            reply = partial(_reply, self._replies, reply_to, source, request_name)
            self._ingester.read(request, reply, _still_waited_for(self._client, request_name))

    def maintain(self, flush: bool) -> None:
        """Wake the periodic work."""
        self._ingester.maintenance.wake(flush)


class ReadOutcome(StrEnum):
    """Result of a request to block workers."""

    ANSWERED = "answered"
    FAILED = "failed"
    ABANDONED = "abandoned"  #: its asker left while it was worked on


class BlockWorker:
    """Answers queries over blocks of the bucket."""

    def __init__(self, cache: BlockCache, client: redis.Redis, on_read: Callable[[ReadOutcome], None]) -> None:
        self._cache = cache
        self._client = client
        self._line = PinnedConnection(client)
        self._on_read = on_read

    def read(self, source: str, request_name: str, reply_to: str) -> None:
        """Answer the request whose turn it is, on the calling thread; this one has called for a worker."""
        called = Slice(source, request_name, reply_to)
        if source == BUCKET:  # of a process that knows no turns
            request = _fetch_request(self._line, request_name)
            if request is not None:
                self._answer(called, request)
            return
        while (chosen := take_turn(self._line)) is not None:
            request = _fetch_request(self._line, chosen.request_name)
            if request is not None:
                if chosen != called and self._client.exists(payload_key(request_name)):
                    # It still needs a call of its own: the next may reach a worker that knows no turns.
                    self._client.lpush(BLOCKS_QUEUE, slice_message(called))
                self._answer(chosen, request)
                return

    def _answer(self, asked: Slice, request: ReadRequest) -> None:
        outcome = ReadOutcome.ANSWERED
        unreachable: set[str] = set()
        try:
            damaged: list[str] = []
            with reading_while(_still_waited_for(self._client, asked.request_name)):
                blocks = self._cache.each(request.blocks, damaged, unreachable)
                answered: ReadReply | str = execute_on_blocks(request, blocks, damaged)
            if isinstance(answered, ReadReply) and answered.damaged:
                outcome = ReadOutcome.FAILED
                for note in answered.damaged:
                    self._cache.evict(note.partition(" ")[0])
        except QueryCancelledError:
            self._on_read(ReadOutcome.ABANDONED)
            return
        except Exception as error:  # the asker has to hear of it, whatever it is
            log.exception("read_failed", op=request.op, tenant=request.tenant)
            answered, outcome = f"{type(error).__name__}: {error}", ReadOutcome.FAILED
        _reply(self._line, asked.reply_to, asked.source, asked.request_name, answered)
        self._on_read(outcome)
        if isinstance(answered, ReadReply) and answered.damaged:
            log.warning("blocks_unreadable", blocks=answered.damaged)
            if notes := [note for note in answered.damaged if note.partition(" ")[0] not in unreachable]:
                note_unreadable(self._client, notes)


def _still_waited_for(client: redis.Redis, request_name: str) -> CancellationCheck:
    """Return a watch that says whether somebody still waits for the answer: askers take requests back."""

    def is_kept() -> bool:
        try:
            return bool(client.exists(payload_key(request_name)))
        except redis.RedisError:
            return True  # somebody may be waiting

    return CancellationCheck(is_kept, LOOK_SECONDS, time.monotonic)


def _fetch_request(line: PinnedConnection, name: str) -> ReadRequest | None:
    """Return the request, or None when it expired: then its asker has given up, and nobody waits for the answer."""
    [raw] = line.ask(("GET", payload_key(name)))
    try:
        return decode_request(raw) if raw is not None else None
    except msgspec.DecodeError as error:
        log.error("request_undecodable", request=name, error=str(error))
        return None


def _reply(line: PinnedConnection, reply_to: str, source: str, request_name: str, answered: ReadReply | str) -> None:
    try:
        send_reply(line, reply_to, source, answered, request_name)
    except redis.RedisError as error:
        log.warning("reply_not_sent", source=source, error=str(error))
