"""The states of a head and their transitions. See ``ingest/storage/docs/states.md`` for the diagram.

A head is readable in every state except EVICTED. It may be evicted only once queries can see its block.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum


class HeadState(StrEnum):
    """Lifecycle state of a head, from creation to upload and eviction."""

    OPEN = "open"  #: accepts appends
    SEALED = "sealed"  #: accepts no appends; its content is final
    WRITTEN = "written"  #: its block is complete on the local disk
    UPLOADED = "uploaded"  #: its block is in the bucket and in the catalogue
    EVICTED = "evicted"  #: its memory is freed; queries read the block


#: The allowed transitions from each state. UPLOADED follows only WRITTEN, so only complete local blocks are uploaded.
#: An empty head has nothing to write and goes directly from SEALED to EVICTED.
ALLOWED: dict[HeadState, frozenset[HeadState]] = {
    HeadState.OPEN: frozenset({HeadState.SEALED}),
    HeadState.SEALED: frozenset({HeadState.WRITTEN, HeadState.EVICTED}),
    HeadState.WRITTEN: frozenset({HeadState.UPLOADED}),
    HeadState.UPLOADED: frozenset({HeadState.EVICTED}),
    HeadState.EVICTED: frozenset(),
}


@dataclass(frozen=True, slots=True)
class HeadTransition:
    """One entry in a head's state history."""

    at_ns: int
    to: HeadState
    why: str


class HeadTransitionError(Exception):
    """The caller requested an illegal state transition, which is a bug. The message includes the head's history."""

    def __init__(self, state: HeadState, to: HeadState, story: Sequence[HeadTransition]) -> None:
        history = ", then ".join(f"{move.to} at {move.at_ns} ns ({move.why})" for move in story) or "nothing"
        super().__init__(f"a head that is {state} cannot become {to}; earlier transitions: {history}")
        self.state = state
        self.to = to
        self.story = tuple(story)


def step(state: HeadState, to: HeadState, story: Sequence[HeadTransition] = ()) -> HeadState:
    """Check the transition from ``state`` to the new state ``to``, and return the new state.

    Raises :class:`HeadTransitionError` if the transition is not allowed. The error message includes the earlier
    transitions, which are given in ``story``.
    """
    if to not in ALLOWED[state]:
        raise HeadTransitionError(state, to, story)
    return to
