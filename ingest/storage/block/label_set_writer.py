"""Builds the columns and the file in which a block stores sample labels."""

from typing import Any

import numpy as np
import pyarrow as pa

from ingest.profiles.stacks.columns import I64
from ingest.storage.block import schema
from ingest.storage.block.list_columns import list_column
from ingest.storage.parts.grouping import sum_by
from ingest.storage.parts.sample_groups import SampleGroups, offsets_of
from ingest.storage.parts.series_table import Series


class LabelSetWriter:
    """Numbers label sets in the order of their first use, so that those of one service are stored together."""

    def __init__(self, label_sets: Series) -> None:
        self._label_sets = label_sets
        self._used = [0]
        self._numbers = np.full(len(label_sets), -1, np.int64)
        self._numbers[0] = 0
        self._pairs = [np.zeros((3, 0), np.uint32)]  # series, label set, rows

    def add(self, series: I64, groups: SampleGroups) -> list[Any]:
        """Record the next rows, which are ordered by series. Return their columns for ``profiles.parquet``."""
        new = groups.label_set[self._numbers[groups.label_set] < 0]
        new = new[np.sort(np.unique(new, return_index=True)[1])]
        self._numbers[new] = np.arange(len(new)) + len(self._used)
        self._used += new.tolist()
        ids = self._numbers[groups.label_set]
        pairs = np.array(sum_by((np.repeat(series - series[0], groups.counts), ids), np.ones_like(ids)))
        pairs[0] += series[0]
        self._pairs.append(pairs.astype(np.uint32))
        lists = (list_column(groups.offsets, pa.array(array.astype(np.uint32))) for array in (ids, groups.size))
        return [pa.array(groups.counts.astype(np.uint32)), *lists]

    def extend_series(self, table: Any) -> Any:
        """Add the label sets of each series to the table for ``series.parquet``."""
        *keys, counts = np.concatenate(self._pairs, axis=1)
        series, ids, rows = sum_by(keys, counts.astype(np.int64))
        offsets = np.searchsorted(series, np.arange(table.num_rows + 1))
        lists = (list_column(offsets, pa.array(array.astype(np.uint32))) for array in (ids, rows))
        profiles = pa.array(np.diff(offsets_of(rows)[offsets]))
        for field, column in zip(schema.SERIES_LABEL_SETS, (profiles, *lists), strict=True):
            table = table.append_column(field, column)
        return table

    def table(self) -> Any:
        """Return the table for ``label_sets.parquet``."""
        columns = {
            "label_set_id": np.arange(len(self._used), dtype=np.uint32),
            "fingerprint": self._label_sets.fingerprints()[self._used],
            "labels": [self._label_sets.labels(set_id) for set_id in self._used],
        }
        return pa.table(columns, schema=schema.LABEL_SETS_SCHEMA)
