"""Data of the ring page: the members, and the last report of each ingester."""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

import redis

from ingest.adapters.cluster.ingester_status import parsed
from ingest.adapters.redis.keys import ingester_status_key, payload_key, read_queue, shut_down_key, write_queue
from ingest.adapters.write_path.redis_queues import payload_names
from ingest.adapters.write_path.redis_shards import RedisShardMonitor
from ingest.ingester.service import Phase
from ring.client import RingClient
from ring.core.desc import MAIN_REDIS
from ring.status import InstanceStatus, RingStatus, ring_status

#: Seconds an ingester's word about itself is kept: a page that shows older figures would mislead.
STATUS_TTL_SECONDS = 60


@dataclass(frozen=True, slots=True)
class InstanceCard:
    """One ingester on the page."""

    member: InstanceStatus
    queue_depth: int | None  #: messages of pushes waiting; None when Redis is away
    read_queue_depth: int | None
    oldest_message_seconds: float | None  #: age of the push that is due next; None when there is none, or not known
    status: dict[str, Any]  #: fields of :class:`ingest.ingester.service.IngesterStatus`; empty when it is silent


class _Backlog(NamedTuple):
    """The pushes that wait for one ingester; see :class:`InstanceCard`."""

    depth: int | None
    age_seconds: float | None


_NOT_KNOWN = _Backlog(None, None)


class RingView:
    """Puts the ring and the live figures together."""

    def __init__(
        self, ring: RingClient, client: redis.Redis, payload_keep_seconds: int, several: RedisShardMonitor | None = None
    ) -> None:
        """``payload_keep_seconds`` is the life of a payload, from which the age of a message is known."""
        self._ring = ring
        self._several = several
        self._client = client
        self._payload_keep_seconds = payload_keep_seconds

    def status(self, refusing: Collection[str] = ()) -> RingStatus:
        """Return the membership. Those in ``refusing`` say that they store nothing."""
        ring = self._ring
        return ring_status(
            ring.snapshot,
            ring.now_ms(),
            ring.config.name,
            ring.revision,
            ring.stale_seconds,
            ring.config.silence_ms,
            refusing,
        )

    def stale_seconds(self) -> float:
        """For how long the ring could not be read; 0 while it can."""
        return self._ring.stale_seconds

    def tokens(self) -> dict[str, tuple[int, ...]]:
        """Return the tokens of each member."""
        return {member.id: member.tokens for member in self._ring.snapshot.instances}

    def instances(self) -> list[InstanceCard]:
        """Return a card for each member, in the order of their ids."""
        members = self.status().instances
        if self._ring.stale_since is not None:  # asking would take as long as the timeout of the connection
            return [_silent(member) for member in members]
        pipeline = self._client.pipeline(transaction=False)
        for member in members:
            pipeline.llen(read_queue(member.id))
            pipeline.get(ingester_status_key(member.id))
        try:
            answers = pipeline.execute()
            waiting = self._waiting(self._client, [member.id for member in members])
        except redis.RedisError:
            return [_silent(member) for member in members]
        for instance, more in self._waiting_elsewhere(members).items():
            waiting[instance] = _together(waiting[instance], more)
        return [
            InstanceCard(member, waiting[member.id].depth, reads, waiting[member.id].age_seconds, dict(parsed(status)))
            for member, reads, status in zip(members, answers[0::2], answers[1::2], strict=True)
        ]

    def shut_down(self) -> list[str]:
        """Return the ingesters that have left the ring while their processes stay; none while Redis is away."""
        if self._ring.stale_since is not None:
            return []
        try:
            found: Any = self._client.smembers(shut_down_key())
            names = sorted({name.decode() for name in found} - {one.id for one in self._ring.snapshot.instances})
            said: Any = self._client.mget(map(ingester_status_key, names)) if names else []
        except redis.RedisError:
            return []
        return [name for name, status in zip(names, said, strict=True) if parsed(status).get("phase") == Phase.LEFT]

    def _waiting_elsewhere(self, members: Sequence[InstanceStatus]) -> dict[str, _Backlog]:
        """Return the queues of the members that have a Redis of their own; not known where that cannot be asked."""
        several, found = self._several, {}
        for name in {member.queue_redis for member in members} - {MAIN_REDIS}:
            instances = [member.id for member in members if member.queue_redis == name]
            found.update(dict.fromkeys(instances, _NOT_KNOWN))
            if several is not None and name in several.clients and not several.is_away(name):
                with suppress(redis.RedisError):
                    found.update(self._waiting(several.clients[name], instances))
        return found

    def _waiting(self, client: redis.Redis, instances: Sequence[str]) -> dict[str, _Backlog]:
        """Return the queues of pushes on one Redis. Raises redis.RedisError."""
        pipeline = client.pipeline(transaction=False)
        for instance in instances:
            pipeline.llen(write_queue(instance))
            pipeline.lindex(write_queue(instance), -1)
        answers = pipeline.execute()
        return dict(zip(instances, map(_Backlog, answers[0::2], self._ages(client, answers[1::2])), strict=True))

    def _ages(self, client: redis.Redis, messages: Sequence[bytes | None]) -> list[float | None]:
        """Return the waiting time of each of these messages, by the remaining life of its first payload."""
        firsts = [(payload_names(raw) or ("",))[0] if raw else "" for raw in messages]
        pipeline = client.pipeline(transaction=False)
        for name in firsts:
            if name:
                pipeline.pttl(payload_key(name))
        left_ms = iter(pipeline.execute())
        ages: list[float | None] = []
        for name in firsts:
            left = next(left_ms) if name else -1
            ages.append(None if left < 0 else max(0.0, self._payload_keep_seconds - left / 1000))
        return ages


def _together(one: _Backlog, other: _Backlog) -> _Backlog:
    if one.depth is None or other.depth is None:
        return _NOT_KNOWN
    ages = [age for age in (one.age_seconds, other.age_seconds) if age is not None]
    return _Backlog(one.depth + other.depth, max(ages, default=None))


def _silent(member: InstanceStatus) -> InstanceCard:
    return InstanceCard(member, None, None, None, {})


def publish_status(client: redis.Redis, instance: str, status: dict[str, Any]) -> None:
    """Store the status of an ingester."""
    client.set(ingester_status_key(instance), json.dumps(status), ex=STATUS_TTL_SECONDS)
    if status.get("phase") == Phase.LEFT:  # the ring does not lead to it any more
        pipeline = client.pipeline()
        pipeline.sadd(shut_down_key(), instance)
        pipeline.expire(shut_down_key(), STATUS_TTL_SECONDS)
        pipeline.execute()
