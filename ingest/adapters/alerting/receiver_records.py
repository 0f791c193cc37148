"""Stores the state of notification receivers in Redis. Workers write the state; pages and commands read it.

The stored state contains no secrets.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from enum import StrEnum
from typing import Any, Final

import msgspec
import redis
from django.utils.timezone import get_current_timezone

from ingest.adapters.alerting.webhook import DELIVERY_SECONDS, DeliveryResult
from ingest.adapters.cluster.redis_commands import send_command
from ingest.adapters.redis.keys import GENERAL_QUEUE, RECEIVER_PREFIX, RECEIVERS_KEY, new_name, payload_key
from ingest.alerting.alertmanager.deliveries import DeliveryFailure
from ingest.alerting.rules.notifier import RETRY_WITHIN_SECONDS
from ingest.querier.types import UnavailableError
from phlareweb.common.text.units import counted

TEST_TASK: Final = "ingest.test_receiver"
STATE_TTL_SECONDS: Final = 30 * 86_400
#: Hash fields that are set while a receiver is failing.
_FAILING: Final = ("problem", "advice", "failing_ms", "failures")
#: How long rejections are retained after the most recent one.
_REJECTION_TTL_SECONDS: Final = 86_400
#: Key of a Redis hash that maps each tenant to the delivery failures of its Alertmanager.
_UNDELIVERED_KEY: Final = f"{RECEIVER_PREFIX}undelivered"
#: How long to wait for a test notification. Must exceed the timeout of the request to the receiver.
_TEST_SECONDS: Final = 25.0
#: Expiry of the lock on an alert group. Its holder may deliver twice.
_LOCK_SECONDS: Final = 3 * DELIVERY_SECONDS
_NO_WORKER: Final = "Check the status page: the workers are unavailable or busy."


class ReceiverKind(StrEnum):
    """The kind of a receiver, which determines the notifications that are sent to it."""

    ALERTMANAGER = "alertmanager"
    WEBHOOK = "webhook"
    RELEASE_WEBHOOK = "release-webhook"


class ReceiverInfo(msgspec.Struct, frozen=True):
    """The description of a receiver that is safe to show to users."""

    name: str
    kind: ReceiverKind
    origin: str  #: scheme, host and port of the URL
    digest: str  #: key of its state; changes with the URL
    is_added: bool = False  #: added by a tenant's admin, not configured by the operator
    wants_incidents: bool = False  #: the choice of that admin

    @property
    def key(self) -> str:
        """Identifies the receiver in the records of what it has accepted."""
        return self.digest if self.is_added else self.name

    @property
    def tenant(self) -> str:
        """The tenant that the digest names, as in ``added:<tenant>:<id>`` and ``own:<tenant>``, or an empty string."""
        return self.digest.partition(":")[2].partition(":")[0]


class NotificationSubject(msgspec.Struct, frozen=True, array_like=True):
    """The alert or release that a notification is about."""

    tenant: str  #: empty in single-tenant mode
    name: str  #: alert name or service name


class ReceiverState(msgspec.Struct, frozen=True):
    """The delivery state of a receiver. Times are Unix milliseconds, and 0 means never."""

    told_ms: int = 0  #: time of the last successful delivery
    failing_ms: int = 0  #: when deliveries began to fail; 0 if they succeed
    failures: int = 0  #: failed deliveries since `failing_ms`
    problem: str = ""
    advice: str = ""
    refused: dict[NotificationSubject, str] = {}  #: why the receiver rejects individual notifications
    undelivered: tuple[DeliveryFailure, ...] = ()  #: failures reported by the tenant's Alertmanager

    def without_responses(self) -> ReceiverState:
        """Return the state without the response bodies, which follow the HTTP status in the reason for a rejection."""
        refused = {subject: "".join(why.partition(").")[:2]) for subject, why in self.refused.items()}
        return msgspec.structs.replace(self, refused=refused)

    def state(self, tenants: Collection[str]) -> tuple[str, str]:
        """Return the status ("failing", "working" or "untested") and an explanation.

        The explanation says why deliveries fail, since when, and what to do. A rejected notification is mentioned only
        if it belongs to one of `tenants`.
        """
        sentences = [
            f"Refuses {receiver.name}: {why}" for receiver, why in self.refused.items() if receiver.tenant in tenants
        ]
        sentences += [
            f"Notifications to {failure.integration} have failed since {_time_text(failure.since_ms)}: "
            f"{failure.cause.rstrip('.')}."
            for failure in self.undelivered
        ]
        if self.problem:
            failures = f"{counted(self.failures, 'message')} failed since {_time_text(self.failing_ms)}."
            sentences = [self.problem, self.advice, failures, *sentences]
        state = "failing" if sentences else "working" if self.told_ms else "untested"
        return state, " ".join(sentences)


class ReceiverTestRequest(msgspec.Struct, frozen=True):
    """A user's request to send a test notification."""

    receiver: str
    tenant: str  #: the tenant that the test is sent for
    by: str


