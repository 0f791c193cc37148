"""Exposes block files as Arrow datasets, from which DuckDB reads only the columns and row groups that it needs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from phlareweb.archive.blocks import StoredBlock
from phlareweb.archive.errors import library
from phlareweb.archive.location import BucketLocation

#: The number of Parquet footers that are read concurrently.
_AT_ONCE: Final = 16


@dataclass(frozen=True, slots=True)
class BlockSlice:
    """The rows of one block whose ``column`` is between ``first`` and ``last``."""

    number: int  #: identifies the block in all tables
    block: StoredBlock
    column: str = ""  #: empty selects all rows
    first: int = 0
    last: int = 0


@cache
def schemas() -> Mapping[str, Any]:
    """Return the schema of each file. Columns that a block lacks are read as null."""
    pa = library("pyarrow")
    lines = pa.struct([("function_id", pa.uint32()), ("line", pa.int64())])
    columns = {
        "profiles": [
            ("series_index", pa.uint32()), ("profile_id", pa.binary(16)), ("time_ns", pa.int64()),
            ("duration_ns", pa.int64()), ("period", pa.int64()), ("total_value", pa.int64()),
            ("stack_ids", pa.list_(pa.uint32())), ("values", pa.list_(pa.int64())),
            ("span_ids", pa.list_(pa.uint64())), ("trace_ids", pa.list_(pa.binary(16))),
            ("label_set_ids", pa.list_(pa.uint32())), ("label_set_sizes", pa.list_(pa.uint32())),
            ("span_list_id", pa.uint32()), ("span_indexes", pa.list_(pa.uint32())),
        ],
        "spans": [
            ("span_list_id", pa.uint32()), ("span_ids", pa.list_(pa.uint64())), ("trace_ids", pa.list_(pa.binary(16))),
        ],
        "series": [
            ("series_index", pa.uint32()), ("fingerprint", pa.uint64()), ("profile_type", pa.string()),
            ("service_name", pa.string()), ("labels", pa.map_(pa.string(), pa.string())), ("rows", pa.int64()),
            ("min_time_ns", pa.int64()), ("max_time_ns", pa.int64()),
            ("label_set_ids", pa.list_(pa.uint32())), ("label_set_rows", pa.list_(pa.uint32())),
        ],
        "label_sets": [
            ("label_set_id", pa.uint32()), ("fingerprint", pa.uint64()), ("labels", pa.map_(pa.string(), pa.string())),
        ],
        "stacks": [("stack_id", pa.uint32()), ("parent_id", pa.uint32()), ("location_id", pa.uint32())],
        "locations": [
            ("location_id", pa.uint32()), ("mapping_id", pa.uint32()), ("address", pa.uint64()),
            ("folded", pa.bool_()), ("lines", pa.list_(lines)),
        ],
        "functions": [
            ("function_id", pa.uint32()), ("name", pa.string()), ("system_name", pa.string()),
            ("filename", pa.string()), ("start_line", pa.int64()),
        ],
        "mappings": [
            ("mapping_id", pa.uint32()), ("start", pa.uint64()), ("limit", pa.uint64()), ("offset", pa.uint64()),
            ("filename", pa.string()),
        ],
        "samples": [
            ("metric", pa.string()), ("labels", pa.map_(pa.string(), pa.string())),
            ("times", pa.list_(pa.timestamp("ms"))), ("values", pa.list_(pa.float64())),
        ],
        "histograms": [
            ("metric", pa.string()), ("labels", pa.map_(pa.string(), pa.string())),
            ("times", pa.list_(pa.timestamp("ms"))), ("schemas", pa.list_(pa.int8())),
            *((name, pa.list_(pa.float64())) for name in ("zero_thresholds", "zero_counts", "counts", "sums")),
            *((name, pa.list_(pa.list_(pa.float64()))) for name in ("bucket_keys", "bucket_counts")),
        ],
    }  # fmt: skip
    return {name: pa.schema([("block", pa.uint32()), *fields]) for name, fields in columns.items()}


def dataset(place: BucketLocation, table: str, parts: Sequence[BlockSlice]) -> Any:
    """Return the ``<table>.parquet`` files of these blocks as one dataset, with an added ``block`` column."""
    ds = library("pyarrow.dataset")
    parquet = ds.ParquetFileFormat()

    def fragment(part: BlockSlice) -> Any:
        in_block = ds.field("block") == library("pyarrow").scalar(part.number, "uint32")
        whole = parquet.make_fragment(f"{part.block.folder}/{table}.parquet", place.files, in_block)
        if not part.column:
            return whole
        return whole.subset((ds.field(part.column) >= part.first) & (ds.field(part.column) <= part.last))

    with ThreadPoolExecutor(_AT_ONCE) as readers:
        fragments = list(readers.map(fragment, parts))
    return ds.FileSystemDataset(fragments, schemas()[table], parquet, place.files)


def stack_range(place: BucketLocation, part: BlockSlice) -> tuple[int, int] | None:
    """Return the range of stack ids that the rows of ``part`` may need, or None if the file has no statistics.

    The range must include the ancestors of those stacks. Stacks are numbered depth first, so the range starts at the
    root of the tree that contains the lowest stack id.
    """
    (rows,) = dataset(place, "profiles", [part]).get_fragments()
    bounds: list[tuple[int, int]] = []
    for group in rows.row_groups:
        metadata = rows.metadata.row_group(group.id)
        for column in map(metadata.column, range(metadata.num_columns)):
            if column.path_in_schema == "stack_ids.list.element":
                if column.statistics is None or not column.statistics.has_min_max:
                    return None
                bounds.append((column.statistics.min, column.statistics.max))
    if not bounds:
        return None
    lowest, highest = min(low for low, _ in bounds), max(high for _, high in bounds)
    if lowest == 0:  # id 0 is the empty stack, which hides the real minimum
        return 1, highest
    ds = library("pyarrow.dataset")
    is_before = (ds.field("parent_id") == 0) & (ds.field("stack_id") <= lowest)
    tree = dataset(place, "stacks", [BlockSlice(part.number, part.block)])
    begins = tree.to_table(columns=["stack_id"], filter=is_before)["stack_id"].to_pylist()
    return max(begins), highest
