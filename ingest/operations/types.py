"""Types for operator actions on an ingester, and for their results."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class RingAction(StrEnum):
    """An operator action. The values appear in the audit log and in REST responses."""

    FLUSH = "flush"
    SET_READ_ONLY = "set-read-only"
    UNSET_READ_ONLY = "unset-read-only"
    PREPARE_SHUTDOWN = "prepare-shutdown"
    CANCEL_SHUTDOWN = "cancel-prepared-shutdown"
    SET_UNREGISTER = "set-unregister-on-shutdown"
    SHUTDOWN = "shutdown"
    RESTART = "restart"
    FORGET = "forget"


class ActionOutcome(StrEnum):
    """How an action ended."""

    DONE = "done"
    UNCHANGED = "unchanged"  #: already in the requested state
    ACCEPTED = "accepted"  #: the ingester received the command and is working on it
    NOT_FOUND = "not found"
    CONFLICT = "conflict"  #: not allowed in the current state; nothing was done
    NO_ANSWER = "no answer"  #: the ingester did not respond in time
    FAILED = "failed"  #: attempted without success; safe to retry
    UNAVAILABLE = "unavailable"  #: Redis or the audit log cannot be reached; nothing was done


#: Outcomes in which the requested state has been reached, or will be.
GOOD = frozenset({ActionOutcome.DONE, ActionOutcome.UNCHANGED, ActionOutcome.ACCEPTED})


class IngesterCommand(StrEnum):
    """A command sent to an ingester through its queue. The values are part of the wire format."""

    FLUSH = "flush"
    FLUSH_AND_WAIT = "flush-and-wait"
    GET_PREPARED = "get-prepared"
    PREPARE_SHUTDOWN = "prepare-shutdown"
    CANCEL_SHUTDOWN = "cancel-shutdown"
    GET_UNREGISTER = "get-unregister"
    UNREGISTER = "unregister"
    KEEP_REGISTERED = "keep-registered"
    UNREGISTER_AS_CONFIGURED = "unregister-as-configured"
    SHUTDOWN = "shutdown"
    RESTART = "restart"
    EVICT_REMOVED_TENANTS = "evict-removed-tenants"


#: Commands that wait for uploads to finish. All other commands return immediately.
SLOW_COMMANDS = frozenset(
    {IngesterCommand.FLUSH_AND_WAIT, IngesterCommand.SHUTDOWN, IngesterCommand.EVICT_REMOVED_TENANTS}
)


class QueueAction(StrEnum):
    """What to do with the queued messages of an instance that is removed from the ring."""

    REROUTE = "reroute"  #: to the instances that now own their series
    PURGE = "purge"
    KEEP = "keep"  #: in case the instance returns before the payloads expire


@dataclass(frozen=True, slots=True)
class Actor:
    """The user or program that performs an action."""

    name: str
    source: str  #: the client's address, or ``manage.py``
    user_id: int | None = None  #: the account that the actor uses, directly or through one of its tokens


@dataclass(frozen=True, slots=True)
class ActionResult:
    """The outcome of an action or command, with a message for the operator."""

    outcome: ActionOutcome
    message: str
    details: Mapping[str, object] = field(default_factory=dict)

    @property
    def is_good(self) -> bool:
        """Whether the action has succeeded or was accepted."""
        return self.outcome in GOOD


@dataclass(frozen=True, slots=True)
class Timeouts:
    """How long to wait for an ingester's response."""

    quick_seconds: float
    slow_seconds: float  #: for :data:`SLOW_COMMANDS`

    def of(self, order: IngesterCommand) -> float:
        """Return the timeout for a command."""
        return self.slow_seconds if order in SLOW_COMMANDS else self.quick_seconds


class ServiceUnreachableError(Exception):
    """Redis or the audit log's database is unreachable. The message names the service and the cause."""
