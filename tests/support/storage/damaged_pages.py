"""Corrupts pages of a block, to prove that a query does not read them."""

from __future__ import annotations

from collections.abc import Iterable

import pyarrow.parquet as pq

from ingest.storage.block.reader import Block


def damage_pages(block: Block, file: str, groups: Iterable[int], but: Iterable[str] = ()) -> None:
    """Corrupt one byte per column in these row groups of a block's file, except in the columns listed in ``but``."""
    path = block.directory / file
    metadata = pq.read_metadata(path)
    data = bytearray(path.read_bytes())
    for group in groups:
        for number in range(metadata.num_columns):
            chunk = metadata.row_group(group).column(number)
            if chunk.path_in_schema not in but:
                start = chunk.dictionary_page_offset or chunk.data_page_offset
                data[start + chunk.total_compressed_size - 1] ^= 0xFF
    path.write_bytes(data)
