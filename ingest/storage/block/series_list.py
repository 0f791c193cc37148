"""Lists the series of a block in the bucket. Only the small ``series.parquet`` is downloaded."""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.parquet as pq

from ingest.profiles.labels.selector import matchers_from_json, select_labels
from ingest.profiles.stacks.columns import Labels
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.parts.deletions import Deletion


@dataclass(frozen=True, slots=True)
class ListedSeries:
    """One series of a block."""

    labels: Labels
    rows: int
    min_time_ns: int
    max_time_ns: int  #: inclusive


def listed_series(bucket: Bucket, prefix: str, ulid: str) -> Iterator[ListedSeries]:
    """Yield the series of a block. Raises BlockDamagedError, or the bucket's StorageError."""
    content = bucket.get(block_key(prefix, ulid, schema.SERIES))
    try:
        table = pq.read_table(io.BytesIO(content), columns=["labels", "rows", "min_time_ns", "max_time_ns"])
    except (pa.ArrowException, OSError) as error:
        raise BlockDamagedError(ulid, schema.SERIES, str(error)) from error
    for row in table.to_pylist():
        yield ListedSeries(tuple(row["labels"]), row["rows"], row["min_time_ns"], row["max_time_ns"])


def is_any_deleted(deletions: Sequence[Deletion], series: Iterable[ListedSeries]) -> bool:
    """Return whether any deletion may cover rows of these series, judging by their labels and time ranges."""
    parsed = [(one, matchers_from_json(one.matchers)) for one in deletions]
    return any(
        one.overlaps(each.min_time_ns, each.max_time_ns) and select_labels(matchers, each.labels)
        for each in series
        for one, matchers in parsed
    )
