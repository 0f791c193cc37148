"""Roll-ups: small files about merged blocks, which stay when these are deleted.

A roll-up belongs to one merged block and is made with it, while its files are still on the worker's disk. Both become
visible in one transaction, and both are replaced in one. So what the visible roll-ups say together is what the merged
blocks hold or held, each profile once, and nothing has to be made up for later.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol

from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.fs import escape_component
from ingest.storage.rollups.costs import write_costs
from ingest.storage.rollups.flamegraphs import write_flamegraphs
from ingest.storage.rollups.functions import write_functions
from ingest.storage.rollups.schema import COSTS, FLAMEGRAPHS_1H, FUNCTIONS_1H
from ingest.storage.rollups.write_options import has_gauges

_WRITERS: Final = {FUNCTIONS_1H: write_functions, FLAMEGRAPHS_1H: write_flamegraphs, COSTS: write_costs}


def rollups_folder(tenant: str) -> str:
    """Return the folder of a tenant's roll-ups in the bucket. Each is in one of its own, named like its block."""
    return f"{escape_component(tenant)}/rollups"


class RollupRegistry(Protocol):
    """The list of roll-ups."""

    def register(self, block: BlockMeta, prefix: str, sizes: Mapping[str, int], has_gauges: bool) -> None:
        """Add the roll-up of a block as PENDING, with the bytes of each file. Its job makes it visible.

        Raises CompactionDatabaseError.
        """


class RollupBuilder:
    """Makes roll-ups."""

    def __init__(self, catalogue: RollupRegistry, bucket: Bucket, labels: Collection[str]) -> None:
        """``labels``: names of those that are kept."""
        self._catalogue = catalogue
        self._bucket = bucket
        self._labels = labels

    def make(self, blocks: Sequence[BlockMeta], folder: Path) -> None:
        """Upload the roll-ups of blocks that lie in ``folder``.

        Raises BlockDamagedError, BucketError, CompactionDatabaseError, and OSError when the disk fails.
        """
        for block in blocks:
            merged = Block.open(folder / block.ulid)
            paths = {name: folder / f"{block.ulid}.{name}" for name in _WRITERS}
            for name, write in _WRITERS.items():
                write(merged, self._labels, paths[name])
            with_gauges = has_gauges(merged)
            merged.forget()
            prefix = rollups_folder(block.tenant)
            sizes = {name: path.stat().st_size for name, path in paths.items()}
            self._catalogue.register(block, prefix, sizes, with_gauges)
            for name, path in paths.items():
                self._bucket.put(block_key(prefix, block.ulid, name), path)
                path.unlink()
