"""Instance states, their transitions, and how reads and writes treat each state.

UNHEALTHY is not stored: each reader derives it from the heartbeat's age. There is no LEFT state either: the ring has
one authoritative copy, so leaving deletes the entry.

States are strings, so that a missing or zero value cannot be mistaken for ACTIVE.
"""

from dataclasses import dataclass
from enum import StrEnum

from ring.errors import IllegalTransitionError


class InstanceState(StrEnum):
    """The state that an instance reports for itself."""

    PENDING = "PENDING"  #: started; owns no keys yet
    JOINING = "JOINING"  #: its tokens are published and are watched for conflicts
    ACTIVE = "ACTIVE"  #: serves writes and reads
    LEAVING = "LEAVING"  #: accepts no new writes; serves reads while it flushes


#: Shown on pages and in the history instead of the stored state when the heartbeat is too old.
UNHEALTHY = "UNHEALTHY"


#: The transitions that a running instance may make. Any other is a programming error.
ALLOWED: frozendict[InstanceState, frozenset[InstanceState]] = frozendict(
    {
        InstanceState.PENDING: frozenset({InstanceState.JOINING}),
        InstanceState.JOINING: frozenset({InstanceState.PENDING, InstanceState.ACTIVE}),
        InstanceState.ACTIVE: frozenset({InstanceState.LEAVING}),
        InstanceState.LEAVING: frozenset(),
    }
)

#: Stored state -> state after a restart: an interrupted join starts over, and an interrupted leave is cancelled.
RESUMED: frozendict[InstanceState, InstanceState] = frozendict(
    {
        InstanceState.PENDING: InstanceState.PENDING,
        InstanceState.JOINING: InstanceState.PENDING,
        InstanceState.ACTIVE: InstanceState.ACTIVE,
        InstanceState.LEAVING: InstanceState.ACTIVE,
    }
)


def step(current: InstanceState, target: InstanceState) -> InstanceState:
    """Return ``target`` if it equals ``current`` or is a legal next state. Otherwise raise IllegalTransitionError."""
    if target is not current and target not in ALLOWED[current]:
        raise IllegalTransitionError(current, target)
    return target


@dataclass(frozen=True, slots=True)
class Operation:
    """Defines how a ring operation (read or write) treats each instance state.

    An operation has two sets of states. The first set contains the states in which an instance can serve the operation.
    The second contains the states in which the replica set gets an additional instance as a substitute.
    """

    name: str
    healthy: frozenset[InstanceState]  #: states in which an instance with a fresh heartbeat can serve the operation
    extending: frozenset[InstanceState]  #: states in which an instance needs a substitute, regardless of its heartbeat


_PENDING, _JOINING, _ACTIVE, _LEAVING = InstanceState

#: Writes keep the full replication factor while an instance joins or leaves, which spreads series over more instances.
WRITE = Operation("write", frozenset({_ACTIVE}), frozenset({_PENDING, _JOINING, _LEAVING}))

#: An instance that joins with data counts as unavailable; see :meth:`ring.core.roster.Roster.absent`.
READ = Operation("read", frozenset({_ACTIVE, _LEAVING}), frozenset({_PENDING, _JOINING}))

#: The operation for counters and pages: an instance in any state is healthy while its heartbeat is fresh.
REPORTING = Operation("reporting", frozenset(InstanceState), frozenset())

OPERATIONS = (WRITE, READ, REPORTING)
