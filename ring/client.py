"""The cached view of the ring that distributors and queriers read.

A background thread reloads the whole ring when it changes, and between changes polls only the heartbeats. Changes are
announced on a pub/sub channel. If a message is missed, the next poll detects the change by the ring's revision number.

While Redis is unavailable, no instance can send heartbeats. The client therefore freezes the clock that it uses to
compute heartbeat ages. The last snapshot stays in use and no instance becomes unhealthy. The clock stays frozen for a
grace period after Redis recovers, so that live instances can send a heartbeat. If Redis has lost its data, the
previously known instances count as present during the grace period. If Redis has gone back to an earlier state, the
client keeps its own view until an ingester has reset the ring, but at most for the grace period.
"""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import redis

from ring.config import RingConfig
from ring.core.desc import Instance, RingDesc
from ring.core.findings import placement_findings
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from ring.errors import NotReadyError, RingError, RingStoreError
from ring.redis_store import LoadedRing, RedisRingStore

logger = logging.getLogger(__name__)

#: Longest sleep of the thread between checks of its stop flag.
_SLICE_SECONDS = 0.25
#: First and maximum delay of the exponential backoff for reconnecting to Redis.
_FIRST_RETRY_SECONDS = 0.1
_LAST_RETRY_SECONDS = 2.0
#: Grace period after Redis returns. It lasts a few heartbeat periods, plus the time that an instance needs to reconnect
#: (up to 2 s of backoff, plus its socket timeout).
_GRACE_PERIODS = 3
_GRACE_SECONDS = 5.0
#: The ring must be unchanged for this long before its configuration is checked, because instances that start together
#: join one after the other.
SETTLED_SECONDS = 15.0
#: After a reload, pause for this multiple of its duration, so that a burst of changes does not cause a reload per
#: change. The pause is about 5 ms in a small ring, and 0.3 s with 1000 instances.
_PAUSE_FACTOR = 4
_LONGEST_PAUSE_SECONDS = 1.0
#: After this many poll intervals without a response, Redis counts as unavailable even if no error was raised.
_MAX_MISSED_POLLS = 4


@dataclass(frozen=True, slots=True)
class _CachedRing:
    """The result of one successful read of the ring.

    The client swaps the whole object atomically, so readers need no lock.
    """

    snapshot: Snapshot
    revision: int
    epoch: str
    ring_ms: int  #: Redis time of the read
    at_seconds: float  #: local monotonic time of the read
    damaged: tuple[str, ...] = ()
    silent: Mapping[str, int] = field(default_factory=dict)  #: see LoadedRing.silent
    frozen_ms: int | None = None  #: ring time is frozen at this value ...
    frozen_until_seconds: float = 0.0  #: ... until this local monotonic time
    #: instances that were known before Redis was emptied and have not registered again
    carried: tuple[Instance, ...] = ()
    roster: Roster = NO_ROSTER


