"""Invariants of a ring member, checked after each step."""

from __future__ import annotations

from ring.core.lifecycle import Membership
from ring.core.states import InstanceState


def broken_invariants(membership: Membership) -> list[str]:
    """Return the invariants that a membership breaks."""
    entry, plan = membership.entry, membership.plan
    broken = []
    if (entry.id, entry.addr, entry.zone) != (plan.id, plan.addr, plan.zone):
        broken.append("the entry is not about the instance of the plan")
    if entry.state is not InstanceState.PENDING and not entry.tokens:
        broken.append(f"{entry.state} without tokens")
    if list(entry.tokens) != sorted(set(entry.tokens)):
        broken.append("tokens are not ascending and unique")
    if membership.join_at_ms is not None and entry.state is not InstanceState.PENDING:
        broken.append(f"{entry.state} but waiting to join")
    if membership.observe_until_ms is not None and entry.state is not InstanceState.JOINING:
        broken.append(f"{entry.state} but observing")
    return broken
