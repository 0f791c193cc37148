"""Data for the ring page: the members and each ingester's latest status."""

import json
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

import redis

from ingest.adapters.cluster.ingester_status import STATUS_TTL_SECONDS, parse_status
from ingest.adapters.cluster.outcome_buckets import read_buckets
from ingest.adapters.redis.keys import ingester_status_key, payload_key, read_queue, shut_down_key, write_queue
from ingest.adapters.write_path.redis_queues import payload_names
from ingest.adapters.write_path.redis_shards import RedisShardMonitor
from ingest.ingester.service import Phase
from ingest.operations.outcomes import SHOWN_BUCKETS, Counts
from ring.client import RingClient
from ring.core.desc import MAIN_REDIS
from ring.status import InstanceStatus, RingStatus, ring_status


@dataclass(frozen=True, slots=True)
class InstanceCard:
    """The data that the ring page shows for one ingester."""

    member: InstanceStatus
    queue_depth: int | None  #: queued push messages; None if Redis is unavailable
    read_queue_depth: int | None
    oldest_message_seconds: float | None  #: age of the oldest queued push; None if there is none or it is unknown
    status: dict[str, Any]  #: fields of :class:`ingest.ingester.service.IngesterStatus`; empty if expired


class _Backlog(NamedTuple):
    """The length and age of one ingester's push queue. See :class:`InstanceCard`."""

    depth: int | None
    age_seconds: float | None


_NOT_KNOWN = _Backlog(None, None)


class RingView:
    """Combines ring membership with the ingesters' live status."""

    def __init__(
        self, ring: RingClient, client: redis.Redis, payload_keep_seconds: int, several: RedisShardMonitor | None = None
    ) -> None:
        """Create the view. ``payload_keep_seconds`` is the payload TTL, which is used to compute the age of
        messages.
        """
        self._ring = ring
        self._several = several
        self._client = client
        self._payload_ttl_seconds = payload_keep_seconds

    def status(self, rejecting: Collection[str] = ()) -> RingStatus:
        """Return the ring's membership. ``rejecting`` lists the ingesters whose status says they reject writes."""
        ring = self._ring
        return ring_status(
            ring.snapshot,
            ring.now_ms(),
            ring.config.name,
            ring.revision,
            ring.stale_seconds,
            ring.config.silence_ms,
            rejecting,
            ring.roster,
        )

    def stale_seconds(self) -> float:
        """Return how long the ring has been unreadable, or 0 if it is readable."""
        return self._ring.stale_seconds

    def tokens(self) -> dict[str, tuple[int, ...]]:
        """Return the tokens of each member."""
        return {member.id: member.tokens for member in self._ring.snapshot.instances}

    def instances(self) -> list[InstanceCard]:
        """Return the ring page's data for each member, sorted by id."""
        members = self.status().instances
        if self._ring.stale_since is not None:  # a read would block until it times out
            return [_card_without_status(member) for member in members]
        pipeline = self._client.pipeline(transaction=False)
        for member in members:
            pipeline.llen(read_queue(member.id))
            pipeline.get(ingester_status_key(member.id))
        try:
            replies = pipeline.execute()
            waiting = self._waiting(self._client, [member.id for member in members])
        except redis.RedisError:
            return [_card_without_status(member) for member in members]
        for instance, more in self._waiting_elsewhere(members).items():
            waiting[instance] = _together(waiting[instance], more)
        return [
            InstanceCard(
                member, waiting[member.id].depth, reads, waiting[member.id].age_seconds, dict(parse_status(status))
            )
            for member, reads, status in zip(members, replies[0::2], replies[1::2], strict=True)
        ]

    def outcomes(self) -> dict[int, Counts]:
        """Return the buckets of the last minutes' outcomes. Empty if Redis is unavailable."""
        if self._ring.stale_since is None:
            with suppress(redis.RedisError):
                buckets = read_buckets(self._client, SHOWN_BUCKETS)
                if not buckets[max(buckets)]:  # its first report is not due yet
                    buckets.popitem()
                return buckets
        return {}

    def shut_down(self) -> list[str]:
        """Return the ingesters that have left the ring but are still running. Empty if Redis is unavailable."""
        if self._ring.stale_since is not None:
            return []
        try:
            found: Any = self._client.smembers(shut_down_key())
            names = sorted(
                {name.decode() for name in found} - {instance.id for instance in self._ring.snapshot.instances}
            )
            statuses: Any = self._client.mget(map(ingester_status_key, names)) if names else []
        except redis.RedisError:
            return []
        return [
            name
            for name, status in zip(names, statuses, strict=True)
            if parse_status(status).get("phase") == Phase.LEFT
        ]

    def _waiting_elsewhere(self, members: Sequence[InstanceStatus]) -> dict[str, _Backlog]:
        """Return the queue backlogs of the ring members whose queues are not on the main Redis server.

        A member's backlog is unknown if the server that hosts its queue is down.
        """
        several, found = self._several, {}
        for name in {member.queue_redis for member in members} - {MAIN_REDIS}:
            instances = [member.id for member in members if member.queue_redis == name]
            found.update(dict.fromkeys(instances, _NOT_KNOWN))
            if several is not None and name in several.clients and not several.is_away(name):
                with suppress(redis.RedisError):
                    found.update(self._waiting(several.clients[name], instances))
        return found

    def _waiting(self, client: redis.Redis, instances: Sequence[str]) -> dict[str, _Backlog]:
        """Return the backlogs of `instances` on one Redis server. Raises redis.RedisError."""
        pipeline = client.pipeline(transaction=False)
        for instance in instances:
            pipeline.llen(write_queue(instance))
            pipeline.lindex(write_queue(instance), -1)
        replies = pipeline.execute()
        return dict(
            zip(instances, map(_Backlog, replies[0::2], self._ages(client, replies[1::2]), strict=True), strict=True)
        )

    def _ages(self, client: redis.Redis, messages: Sequence[bytes | None]) -> list[float | None]:
        """Return the age of each message. The age is computed from the remaining TTL of the message's first payload."""
        firsts = [(payload_names(raw) or ("",))[0] if raw else "" for raw in messages]
        pipeline = client.pipeline(transaction=False)
        for name in firsts:
            if name:
                pipeline.pttl(payload_key(name))
        left_ms = iter(pipeline.execute())
        ages: list[float | None] = []
        for name in firsts:
            left = next(left_ms) if name else -1
            ages.append(None if left < 0 else max(0.0, self._payload_ttl_seconds - left / 1000))
        return ages


def _together(first: _Backlog, other: _Backlog) -> _Backlog:
    if first.depth is None or other.depth is None:
        return _NOT_KNOWN
    ages = [age for age in (first.age_seconds, other.age_seconds) if age is not None]
    return _Backlog(first.depth + other.depth, max(ages, default=None))


def _card_without_status(member: InstanceStatus) -> InstanceCard:
    return InstanceCard(member, None, None, None, {})


def publish_status(client: redis.Redis, instance: str, status: dict[str, Any]) -> None:
    """Store the status of an ingester."""
    client.set(ingester_status_key(instance), json.dumps(status), ex=STATUS_TTL_SECONDS)
    if status.get("phase") == Phase.LEFT:  # the ingester can no longer be found through the ring
        pipeline = client.pipeline()
        pipeline.sadd(shut_down_key(), instance)
        pipeline.expire(shut_down_key(), STATUS_TTL_SECONDS)
        pipeline.execute()