class RingClient:
    """Maintains a current snapshot of one ring. Call ``start`` once. Thread-safe."""

    def __init__(
        self,
        client: redis.Redis,
        config: RingConfig,
        poll_seconds: float = 2.0,
        clock_seconds: Callable[[], float] = time.monotonic,
        settled_seconds: float = SETTLED_SECONDS,
    ) -> None:
        """Create the ring client.

        The Redis ``client`` must have a socket timeout, so that a hung server is detected.
        """
        self.config = config
        self.store = RedisRingStore(client, config.name)
        self._poll_seconds = poll_seconds
        self._clock_seconds = clock_seconds
        self._known = _CachedRing(Snapshot(RingDesc(), config.rules), -1, "", 0, clock_seconds())
        self._unavailable_since: float | None = clock_seconds()
        self._last_error = "the ring has not been read yet"
        self._changed = threading.Condition()
        self._reading = threading.RLock()  # so that a slow read does not replace the result of a later one
        self._outdated_since_seconds: float | None = None
        self._grace_seconds = _GRACE_PERIODS * config.heartbeat_period_seconds + _GRACE_SECONDS
        self._settled_seconds = settled_seconds
        self._moved_at = clock_seconds()
        self._logged_findings: frozenset[str] = frozenset()
        self._has_tried = threading.Event()
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None

    # --------------------------------------------------------------------------------------------------- reading

    @property
    def snapshot(self) -> Snapshot:
        """The latest version of the ring; empty until the first read succeeded."""
        return self._known.snapshot

    @property
    def roster(self) -> Roster:
        return self._known.roster

    def membership(self) -> tuple[Snapshot, Roster]:
        """Return the snapshot and the roster of the same read."""
        known = self._known
        return known.snapshot, known.roster

    @property
    def revision(self) -> int:
        """Number of changes to the ring, not counting heartbeats; -1 until the first read."""
        return self._known.revision

    @property
    def damaged(self) -> tuple[str, ...]:
        """Ids of the ring entries that were skipped because they cannot be decoded."""
        return self._known.damaged

    @property
    def last_error(self) -> str:
        """The error that currently prevents reading from Redis, or an empty string if reads succeed."""
        return (self._last_error or "no response") if self.stale_since is not None else ""

    def now_ms(self) -> int:
        """Return the estimated Redis time, against which heartbeats are compared."""
        known = self._known
        now = self._clock_seconds()
        if self._is_unavailable(known, now):
            return known.ring_ms if known.frozen_ms is None else known.frozen_ms
        if known.frozen_ms is not None and now < known.frozen_until_seconds:
            return known.frozen_ms
        return known.ring_ms + round((now - known.at_seconds) * 1000)

    @property
    def stale_since(self) -> float | None:
        """The local monotonic time, in seconds, at which reads from Redis began to fail. None if reads succeed."""
        known = self._known
        if self._unavailable_since is not None:
            return self._unavailable_since
        return known.at_seconds if self._is_unavailable(known, self._clock_seconds()) else None

    @property
    def stale_seconds(self) -> float:
        """The number of seconds for which reads from Redis have been failing, or 0 if reads succeed."""
        since = self.stale_since
        return 0.0 if since is None else self._clock_seconds() - since

    def _is_unavailable(self, known: _CachedRing, now: float) -> bool:
        return self._unavailable_since is not None or now - known.at_seconds > self._poll_seconds * _MAX_MISSED_POLLS

    def wait_for_first_read(self, timeout_seconds: float) -> None:
        """Wait until the first read has succeeded or failed. Until then the ring appears empty."""
        self._has_tried.wait(timeout_seconds)

    def wait_until_ready(self, timeout_seconds: float) -> None:
        """Wait until the ring has an instance with tokens. Raises NotReadyError on timeout."""
        self.wait_for(lambda: not self.snapshot.is_empty, timeout_seconds)

    def wait_for(self, condition: Callable[[], bool], timeout_seconds: float) -> None:
        """Wait until ``condition`` is true, checking after each read. Raises NotReadyError on timeout."""
        deadline = self._clock_seconds() + timeout_seconds
        with self._changed:
            while not condition():
                left = deadline - self._clock_seconds()
                if left <= 0:
                    why = self.last_error or f"{len(self.snapshot)} instances, revision {self.revision}"
                    raise NotReadyError(f"the ring {self.config.name!r} was not ready in {timeout_seconds:g} s: {why}")
                self._changed.wait(min(left, _SLICE_SECONDS))

    # ------------------------------------------------------------------------------------------------ life cycle

    def start(self) -> None:
        """Start the background thread. Idempotent."""
        if self._thread is not None:
            return
        self._thread = threading.Thread(target=self._run, name=f"ring-client-{self.config.name}", daemon=True)
        self._thread.start()

    def close(self, timeout_seconds: float = 5.0) -> None:
        """Stop the background thread. The last snapshot stays readable."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join(timeout_seconds)

    def refresh(self) -> None:
        """Reload the whole ring in the calling thread. Raises the store's errors."""
        with self._reading:
            self._set_ring(self.store.load())

    def catch_up(self) -> None:
        """Make sure that the view has every change so far, except heartbeats. Raises the store's errors."""
        known = self._known
        if self.store.version() != (known.epoch, known.revision):
            self.refresh()

    def _run(self) -> None:
        retry_seconds = _FIRST_RETRY_SECONDS
        while not self._stop.is_set():
            try:
                self._follow()
            except (redis.RedisError, OSError, RingError) as error:
                retry_seconds = self._lost(error, retry_seconds)
            except Exception as error:  # a bug must not end the thread, or readers would use a stale ring
                logger.exception("ring client failed ring=%s", self.config.name)
                retry_seconds = self._lost(error, retry_seconds)
            self._stop.wait(retry_seconds)

    def _lost(self, error: Exception, retry_seconds: float) -> float:
        self._last_error = f"{type(error).__name__}: {error}"
        self._has_tried.set()
        if self._unavailable_since is None:
            self._unavailable_since = self._clock_seconds()
            logger.warning("ring store lost ring=%s error=%s", self.config.name, self._last_error)
            return _FIRST_RETRY_SECONDS
        return min(retry_seconds * 2, _LAST_RETRY_SECONDS)

    def _follow(self) -> None:
        """Load the ring and follow its changes until the client is closed."""
        with self.store.client.pubsub(ignore_subscribe_messages=True) as pubsub:
            pubsub.subscribe(self.store.channel)
            self.refresh()
            next_poll = self._clock_seconds() + self._poll_seconds
            while not self._stop.is_set():
                wait = max(0.0, min(next_poll - self._clock_seconds(), _SLICE_SECONDS))
                if self._wait_for_change(pubsub, wait):
                    self._read_changes()
                elif self._clock_seconds() >= next_poll:
                    with self._reading:
                        self._poll()
                else:
                    continue
                next_poll = self._clock_seconds() + self._poll_seconds

    def _read_changes(self) -> None:
        """Reload the ring, then pause, so that a burst of further changes causes only one more reload."""
        started = self._clock_seconds()
        self.refresh()
        took = self._clock_seconds() - started
        self._stop.wait(min(took * _PAUSE_FACTOR, _LONGEST_PAUSE_SECONDS))

    def _wait_for_change(self, pubsub: Any, wait_seconds: float) -> bool:
        """Wait for a change notification, then consume all pending notifications. Return whether any notification
        arrived.
        """
        received = False
        while (message := pubsub.get_message(timeout=0.0 if received else wait_seconds)) is not None:
            received = received or message["type"] == "message"
        return received

    def _poll(self) -> None:
        """Read the heartbeats, and reload the ring if anything else has changed."""
        known = self._known
        started = self._clock_seconds()
        beats = self.store.heartbeats(list(known.snapshot.topology.ids))
        thaw = known.frozen_ms is not None and started >= known.frozen_until_seconds
        # A very late response also counts as the end of an outage, because no heartbeat could arrive during the delay.
        was_unavailable = self._is_unavailable(known, self._clock_seconds())
        if thaw or was_unavailable or (beats.revision, beats.epoch) != (known.revision, known.epoch):
            self.refresh()
            return
        ring = RingDesc.of(
            replace(instance, heartbeat_ms=beats.by_id.get(instance.id, instance.heartbeat_ms))
            for instance in known.snapshot.instances
        )
        self._swap(replace(known, snapshot=known.snapshot.updated(ring), ring_ms=beats.ring_ms, at_seconds=started))
        self._note_outages()
        if started - self._moved_at >= self._settled_seconds:
            self._log_findings()

    def _note_outages(self) -> None:
        """Record in the ring's history which instances stopped or resumed their heartbeats.

        Nothing is recorded during a Redis outage and the following grace period, while the ring's clock is frozen.
        """
        known, silence_ms, now_ms = self._known, self.config.silence_ms, self.now_ms()
        if known.frozen_ms is not None:
            return
        for instance in known.snapshot.instances:
            is_fresh, last_heartbeat_ms = instance.is_fresh(now_ms, silence_ms), known.silent.get(instance.id)
            if not is_fresh and last_heartbeat_ms is None:
                self.store.note_silence(instance, silence_ms)
            elif is_fresh and last_heartbeat_ms is not None:
                self.store.note_return(instance, silence_ms, last_heartbeat_ms)

    def _log_findings(self) -> None:
        """Log each configuration problem of the ring once. A problem is logged again only if it disappears and then
        recurs.
        """
        snapshot = self.snapshot
        zones = [instance.zone for instance in snapshot.instances]
        found = placement_findings(snapshot.rules, zones) if zones else []
        for finding in found:
            if finding.sentence not in self._logged_findings:
                logger.warning("ring configuration ring=%s found=%s", self.config.name, finding.sentence)
        self._logged_findings = frozenset(finding.sentence for finding in found)

    def _set_ring(self, loaded: LoadedRing) -> None:
        """Make ``loaded`` the current ring."""
        known = self._known
        now = self._clock_seconds()
        self._reject_outdated(loaded)
        was_emptied = known.epoch != "" and loaded.epoch != known.epoch
        frozen_ms, frozen_until = known.frozen_ms, known.frozen_until_seconds
        if known.revision >= 0 and (was_emptied or self._is_unavailable(known, now)):
            frozen_ms = (
                self.now_ms() if self._is_unavailable(known, now) or frozen_ms is not None else loaded.view.ring_ms
            )
            frozen_until = now + self._grace_seconds
        if frozen_ms is not None and now >= frozen_until:
            frozen_ms = None
        carried: tuple[Instance, ...] = ()
        if frozen_ms is not None:
            before = known.snapshot.instances if was_emptied else known.carried
            carried = tuple(instance for instance in before if loaded.view.ring.get(instance.id) is None)
        roster = loaded.roster
        # The carried instances may not have restored their copies of the roster yet. But a roster that was read from an
        # outdated Redis would revive finished repairs, and queries would fail if such a member is down.
        if carried and not roster.supersedes(known.roster):
            roster = roster.union(known.roster)
        carried = tuple(instance for instance in carried if instance.id not in roster.departed)
        ring = RingDesc.of((*loaded.view.ring, *carried))
        self._swap(
            _CachedRing(
                snapshot=known.snapshot.updated(ring),
                revision=loaded.view.revision,
                epoch=loaded.epoch,
                ring_ms=loaded.view.ring_ms,
                at_seconds=now,
                damaged=loaded.damaged,
                silent=loaded.silent,
                frozen_ms=frozen_ms,
                frozen_until_seconds=frozen_until,
                carried=carried,
                roster=roster,
            )
        )

    def _reject_outdated(self, loaded: LoadedRing) -> None:
        """Raise RingStoreError if ``loaded`` is older than the current view. It may lack instances that have data."""
        known, now = self._known, self._clock_seconds()
        if loaded.epoch == known.epoch:
            is_outdated = loaded.view.revision < known.revision
        else:  # an emptied Redis has a later epoch, and its roster may still be incomplete
            is_outdated = 0 < loaded.roster.version < known.roster.version and _time(loaded.epoch) < _time(known.epoch)
        if is_outdated:
            if self._outdated_since_seconds is None:
                self._outdated_since_seconds = now
            if now - self._outdated_since_seconds < self._grace_seconds:
                raise RingStoreError("Redis has gone back to an earlier state, and no ingester has restored it yet")
        self._outdated_since_seconds = None

    def _swap(self, known: _CachedRing) -> None:
        if known.revision != self._known.revision:
            self._moved_at = self._clock_seconds()
        if known.revision != self._known.revision or self._unavailable_since is not None:
            logger.info(
                "ring read ring=%s revision=%d instances=%d", self.config.name, known.revision, len(known.snapshot)
            )
        with self._changed:
            self._known = known
            self._unavailable_since = None
            self._last_error = ""
            self._changed.notify_all()
        self._has_tried.set()


def _time(epoch: str) -> list[int]:
    """Return the seconds and microseconds at which an epoch began."""
    return [int(part) for part in epoch.split(".") if part.isdecimal()]
