"""The ring in Redis (or Valkey): one hash, and a bounded history of changes.

Layout, with ``<ring>`` the name of the ring:

    phlare:ring:<ring>            hash   instance:<id>   the entry as JSON (:mod:`ring.entry`)
                                         heartbeat:<id>  milliseconds of the last heartbeat, by the Redis clock
                                         silent:<id>     the last heartbeat of an instance recorded as unhealthy
                                         revision        counts every change except heartbeats
                                         epoch           when the hash was created; changes if Redis loses data
                                         roster          JSON (:mod:`ring.core.roster`)
    phlare:ring:<ring>:commits    zset   the commit count of each instance (:mod:`ring.replica`)
    phlare:ring:<ring>:lease:<id> string JSON (:mod:`ring.lease`)
    phlare:ring:<ring>:history    list   newest first, "<milliseconds> <JSON>"
    phlare:ring:<ring>:changes    channel, carries the revision; not used for heartbeats

Invariants: only leases get a TTL, because expiry would destroy tokens and registration times. Every write is one script
that touches the fields of one instance or the roster, so concurrent writers cannot undo each other. Scripts compare
values as bytes and never parse them.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, cast

import redis

from ring.core.desc import Instance, RingDesc
from ring.core.lifecycle import View
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import UNHEALTHY
from ring.entry import decode_entry, decode_roster, encode_entry, encode_roster
from ring.errors import EntryDamagedError, RingStoreError

#: Maximum length of the history.
HISTORY_ENTRIES = 1000
#: Maximum number of attempts at a compare-and-swap update.
_MAX_ATTEMPTS = 16
#: Only removes the leases of dead processes; a takeover does not wait for it.
_LEASE_TTL_SECONDS = 600

_CLOCK = """
local time = redis.call('TIME')
local now_ms = time[1] .. string.format('%03d', math.floor(tonumber(time[2]) / 1000))
"""

#: KEYS: ring, history. ARGV: id, expected entry ('' = absent), new entry ('' = delete), expected revision ('' = any),
#: newest heartbeat that may be deleted ('' = any), change as JSON, history bound, channel. Returns 1 when written.
_SWAP = (
    _CLOCK
    + """
local entry, beat = 'instance:' .. ARGV[1], 'heartbeat:' .. ARGV[1]
if (redis.call('HGET', KEYS[1], entry) or '') ~= ARGV[2] then return 0 end
if ARGV[4] ~= '' and (redis.call('HGET', KEYS[1], 'revision') or '0') ~= ARGV[4] then return 0 end
if ARGV[5] ~= '' and tonumber(redis.call('HGET', KEYS[1], beat) or '0') > tonumber(ARGV[5]) then return 0 end
redis.call('HSETNX', KEYS[1], 'epoch', time[1] .. '.' .. time[2])
if ARGV[3] == '' then
  redis.call('HDEL', KEYS[1], entry, beat, 'silent:' .. ARGV[1])
else
  redis.call('HSET', KEYS[1], entry, ARGV[3])
  if ARGV[9] == '1' then redis.call('HSET', KEYS[1], beat, now_ms) end
end
local revision = redis.call('HINCRBY', KEYS[1], 'revision', 1)
redis.call('LPUSH', KEYS[2], now_ms .. ' ' .. ARGV[6])
redis.call('LTRIM', KEYS[2], 0, tonumber(ARGV[7]) - 1)
redis.call('PUBLISH', ARGV[8], revision)
return 1
"""
)

#: KEYS: ring. ARGV: id. Returns {now, entry or false}; without an entry nothing is written.
_BEAT = (
    _CLOCK
    + """
local entry = redis.call('HGET', KEYS[1], 'instance:' .. ARGV[1])
if entry then redis.call('HSET', KEYS[1], 'heartbeat:' .. ARGV[1], now_ms) end
return {now_ms, entry}
"""
)


#: KEYS: ring, history. ARGV: id, heartbeat age in milliseconds that counts as unhealthy, change as JSON, history bound,
#: channel, whether the change is a silence. Only the first process to notice that heartbeats stopped or resumed records
#: it. Its view may be so old that the opposite has happened since.
_NOTE = (
    _CLOCK
    + """
