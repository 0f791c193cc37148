"""Reads the flame graphs of a roll-up: first their keys, then the selected trees."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.stacks.named_tree import tree_of_names
from ingest.profiles.stacks.weighted_sum import whole_numbers
from ingest.storage.rollups import schema
from ingest.storage.rollups.reader import lies_in


@dataclass(frozen=True, slots=True)
class RollupCell:
    """The key of one call tree in a roll-up file, and its location in that file.

    Several trees may have the same key. Their values must then be summed.
    """

    service: str
    profile_type: str
    labels: Labels  #: only the labels that the roll-up retains
    start_ns: int
    step_ns: int  #: an hour or a day
    profiles: int
    group: int  #: row group in the file
    row: int  #: row within the row group
    stands_ns: int | None = None  #: gauges: the time that a value of 1 represents; None for sums and in old files
    present: Coverage | None = None  #: gauges: the time that the profiles cover


class FlameGraphFile:
    """An open flame graph file. Methods raise pyarrow.ArrowException, OSError or ValueError if it is damaged."""

    def __init__(self, source: Any) -> None:
        self._file = pq.ParquetFile(
            source, page_checksum_verification=True, pre_buffer=True, read_dictionary=[schema.FUNCTION_NAMES]
        )
        self._tables: dict[int, Any] = {}  # row groups that were read
        names = [self._file.schema.column(at).path for at in range(len(self._file.schema))]
        self._bounded = [names.index(name) for name in ("step_ns", "profile_type", "service_name")]

    @property
    def gauge_version(self) -> int:
        """The version of the gauge weighting; see :data:`ingest.storage.rollups.schema.GAUGE_VERSION`."""
        return int((self._file.metadata.metadata or {}).get(schema.GAUGE_VERSION_KEY.encode()) or 0)

    def cells(self, step_ns: int, profile_type: str | None, service: str | None) -> Iterator[RollupCell]:
        """Yield the cells with this step, profile type and service. None matches any type or service."""
        for group in range(self._file.num_row_groups):
            if not self._may_have(group, (step_ns, profile_type, service)):
                continue
            # The trees are stored next to their keys, so one read is cheaper than two.
            table = self._tables[group] = self._file.read_row_group(group, use_threads=False)
            for row, record in enumerate(table.drop_columns(schema.TREES).to_pylist()):
                key = record["service_name"], record["profile_type"]
                if service in (None, key[0]) and profile_type in (None, key[1]):
                    present = None if record.get("present") is None else Coverage.from_pairs(record["present"])
                    gauge = record.get("stands_ns"), present
                    yield RollupCell(
                        *key,
                        tuple(record["labels"]),
                        record["time_ns"],
                        step_ns,
                        record["profiles"],
                        group,
                        row,
                        *gauge,
                    )

    def trees(self, cells: Sequence[RollupCell]) -> Iterator[StackProfile]:
        """Yield the call trees of the given :meth:`cells`. The trees from one row group are combined into a single
        tree.

        A combined tree may have sibling nodes with the same name.
        """
        for group in sorted({cell.group for cell in cells}):
            yield self._tree(group, [cell.row for cell in cells if cell.group == group], None)[0]

    def gauge_trees(self, cells: Sequence[RollupCell]) -> Iterator[tuple[StackProfile, float]]:
        """Like :meth:`trees`, for a gauge. Each tree is paired with a weight, by which its values must be
        multiplied.
        """
        for group in sorted({cell.group for cell in cells}):
            mine = [cell for cell in cells if cell.group == group]
            yield self._tree(group, [cell.row for cell in mine], [cell.stands_ns or 0 for cell in mine])

    def _tree(self, group: int, rows: Sequence[int], stands_ns: Sequence[int] | None) -> tuple[StackProfile, float]:
        whole = self._tables[group].select(schema.TREES).unify_dictionaries().combine_chunks()
        parents, functions, values = (whole[name].chunk(0) for name in schema.TREES)
        offsets = np.asarray(parents.offsets)
        parent, value = np.asarray(parents.values), np.asarray(values.values)
        names = functions.values.dictionary.cast(pa.large_string())
        nodes, above = [np.zeros(1, np.int64)], [np.zeros(1, np.int64)]
        count, at_root = 1, 0
        for row in rows:
            first, end = int(offsets[row]), int(offsets[row + 1])
            own = parent[first + 1 : end].astype(np.int64)
            if np.any(own > np.arange(len(own))):
                raise ValueError("a node comes before its parent")
            nodes.append(np.arange(first + 1, end))
            above.append(np.where(own > 0, own + (count - 1), 0))
            count += len(own)
            at_root += int(value[first])
        picked = np.concatenate(nodes)
        sums, unit = value[picked].astype(np.int64), 0.0
        sums[0] = at_root
        if stands_ns is not None:
            of_root = stands_ns[:1]  # the root's value is negligible, so any weight will do
            weights = np.repeat(np.array([*of_root, *stands_ns], np.float64), [len(node) for node in nodes])
            sums, unit = whole_numbers(sums * weights, min(stands_ns))
        _, text_offsets, text = names.buffers()
        tree = tree_of_names(
            np.frombuffer(text_offsets, np.int64)[: len(names) + 1].copy(),
            np.frombuffer(text or b"", np.uint8).copy(),
            np.asarray(functions.values.indices)[picked].astype(np.uint32),
            np.concatenate(above).astype(np.uint32),
            sums,
        )
        return tree, unit

    def _may_have(self, group: int, wanted: tuple[int, str | None, str | None]) -> bool:
        """Return whether a row group may contain a matching tree, according to its column statistics."""
        columns = self._file.metadata.row_group(group)
        return all(
            value is None or lies_in(columns.column(at).statistics, value)
            for at, value in zip(self._bounded, wanted, strict=True)
        )