_named = msgspec.json.Decoder(tuple[ReceiverInfo, ...])
_results = msgspec.json.Decoder(DeliveryResult)
_subjects = msgspec.json.Decoder(NotificationSubject)
_undelivered = msgspec.json.Decoder(tuple[DeliveryFailure, ...])
_test_requests = msgspec.json.Decoder(ReceiverTestRequest)


class ReceiverRecords:
    """Stores the state of receivers. All methods raise UnavailableError if Redis is unavailable."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def announce(self, receivers: Sequence[ReceiverInfo]) -> None:
        """Store the list of receivers that workers send messages to."""
        with _redis():
            self._client.set(RECEIVERS_KEY, msgspec.json.encode(receivers))

    def is_announced(self) -> bool:
        """Return whether a worker has stored the list of receivers since Redis started."""
        with _redis():
            return bool(self._client.exists(RECEIVERS_KEY))

    def restore(self, digest: str, state: ReceiverState) -> None:
        """Store a receiver's earlier state, unless a delivery has been recorded in the meantime."""
        key = RECEIVER_PREFIX + digest
        fields: dict[Any, Any] = {name: getattr(state, name) for name in ("told_ms", *_FAILING) if getattr(state, name)}
        with _redis():
            if fields and not self._client.exists(key):
                pipeline = self._client.pipeline(transaction=True)
                pipeline.hset(key, mapping=fields)
                pipeline.expire(key, STATE_TTL_SECONDS)
                pipeline.execute()

    def list_receivers(self) -> Sequence[tuple[ReceiverInfo, ReceiverState]] | None:
        """Return all receivers with their states, or None if no worker has announced them yet."""
        with _redis():
            raw: Any = self._client.get(RECEIVERS_KEY)
        return None if raw is None else self.states(_named.decode(raw))

    def states(self, receivers: Sequence[ReceiverInfo]) -> Sequence[tuple[ReceiverInfo, ReceiverState]]:
        """Return the given receivers with their states."""
        with _redis():
            pipeline = self._client.pipeline(transaction=False)
            for receiver in receivers:
                pipeline.hgetall(RECEIVER_PREFIX + receiver.digest)
                pipeline.hgetall(_rejections_key(receiver))
            found = pipeline.execute()
            return [(receiver, _record(*found[2 * at : 2 * at + 2])) for at, receiver in enumerate(receivers)]

    def note(self, receiver: ReceiverInfo, result: DeliveryResult, now_ms: int) -> str:
        """Record a delivery result. Return the receiver's previous error message, or "" if there was none.

        The update is atomic, so if several processes get the same error, only one of them sees the error as new.
        """
        key = RECEIVER_PREFIX + receiver.digest
        pipeline = self._client.pipeline(transaction=True)
        pipeline.hget(key, "problem")
        if result.problem:
            pipeline.hset(key, mapping={"problem": result.problem, "advice": result.advice})
            pipeline.hsetnx(key, "failing_ms", now_ms)
            pipeline.hincrby(key, "failures", 1)
            pipeline.set(_stall_key(receiver.key), now_ms, nx=True)
            pipeline.expire(_stall_key(receiver.key), RETRY_WITHIN_SECONDS)
        else:
            pipeline.hdel(key, *_FAILING)
            pipeline.hset(key, "told_ms", now_ms)
            pipeline.delete(_stall_key(receiver.key))
        pipeline.expire(key, STATE_TTL_SECONDS)
        with _redis():
            before: bytes | None = pipeline.execute()[0]
        return (before or b"").decode()

    def stall_seconds(self, receiver_keys: Sequence[str], now_ms: int) -> float:
        """Return for how long any of these receivers has failed every delivery, on any worker, or 0.

        A failure that no worker retries in time is forgotten, because its notification has become obsolete.
        """
        with _redis():
            starts_ms: Any = self._client.mget(map(_stall_key, receiver_keys)) if receiver_keys else ()
        return max((max(0, now_ms - int(start_ms)) / 1000 for start_ms in filter(None, starts_ms)), default=0.0)

    def record_rejection(self, receiver: ReceiverInfo, subject: NotificationSubject, why: str) -> bool:
        """Record that a working receiver rejected a notification. Return whether the rejection is new."""
        key = _rejections_key(receiver)
        pipeline = self._client.pipeline(transaction=True)
        pipeline.hset(key, msgspec.json.encode(subject), why)
        pipeline.expire(key, _REJECTION_TTL_SECONDS)
        pipeline.hdel(RECEIVER_PREFIX + receiver.digest, *_FAILING)  # the receiver is reachable
        with _redis():
            return bool(pipeline.execute()[0])

    def clear_rejection(self, receiver: ReceiverInfo, subject: NotificationSubject) -> None:
        """Record that a receiver accepts notifications about `subject` again."""
        with _redis():
            self._client.hdel(_rejections_key(receiver), msgspec.json.encode(subject))

    def clear_rejections(self, receiver: ReceiverInfo, tenant: str) -> None:
        """Forget all of a tenant's notifications that a receiver has rejected."""
        with _redis():
            fields: Any = self._client.hkeys(_rejections_key(receiver))
            if own := [field for field in fields if _subjects.decode(field).tenant == tenant]:
                self._client.hdel(_rejections_key(receiver), *own)

    def pause(self, receiver: ReceiverInfo, seconds: float) -> None:
        """Record that the receiver wants no message from any worker for ``seconds``."""
        with _redis():
            self._client.set(_pause_key(receiver), b"", px=math.ceil(1000 * seconds))

    def pause_seconds(self, receiver: ReceiverInfo) -> int:
        """Return the rest of the receiver's pause, rounded up, or 0 if there is none."""
        with _redis():
            left_ms: Any = self._client.pttl(_pause_key(receiver))
        return math.ceil(max(0, int(left_ms)) / 1000)

    @contextmanager
    def exclusive(self, receiver: ReceiverInfo, subject: NotificationSubject) -> Iterator[None]:
        """Exclude other workers' messages about ``subject``. Without Redis, the block runs unlocked."""
        name = f"{RECEIVER_PREFIX}{receiver.digest}:sending:{subject.tenant}:{subject.name}"
        lock = self._client.lock(name, timeout=_LOCK_SECONDS, blocking_timeout=_LOCK_SECONDS)
        with suppress(redis.RedisError):
            lock.acquire()
        try:
            yield
        finally:
            with suppress(redis.RedisError):  # also raised if the lock has expired or was not acquired
                lock.release()

    def publish_undelivered(self, failures: Mapping[str, Sequence[DeliveryFailure]]) -> None:
        """Replace the delivery failures of all tenants' Alertmanagers."""
        pipeline = self._client.pipeline(transaction=True)
        pipeline.delete(_UNDELIVERED_KEY)
        for tenant, found in failures.items():
            pipeline.hset(_UNDELIVERED_KEY, tenant, msgspec.json.encode(found))
        pipeline.expire(_UNDELIVERED_KEY, _REJECTION_TTL_SECONDS)
        with _redis():
            pipeline.execute()

    def delivery_failures(self, tenant: str) -> tuple[DeliveryFailure, ...]:
        """Return the delivery failures of a tenant's Alertmanager."""
        with _redis():
            raw: Any = self._client.hget(_UNDELIVERED_KEY, tenant)
        return () if raw is None else _undelivered.decode(raw)

    def test(self, receiver: ReceiverInfo, tenant: str, by: str) -> DeliveryResult:
        """Send a test notification through a worker and return the result. Only one test per receiver runs
        at a time.
        """
        lock, name = f"{RECEIVER_PREFIX}{receiver.digest}:test", new_name()
        order = msgspec.json.encode(ReceiverTestRequest(receiver.name, tenant, by))
        with _redis():
            if not self._client.set(lock, b"", nx=True, ex=math.ceil(_TEST_SECONDS)):
                return DeliveryResult(
                    problem="Another test of this receiver is running.", advice="Wait for it to finish."
                )
            try:
                raw = send_command(self._client, name, GENERAL_QUEUE, TEST_TASK, order, _TEST_SECONDS)
            finally:
                self._client.delete(lock)
        return (
            _results.decode(raw)
            if raw
            else DeliveryResult(problem="No worker sent the test notification in time.", advice=_NO_WORKER)
        )

    def claim_test(self, name: str) -> ReceiverTestRequest | None:
        """Claim a request for a test notification. Return None if the requester is no longer waiting."""
        with _redis():
            raw: Any = self._client.getdel(payload_key(name))
        return None if raw is None else _test_requests.decode(raw)


def _time_text(unix_ms: int) -> str:
    """Format a timestamp in the user's time zone when rendering a page, and in UTC in all other cases."""
    zone = get_current_timezone()
    return f"{datetime.fromtimestamp(unix_ms / 1000, zone):%Y-%m-%d %H:%M:%S} {zone}"


def _stall_key(receiver_key: str) -> str:
    return f"{RECEIVER_PREFIX}{receiver_key}:stalled"


def _pause_key(receiver: ReceiverInfo) -> str:
    return f"{RECEIVER_PREFIX}{receiver.digest}:paused"


def _rejections_key(receiver: ReceiverInfo) -> str:
    return f"{RECEIVER_PREFIX}{receiver.digest}:refused"


def _record(found: dict[bytes, bytes], rejections: dict[bytes, bytes]) -> ReceiverState:
    record = msgspec.convert(
        {name.decode(): text.decode() for name, text in found.items()}, ReceiverState, strict=False
    )
    why = {_subjects.decode(subject): text.decode() for subject, text in rejections.items()}
    return msgspec.structs.replace(record, refused=why)


@contextmanager
def _redis() -> Iterator[None]:
    try:
        yield
    except redis.RedisError as error:
        raise UnavailableError(f"Redis does not respond: {error}") from error
