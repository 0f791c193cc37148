"""Lists the series of a block in the bucket. Only the small files with labels are downloaded."""

import io
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from ingest.profiles.labels.labels import with_sample_labels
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
    """Yield the series of a block, once per set of sample labels. Raises StorageError."""

    def read(path: str) -> Any:
        content = bucket.get(block_key(prefix, ulid, path))
        try:
            return pq.read_table(io.BytesIO(content))
        except (pa.ArrowException, OSError) as error:
            raise BlockDamagedError(ulid, path, str(error)) from error

    table = read(schema.SERIES)
    label_sets = read(schema.LABEL_SETS)["labels"].to_pylist() if "label_set_ids" in table.schema.names else [()]
    for row in table.to_pylist():
        ids, counts = row.get("label_set_ids") or [0], row.get("label_set_rows", [row["rows"]]) or [0]
        for label_set, rows in zip(ids, counts, strict=True):
            labels = with_sample_labels(tuple(row["labels"]), label_sets[label_set])
            yield ListedSeries(labels, rows, row["min_time_ns"], row["max_time_ns"])


def is_any_deleted(deletions: Sequence[Deletion], series: Iterable[ListedSeries]) -> bool:
    """Return whether any deletion may cover rows of these series, judging by their labels and time ranges."""
    parsed = [(deletion, matchers_from_json(deletion.matchers)) for deletion in deletions]
    return any(
        deletion.overlaps(each.min_time_ns, each.max_time_ns) and select_labels(matchers, each.labels)
        for each in series
        for deletion, matchers in parsed
    )
