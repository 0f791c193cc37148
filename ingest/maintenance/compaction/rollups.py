"""Builds roll-ups: small summaries of compacted blocks. A roll-up can be retained for longer than its block.

A roll-up belongs to one compacted block and is built while that block is still on the worker's disk. A block and its
roll-up are published in the same transaction. When a later compaction replaces the block, the same transaction replaces
the roll-up. So the visible roll-ups count every compacted profile exactly once, even after its block has expired, and
never need a backfill.
"""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.fs import escape_component
from ingest.storage.rollups.schema import CALLS_1H
from ingest.storage.rollups.write_options import has_gauges
from ingest.storage.rollups.writer import write_rollup


def rollups_folder(tenant: str) -> str:
    """Return the bucket folder of a tenant's roll-ups. Each roll-up is in a subfolder named after its block."""
    return f"{escape_component(tenant)}/rollups"


def calls_key(tenant: str, ulid: str) -> str:
    """Return the key of the roll-up file with route names. Retention deletes it with the block."""
    return block_key(rollups_folder(tenant), ulid, CALLS_1H)


class RollupRegistry(Protocol):
    """Records roll-ups in the catalogue."""

    def register(self, block: BlockMeta, prefix: str, sizes: Mapping[str, int], has_gauges: bool) -> None:
        """Add a block's roll-up to the catalogue as PENDING, with the size of each file.

        The roll-up becomes visible when the job is committed. Raises CompactionDatabaseError.
        """


class RollupBuilder:
    """Builds and uploads roll-ups."""

    def __init__(self, catalogue: RollupRegistry, bucket: Bucket, labels: Collection[str]) -> None:
        """Create the builder. ``labels`` holds the names of the labels that roll-ups preserve."""
        self._catalogue = catalogue
        self._bucket = bucket
        self._labels = labels

    def make(self, blocks: Sequence[BlockMeta], folder: Path) -> None:
        """Build and upload the roll-ups of blocks that are stored in ``folder``.

        Raises BlockDamagedError, BucketError, CompactionDatabaseError, and OSError for local disk errors.
        """
        for block in blocks:
            merged = Block.open(folder / block.ulid)
            paths = write_rollup(merged, self._labels, folder)
            with_gauges = has_gauges(merged)
            merged.forget()
            prefix = rollups_folder(block.tenant)
            sizes = {name: path.stat().st_size for name, path in paths.items()}
            self._catalogue.register(block, prefix, sizes, with_gauges)
            for name, path in paths.items():
                self._bucket.put(block_key(prefix, block.ulid, name), path)
                path.unlink()
