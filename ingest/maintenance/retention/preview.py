"""Previews the effect of a retention period on a tenant's blocks, as totals and as messages."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, tzinfo
from functools import partial

from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from phlareweb.common.text.units import counted, quantity, shown_ns

#: The limit that sets a tenant's retention period.
PERIOD = BY_COLUMN["compactor_blocks_retention_period"]
#: The limit that overrides the period for profiles that match a selector.
RULES = BY_COLUMN["compactor_retention_rules"]
#: The limit that retains roll-ups for longer than their profiles.
ROLLUP_PERIOD = BY_COLUMN["compactor_rollup_retention_period"]
RETENTION_LIMITS = (PERIOD, RULES, ROLLUP_PERIOD)


@dataclass(frozen=True, slots=True)
class Total:
    """Totals over a set of blocks. Times are Unix nanoseconds, or 0 if the set is empty."""

    blocks: int
    size_bytes: int
    min_time_ns: int
    max_time_ns: int


@dataclass(frozen=True, slots=True)
class Preview:
    """The blocks of one tenant that retention would hide, delete, restore or retain under a given period."""

    content: str  #: ``profiles``, ``metrics`` or ``stacks``
    now_ns: int
    to_mark: Total  #: would be hidden by the next run
    files_go_ns: int  #: earliest time at which their objects are deleted
    marked: Total  #: already hidden, and would be deleted
    marked_go_ns: int  #: earliest time at which the first of those is deleted
    to_unmark: Total  #: already hidden, and would be restored
    kept: Total  #: would be retained
    noun: str = "block"

    @property
    def deletes_something(self) -> bool:
        """Whether any block would be deleted."""
        return bool(self.to_mark.blocks or self.marked.blocks)


@dataclass(slots=True)
class RuleShare:
    """Counts a tenant's rows to which one retention rule applies. Replicas are counted separately."""

    content: str  #: ``profiles`` or ``samples of metrics``
    rows: int = 0
    old_rows: int = 0  #: rows older than the rule's period

    def sentence(self, selector: str, period: str, all_rows: int) -> str:
        """Return a message for the user that describes how much data the rule applies to."""
        if not self.rows:
            return f"{selector} {period}: this rule applies to no stored {self.content}."
        return (
            f"{selector} {period}: this rule applies to {self.rows / all_rows:.1%} of the stored "
            f"{self.content}; {self.old_rows / self.rows:.1%} of those are older than its period."
        )


def sentences(previews: Iterable[Preview], zone: tzinfo = UTC) -> list[str]:
    """Describe the previews, with one message per non-empty group of blocks."""
    messages = [sentence for found in previews for sentence in _sentences(found, zone)]
    return messages or ["The tenant has no blocks in the bucket."]


def _sentences(found: Preview, zone: tzinfo) -> Iterator[str]:
    shown = partial(_format_total, noun=found.noun, content=found.content, zone=zone)
    if found.to_mark.blocks:
        yield (
            f"The next run hides {shown(found.to_mark)}. The hidden {found.noun}s are deleted after "
            f"{shown_ns(found.files_go_ns, zone)} {zone}; until then, a longer retention period restores them."
        )
    if found.marked.blocks:
        yield f"Already hidden, to be deleted from {shown_ns(found.marked_go_ns, zone)} {zone}: {shown(found.marked)}."
    if found.to_unmark.blocks:
        yield f"The next run restores: {shown(found.to_unmark)}."
    if found.kept.blocks:
        yield f"Retained: {shown(found.kept)}."


def _format_total(total: Total, noun: str, content: str, zone: tzinfo) -> str:
    together = "" if total.blocks == 1 else " together"
    return (
        f"{counted(total.blocks, noun)} of {quantity(total.size_bytes, 'bytes')}{together}, with {content} from "
        f"{shown_ns(total.min_time_ns, zone)} to {shown_ns(total.max_time_ns, zone)} {zone}"
    )
