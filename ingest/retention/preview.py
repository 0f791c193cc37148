"""Effect of a retention period on the blocks of a tenant, in numbers and in words."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial

from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from ingest.text.units import counted, quantity, shown_ns

#: The limit that says how long the profiles of a tenant are kept.
PERIOD = BY_COLUMN["compactor_blocks_retention_period"]
#: The limit that says which of them are kept for another time.
RULES = BY_COLUMN["compactor_retention_rules"]


@dataclass(frozen=True, slots=True)
class Total:
    """Totals of some blocks. Times are Unix nanoseconds, 0 without blocks."""

    blocks: int
    size_bytes: int
    min_time_ns: int
    max_time_ns: int


@dataclass(frozen=True, slots=True)
class Preview:
    """Blocks of one tenant that the next rounds would hide, delete or keep with a period."""

    content: str  #: what they are of, ``profiles`` or ``metrics``
    now_ns: int
    to_mark: Total  #: hidden by the next round
    files_go_ns: int  #: when their objects are deleted, at the earliest
    marked: Total  #: hidden already, and would go
    marked_go_ns: int  #: when the objects of the first of them are deleted, at the earliest
    to_unmark: Total  #: hidden already, and would come back
    kept: Total  #: all that would stay

    @property
    def deletes_something(self) -> bool:
        """Return whether any block would be deleted."""
        return bool(self.to_mark.blocks or self.marked.blocks)


@dataclass(slots=True)
class RuleShare:
    """Share of a tenant's blocks that a retention rule applies to. Rows are counted in each replica."""

    content: str  #: what the rows are, ``profiles`` or ``samples of metrics``
    rows: int = 0
    old_rows: int = 0  #: beyond the period of the rule

    def sentence(self, selector: str, period: str, all_rows: int) -> str:
        """Return the share in words."""
        if not self.rows:
            return f"{selector} {period}: no {self.content} match first."
        return (
            f"{selector} {period}: {self.rows / all_rows:.1%} of the stored {self.content} match first, "
            f"{self.old_rows / self.rows:.1%} of them are older."
        )


def sentences(previews: Iterable[Preview]) -> list[str]:
    """Return previews in words, one sentence for each group of blocks that there is."""
    told = [sentence for found in previews for sentence in _sentences(found)]
    return told or ["The tenant has no blocks in the bucket."]


def _sentences(found: Preview) -> Iterator[str]:
    shown = partial(_shown, content=found.content)
    if found.to_mark.blocks:
        yield (
            f"The next run hides {shown(found.to_mark)}. They are deleted after {shown_ns(found.files_go_ns)} UTC; "
            "until then, a longer period restores them."
        )
    if found.marked.blocks:
        yield f"Already hidden, to be deleted from {shown_ns(found.marked_go_ns)} UTC: {shown(found.marked)}."
    if found.to_unmark.blocks:
        yield f"The next run restores: {shown(found.to_unmark)}."
    if found.kept.blocks:
        yield f"Retained: {shown(found.kept)}."


def _shown(total: Total, content: str) -> str:
    together = "" if total.blocks == 1 else " together"
    return (
        f"{counted(total.blocks, 'block')} of {quantity(total.size_bytes, 'bytes')}{together}, with {content} from "
        f"{shown_ns(total.min_time_ns)} to {shown_ns(total.max_time_ns)} UTC"
    )
