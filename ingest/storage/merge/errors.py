"""Errors of merging blocks, besides BlockDamagedError and OSError."""

from __future__ import annotations

from ingest.storage.files.errors import StorageError


class CompactionTooLargeError(StorageError):
    """A block cannot be merged within the memory that compaction may use. It stays as it is."""

    def __init__(self, block: str, why: str) -> None:
        super().__init__(f"block {block} cannot be compacted: {why}")
        self.block = block
        self.why = why


class CompactionMismatchError(StorageError):
    """The output does not hold the same profiles as the sources. It was deleted, and the sources stay."""
