"""The lifecycle of an instance as a pure state machine: an event yields the next membership and a list of instructions.

The new membership replaces the old membership only after all instructions have succeeded. If an instruction fails, the
event is retried with the ring's current content. Every step must therefore be correct even if it has already been
partly applied. For example, the instance's ring entry may already have a later state than expected. This means that an
earlier write succeeded but its response was lost.

The ring entry is authoritative for the tokens, the registration time and the read-only flag. The instance is
authoritative for its address, Redis, zone and versions, and overwrites these fields in the entry. The instance also
overwrites the state, unless the entry has a later state.

Two clocks are used and never mixed: ``clock_ms`` is the local monotonic clock, for waits; ``ring_ms`` is the Redis
clock, for timestamps in entries.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, replace

from ring.core.desc import MAIN_REDIS, Instance, RingDesc
from ring.core.join_order import has_joined
from ring.core.states import ALLOWED, RESUMED, InstanceState, step
from ring.core.tokens import attributed_tokens, random_tokens

#: Generates ``count`` tokens for an instance id, avoiding the tokens that are taken.
TokenSource = Callable[[str, int, set[int], random.Random], tuple[int, ...]]


#: Poll interval while waiting for the predecessor to join.
CAN_JOIN_PAUSE_MS = 500


def draw_randomly(_instance_id: str, count: int, taken: set[int], rng: random.Random) -> tuple[int, ...]:
    """The default :data:`TokenSource`."""
    return random_tokens(count, taken, rng)


@dataclass(frozen=True, slots=True)
class InstancePlan:
    """Settings of an instance; fixed while the process runs."""

    id: str
    addr: str
    zone: str = ""
    tokens_per_instance: int = 128
    join_after_ms: int = 0
    observe_period_ms: int = 0
    unregister_on_shutdown: bool = True
    auto_forget_ms: int = 0  #: remove other instances whose heartbeat is older than this; 0 = never
    joins_after: str = ""  #: id of the instance that must join first; empty = none
    can_join_timeout_ms: int = 0  #: longest wait for that instance, after ``join_after_ms``
    versions: tuple[tuple[str, int], ...] = ()
    token_source: TokenSource = draw_randomly
    queue_redis: str = MAIN_REDIS

    def written_over(self, entry: Instance) -> Instance:
        """Return a copy of ``entry`` with the address, zone, versions and queue Redis from these settings."""
        return replace(entry, addr=self.addr, zone=self.zone, versions=self.versions, queue_redis=self.queue_redis)


@dataclass(frozen=True, slots=True)
class View:
    """The state of the ring as seen by one read."""

    ring: RingDesc
    ring_ms: int
    revision: int  #: incremented by every change except heartbeats


@dataclass(frozen=True, slots=True)
class Membership:
    """The state of one instance's ring membership. ``entry`` is the ring entry that the instance last wrote or read."""

    plan: InstancePlan
    entry: Instance
    spare_tokens: tuple[int, ...] = ()  #: tokens read from the tokens file, to be used when joining
    join_at_ms: int | None = None  #: local time of the next attempt to join; only while PENDING
    join_by_ms: int | None = None  #: local time at which to join even without the predecessor; only while PENDING
    observe_until_ms: int | None = None  #: local time; only while JOINING

    @property
    def state(self) -> InstanceState:
        return self.entry.state

    def due_ms(self) -> int | None:
        """Return the local time at which :func:`poll` is due next, or None if nothing is scheduled."""
        return self.join_at_ms if self.state is InstanceState.PENDING else self.observe_until_ms


# ----------------------------------------------------------------------------------------------------- instructions


@dataclass(frozen=True, slots=True)
class Publish:
    """An instruction to write the instance's ring entry with compare-and-swap.

    The write happens only if the stored entry still equals ``expected``. If ``revision`` is given, the ring must also
    still be at that revision. If either condition fails, the step is discarded and the event is retried. The store sets
    the heartbeat.
    """

    entry: Instance
    expected: Instance | None
    reason: str
    revision: int | None = None


