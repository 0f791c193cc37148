"""State of the receivers of alerts and releases, in Redis: workers write it, pages and commands read it.

Workers have the addresses; what is written down has none of their secrets.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final

import msgspec
import redis

from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.adapters.cluster.redis_commands import give_order
from ingest.adapters.redis.keys import GENERAL_QUEUE, RECEIVER_PREFIX, RECEIVERS_KEY, new_name, payload_key
from ingest.alertmanager.deliveries import DeliveryFailure
from ingest.querier.types import UnavailableError
from ingest.text.units import counted

TEST_TASK: Final = "ingest.test_receiver"
_KEPT_SECONDS: Final = 30 * 86_400
#: What is written down of a receiver while it fails.
_FAILING: Final = ("problem", "advice", "failing_ms", "failures")
#: How long it is known that a message was refused, since the last one was.
_REFUSED_SECONDS: Final = 86_400
#: A hash of tenant to the delivery failures of its Alertmanager.
_UNDELIVERED_KEY: Final = f"{RECEIVER_PREFIX}undelivered"
#: How long a test is waited for: above the time that a receiver may take.
_TEST_SECONDS: Final = 25.0
_NO_WORKER: Final = "Check the status page: the workers are unavailable or busy."


class ReceiverKind(StrEnum):
    """Kind of a receiver, which decides the messages it gets."""

    ALERTMANAGER = "alertmanager"
    WEBHOOK = "webhook"
    RELEASE_WEBHOOK = "release-webhook"


class ReceiverInfo(msgspec.Struct, frozen=True):
    """A receiver as people know it."""

    name: str
    kind: ReceiverKind
    origin: str  #: scheme, host and port of its address
    digest: str  #: of its whole address: another one begins anew


class NotificationSubject(msgspec.Struct, frozen=True, array_like=True):
    """The alert or release of a message."""

    tenant: str  #: empty = there is only one
    name: str  #: of an alert or a service


class ReceiverState(msgspec.Struct, frozen=True):
    """State of a receiver. Times are Unix milliseconds, 0 = never."""

    told_ms: int = 0  #: when it last took a message
    failing_ms: int = 0  #: since when it takes none; 0 = it does
    failures: int = 0  #: messages that it did not take since then
    problem: str = ""
    advice: str = ""
    refused: dict[NotificationSubject, str] = {}  #: messages that it does not take though it takes others, and why
    undelivered: tuple[DeliveryFailure, ...] = ()  #: of a tenant's Alertmanager, which accepted the alerts

    def state(self, tenants: Collection[str]) -> tuple[str, str]:
        """Return the state of a receiver, in a word and in sentences: why it takes no messages, or not some about these
        tenants, since when, and what to do.
        """
        sentences = [f"Refuses {one.name}: {why}" for one, why in self.refused.items() if one.tenant in tenants]
        sentences += [
            f"Notifications to {one.integration} have failed since {_utc(one.since_ms)}: {one.cause.rstrip('.')}."
            for one in self.undelivered
        ]
        if self.problem:
            failures = f"{counted(self.failures, 'message')} failed since {_utc(self.failing_ms)}."
            sentences = [self.problem, self.advice, failures, *sentences]
        state = "failing" if sentences else "working" if self.told_ms else "untested"
        return state, " ".join(sentences)


class ReceiverTestRequest(msgspec.Struct, frozen=True):
    """A test that somebody asked for."""

    receiver: str
    tenant: str  #: in whose name
    by: str


_named = msgspec.json.Decoder(tuple[ReceiverInfo, ...])
_answers = msgspec.json.Decoder(DeliveryResult)
_subjects = msgspec.json.Decoder(NotificationSubject)
_undelivered = msgspec.json.Decoder(tuple[DeliveryFailure, ...])
_orders = msgspec.json.Decoder(ReceiverTestRequest)


class ReceiverRecords:
    """Stores the state of receivers. All methods raise UnavailableError while Redis is away."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def announce(self, receivers: Sequence[ReceiverInfo]) -> None:
        """Store the list of receivers that workers send messages to."""
        with _redis():
            self._client.set(RECEIVERS_KEY, msgspec.json.encode(receivers))

    def listed(self) -> Sequence[tuple[ReceiverInfo, ReceiverState]] | None:
        """Return the receivers and how it goes with them; None before any worker has named them."""
        with _redis():
            raw: Any = self._client.get(RECEIVERS_KEY)
        return None if raw is None else self.states(_named.decode(raw))

    def states(self, receivers: Sequence[ReceiverInfo]) -> Sequence[tuple[ReceiverInfo, ReceiverState]]:
        """Return some receivers, each with how it goes with it."""
        with _redis():
            pipeline = self._client.pipeline(transaction=False)
            for one in receivers:
                pipeline.hgetall(RECEIVER_PREFIX + one.digest)
                pipeline.hgetall(_refused_key(one))
            found = pipeline.execute()
            return [(one, _record(*found[2 * at : 2 * at + 2])) for at, one in enumerate(receivers)]

    def note(self, receiver: ReceiverInfo, answer: DeliveryResult, now_ms: int) -> str:
        """Write down what became of a message; returns the problem there was before, empty = none.

        Of several processes that meet the same problem one alone finds it new.
        """
        key = RECEIVER_PREFIX + receiver.digest
        pipeline = self._client.pipeline(transaction=True)
        pipeline.hget(key, "problem")
        if answer.problem:
            pipeline.hset(key, mapping={"problem": answer.problem, "advice": answer.advice})
            pipeline.hsetnx(key, "failing_ms", now_ms)
            pipeline.hincrby(key, "failures", 1)
        else:
            pipeline.hdel(key, *_FAILING)
            pipeline.hset(key, "told_ms", now_ms)
        pipeline.expire(key, _KEPT_SECONDS)
        with _redis():
            before: bytes | None = pipeline.execute()[0]
        return (before or b"").decode()

    def record_rejection(self, receiver: ReceiverInfo, subject: NotificationSubject, why: str) -> bool:
        """Write down that a receiver does not take what others sent it; returns whether that is new."""
        key = _refused_key(receiver)
        pipeline = self._client.pipeline(transaction=True)
        pipeline.hset(key, msgspec.json.encode(subject), why)
        pipeline.expire(key, _REFUSED_SECONDS)
        pipeline.hdel(RECEIVER_PREFIX + receiver.digest, *_FAILING)  # it can be reached
        with _redis():
            return bool(pipeline.execute()[0])

    def clear_rejection(self, receiver: ReceiverInfo, subject: NotificationSubject) -> None:
        """Write down that a receiver takes messages about a subject."""
        with _redis():
            self._client.hdel(_refused_key(receiver), msgspec.json.encode(subject))

    def publish_undelivered(self, failures: Mapping[str, Sequence[DeliveryFailure]]) -> None:
        """Replace the delivery failures of all tenants' Alertmanagers."""
        pipeline = self._client.pipeline(transaction=True)
        pipeline.delete(_UNDELIVERED_KEY)
        for tenant, found in failures.items():
            pipeline.hset(_UNDELIVERED_KEY, tenant, msgspec.json.encode(found))
        pipeline.expire(_UNDELIVERED_KEY, _REFUSED_SECONDS)
        with _redis():
            pipeline.execute()

    def undelivered(self, tenant: str) -> tuple[DeliveryFailure, ...]:
        """Return the delivery failures of a tenant's Alertmanager."""
        with _redis():
            raw: Any = self._client.hget(_UNDELIVERED_KEY, tenant)
        return () if raw is None else _undelivered.decode(raw)

    def test(self, receiver: ReceiverInfo, tenant: str, by: str) -> DeliveryResult:
        """Have a worker send a test, one at a time; returns what became of it."""
        lock, name = f"{RECEIVER_PREFIX}{receiver.digest}:test", new_name()
        order = msgspec.json.encode(ReceiverTestRequest(receiver.name, tenant, by))
        with _redis():
            if not self._client.set(lock, b"", nx=True, ex=math.ceil(_TEST_SECONDS)):
                return DeliveryResult(
                    problem="Another test of this receiver is running.", advice="Wait for it to finish."
                )
            try:
                raw = give_order(self._client, name, GENERAL_QUEUE, TEST_TASK, order, _TEST_SECONDS)
            finally:
                self._client.delete(lock)
        return (
            _answers.decode(raw)
            if raw
            else DeliveryResult(problem="No worker sent the test in time.", advice=_NO_WORKER)
        )

    def take_test(self, name: str) -> ReceiverTestRequest | None:
        """Return the test to be sent; None once nobody waits for it."""
        with _redis():
            raw: Any = self._client.getdel(payload_key(name))
        return None if raw is None else _orders.decode(raw)


def _utc(unix_ms: int) -> str:
    return f"{datetime.fromtimestamp(unix_ms / 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"


def _refused_key(receiver: ReceiverInfo) -> str:
    return f"{RECEIVER_PREFIX}{receiver.digest}:refused"


def _record(found: dict[bytes, bytes], refused: dict[bytes, bytes]) -> ReceiverState:
    record = msgspec.convert(
        {name.decode(): text.decode() for name, text in found.items()}, ReceiverState, strict=False
    )
    why = {_subjects.decode(subject): text.decode() for subject, text in refused.items()}
    return msgspec.structs.replace(record, refused=why)


@contextmanager
def _redis() -> Iterator[None]:
    try:
        yield
    except redis.RedisError as error:
        raise UnavailableError(f"Redis does not respond: {error}") from error
