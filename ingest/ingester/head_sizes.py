"""Tracks the memory of all heads incrementally, so that a commit's cost does not depend on the number of tenants.

A head grows only when data is appended, so it is measured after each append. A head is included in the total until it
is replaced by its block.
"""

import threading
from collections.abc import Sequence

from ingest.ingester.heads import AnyHead
from ingest.storage.head.states import HeadState


class HeadSizes:
    """The last measured size of each head. Thread-safe: commits measure heads, and maintenance removes them."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._open: dict[str, tuple[AnyHead, int]] = {}  # by ULID
        self._sealed: dict[str, int] = {}
        self._open_bytes = 0
        self._sealed_bytes = 0

    @property
    def total_bytes(self) -> int:
        """The total size of all heads in bytes, including sealed heads."""
        with self._lock:
            return self._open_bytes + self._sealed_bytes

    def measure(self, head: AnyHead) -> None:
        """Record a head's current size and state. Once a head has been written as a block, its size is no longer
        counted.
        """
        size = head.memory_bytes
        with self._lock:
            self._remove(head.part_id)
            if head.state is HeadState.OPEN:
                self._open[head.part_id] = (head, size)
                self._open_bytes += size
            elif head.state is HeadState.SEALED:
                self._sealed[head.part_id] = size
                self._sealed_bytes += size

    def let_go(self, head: AnyHead) -> None:
        """Stop counting a head that has been replaced by its block."""
        with self._lock:
            self._remove(head.part_id)

    def too_large(self, grown: Sequence[AnyHead], head_max_bytes: int, heads_max_bytes: int) -> list[AnyHead]:
        """Measure the heads in ``grown``, and return the heads that should be sealed.

        A head should be sealed if it exceeds ``head_max_bytes``. In addition, if all open heads together exceed half of
        ``heads_max_bytes``, the largest are sealed until the rest use at most three eighths of that limit. The heads
        can then grow by an eighth of the limit before they must all be scanned again.
        """
        for head in grown:
            self.measure(head)
        with self._lock:
            due = [head for head in grown if self._open[head.part_id][1] > head_max_bytes]
            left_bytes = self._open_bytes - sum(self._open[head.part_id][1] for head in due)
            if 2 * left_bytes <= heads_max_bytes:
                return due
            others = self._open.keys() - {head.part_id for head in due}
            for head, size in sorted(
                (self._open[ulid] for ulid in others), key=lambda sized_head: sized_head[1], reverse=True
            ):
                due.append(head)
                left_bytes -= size
                if 8 * left_bytes <= 3 * heads_max_bytes:
                    break
            return due

    def _remove(self, ulid: str) -> None:
        if ulid in self._open:
            self._open_bytes -= self._open.pop(ulid)[1]
        self._sealed_bytes -= self._sealed.pop(ulid, 0)
