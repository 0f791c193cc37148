"""The handlers behind the Celery read tasks: decode the request, run it, and encode the reply."""

import time
from collections.abc import Callable
from enum import StrEnum
from functools import partial

import msgspec
import redis
import structlog

from ingest.adapters.catalogue.unreadable_blocks import note_unreadable
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.adapters.read_path.fair_queue import Slice, dequeue_slice
from ingest.adapters.read_path.redis_sources import client_of, send_reply, slice_message
from ingest.adapters.redis.keys import BLOCKS_QUEUE, payload_key
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.ingester.service import Ingester
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.messages import ReadReply, ReadRequest, decode_request
from ingest.scheduling.cancellation import CancellationCheck, reading_while
from ingest.scheduling.errors import QueryCancelledError
from ring.replica import Replica

log = structlog.get_logger(__name__)

#: Interval between checks whether the querier is still waiting for a running read.
CANCEL_POLL_SECONDS = 0.25


class IngesterWorker:
    """Passes reads to an ingester."""

    def __init__(self, ingester: Ingester, replica: Replica, client: redis.Redis) -> None:
        self._ingester = ingester
        self._replica = replica
        self._client = client
        self._requests, self._replies = PinnedConnection(client), PinnedConnection(client)

    def read(self, source: str, request_name: str, reply_to: str) -> None:
        """Fetch the request and queue it for a reader thread."""
        request = _fetch_request(self._requests, request_name)
        if request is not None:
            reply = partial(_reply, self._replies, reply_to, source, request_name, responder=self._ingester.instance)
            is_wanted = _cancellation_check(self._client, request_name)
            self._ingester.read(request, reply, is_wanted, self._replica.why_not_reading, client_of(request_name))


class ReadOutcome(StrEnum):
    """The outcome of a request to a block worker."""

    ANSWERED = "answered"
    FAILED = "failed"
    ABANDONED = "abandoned"  #: the querier stopped waiting during the read


class BlockWorker:
    """Executes queries on blocks in the bucket."""

    def __init__(self, cache: BlockCache, client: redis.Redis, on_read: Callable[[ReadOutcome], None]) -> None:
        self._cache = cache
        self._client = client
        self._connection = PinnedConnection(client)
        self._on_read = on_read

    def read(self, source: str, request_name: str, reply_to: str) -> None:
        """Execute the next request in the fair queue, on the calling thread.

        For fairness between tenants, the executed request may differ from the request that ``request_name`` refers to.
        """
        called = Slice(source, request_name, reply_to)
        while (chosen := dequeue_slice(self._connection)) is not None:
            request = _fetch_request(self._connection, chosen.request_name)
            if request is not None:
                if chosen != called and self._client.exists(payload_key(request_name)):
                    # Resend this slice's message, because the chosen slice may have lost its own in a worker's crash.
                    # The last slice of each later query would then wait for another query's message.
                    self._client.lpush(BLOCKS_QUEUE, slice_message(called))
                self._execute(chosen, request)
                return

    def _execute(self, chosen: Slice, request: ReadRequest) -> None:
        outcome = ReadOutcome.ANSWERED
        unreachable: set[str] = set()
        started_cpu_seconds = time.thread_time()
        try:
            damaged: list[str] = []
            with reading_while(_cancellation_check(self._client, chosen.request_name)):
                blocks = self._cache.each(request.sums or request.blocks, damaged, unreachable)
                result: ReadReply | str = execute_on_blocks(request, blocks, damaged)
            if isinstance(result, ReadReply) and result.damaged:
                outcome = ReadOutcome.FAILED
                for part_id in {note.partition(" ")[0] for note in result.damaged} - unreachable:
                    self._cache.evict(part_id)
        except QueryCancelledError:
            self._on_read(ReadOutcome.ABANDONED)
            return
        except Exception as error:  # the querier must get a reply for any error
            log.exception("read_failed", op=request.op, tenant=request.tenant)
            result, outcome = f"{type(error).__name__}: {error}", ReadOutcome.FAILED
        cpu_seconds = time.thread_time() - started_cpu_seconds
        _reply(self._connection, chosen.reply_to, chosen.source, chosen.request_name, result, cpu_seconds)
        self._on_read(outcome)
        if isinstance(result, ReadReply) and result.damaged:
            log.warning("blocks_unreadable", blocks=result.damaged)
            notes = [note for note in result.damaged if note.partition(" ")[0] not in unreachable]
            if notes and not request.sums:  # sums are rebuilt without the operator
                note_unreadable(self._client, notes)


def _cancellation_check(client: redis.Redis, request_name: str) -> CancellationCheck:
    """Return a cancellation check for a request. A querier cancels a request by deleting its key."""

    def is_kept() -> bool:
        try:
            return bool(client.exists(payload_key(request_name)))
        except redis.RedisError:
            return True  # assume that the querier is still waiting

    return CancellationCheck(is_kept, CANCEL_POLL_SECONDS, time.monotonic)


def _fetch_request(connection: PinnedConnection, name: str) -> ReadRequest | None:
    """Return the request, or None if it is undecodable or the querier has stopped waiting for it."""
    [raw] = connection.execute(("GET", payload_key(name)))
    try:
        return decode_request(raw) if raw is not None else None
    except msgspec.DecodeError as error:
        log.error("request_undecodable", request=name, error=str(error))
        return None


def _reply(
    connection: PinnedConnection,
    reply_to: str,
    source: str,
    request_name: str,
    result: ReadReply | str,
    cpu_seconds: float,
    responder: str = "",
) -> None:
    try:
        send_reply(connection, reply_to, source, result, request_name, responder, cpu_seconds)
    except redis.RedisError as error:
        log.warning("reply_not_sent", source=source, error=str(error))
