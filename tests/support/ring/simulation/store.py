"""A simulated clock and Redis, behind the interface of the ring's store."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field, replace

import redis

from ingest.ingester.committer import WriteMessage
from ring.core.desc import Instance, RingDesc
from ring.core.lifecycle import View
from ring.core.roster import NO_ROSTER, Roster
from ring.redis_store import LoadedRing, RedisRingStore


@dataclass
class RedisContent:
    """Everything that a restart of Redis loses."""

    epoch: str
    revision: int = 0
    entries: dict[str, Instance] = field(default_factory=dict)
    silent: dict[str, int] = field(default_factory=dict)
    roster: Roster = NO_ROSTER
    leases: dict[str, bytes] = field(default_factory=dict)
    commits: dict[str, int] = field(default_factory=dict)
    queues: defaultdict[str, list[WriteMessage]] = field(default_factory=lambda: defaultdict(list))

    def copy(self) -> RedisContent:
        queues = defaultdict(list, {name: list(queue) for name, queue in self.queues.items()})
        return replace(
            self, entries=dict(self.entries), leases=dict(self.leases), commits=dict(self.commits), queues=queues
        )


class SimulatedRedis:
    """The server, whose clock all simulated processes use."""

    def __init__(self) -> None:
        self.now_ms = 1_800_000_000_000
        self._stepped_ms = 0
        self.epochs = map(str, itertools.count())
        self.restart_empty()

    def seconds(self) -> float:
        """Return the time on the monotonic clock."""
        return (self.now_ms - self._stepped_ms) / 1000

    def step_clock(self, step_ms: int) -> None:
        self.now_ms += step_ms
        self._stepped_ms += step_ms

    def restart_empty(self) -> None:
        self.content = RedisContent(next(self.epochs))

    def note_silence(self, silence_ms: int) -> None:
        """Mark the instances without heartbeats, as the web processes do."""
        content = self.content
        silent = {
            one.id: one.heartbeat_ms for one in content.entries.values() if not one.is_fresh(self.now_ms, silence_ms)
        }
        if silent != content.silent:
            content.silent, content.revision = silent, content.revision + 1

    def register_script(self, script: str) -> None:
        """Let the constructors of the ring's classes accept this object as their client."""


class MemoryRingStore(RedisRingStore):
    """One process's connection. Replaces the methods that send commands."""

    def __init__(self, server: SimulatedRedis) -> None:
        self._server = server
        self.is_connected = True

    @property
    def content(self) -> RedisContent:
        if not self.is_connected:
            raise redis.ConnectionError("partitioned")
        return self._server.content

    def load(self) -> LoadedRing:
        content = self.content
        view = View(RingDesc(dict(content.entries)), self._server.now_ms, content.revision)
        return LoadedRing(view, content.epoch, silent=content.silent, roster=content.roster)

    def version(self) -> tuple[str, int]:
        return self.content.epoch, self.content.revision

    def entry(self, instance_id: str) -> tuple[Instance | None, int]:
        return self.content.entries.get(instance_id), self._server.now_ms

    def heartbeat(self, instance_id: str) -> tuple[Instance | None, int]:
        entries = self.content.entries
        if instance_id in entries:
            entries[instance_id] = replace(entries[instance_id], heartbeat_ms=self._server.now_ms)
        return self.entry(instance_id)

    def publish(self, entry: Instance, expected: Instance | None, reason: str, revision: int | None = None) -> bool:
        content = self.content
        if content.entries.get(entry.id) != expected or revision not in (None, content.revision):
            return False
        content.entries[entry.id] = replace(entry, heartbeat_ms=self._server.now_ms)
        content.revision += 1
        return True

    def _change(self, instance_id: str, changed: Callable[[Instance, int], Instance], reason: str) -> bool:
        content = self.content
        if instance_id in content.entries:
            content.entries[instance_id] = changed(content.entries[instance_id], self._server.now_ms)
            content.revision += 1
        return instance_id in content.entries

    def _remove_entry(self, instance_id: str, reason: str, heartbeat_ms: int | None) -> bool:
        self.content.revision += 1
        return self.content.entries.pop(instance_id, None) is not None

    def update_roster(self, change: Callable[[Roster], Roster], resets_ring: bool = False) -> Roster:
        content = self.content
        if (roster := change(content.roster)) != content.roster:
            if resets_ring:
                content = RedisContent(next(self._server.epochs), leases=content.leases, queues=content.queues)
                self._server.content = content
            content.roster = replace(roster, version=roster.version + 1)
            content.revision += 1
        return content.roster

    def commits(self, instance_id: str) -> int | None:
        return self.content.commits.get(instance_id)

    def record_commits(self, instance_id: str, commits: int) -> None:
        self.content.commits[instance_id] = max(commits, self.commits(instance_id) or 0)

    def swap_lease(self, instance_id: str, expected: bytes, lease: bytes) -> bytes | None:
        stored = self.content.leases.get(instance_id, b"")
        if stored != expected:
            return stored
        self.content.leases[instance_id] = lease
        return None
