"""Converts between Arrow's lists and ids, and the flat arrays that kernels use."""

from typing import Any

import numpy as np
import pyarrow as pa

from ingest.profiles.stacks.columns import I64, U64
from ingest.storage.block.symbol_tables import whole


def list_column(offsets: I64, flat: Any) -> Any:
    """Return an Arrow column of lists, given the offsets of the lists in the array ``flat``."""
    return pa.ListArray.from_arrays(
        pa.array(offsets, pa.int32()), flat, type=pa.list_(pa.field("element", flat.type, nullable=False))
    )


def binary16(halves: U64) -> Any:
    """Build a column of 16-byte ids from a uint64[n, 2] array of their high and low halves."""
    content = pa.py_buffer(halves.astype(">u8").tobytes())
    return pa.FixedSizeBinaryArray.from_buffers(pa.binary(16), len(halves), [None, content])


def flat_lists(lists: Any) -> tuple[I64, Any]:
    """Return the offsets and values of a list column as numpy arrays for kernels, avoiding a copy where possible."""
    rows = whole(lists)
    offsets = np.array(rows.offsets, np.int64)
    flat = rows.values[offsets[0] : offsets[-1]]
    if rows.null_count or flat.null_count:
        raise ValueError("a required column contains a null")
    if pa.types.is_fixed_size_binary(flat.type):
        halves = np.frombuffer(flat.buffers()[1], ">u8")[2 * flat.offset :][: 2 * len(flat)]
        return offsets - offsets[0], halves.astype(np.uint64).reshape(-1, 2)
    values = np.frombuffer(flat.buffers()[1] or b"", flat.type.to_pandas_dtype())[flat.offset :][: len(flat)]
    return offsets - offsets[0], np.require(values, requirements=["C", "W"])