@dataclass(frozen=True, slots=True)
class Remove:
    """An instruction to delete a ring entry, unless its heartbeat is newer than ``heartbeat_ms``.

    If ``heartbeat_ms`` is None, the entry is deleted unconditionally.
    """

    instance_id: str
    reason: str
    heartbeat_ms: int | None = None


@dataclass(frozen=True, slots=True)
class SaveTokens:
    """An instruction to save the tokens locally, in case the ring entry is missing after a restart. A failure is not
    fatal.
    """

    tokens: tuple[int, ...]


Instruction = Publish | Remove | SaveTokens


@dataclass(frozen=True, slots=True)
class Step:
    """Instructions to execute, and the membership that applies once they have succeeded."""

    membership: Membership
    instructions: tuple[Instruction, ...] = ()


# ----------------------------------------------------------------------------------------------------------- events


def start(plan: InstancePlan, view: View, file_tokens: tuple[int, ...], clock_ms: int, rng: random.Random) -> Step:
    """Register in the ring, or resume from the existing entry.

    ``file_tokens`` are used only if the entry has no tokens. Tokens that another instance has taken are skipped.
    """
    found = view.ring.get(plan.id)
    if found is None:
        base = Instance(plan.id, plan.addr, plan.zone, InstanceState.PENDING, registered_ms=view.ring_ms)
    else:
        base = replace(found, state=RESUMED[found.state])
        if found.state is InstanceState.LEAVING:
            base = _with_bypass(base, False, view.ring_ms)
    base = plan.written_over(base)
    reason = "started" if found is None else f"restarted, was {found.state}"
    if base.state is InstanceState.ACTIVE and base.tokens:
        tokens = base.tokens
        if found is not None and found.state is InstanceState.LEAVING:
            tokens = _resize_tokens(plan, tokens, view.ring, rng)
        entry = replace(base, tokens=tokens)
        revision = view.revision if tokens != base.tokens else None
        membership = Membership(plan, entry)
        return Step(membership, (Publish(entry, found, reason, revision), SaveTokens(tokens)))
    spare: tuple[int, ...] = ()
    if not base.tokens:
        taken = view.ring.taken_tokens(besides=plan.id)
        spare = tuple(token for token in file_tokens if token not in taken)
        if len(spare) >= plan.tokens_per_instance:
            entry = replace(base, state=InstanceState.ACTIVE, tokens=spare)
            why = f"{reason}, tokens restored"
            return Step(Membership(plan, entry), (Publish(entry, found, why, view.revision), SaveTokens(spare)))
    entry = replace(base, state=InstanceState.PENDING)
    join_at_ms = clock_ms + plan.join_after_ms
    membership = Membership(plan, entry, spare, join_at_ms, join_by_ms=join_at_ms + plan.can_join_timeout_ms)
    return Step(membership, (Publish(entry, found, reason),))


def poll(membership: Membership, view: View, clock_ms: int, rng: random.Random) -> Step:
    """Handle a timer event.

    The instance joins the ring once the join delay is over. The instance becomes active after the observation period,
    unless another instance has claimed one of its tokens.
    """
    found = view.ring.get(membership.plan.id)
    if found is None:
        return _register_again(membership, view.ring_ms)
    due = membership.due_ms()
    if due is None or clock_ms < due:
        return Step(membership)
    if membership.state is InstanceState.PENDING:
        if must_wait(membership, view.ring, clock_ms):
            return Step(replace(membership, join_at_ms=clock_ms + CAN_JOIN_PAUSE_MS))
        return _join(membership, found, view, clock_ms, rng)
    if membership.state is InstanceState.JOINING:
        return _end_observation(membership, found, view, clock_ms, rng)
    return Step(membership)


def must_wait(membership: Membership, ring: RingDesc, clock_ms: int) -> bool:
    """Return whether the instance must still wait for the preceding instance to join. The wait ends at a timeout."""
    before, until_ms = membership.plan.joins_after, membership.join_by_ms
    return bool(before) and not has_joined(ring, before) and until_ms is not None and clock_ms < until_ms


