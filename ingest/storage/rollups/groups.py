"""Groups series for a roll-up by service, profile type and the retained labels."""

from collections.abc import Collection, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from ingest.profiles.labels.labels import (
    LABEL_PRIVATE_SERVICE_NAME,
    LABEL_PROFILE_TYPE,
    label_value,
    with_sample_labels,
)
from ingest.profiles.stacks.columns import I64, U32, Labels
from ingest.storage.block.reader import Block
from ingest.storage.parts.grouping import Integers, distinct, union
from ingest.storage.parts.label_matrix import LabelMatrix
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.series_table import group_series
from ingest.storage.rollups import schema


class RollupGroup(NamedTuple):
    """The labels shared by a group of series. A roll-up sums the series of each group."""

    service: str
    profile_type: str
    labels: Labels


class ProfileBatch(NamedTuple):
    """The n profiles of one row group. Every sample group counts as a profile."""

    row_index: I64  #: int64[n], ascending; the row of the block that has each profile
    series: I64
    label_set: Integers
    time_ns: I64
    offsets: I64  #: int64[n + 1], into the two columns of the samples
    node: U32
    value: I64


def read_batches(block: Block) -> Iterator[ProfileBatch]:
    """Yield the profiles of each row group that has any."""
    stored, first_row = block.row_groups(), 0
    for number, extent in enumerate(stored.extents):
        rows, samples = stored.rows(number), stored.samples(number, False, False)
        groups = stored.sample_groups(number, samples)
        if len(row := groups.rows()):
            columns = rows.series[row], groups.label_set, rows.time_ns[row], offsets_of(groups.size)
            yield ProfileBatch(first_row + row, *columns, samples.node, samples.value)
        first_row += extent.rows


class LabelCombinations:
    """Numbers the combinations of sender labels and sample labels in a block, counting only the retained labels."""

    def __init__(self, block: Block, retained: Collection[str]) -> None:
        series = np.arange(len(block.series))
        names = {*retained, LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE}
        self._senders, self._sender = group_series(block.series, series, names)
        self._label_sets: list[Labels] = [()]
        self._label_set: I64 = np.zeros(1, np.int64)
        if (table := block.label_sets) is not None:
            self._label_sets, self._label_set = group_series(table, np.arange(len(table)), retained)
        self._keys = union(self._key(series, series * 0))
        if len(self._label_sets) > 1:
            self._keys = union(self._keys, distinct(self._key(*block.series_label_sets(series)))[0])

    def numbers(self, series: I64, label_set: Integers) -> I64:
        """Return the combination of each pair of a series and a label set."""
        keys, index = distinct(self._key(series, label_set))
        return np.searchsorted(self._keys, keys)[index]

    def labels(self) -> Iterator[Labels]:
        """Yield the labels of each combination."""
        pairs = (divmod(key, len(self._label_sets)) for key in self._keys.tolist())
        return (with_sample_labels(self._senders[own], self._label_sets[more]) for own, more in pairs)

    def matrix(self) -> LabelMatrix:
        """Like :meth:`labels`, for many combinations."""
        sender, label_set = np.divmod(self._keys, len(self._label_sets))
        return LabelMatrix.of([*self._senders, *self._label_sets]).united(sender, len(self._senders) + label_set)

    def _key(self, series: I64, label_set: Integers) -> I64:
        return self._sender[series] * len(self._label_sets) + self._label_set[label_set]


class GroupedProfiles:
    """Assigns the profiles of a block to roll-up groups."""

    def __init__(self, block: Block, retained: Collection[str]) -> None:
        self._combinations = LabelCombinations(block, retained)
        found = [_group_of(labels, retained) for labels in self._combinations.labels()]
        self.groups = sorted(set(found))
        numbers = {group: number for number, group in enumerate(self.groups)}
        self._numbers = np.array([numbers[group] for group in found], np.int64)
        series = np.arange(len(block.series))
        #: The group of each series' samples without labels.
        self.series_group = self._numbers[self._combinations.numbers(series, series * 0)]

    def groups_of(self, batch: ProfileBatch) -> I64:
        """Return the index in ``groups`` of each profile."""
        return self._numbers[self._combinations.numbers(batch.series, batch.label_set)]


def _group_of(labels: Labels, retained: Collection[str]) -> RollupGroup:
    service, profile_type = label_value(labels, LABEL_PRIVATE_SERVICE_NAME), label_value(labels, LABEL_PROFILE_TYPE)
    return RollupGroup(service, profile_type, tuple(pair for pair in labels if pair[0] in retained))


def sections_of(groups: Sequence[RollupGroup]) -> I64:
    """Return an int64 array with the section number of each of the sorted ``groups``.

    A *section* consists of the groups with the same service and profile type. Sections are numbered in ascending order.
    """
    sections = [(group.service, group.profile_type) for group in groups]
    return np.cumsum([at > 0 and section != sections[at - 1] for at, section in enumerate(sections)], dtype=np.int64)


def key_columns(groups: Sequence[RollupGroup]) -> tuple[Any, Any, Any]:
    """Return service, profile type and labels of the groups as Arrow arrays."""
    return (
        pa.array([group.service for group in groups], pa.string()),
        pa.array([group.profile_type for group in groups], pa.string()),
        pa.array([group.labels for group in groups], schema.LABELS),
    )
