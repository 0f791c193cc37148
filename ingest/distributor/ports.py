"""The interfaces that the distributor uses to place series on the ring and to publish batches to ingesters."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from ingest.profiles.record.acks import AckCode
from ingest.profiles.stacks.columns import I64


@dataclass(frozen=True, slots=True)
class ReplicaSet:
    """The ingesters that must store a series, and the number of these ingesters that may fail."""

    instances: tuple[str, ...]
    max_errors: int
    absent: tuple[str, ...] = ()  #: unavailable owners of the key; they get a hint, and no push waits for them


@dataclass(frozen=True, slots=True)
class NoReplicaSet:
    """The reason why there is no replica set for a key, as a message for the sender."""

    message: str


class Placement(Protocol):
    """Maps series to replica sets."""

    def replica_sets(self, tenant: str, placements: Sequence[str]) -> list[ReplicaSet | NoReplicaSet]:
        """Return one replica set for each placement string.

        All sets are computed from the same snapshot of the ring.
        """
        ...

    def divide(self, tenant: str, tokens: I64) -> tuple[Sequence[ReplicaSet | NoReplicaSet], I64]:
        """Map ring tokens to replica sets.

        Returns the distinct replica sets, and an array with the index of each token's set.
        """
        ...


@dataclass(frozen=True, slots=True)
class Batch:
    """One batch of writes. It has the payloads, which all replicas share, and one message per ingester.

    Each message names the payloads that its ingester must store.
    """

    batch_id: str
    payloads: Mapping[str, bytes]  #: payload name -> concatenated push records
    messages: Mapping[str, tuple[str, ...]]  #: instance id -> names of the payloads it is to store, in order
    #: Like ``messages``, but for unavailable instances. The message waits in the instance's queue until the instance
    #: returns.
    hints: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


class Publisher(Protocol):
    """Sends batches to the ingesters' queues."""

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        """Send the batch. Return the ingesters whose ack the caller must not wait for, each with a reason code.

        The code BACKLOGGED means that the message was queued nevertheless. Any other code means that the message was
        not queued. An ingester that is already known to be unavailable is returned only if its message could not be
        queued. If the broker is down, this method returns all ingesters instead of raising.
        """
        ...

    def discard(self, payload_names: Sequence[str]) -> None:
        """Delete payloads that are no longer needed. A failure is harmless, because payloads expire."""
        ...