def beat(membership: Membership, found: Instance | None, ring_ms: int, clock_ms: int) -> Step:
    """Process the result of a heartbeat. ``found`` is the instance's entry, or None if the ring has lost the entry.

    A lost entry is rewritten with the same tokens and a new registration time. While the entry was missing, other
    instances may have received writes for this instance's keys. Because of the new registration time, reads with a
    lookback also include those instances.
    """
    if found is None:
        return _register_again(membership, ring_ms)
    if _is_outdated(found, membership.entry):
        return Step(membership, (Publish(membership.entry, found, "the ring entry was outdated"),))
    membership = _caught_up(membership, found, clock_ms)
    mine = membership.entry
    plan = membership.plan
    tokens = found.tokens or mine.tokens
    wanted = replace(plan.written_over(found), state=mine.state, tokens=tokens)
    if found.state is not mine.state:
        wanted = replace(wanted, is_bypassed=mine.is_bypassed)
    after = replace(membership, entry=wanted)
    instructions: list[Instruction] = []
    if wanted != found:
        instructions.append(Publish(wanted, found, "the ring entry differed from the instance's own state"))
    if tokens != mine.tokens:
        instructions.append(SaveTokens(tokens))
    return Step(after, tuple(instructions))


def forget_silent(membership: Membership, view: View) -> Step:
    """Remove other instances whose heartbeat is older than ``auto_forget_ms``."""
    limit = membership.plan.auto_forget_ms
    if limit <= 0:
        return Step(membership)
    expired = [
        Remove(other.id, f"forgotten by {membership.plan.id}: no heartbeat for too long", other.heartbeat_ms)
        for other in view.ring
        if other.id != membership.plan.id and view.ring_ms - other.heartbeat_ms > limit
    ]
    return Step(membership, tuple(expired))


def leave(membership: Membership, found: Instance | None, ring_ms: int) -> Step:
    """Start leaving the ring, so that the instance receives no new writes.

    If the instance never became active, its entry is not updated.
    """
    if membership.state in (InstanceState.PENDING, InstanceState.JOINING):
        return Step(replace(membership, join_at_ms=None, join_by_ms=None, observe_until_ms=None))
    state = step(membership.state, InstanceState.LEAVING)
    if found is None:
        again = _register_again(membership, ring_ms).membership.entry
        entry = replace(again, state=state)
    else:
        entry = replace(found, state=state)
    if entry == found:
        return Step(replace(membership, entry=entry))
    entry = _with_bypass(entry, True, ring_ms)
    return Step(replace(membership, entry=entry), (Publish(entry, found, "leaving"),))


def finish(membership: Membership, unregister: bool | None = None) -> tuple[Instruction, ...]:
    """Return the final instructions, to run once all data is safe.

    If ``unregister`` is given, it overrides the plan's ``unregister_on_shutdown`` setting.
    """
    wanted = membership.plan.unregister_on_shutdown if unregister is None else unregister
    return (Remove(membership.plan.id, "left"),) if wanted else ()


# ---------------------------------------------------------------------------------------------------------- details


def _with_bypass(entry: Instance, is_bypassed: bool, ring_ms: int) -> Instance:
    """Start or end the writes to a substitute. A read-only instance has one anyway."""
    changed_ms = entry.read_only_updated_ms if entry.read_only else max(ring_ms, entry.read_only_updated_ms)
    return replace(
        entry, is_bypassed=is_bypassed, read_only_updated_ms=changed_ms, flag_changed_ms=entry.read_only_changed_ms
    )


def _is_outdated(found: Instance, mine: Instance) -> bool:
    """Return whether Redis has gone back to an earlier entry, possibly that of a predecessor that was leaving."""
    if found.state is InstanceState.LEAVING and mine.state is not InstanceState.LEAVING:
        return True
    return found.registered_ms < mine.registered_ms or found.read_only_updated_ms < mine.read_only_updated_ms


