"""Access to the ring store and the ingester queues for administrative actions."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import redis

from ingest.distributor.reroute import QueueOutcome
from ingest.operations.ports import RingEntries, RingEntry
from ingest.operations.types import QueueAction, ServiceUnreachableError
from ring.config import RingConfig
from ring.errors import RingStoreError
from ring.redis_store import RedisRingStore


class StoredEntries(RingEntries):
    """Reads and changes ring entries directly in the store, because a cached view can be two seconds old."""

    def __init__(self, store: RedisRingStore, config: RingConfig) -> None:
        self._store = store
        self._config = config

    def find(self, instance: str) -> RingEntry | None:
        """Return an instance's entry, or None if it is missing or unreadable. Raises ServiceUnreachableError."""
        with _redis_is_needed():
            found, now_ms = self._store.entry(instance)
        if found is None:
            return None
        return RingEntry(found.is_fresh(now_ms, self._config.silence_ms), found.read_only, found.read_only_updated_ms)

    def is_registered(self, instance: str) -> bool:
        """Return whether the ring has an entry for the instance, readable or not. Raises ServiceUnreachableError."""
        with _redis_is_needed():
            return self._store.has(instance)

    def loss_by_forgetting(self, instance: str) -> str:
        """Return a warning if the instance may have the last copy of some data. Raises ServiceUnreachableError."""
        with _redis_is_needed():
            return self._store.load().roster.loss_by_forgetting(instance, self._config.rules.replication)

    def set_read_only(self, instance: str, read_only: bool, reason: str) -> bool:
        """Set the read-only flag. Return False if the instance is not in the ring. Raises ServiceUnreachableError."""
        with _redis_is_needed():
            return self._store.set_read_only(instance, read_only, reason)

    def remove(self, instance: str, reason: str) -> bool:
        """Delete an instance's ring entry, even if the entry is unreadable.

        Returns False if there was no entry. Raises ServiceUnreachableError.
        """
        with _redis_is_needed():
            return self._store.remove(instance, reason)


class SettledQueues:
    """Reroutes or purges the queue of an instance that was removed from the ring."""

    def __init__(self, reroute: Callable[[str], QueueOutcome], purge: Callable[[str], QueueOutcome]) -> None:
        self._handlers = {QueueAction.REROUTE: reroute, QueueAction.PURGE: purge}

    def settle(self, instance: str, fate: QueueAction) -> str:
        """Apply the action ``fate`` to the instance's queue and return a summary. Raises ServiceUnreachableError."""
        handler = self._handlers.get(fate)
        if handler is None:
            return "The instance's messages stay in its queue until they expire."
        with _redis_is_needed():
            outcome = handler(instance)
        done = (
            f"{outcome.messages} messages removed from the instance's queue, {outcome.records} profiles stored "
            "elsewhere."
        )
        return f"{done} {outcome.left} messages are left: {outcome.why_left}" if outcome.left else done


@contextmanager
def _redis_is_needed() -> Iterator[None]:
    try:
        yield
    except (redis.RedisError, RingStoreError, OSError) as error:
        raise ServiceUnreachableError(f"The ring cannot be reached: {error}") from error
