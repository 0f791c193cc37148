"""The source blocks of a compaction, and a common numbering of their series."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

import numpy as np

from ingest.profiles.labels.labels import fingerprint
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import RowGroups
from ingest.storage.block.writer import service_first
from ingest.storage.merge.bounds import Bounds, check_size
from ingest.storage.merge.duplicates import NO_ROWS, RowKeys, keys_of
from ingest.storage.merge.errors import CompactionTooLargeError
from ingest.storage.merge.regrouped import RegroupedRows, RuleLookup
from ingest.storage.parts.deletions import Deletion, PartDeletions
from ingest.storage.parts.grouping import first_occurrences


@dataclass(frozen=True, slots=True)
class Source:
    """One opened source block."""

    block: Block
    groups: RowGroups | RegroupedRows
    deletions: PartDeletions
    series: I64  #: int64[series of the block], their numbers in :class:`AllSeries`
    duplicates: RowKeys  #: sorted; rows to drop because a block outside the job has them


@dataclass(frozen=True, slots=True)
class AllSeries:
    """Every series of all sources, ordered by retention rule, service, profile type and labels."""

    labels: tuple[Labels, ...]
    fingerprints: U64
    service: I64  #: int64[series], ascending service number; a service has one number per retention rule
    rules: tuple[str, ...]  #: retention rule selector by service number; empty if none applies

    @property
    def services(self) -> int:
        return len(self.rules)

    def shares(self) -> list[tuple[int, int]]:
        """Return the half-open range of service numbers for each retention rule."""
        starts = [at for at, rule in enumerate(self.rules) if at == 0 or self.rules[at - 1] != rule]
        return list(pairwise([*starts, self.services]))


def open_sources(
    blocks: Sequence[Block],
    rules: RuleLookup,
    deletions: Sequence[Deletion],
    bounds: Bounds,
    duplicates: RowKeys,
) -> tuple[tuple[Source, ...], AllSeries]:
    """Check and open the blocks and number their series. Raises BlockDamagedError and CompactionTooLargeError."""
    for block in blocks:
        check_size(block, block.row_groups(), bounds)
    distinct_series = _DistinctSeries(bounds.series)
    sources = []
    for block in blocks:
        groups: RowGroups | RegroupedRows = block.row_groups()
        block_deletions = PartDeletions(deletions, block)
        dropped_rows = NO_ROWS if block.is_compacted else duplicates
        series = distinct_series.add(block, block.series.labels, block.series.fingerprints())
        has_rules = rules.divides(block)
        if has_rules or len(block_deletions.undecided):
            replicas = _replicas(block, blocks, dropped_rows) if has_rules and not block.is_compacted else dropped_rows
            groups = RegroupedRows(block, block_deletions, rules, replicas)
            detached = groups.detached_series()
            fingerprints = np.array(list(map(fingerprint, detached)), np.uint64)
            series = np.concatenate((series, distinct_series.add(block, detached.__getitem__, fingerprints)))
        block.forget()
        sources.append(Source(block, groups, block_deletions, series, dropped_rows))
    # Series are renumbered in the order of their retention rule, their service and their other labels.
    sort_keys = [(rules.of_series(labels), *service_first(labels)) for labels in distinct_series.labels]
    order = sorted(range(len(sort_keys)), key=sort_keys.__getitem__)
    services = [sort_keys[at][:2] for at in order]
    all_series = AllSeries(
        tuple(distinct_series.labels[at] for at in order),
        distinct_series.fingerprints[order],
        np.cumsum([at > 0 and service != services[at - 1] for at, service in enumerate(services)], dtype=np.int64),
        tuple(rule for rule, _ in dict.fromkeys(services)),
    )
    new_numbers = np.argsort(order)
    return tuple(replace(source, series=new_numbers[source.series]) for source in sources), all_series


def _replicas(block: Block, sources: Sequence[Block], outside: RowKeys) -> RowKeys:
    """Return the keys of the rows of ``block`` that are in a compacted source, or among the keys ``outside`` the job.

    Their groups must not be detached again, because the first copies may be in a block outside the job.
    """
    span = block.min_time_ns, block.max_time_ns
    compacted = keys_of([source for source in sources if source.is_compacted], *span)
    return np.intersect1d(keys_of([block], *span), np.concatenate((compacted, outside)))


class _DistinctSeries:
    """Numbers series by fingerprint. Labels are decoded only from the first block that has the series."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._pairs: dict[tuple[str, str], tuple[str, str]] = {}
        self.labels: list[Labels] = []
        self.fingerprints: U64 = np.zeros(0, np.uint64)

    def add(self, block: Block, labels_of: Callable[[int], Labels], fingerprints: U64) -> I64:
        """Return the number of each series. Raises CompactionTooLargeError and BlockDamagedError."""
        new = np.flatnonzero(~np.isin(fingerprints, self.fingerprints))
        if len(self.labels) + len(new) > self._most:
            raise CompactionTooLargeError(
                block.part_id, f"the source blocks together have more than {self._most} series"
            )
        for series in new.tolist():
            labels = labels_of(series)
            if fingerprint(labels) != fingerprints[series]:
                raise BlockDamagedError(block.part_id, schema.SERIES, f"series {series} has a wrong fingerprint")
            self.labels.append(tuple(map(self._pairs.setdefault, labels, labels, strict=True)))
        self.fingerprints = np.concatenate((self.fingerprints, fingerprints[new]))
        return positions(self.fingerprints, fingerprints)


def positions(known: U64, fingerprints: U64) -> I64:
    """Return the index in ``known`` of each fingerprint. All of them must be known."""
    return first_occurrences([np.concatenate((known, fingerprints))])[len(known) :]