def _caught_up(membership: Membership, found: Instance, clock_ms: int) -> Membership:
    """Adopt the state of the ring entry if an earlier write succeeded but its response was lost."""
    if found.state not in ALLOWED[membership.state] or found.state is InstanceState.PENDING or not found.tokens:
        return membership
    observing = found.state is InstanceState.JOINING
    return replace(
        membership,
        entry=replace(membership.entry, state=found.state),
        join_at_ms=None,
        join_by_ms=None,
        observe_until_ms=clock_ms + membership.plan.observe_period_ms if observing else None,
    )


def _register_again(membership: Membership, ring_ms: int) -> Step:
    entry = replace(membership.entry, registered_ms=ring_ms, heartbeat_ms=ring_ms)
    return Step(replace(membership, entry=entry), (Publish(entry, None, "entry was missing, registered again"),))


def _join(membership: Membership, found: Instance, view: View, clock_ms: int, rng: random.Random) -> Step:
    """Join the ring by publishing tokens.

    The tokens come from the ring entry or, if the entry has none, from the tokens file. New tokens are generated to
    reach the configured number.
    """
    plan = membership.plan
    taken = view.ring.taken_tokens(besides=plan.id)
    held = attributed_tokens(view.ring, plan.id) or tuple(t for t in membership.spare_tokens if t not in taken)
    tokens = _fill_tokens(plan, held, taken, rng)
    return _publish_tokens(membership, found, tokens, InstanceState.JOINING, view, clock_ms)


def _end_observation(membership: Membership, found: Instance, view: View, clock_ms: int, rng: random.Random) -> Step:
    """End the observation period, and become active if no other instance has claimed any of the tokens.

    If tokens were lost in a conflict, replace them and observe for another period.
    """
    plan = membership.plan
    owned = attributed_tokens(view.ring, plan.id)
    if owned and len(owned) == len(found.tokens):
        return _publish_tokens(membership, found, owned, InstanceState.ACTIVE, view, clock_ms)
    tokens = _fill_tokens(plan, owned, view.ring.taken_tokens(besides=plan.id), rng)
    return _publish_tokens(membership, found, tokens, InstanceState.JOINING, view, clock_ms)


def _publish_tokens(
    membership: Membership,
    found: Instance,
    tokens: tuple[int, ...],
    state: InstanceState,
    view: View,
    clock_ms: int,
) -> Step:
    plan = membership.plan
    entry = replace(plan.written_over(found), state=step(membership.state, state), tokens=tokens)
    if state is InstanceState.JOINING:
        entry = replace(entry, is_bypassed=True)
    else:
        entry = replace(entry, is_bypassed=False, registered_ms=max(view.ring_ms, found.registered_ms))
    until = clock_ms + plan.observe_period_ms if state is InstanceState.JOINING else None
    reason = f"tokens published, observing for {plan.observe_period_ms} ms" if until is not None else "joined"
    instructions: tuple[Instruction, ...] = (Publish(entry, found, reason, view.revision),)
    if state is InstanceState.ACTIVE:
        instructions = (*instructions, SaveTokens(tokens))
    after = replace(membership, entry=entry, join_at_ms=None, join_by_ms=None, observe_until_ms=until)
    return Step(after, instructions)


def _fill_tokens(plan: InstancePlan, held: tuple[int, ...], taken: set[int], rng: random.Random) -> tuple[int, ...]:
    """Return the tokens in ``held``, plus as many new tokens as are needed to reach the configured number."""
    missing = plan.tokens_per_instance - len(held)
    if missing <= 0:
        return held
    return tuple(sorted((*held, *plan.token_source(plan.id, missing, taken | set(held), rng))))


def _resize_tokens(plan: InstancePlan, held: tuple[int, ...], ring: RingDesc, rng: random.Random) -> tuple[int, ...]:
    """Return ``held`` resized to the configured number of tokens. Missing tokens are generated, and surplus tokens are
    dropped at random.
    """
    if len(held) > plan.tokens_per_instance:
        return tuple(sorted(rng.sample(held, plan.tokens_per_instance)))
    return _fill_tokens(plan, held, ring.taken_tokens(besides=plan.id), rng)
