"""A per-process cache of open blocks, bounded by memory and shared fairly between tenants."""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, field

from ingest.storage.block.reader import Block

#: Approximate memory use of a block that has loaded only its metadata, and the extra memory per source block that the
#: metadata lists.
META_BYTES = 4096
SOURCE_BYTES = 80


@dataclass(slots=True)
class _Share:
    """The blocks of one tenant, least recently read first."""

    blocks: OrderedDict[str, Block] = field(default_factory=OrderedDict)
    with_details: OrderedDict[str, Block] = field(default_factory=OrderedDict)
    sizes: dict[str, int] = field(default_factory=dict)  #: memory use of each block after its last read
    total: int = 0

    def measure(self, block: Block) -> None:
        """Update the recorded memory use of the block."""
        size = block.memory_bytes + META_BYTES + SOURCE_BYTES * len(block.meta.sources)
        self.total += size - self.sizes.get(block.part_id, 0)
        self.sizes[block.part_id] = size

    def shrink(self) -> None:
        """Free memory by evicting the details of one block. If no block has any, evict a whole block."""
        if self.with_details:
            _, block = self.with_details.popitem(last=False)
            block.forget_details()
            self.measure(block)
        else:
            part_id, _ = self.blocks.popitem(last=False)
            self.total -= self.sizes.pop(part_id)


class OpenBlocks:
    """An LRU cache of open blocks, limited to ``max_bytes``. Not thread-safe.

    Eviction starts with the tenant that uses the most memory. Details, such as symbols, are evicted before blocks:
    they are large and serve few queries, while every query needs a block's series. A reader can continue to use an
    evicted block.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._shares: dict[str, _Share] = {}
        self.memory_bytes = 0  #: total of the blocks' sizes after their last read

    def get(self, tenant: str, part_id: str) -> Block | None:
        """Return the block if it is open."""
        share = self._shares.get(tenant)
        return share.blocks.get(part_id) if share is not None else None

    def was_read(self, block: Block) -> None:
        """Mark the block as most recently used, and evict entries until the cache is within its limit again."""
        share = self._shares.setdefault(block.tenant, _Share())
        share.blocks[block.part_id] = block
        share.blocks.move_to_end(block.part_id)
        if block.has_details:
            share.with_details[block.part_id] = block
            share.with_details.move_to_end(block.part_id)
        else:
            share.with_details.pop(block.part_id, None)
        self.memory_bytes -= share.total
        share.measure(block)
        self.memory_bytes += share.total
        while self.memory_bytes > self._max_bytes:
            tenant, largest = max(self._shares.items(), key=lambda item: item[1].total)
            self.memory_bytes -= largest.total
            largest.shrink()
            self.memory_bytes += largest.total
            if not largest.blocks:
                del self._shares[tenant]

    def close(self, part_id: str) -> None:
        """Evict a block whose files are about to be deleted."""
        for share in self._shares.values():
            if share.blocks.pop(part_id, None) is not None:
                share.with_details.pop(part_id, None)
                size = share.sizes.pop(part_id)
                share.total -= size
                self.memory_bytes -= size
