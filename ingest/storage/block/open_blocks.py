"""A per-process cache of open blocks, bounded by memory and shared fairly between tenants."""

from functools import partial

from ingest.scheduling.fair_cache import FairCache
from ingest.storage.block.reader import Block

#: Approximate memory use of a block that has loaded only its metadata, and the extra memory per source block that the
#: metadata lists.
META_BYTES = 4096
SOURCE_BYTES = 80


class OpenBlocks:
    """An LRU cache of open blocks, limited to ``max_bytes``. Not thread-safe.

    Eviction starts with the tenant that uses the most memory. Details, such as symbols, are evicted before blocks:
    they are large and serve few queries, while every query needs a block's series. A reader can continue to use an
    evicted block.
    """

    def __init__(self, max_bytes: int) -> None:
        self._blocks = FairCache[str, Block](max_bytes)

    @property
    def memory_bytes(self) -> int:
        """The total of the blocks' sizes after their last read."""
        return self._blocks.size_bytes

    def get(self, tenant: str, part_id: str) -> Block | None:
        """Return the block if it is open."""
        return self._blocks.peek(tenant, part_id)

    def was_read(self, block: Block) -> None:
        """Mark the block as most recently used, and evict entries until the cache is within its limit again."""
        trim = partial(_forget_details, block) if block.has_details else None
        self._blocks.put(block.tenant, block.part_id, block, _size_bytes(block), trim)

    def close(self, part_id: str) -> None:
        """Evict a block whose files are about to be deleted."""
        self._blocks.discard(part_id)


def _size_bytes(block: Block) -> int:
    return block.memory_bytes + META_BYTES + SOURCE_BYTES * len(block.meta.sources)


def _forget_details(block: Block) -> int:
    block.forget_details()
    return _size_bytes(block)
