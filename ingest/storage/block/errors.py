"""Errors of reading a block."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pyarrow as pa

from ingest.storage.files.errors import StorageError


class BlockDamagedError(StorageError):
    """A file of a block is missing, of another size, of an unknown version, or holds what no writer wrote.

    The block stays unreadable until the file is replaced; other parts are not affected.
    """

    def __init__(self, block: str, file: str, why: str) -> None:
        super().__init__(f"block {block}: {file}: {why}")
        self.block = block
        self.file = file
        self.why = why


@contextmanager
def reading(block: str, path: str) -> Iterator[None]:
    """Turn whatever goes wrong while a file of a block is read into BlockDamagedError."""
    try:
        yield
    except (pa.ArrowException, OSError, ValueError, KeyError, IndexError, TypeError) as error:
        raise BlockDamagedError(block, path, str(error) or type(error).__name__) from error