local mark = 'silent:' .. ARGV[1]
local beat, noted = unpack(redis.call('HMGET', KEYS[1], 'heartbeat:' .. ARGV[1], mark))
if not beat then return 0 end
local is_silent = tonumber(now_ms) - tonumber(beat) > tonumber(ARGV[2])
if is_silent == (noted ~= false) or is_silent ~= (ARGV[6] == '1') then return 0 end
if is_silent then redis.call('HSET', KEYS[1], mark, beat) else redis.call('HDEL', KEYS[1], mark) end
local revision = redis.call('HINCRBY', KEYS[1], 'revision', 1)
redis.call('LPUSH', KEYS[2], now_ms .. ' ' .. ARGV[3])
redis.call('LTRIM', KEYS[2], 0, tonumber(ARGV[4]) - 1)
redis.call('PUBLISH', ARGV[5], revision)
return 1
"""
)

# The next two scripts begin their writes with a deletion. Redis then lets them finish even if it is out of memory, so
# that ingesters can still drain their queues.

#: KEYS: ring, then any keys to delete. ARGV: expected roster ('' = absent), new roster, channel. Returns 1 if written.
_SWAP_ROSTER = """
if (redis.call('HGET', KEYS[1], 'roster') or '') ~= ARGV[1] then return 0 end
local time = redis.call('TIME')
redis.call('HDEL', KEYS[1], 'roster')
if KEYS[2] then redis.call('DEL', unpack(KEYS, 2)) end
redis.call('HSET', KEYS[1], 'roster', ARGV[2])
redis.call('HSETNX', KEYS[1], 'epoch', time[1] .. '.' .. time[2])
redis.call('PUBLISH', ARGV[3], redis.call('HINCRBY', KEYS[1], 'revision', 1))
return 1
"""

#: KEYS: lease. ARGV: expected lease, new lease ('' = none), TTL. Returns the stored lease if it is another one.
_SWAP_LEASE = """
local stored = redis.call('GET', KEYS[1]) or ''
if stored ~= ARGV[1] then return stored end
redis.call('DEL', KEYS[1])
if ARGV[2] ~= '' then redis.call('SET', KEYS[1], ARGV[2], 'EX', ARGV[3]) end
"""


@dataclass(frozen=True, slots=True)
class LoadedRing:
    """One consistent read of the whole ring."""

    view: View
    epoch: str  #: empty until an instance registers
    damaged: tuple[str, ...] = ()  #: ids of entries that were skipped because they cannot be decoded
    #: id -> last heartbeat (ms) of the instances recorded as unhealthy
    silent: Mapping[str, int] = field(default_factory=dict)
    roster: Roster = NO_ROSTER

    @property
    def version(self) -> tuple[str, int]:
        """See :meth:`RedisRingStore.version`."""
        return self.epoch, self.view.revision


@dataclass(frozen=True, slots=True)
class Heartbeats:
    """The heartbeats of the instances, with the ring's revision."""

    ring_ms: int
    revision: int
    epoch: str
    by_id: dict[str, int]  #: instance id -> milliseconds


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """One change of the ring."""

    at_ms: int
    instance_id: str
    before: str  #: state, ``UNHEALTHY`` if heartbeats had stopped, or empty if there was no entry
    after: str  #: the state after the change, in the same form as ``before``; empty if the entry was deleted
    reason: str


