"""Runs the merge step of a compaction job with the storage engine."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from ingest.maintenance.compaction.ports import LocalSource
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import periods_of
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from ingest.storage.merge.duplicates import RowKeys
from ingest.storage.parts.deletions import Deletion


class BlockMerger:
    """Merges profile blocks or metric blocks."""

    def __init__(
        self,
        new_ulid: Callable[[], str],
        limits_of: Callable[[str], Limits],
        compact: Callable[..., Sequence[BlockMeta]] = compact,
    ) -> None:
        """Create the merger. ``limits_of`` returns a tenant's current limits, including its retention rules.

        ``compact`` is :func:`~ingest.storage.merge.compact.compact` or its equivalent for metric blocks.
        """
        self._new_ulid = new_ulid
        self._limits_of = limits_of
        self._compact = compact

    def merge(
        self,
        sources: Sequence[LocalSource],
        deletions: Sequence[Deletion],
        window_ns: int,
        scratch: Path,
        duplicates: RowKeys,
    ) -> list[BlockMeta]:
        """Write deduplicated blocks from the sources, see :class:`ingest.maintenance.compaction.ports.Merger`."""
        blocks = [Block.open(source.folder) for source in sources]
        periods = periods_of(self._limits_of(sources[0].meta.tenant))
        compact = partial(self._compact, rule_for=periods.selector_for, deletions=deletions)
        if not sources[0].meta.is_of_samples:  # metrics have neither roll-ups nor sample labels
            compact = partial(compact, duplicates=duplicates, rules=periods.rules)
        return list(compact(blocks, window_ns, scratch, self._new_ulid))
