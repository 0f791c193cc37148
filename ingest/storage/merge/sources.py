"""The source blocks of a compaction, and a common numbering of their series."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, label_value
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import RowGroups
from ingest.storage.block.writer import service_first
from ingest.storage.merge.bounds import Bounds, check_size
from ingest.storage.merge.duplicates import NO_ROWS, RowKeys
from ingest.storage.merge.errors import CompactionTooLargeError
from ingest.storage.parts.deletions import DeletedSeries, Deletion, deleted_series


@dataclass(frozen=True, slots=True)
class Source:
    """One opened source block."""

    block: Block
    groups: RowGroups
    series: I64  #: int64[series of the block], their numbers in :class:`AllSeries`
    duplicates: RowKeys  #: sorted; rows to drop because a block outside the job has them


@dataclass(frozen=True, slots=True)
class AllSeries:
    """Every series of all sources, ordered by retention rule, service, profile type and labels."""

    labels: tuple[Labels, ...]
    fingerprints: U64
    service: I64  #: int64[series], ascending service number; a service has one number per retention rule
    rules: tuple[str, ...]  #: retention rule selector by service number; empty if none applies
    deleted: tuple[DeletedSeries, ...]

    @property
    def services(self) -> int:
        return len(self.rules)

    def shares(self) -> list[tuple[int, int]]:
        """Return the half-open range of service numbers for each retention rule."""
        starts = [at for at, rule in enumerate(self.rules) if at == 0 or self.rules[at - 1] != rule]
        return list(pairwise([*starts, self.services]))


def open_sources(
    blocks: Sequence[Block],
    rule_for: Callable[[Labels], str],
    deletions: Sequence[Deletion],
    bounds: Bounds,
    duplicates: RowKeys,
) -> tuple[tuple[Source, ...], AllSeries]:
    """Check and open the blocks and number their series. Raises BlockDamagedError and CompactionTooLargeError."""
    groups = [block.row_groups() for block in blocks]
    for block, its_groups in zip(blocks, groups, strict=True):
        check_size(block, its_groups, bounds)
    fingerprints: dict[Labels, int] = {}
    found: list[list[Labels]] = []
    for block in blocks:
        found.append(_add_series(block, fingerprints))
        if len(fingerprints) > bounds.series:
            raise CompactionTooLargeError(
                block.part_id, f"the source blocks together have more than {bounds.series} series"
            )
    rules = {labels: rule_for(labels) for labels in fingerprints}
    ordered = sorted(fingerprints, key=lambda labels: (rules[labels], *service_first(labels)))
    numbers = {labels: number for number, labels in enumerate(ordered)}
    names = [(rules[labels], label_value(labels, LABEL_PRIVATE_SERVICE_NAME)) for labels in ordered]
    service = np.cumsum([at > 0 and name != names[at - 1] for at, name in enumerate(names)], dtype=np.int64)
    every = AllSeries(
        tuple(ordered),
        np.array([fingerprints[labels] for labels in ordered], np.uint64),
        service,
        tuple(rule for rule, _ in dict.fromkeys(names)),
        deleted_series(deletions, ordered),
    )
    sources = (
        Source(
            block,
            its_groups,
            np.array([numbers[one] for one in labels], np.int64),
            duplicates if block.meta.level == 1 else NO_ROWS,
        )
        for block, its_groups, labels in zip(blocks, groups, found, strict=True)
    )
    return tuple(sources), every


def _add_series(block: Block, fingerprints: dict[Labels, int]) -> list[Labels]:
    """Add a block's series to ``fingerprints``, and return their labels."""
    labels = block.series.all_labels()
    for one, fingerprint in zip(labels, block.series.fingerprints().tolist(), strict=True):
        if fingerprints.setdefault(one, fingerprint) != fingerprint:
            raise BlockDamagedError(
                block.part_id,
                schema.SERIES,
                f"a series has the fingerprint {fingerprint} in this block, but a different fingerprint in "
                "other blocks",
            )
    block.forget()
    return labels