class RedisRingStore:
    """Reads and updates one ring. Thread-safe.

    Every method may raise the client's connection errors. The client needs a socket timeout.
    """

    def __init__(self, client: redis.Redis, ring_name: str) -> None:
        self.client = client
        self.key = f"phlare:ring:{ring_name}"
        self.history_key = f"{self.key}:history"
        self.channel = f"{self.key}:changes"
        self._swap_script = client.register_script(_SWAP)
        self._beat_script = client.register_script(_BEAT)
        self._note_script = client.register_script(_NOTE)
        self._roster_script = client.register_script(_SWAP_ROSTER)
        self._lease_script = client.register_script(_SWAP_LEASE)
        self._commits_key = f"{self.key}:commits"

    # --------------------------------------------------------------------------------------------------- reading

    def load(self) -> LoadedRing:
        """Return the whole ring and the Redis time, read atomically."""
        with self.client.pipeline(transaction=True) as pipe:
            pipe.time()
            pipe.hgetall(self.key)
            time, raw = pipe.execute()
        fields = {_text(key): _text(value) for key, value in raw.items()}
        instances, damaged = [], []
        for name, text in fields.items():
            kind, _, instance_id = name.partition(":")
            if kind != "instance":
                continue
            try:
                heartbeat_ms = _number(fields.get(f"heartbeat:{instance_id}"))
                instances.append(decode_entry(instance_id, text, heartbeat_ms))
            except EntryDamagedError:
                damaged.append(instance_id)
        view = View(RingDesc.of(instances), _milliseconds(time), _number(fields.get("revision")))
        silent = {
            name.removeprefix("silent:"): _number(text) for name, text in fields.items() if name.startswith("silent:")
        }
        return LoadedRing(view, fields.get("epoch", ""), tuple(damaged), silent, decode_roster(fields.get("roster")))

    def version(self) -> tuple[str, int]:
        """Return the epoch and the revision. While they stay the same, only heartbeats have changed."""
        epoch, revision = self.client.hmget(self.key, ["epoch", "revision"])
        return _text(epoch or ""), _number(_text(revision or ""))

    def commits(self, instance_id: str) -> int | None:
        """Return the highest commit count that an instance has recorded, or None if Redis has none."""
        score = self.client.zscore(self._commits_key, instance_id)
        return None if score is None else int(score)

    def heartbeats(self, instance_ids: Sequence[str]) -> Heartbeats:
        """Return the heartbeats of these instances, and the ring's revision.

        The revision increases with every change to the ring except heartbeats.
        """
        names = ["revision", "epoch", *(f"heartbeat:{instance_id}" for instance_id in instance_ids)]
        with self.client.pipeline(transaction=True) as pipe:
            pipe.time()
            pipe.hmget(self.key, names)
            time, values = pipe.execute()
        revision, epoch, *beats = (_text(value) if value is not None else None for value in values)
        by_id = {key: _number(value) for key, value in zip(instance_ids, beats, strict=True) if value is not None}
        return Heartbeats(_milliseconds(time), _number(revision), epoch or "", by_id)

    def entry(self, instance_id: str) -> tuple[Instance | None, int]:
        """Return an instance's entry and the Redis time. The entry is None if it is absent or damaged."""
        with self.client.pipeline(transaction=True) as pipe:
            pipe.time()
            pipe.hmget(self.key, [f"instance:{instance_id}", f"heartbeat:{instance_id}"])
            time, (text, beat) = pipe.execute()
        return _decoded(instance_id, text, beat), _milliseconds(time)

    def has(self, instance_id: str) -> bool:
        """Return whether the instance has a ring entry, even if the entry is damaged."""
        return self._entry_text(instance_id) is not None

    def has_lease(self, instance_id: str) -> bool:
        return bool(self.client.exists(f"{self.key}:lease:{instance_id}"))

    def history(self, limit: int = HISTORY_ENTRIES) -> list[HistoryEntry]:
        """Return the latest changes, newest first."""
        lines = cast("list[Any]", self.client.lrange(self.history_key, 0, limit - 1))
        entries = []
        for line in lines:
            at_ms, _, text = _text(line).partition(" ")
            try:
                fields = json.loads(text)
                entries.append(
                    HistoryEntry(int(at_ms), fields["id"], fields["before"], fields["after"], fields["reason"])
                )
            except ValueError, KeyError, TypeError:
                continue  # skip a line that another version wrote
        return entries

    # --------------------------------------------------------------------------------------------------- writing

    def heartbeat(self, instance_id: str) -> tuple[Instance | None, int]:
        """Write an instance's heartbeat, and return its entry and the Redis time.

        If the returned entry is None, no heartbeat was written.
        """
        now_ms, text = cast("list[Any]", self._beat_script(keys=[self.key], args=[instance_id]))
        ring_ms = int(_text(now_ms))
        return _decoded(instance_id, text, _text(now_ms)), ring_ms

    def record_commits(self, instance_id: str, commits: int) -> None:
        with suppress(redis.exceptions.OutOfMemoryError):  # no ack can be sent then either
            self.client.zadd(self._commits_key, {instance_id: commits}, gt=True)

    def commits_command(self, instance_id: str, commits: int) -> tuple[str | int, ...]:
        """Return the command of :meth:`record_commits`, for the caller's pipeline."""
        return "ZADD", self._commits_key, "GT", commits, instance_id

    def swap_lease(self, instance_id: str, expected: bytes, lease: bytes) -> bytes | None:
        """Write a lease and return None if the stored one is ``expected``. Otherwise return the stored one.

        Empty bytes stand for no lease.
        """
        stored = self._lease_script([f"{self.key}:lease:{instance_id}"], [expected, lease, _LEASE_TTL_SECONDS])
        return None if stored is None else _text(stored).encode()

    def update_roster(self, change: Callable[[Roster], Roster], resets_ring: bool = False) -> Roster:
        """Replace the roster with ``change(roster)`` and return the result, retrying on concurrent updates.

        With ``resets_ring``, a change also deletes all entries and commit counts, as if Redis had been emptied.
        """
        keys = [self.key, self.key, self._commits_key] if resets_ring else [self.key]
        for _ in range(_MAX_ATTEMPTS):
            text = self.client.hget(self.key, "roster")
            stored = decode_roster(text)
            roster = change(stored)
            if roster == stored:
                return stored
            roster = replace(roster, version=roster.version + 1)
            if self._roster_script(keys, [text or "", encode_roster(roster), self.channel]):
                return roster
        raise RingStoreError("the roster could not be updated because of repeated concurrent changes")

    def note_silence(self, instance: Instance, silence_ms: int) -> bool:
        """Record in the history that an instance's heartbeats have stopped.

        Returns False if this was already recorded, or if the heartbeats have not actually stopped.
        """
        reason = f"no heartbeat for over {silence_ms / 1000:g} s"
        return self._note(instance, silence_ms, instance.state.value, UNHEALTHY, reason)

    def note_return(self, instance: Instance, silence_ms: int, last_heartbeat_ms: int) -> bool:
        """Record in the history that an instance's heartbeats have resumed.

        Returns False if this was already recorded, or if the heartbeats have not actually resumed.
        """
        reason = f"heartbeats again after {(instance.heartbeat_ms - last_heartbeat_ms) / 1000:.0f} s"
        return self._note(instance, silence_ms, UNHEALTHY, instance.state.value, reason)

    def _note(self, instance: Instance, silence_ms: int, before: str, after: str, reason: str) -> bool:
        line = _history_line(instance.id, before, after, reason)
        arguments: list[str | int] = [instance.id, silence_ms, line, HISTORY_ENTRIES, self.channel]
        arguments.append(int(after == UNHEALTHY))
        return bool(self._note_script(keys=[self.key, self.history_key], args=arguments))

    def publish(self, entry: Instance, expected: Instance | None, reason: str, revision: int | None = None) -> bool:
        """Write an entry and its heartbeat, provided that the stored entry equals ``expected``. Return whether it was
        written.

        The comparison ignores heartbeats, and a damaged entry counts as absent. If ``revision`` is given, the ring must
        also still be at that revision.
        """
        text = self._entry_text(entry.id)
        present = _decoded(entry.id, text, b"0")
        if _without_heartbeat(present) != _without_heartbeat(expected):
            return False
        return self._swap(entry.id, text, present, entry, reason, revision=revision)

    def remove(self, instance_id: str, reason: str, heartbeat_ms: int | None = None) -> bool:
        """Remove an instance from the ring, then from the roster. In between, readers count it as unavailable.

        Returns False if it is in neither, or if its heartbeat is newer than ``heartbeat_ms``.
        """
        had_entry = self._remove_entry(instance_id, reason, heartbeat_ms)
        if not had_entry and (heartbeat_ms is not None or instance_id not in self.load().roster.members):
            return False
        self.update_roster(lambda roster: roster.after_forgetting(instance_id))
        return True

    def _remove_entry(self, instance_id: str, reason: str, heartbeat_ms: int | None) -> bool:
        for _ in range(_MAX_ATTEMPTS):
            text = self._entry_text(instance_id)
            if text is None:
                return False
            if self._swap(
                instance_id, text, _decoded(instance_id, text, b"0"), None, reason, heartbeat_ms=heartbeat_ms
            ):
                return True
            if heartbeat_ms is not None:
                return False
        raise RingStoreError(f"the entry of {instance_id} could not be deleted because of repeated concurrent changes")

    def set_read_only(self, instance_id: str, read_only: bool, reason: str) -> bool:
        """Set an instance's read-only flag. Idempotent. Return False if the instance does not exist."""

        def changed(instance: Instance, ring_ms: int) -> Instance:
            if instance.read_only == read_only:
                return instance
            since = max(ring_ms, instance.read_only_updated_ms)
            return replace(instance, read_only=read_only, read_only_updated_ms=since, flag_changed_ms=None)

        return self._change(instance_id, changed, reason)

    def _change(self, instance_id: str, changed: Callable[[Instance, int], Instance], reason: str) -> bool:
        """Replace an entry with ``changed(entry, ring_ms)``, retrying on concurrent updates."""
        for _ in range(_MAX_ATTEMPTS):
            present, ring_ms = self.entry(instance_id)
            if present is None:
                return False
            wanted = changed(present, ring_ms)
            if wanted == present:
                return True
            text = self._entry_text(instance_id)
            if _without_heartbeat(_decoded(instance_id, text, b"0")) != _without_heartbeat(present):
                continue
            if self._swap(instance_id, text, present, wanted, reason, stamp=False):
                return True
        raise RingStoreError(f"the entry of {instance_id} could not be updated because of repeated concurrent changes")

    def _entry_text(self, instance_id: str) -> bytes | str | None:
        return self.client.hget(self.key, f"instance:{instance_id}")

    def _swap(
        self,
        instance_id: str,
        text: bytes | str | None,
        present: Instance | None,
        wanted: Instance | None,
        reason: str,
        *,
        revision: int | None = None,
        heartbeat_ms: int | None = None,
        stamp: bool = True,
    ) -> bool:
        before, after = (instance.state.value if instance else "" for instance in (present, wanted))
        arguments = [
            instance_id,
            text if text is not None else "",
            encode_entry(wanted) if wanted else "",
            revision if revision is not None else "",
            heartbeat_ms if heartbeat_ms is not None else "",
            _history_line(instance_id, before, after, reason),
            HISTORY_ENTRIES,
            self.channel,
            "1" if stamp else "0",
        ]
        return bool(self._swap_script(keys=[self.key, self.history_key], args=arguments))


def _history_line(instance_id: str, before: str, after: str, reason: str) -> str:
    """Return a line of the history without its time."""
    fields = {"id": instance_id, "before": before, "after": after, "reason": reason}
    return json.dumps(fields, separators=(",", ":"))


def _text(value: bytes | str) -> str:
    """Return a Redis response as text, whether or not the client decodes responses."""
    return value.decode("utf-8", "replace") if isinstance(value, bytes) else value


def _number(value: str | None) -> int:
    """Parse a number that a Lua script wrote to Redis. Return 0 if the value is missing or invalid."""
    return int(value) if value is not None and value.isascii() and value.isdigit() else 0


def _milliseconds(time: tuple[int, int]) -> int:
    seconds, microseconds = time
    return seconds * 1000 + microseconds // 1000


def _decoded(instance_id: str, text: bytes | str | None, heartbeat: bytes | str | None) -> Instance | None:
    if text is None:
        return None
    try:
        return decode_entry(instance_id, _text(text), _number(_text(heartbeat)) if heartbeat is not None else 0)
    except EntryDamagedError:
        return None


def _without_heartbeat(instance: Instance | None) -> Instance | None:
    return replace(instance, heartbeat_ms=0) if instance is not None else None
