"""The history of a tenant's shard size, from which writers and readers derive the size they use.

A shard contains every smaller shard of the same tenant. A reader that uses the largest size since some time, with a
lookback to that time, therefore finds every instance that was written to since then.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SizeChange:
    """A change of the shard size. ``size`` 0 is the whole ring, and None the default for all tenants."""

    effective_ms: int  #: when writers start using it
    size: int | None


def in_order(changes: Iterable[SizeChange]) -> tuple[SizeChange, ...]:
    """Return the changes, given in the order they were made, with non-decreasing times.

    This keeps an older change from overriding a newer one after the clock was set back.
    """
    ordered: list[SizeChange] = []
    latest_ms = 0
    for change in changes:
        latest_ms = max(latest_ms, change.effective_ms)
        ordered.append(SizeChange(latest_ms, change.size))
    return tuple(ordered)


def size_at(own: Sequence[SizeChange], defaults: Sequence[SizeChange], at_ms: int) -> int:
    """Return the size in effect at ``at_ms``, from the tenant's changes and those of the default.

    Before the first change the size is unknown, so 0 (the whole ring) is returned.
    """
    size = _latest(own, at_ms)
    if size is None:
        size = _latest(defaults, at_ms)
    return size or 0


def covering_size(own: Sequence[SizeChange], defaults: Sequence[SizeChange], since_ms: int) -> int:
    """Return the largest size in effect from ``since_ms`` on, including scheduled changes.

    0, the whole ring, counts as the largest.
    """
    later = {change.effective_ms for change in (*own, *defaults) if change.effective_ms > since_ms}
    sizes = {size_at(own, defaults, change_ms) for change_ms in {since_ms, *later}}
    return 0 if 0 in sizes else max(sizes)


def _latest(changes: Sequence[SizeChange], at_ms: int) -> int | None:
    size = None
    for change in changes:
        if change.effective_ms > at_ms:
            break
        size = change.size
    return size
