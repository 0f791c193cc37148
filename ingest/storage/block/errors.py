"""Errors raised while reading a block."""

from collections.abc import Iterator
from contextlib import contextmanager

import pyarrow as pa

from ingest.storage.files.errors import StorageError


class BlockDamagedError(StorageError):
    """A block file is missing, has the wrong size or an unknown version, or is corrupt.

    The block is unreadable until the file is replaced. Other blocks and heads are not affected.
    """

    def __init__(self, block: str, file: str, why: str) -> None:
        super().__init__(f"block {block}: {file}: {why}")
        self.block = block
        self.file = file
        self.why = why


@contextmanager
def reading(block: str, path: str) -> Iterator[None]:
    """Convert errors raised while reading a block file into BlockDamagedError."""
    try:
        yield
    except (pa.ArrowException, OSError, ValueError, KeyError, IndexError, TypeError) as error:
        raise BlockDamagedError(block, path, str(error) or type(error).__name__) from error
