"""Opens the Parquet files of a block, and checks them against ``meta.json``."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq
import xxhash

from ingest.storage.block import schema
from ingest.storage.block.errors import reading
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.symbol_tables import TEXTS

#: Ensures that the file with this name is in the block's directory. Raises StorageError or OSError.
Fetch = Callable[[str], None]

_FOOTER_TAIL_BYTES: Final = 8  # length of the footer (4) and the magic "PAR1" (4)
_LABELS: Final = ("labels.key_value.key", "labels.key_value.value")
#: The string columns that are read as dictionaries.
_DICTIONARIES: Final = {**TEXTS, schema.SERIES: ("profile_type", "service_name", *_LABELS), schema.LABEL_SETS: _LABELS}
#: Smaller footers are parsed too quickly to be worth caching.
_CACHED_ROW_GROUPS: Final = 8
_COLUMN_CHUNK_BYTES: Final = 800  # in a parsed footer


class BlockFiles:
    """The data files of one block. Thread-safe."""

    def __init__(self, directory: Path, meta: BlockMeta, fetch: Fetch | None) -> None:
        self._directory, self._fetch = directory, fetch
        self.meta = meta
        self._footers: dict[str, Any] = {}
        self.memory_bytes = 0

    def open(self, path: str) -> Any:
        """Open one file. Raises BlockDamagedError, or BucketError if the file cannot be fetched.

        Plain reads on the calling thread are faster for small row groups than a memory map or Arrow's I/O threads.
        """
        entry, full = self.meta.file(path), self._directory / path
        footer = self._footers.get(path)
        with self.reading(path):
            if self._fetch is not None:
                self._fetch(path)
            if footer is None and footer_checksum(full) != entry.footer_xxh64:
                raise ValueError("the footer does not match meta.json")
            file = pq.ParquetFile(
                pa.OSFile(str(full)),  # given a path, Arrow would first look for its file system
                metadata=footer,
                pre_buffer=False,
                page_checksum_verification=True,
                read_dictionary=_DICTIONARIES.get(path),
            )
            if file.metadata.num_rows != entry.rows:
                raise ValueError(f"has {file.metadata.num_rows} rows, but meta.json says {entry.rows}")
        if footer is None and file.num_row_groups >= _CACHED_ROW_GROUPS:
            self._footers[path] = file.metadata
            self.memory_bytes += file.num_row_groups * file.metadata.num_columns * _COLUMN_CHUNK_BYTES
        return file

    def reading(self, path: str) -> AbstractContextManager[None]:
        """Return a context that reports errors as damage to the file ``path``."""
        return reading(self.meta.ulid, path)


def footer_checksum(path: Path) -> str:
    """Return the xxhash64 of a Parquet file's footer. Raises ValueError if the file has no footer."""
    size = path.stat().st_size
    with path.open("rb") as file:
        file.seek(max(size - _FOOTER_TAIL_BYTES, 0))
        tail = file.read()
        length = int.from_bytes(tail[:4], "little") + _FOOTER_TAIL_BYTES
        if len(tail) != _FOOTER_TAIL_BYTES or length > size:
            raise ValueError("no Parquet footer")
        file.seek(size - length)
        return xxhash.xxh64_hexdigest(file.read(length))
