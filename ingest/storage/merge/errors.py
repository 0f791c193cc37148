"""Compaction errors, in addition to BlockDamagedError and OSError."""

from ingest.storage.files.errors import StorageError


class CompactionTooLargeError(StorageError):
    """A block cannot be compacted within the memory limit. It is left unchanged."""

    def __init__(self, block: str, why: str) -> None:
        super().__init__(f"block {block} cannot be compacted: {why}")
        self.block = block
        self.why = why


class CompactionMismatchError(StorageError):
    """A compaction's output does not contain the same profiles as its source blocks.

    The output is discarded, and the source blocks are retained.
    """
