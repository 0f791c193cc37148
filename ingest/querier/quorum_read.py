"""Chooses the ingesters to query: a minimal quorum first, and more if some fail or are slow.

This is a pure state machine for one quorum read. Its inputs are events (start, response, timer). Its output is the
sources to query now, the next wake-up time, and whether the read is finished.

The quorum is counted in *groups*. With zone awareness a group is a zone; otherwise it is a single instance. A group is
complete once all its members have responded, so a group with an unavailable member can never be complete. Any
``needed`` complete groups together have every acknowledged write.

The read first queries ``needed`` groups whose members are all available. Another group is added whenever a group fails
or the hedging delay passes. Groups with an unavailable member are queried last, to improve a result that can no longer
be complete.
"""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class QuorumGroup:
    """A zone or a single instance, which counts as one unit of the quorum."""

    name: str
    members: tuple[str, ...]  #: the available instances
    is_whole: bool = True  #: all instances of the group are available


@dataclass(frozen=True, slots=True)
class NextStep:
    """What the caller should do after an event."""

    ask: tuple[str, ...] = ()  #: sources to query now
    wake_at_seconds: float | None = None  #: when to call ``waited`` if no response arrives; None waits for the deadline
    done: bool = False  #: there is nothing more to wait for


class QuorumReadTracker:
    """Tracks one quorum read. Not thread-safe."""

    def __init__(self, groups: Sequence[QuorumGroup], needed: int, hedge_seconds: float) -> None:
        """Create the tracker. ``groups`` must be in order of preference.

        ``needed`` is the number of groups whose members must all respond. Raises ValueError if the hedging delay is
        negative or ``needed`` is below 1.
        """
        if hedge_seconds < 0:
            raise ValueError(f"the hedging delay must not be negative: {hedge_seconds:g} s")
        if needed < 1:
            raise ValueError("a quorum read must require at least one source")
        self._groups = sorted(groups, key=lambda group: not group.is_whole)
        self._needed = needed
        self._hedge_seconds = hedge_seconds
        self._begun = 0  # number of groups queried so far
        self._queried: set[str] = set()
        self._good: set[str] = set()
        self._failed: set[str] = set()
        self._wake_at_seconds = 0.0

    @property
    def is_complete(self) -> bool:
        """Whether enough groups have responded in full."""
        complete = sum(group.is_whole and self._good.issuperset(group.members) for group in self._groups)
        return complete >= self._needed

    def first(self, groups: int) -> frozenset[str]:
        """Return the members of the first ``groups`` groups, in the order in which they are queried."""
        return frozenset(member for group in self._groups[:groups] for member in group.members)

    def on_start(self, now_seconds: float) -> NextStep:
        """Start the read."""
        return self._go_on(now_seconds, 0)

    def on_reply(self, source: str, is_good: bool, now_seconds: float) -> NextStep:
        """Record a source's response. An error or a corrupt response does not count towards the quorum."""
        (self._good if is_good else self._failed).add(source)
        return self._go_on(now_seconds, 0)

    def on_timer(self, now_seconds: float) -> NextStep:
        """Handle a timer event: if the hedging delay has passed, query one more group."""
        return self._go_on(now_seconds, int(now_seconds >= self._wake_at_seconds))

    def _go_on(self, now_seconds: float, hedges: int) -> NextStep:
        if self.is_complete:
            return NextStep(done=True)
        begun = self._groups[: self._begun]
        hopeful = sum(group.is_whole and not self._failed.intersection(group.members) for group in begun)
        to_query = self._begin(max(hedges, self._needed - hopeful))
        if to_query:
            self._queried.update(to_query)
            self._wake_at_seconds = now_seconds + self._hedge_seconds
        wake_at_seconds = self._wake_at_seconds if self._begun < len(self._groups) else None
        return NextStep(to_query, wake_at_seconds, done=self._queried <= self._good | self._failed)

    def _begin(self, wanted: int) -> tuple[str, ...]:
        """Start groups until ``wanted`` fully available groups have been started, and return the members to query.

        If too few groups are fully available, all remaining groups are started.
        """
        to_query: list[str] = []
        while wanted > 0 and self._begun < len(self._groups):
            group = self._groups[self._begun]
            self._begun += 1
            to_query += group.members
            wanted -= group.is_whole
        return tuple(to_query)
