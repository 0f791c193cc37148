"""Options for writing the files of a roll-up."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pyarrow.parquet as pq

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.profile_type import is_gauge_id
from ingest.storage.block.reader import Block
from ingest.storage.rollups.schema import GAUGE_VERSION, GAUGE_VERSION_KEY, OWNER

_COMPRESSION_LEVEL: Final = 6


def has_gauges(block: Block) -> bool:
    """Return whether any series of the block is a gauge."""
    return any(map(is_gauge_id, block.series.label_values(LABEL_PROFILE_TYPE)))


@contextmanager
def rollup_file(
    path: Path, block: Block, schema: Any, dictionaries: Sequence[str], statistics: Sequence[str]
) -> Iterator[Any]:
    """Open a Parquet writer for a roll-up of ``block``. The footer records the block's tenant and time range.

    ``dictionaries`` and ``statistics`` list the columns that get dictionary encoding and statistics.
    """
    with pq.ParquetWriter(
        path,
        schema,
        compression="zstd",
        compression_level=_COMPRESSION_LEVEL,
        use_dictionary=dictionaries,
        write_page_checksum=True,
        store_schema=False,
        write_statistics=statistics,
    ) as writer:
        yield writer
        owner = {name: str(getattr(block, name)) for name in OWNER}
        writer.add_key_value_metadata({**owner, GAUGE_VERSION_KEY: str(GAUGE_VERSION) if has_gauges(block) else ""})
