"""Converts samples to and from Parquet columns, with one row per series. See ``ingest/storage/docs/block.md``."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa

from ingest.metrics.histograms import HEAD_WEIGHT, Histograms
from ingest.profiles.stacks.columns import I64
from ingest.storage.block.symbol_tables import whole
from ingest.storage.metrics.samples import Samples, together
from ingest.storage.metrics.union import F64, Run

#: The scalar fields of a histogram, in their in-memory order.
_HEAD: Final = {
    "schemas": pa.int8(),
    "hints": pa.int8(),
    "zero_thresholds": pa.float64(),
    "zero_counts": pa.float64(),
    "counts": pa.float64(),
    "sums": pa.float64(),
}
_SPLIT: Final = "BYTE_STREAM_SPLIT"


class Columns(NamedTuple):
    """The file layout for one kind of sample: floats or histograms."""

    schema: Any
    encodings: Mapping[str, str]
    written: Callable[[Samples[Any]], list[Any]]  #: builds the columns that follow metric and labels
    read: Callable[[Any, I64, Sequence[bytes], tuple[int, int]], Samples[Any]]
    """Reads the samples in a time range. The arguments are a table, row numbers, the series of those rows, and the
    range.
    """

    @property
    def of_samples(self) -> list[str]:
        """The names of the sample columns, which come after the metric and labels columns."""
        return list(self.schema.names[2:])

    def weight(self, group: Any) -> int:
        """Estimate the memory size (weight) of a row group's samples from its metadata.

        The timestamps are in Parquet leaf column 3.
        """
        times, last = (int(group.column(at).num_values) for at in (3, group.num_columns - 1))
        return times if self is FLOAT_COLUMNS else HEAD_WEIGHT * times + last


def _field(name: str, of: Any) -> Any:
    return pa.field(name, of, nullable=False)


def _list(of: Any) -> Any:
    return pa.list_(_field("element", of))


LABELS: Final = pa.map_(pa.string(), _field("value", pa.string()))


def _schema(values: Mapping[str, Any]) -> Any:
    lists = {"times": pa.timestamp("ms"), **values}
    return pa.schema(
        [
            _field("metric", pa.string()),
            _field("labels", LABELS),
            *(_field(name, _list(of)) for name, of in lists.items()),
        ]
    )


def _lists(offsets: I64, flat: Any) -> Any:
    return pa.ListArray.from_arrays(pa.array(offsets.astype(np.int32)), flat, type=_list(flat.type))


def _times(samples: Samples[Any]) -> Any:
    return _lists(samples.offsets, pa.array(samples.times_ms).cast(pa.timestamp("ms")))


def _select_samples(table: Any, values: F64, rows: I64, series: Sequence[bytes], range_ms: tuple[int, int]) -> Samples:
    times = whole(table["times"])
    offsets, times_ms = times.offsets.to_numpy().astype(np.int64), times.values.view(pa.int64()).to_numpy()
    run = Run.between(rows, offsets, times_ms, values, range_ms)
    if (run.stops - run.starts).sum() == len(times_ms):  # the whole row group is selected, so avoid a copy
        return Samples(series, offsets, times_ms, values)
    return together(series, [run])


def _written_floats(samples: Samples) -> list[Any]:
    return [_times(samples), _lists(samples.offsets, pa.array(samples.values))]


def _read_floats(table: Any, rows: I64, series: Sequence[bytes], range_ms: tuple[int, int]) -> Samples:
    return _select_samples(table, whole(table["values"]).values.to_numpy(), rows, series, range_ms)


def _written_histograms(samples: Samples[Histograms]) -> list[Any]:
    values = samples.values
    heads = [pa.array(column).cast(of) for column, of in zip(values.heads.T, _HEAD.values(), strict=True)]
    buckets = [_lists(values.offsets, pa.array(column)) for column in (values.keys, values.counts)]
    return [_times(samples), *(_lists(samples.offsets, flat) for flat in (*heads, *buckets))]


def _read_histograms(table: Any, rows: I64, series: Sequence[bytes], range_ms: tuple[int, int]) -> Samples[Histograms]:
    heads = np.column_stack([whole(table[name]).values.to_numpy() for name in _HEAD])
    keys, counts = (whole(table[name]).values for name in ("bucket_keys", "bucket_counts"))
    every = Histograms(
        heads, keys.offsets.to_numpy().astype(np.int64), keys.values.to_numpy(), counts.values.to_numpy()
    )
    places = _select_samples(table, np.arange(len(every), dtype=np.float64), rows, series, range_ms)
    return Samples(places.series, places.offsets, places.times_ms, every[places.values.astype(np.int64)])


FLOAT_COLUMNS: Final = Columns(
    _schema({"values": pa.float64()}),
    {"times.list.element": "DELTA_BINARY_PACKED", "values.list.element": _SPLIT},
    _written_floats,
    _read_floats,
)
HISTOGRAM_COLUMNS: Final = Columns(
    _schema({**_HEAD, "bucket_keys": _list(pa.float64()), "bucket_counts": _list(pa.float64())}),
    {
        "times.list.element": "DELTA_BINARY_PACKED",
        **{f"{name}.list.element": _SPLIT for name in ("zero_counts", "counts", "sums", "bucket_counts.list.element")},
    },
    _written_histograms,
    _read_histograms,
)
