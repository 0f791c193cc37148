"""The history of a tenant's shard size. Writers and readers use the history to decide which size applies.

Growing a tenant's shard only adds instances. To find every instance that received writes since time T, a reader
therefore uses the largest size that was in effect since T, and includes ring changes back to T.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SizeChange:
    """A change of the shard size. A ``size`` of 0 means the whole ring. None means the default size for all tenants."""

    effective_ms: int  #: when writers start using it
    size: int | None


def in_order(changes: Iterable[SizeChange]) -> tuple[SizeChange, ...]:
    """Adjust the timestamps of the changes so that they never decrease. The changes must be in the order they were
    made.

    Without this adjustment, an older change could override a newer change after the clock was set back.
    """
    ordered: list[SizeChange] = []
    latest_ms = 0
    for change in changes:
        latest_ms = max(latest_ms, change.effective_ms)
        ordered.append(SizeChange(latest_ms, change.size))
    return tuple(ordered)


def size_at(own: Sequence[SizeChange], defaults: Sequence[SizeChange], at_ms: int) -> int:
    """Return the shard size in effect at ``at_ms``.

    ``own`` is the history of the tenant's shard size, and ``defaults`` is the history of the default size. Before the
    first change the size is unknown, so 0 (the whole ring) is returned.
    """
    size = _latest(own, at_ms)
    if size is None:
        size = _latest(defaults, at_ms)
    return size or 0


def covering_size(own: Sequence[SizeChange], defaults: Sequence[SizeChange], since_ms: int) -> int:
    """Return the largest shard size in effect at any time since ``since_ms``, including scheduled changes.

    The size 0 means the whole ring, so it counts as larger than any other size.
    """
    sizes = {size_at(own, defaults, since_ms)}
    # After the clock was set back, a change may have been in effect although the next one has the same timestamp.
    for count, change in enumerate(own, start=1):
        if change.effective_ms > since_ms:
            sizes.add(size_at(own[:count], defaults, change.effective_ms))
    for count, change in enumerate(defaults, start=1):
        if change.effective_ms > since_ms:
            sizes.add(size_at(own, defaults[:count], change.effective_ms))
    return 0 if 0 in sizes else max(sizes)


def _latest(changes: Sequence[SizeChange], at_ms: int) -> int | None:
    size = None
    for change in changes:
        if change.effective_ms > at_ms:
            break
        size = change.size
    return size
