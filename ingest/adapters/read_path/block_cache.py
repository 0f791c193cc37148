"""Opens blocks from the bucket for reading, and caches open blocks up to a memory limit.

A local bucket is read in place. Blocks of a remote bucket are first downloaded whole to a size-bounded folder with LRU
eviction.
"""

from __future__ import annotations

import itertools
import shutil
import threading
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from pathlib import Path

from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ingest.reading.messages import BlockRef
from ingest.storage.block.open_blocks import OpenBlocks
from ingest.storage.block.reader import Block
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.block.shipper import block_keys
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError, ObjectNotFoundError, StorageError
from ingest.storage.files.fs import TMP_SUFFIX

#: Total memory that open blocks may use between reads. An hour of 500 Python workers needs about 55 MiB for series
#: and footers, and a query for a gauge opens three hours.
MAX_READ_MEMORY_BYTES = 192 << 20
#: Limit on decoded samples. They mostly serve the blocks at both ends of a range, whose results are not cached.
MAX_SAMPLE_CACHE_BYTES = 32 << 20


def claim_folder(parent: Path) -> tuple[DirectoryLock, Path]:
    """Lock the first numbered subfolder of ``parent`` that is not in use. Return the lock and a path for cached blocks.

    Folders are reused, so the next process cleans up the files that a killed process left behind.
    """
    for number in itertools.count():
        lock = DirectoryLock(parent / str(number))
        try:
            lock.acquire()
        except DirectoryInUseError:
            continue
        return lock, parent / str(number) / "blocks"
    raise AssertionError("unreachable: the counter is infinite")


class BlockCache:
    """Opens blocks by reference. Thread-safe. A block that is evicted during a read remains valid for that reader."""

    def __init__(self, bucket: Bucket, local_root: Path | None, cache_dir: Path, max_cache_bytes: int) -> None:
        """Create the cache. ``local_root`` is a local bucket's folder; if None, blocks are downloaded to
        ``cache_dir``.
        """
        self._bucket = bucket
        self._local_root = local_root
        self._cache_dir = cache_dir
        self._max_cache_bytes = max_cache_bytes
        self._open = OpenBlocks(MAX_READ_MEMORY_BYTES)
        self._samples = SampleCache(MAX_SAMPLE_CACHE_BYTES)
        self._copies: OrderedDict[str, int] = OrderedDict()
        self._lock = threading.Lock()
        if local_root is None:
            shutil.rmtree(cache_dir, ignore_errors=True)  # a crash may have left incomplete copies
            cache_dir.mkdir(parents=True, exist_ok=True)

    def each(
        self, refs: Sequence[BlockRef], damaged: list[str], unreachable: set[str] | None = None
    ) -> Iterator[Block]:
        """Lazily open and yield the blocks.

        A block's memory is added to the cache size when the caller requests the next block. A block that cannot be
        opened is added to ``damaged`` as ``ulid reason``. If the cause is a bucket failure and not the block itself,
        the ULID is also added to ``unreachable``.
        """
        for ref in refs:
            try:
                block = self.open(ref)
            except (StorageError, OSError) as error:
                damaged.append(f"{ref.part_id} {error}")
                if (
                    unreachable is not None
                    and isinstance(error, BucketError)
                    and not isinstance(error, ObjectNotFoundError)
                ):
                    unreachable.add(ref.part_id)
                continue
            try:
                yield block
            finally:
                with self._lock:
                    self._open.was_read(block)

    def open(self, ref: BlockRef) -> Block:
        """Return the block, opening it if necessary. Raises StorageError or OSError."""
        with self._lock:
            block = self._open.get(ref.tenant, ref.part_id)
        if block is not None:
            return block
        path = self._local_root / ref.prefix / ref.part_id if self._local_root is not None else self._copy(ref)
        block = Block.open(path, self._samples)
        if block.tenant != ref.tenant:
            raise StorageError(f"block {ref.part_id} and its catalogue row name different tenants")
        return block

    def evict(self, part_id: str) -> None:
        """Evict a damaged block, so that the next read picks up a repair."""
        with self._lock:
            self._open.close(part_id)
            self._samples.evict(part_id)
            if self._copies.pop(part_id, None) is not None:
                shutil.rmtree(self._cache_dir / part_id, ignore_errors=True)

    def _copy(self, ref: BlockRef) -> Path:
        target = self._cache_dir / ref.part_id
        with self._lock:
            if ref.part_id in self._copies:
                self._copies.move_to_end(ref.part_id)
                return target
            self._evict_for(ref.size_bytes)
            tmp = target.with_suffix(TMP_SUFFIX)
            shutil.rmtree(tmp, ignore_errors=True)
            tmp.mkdir(parents=True)
            for key in block_keys(self._bucket, ref.prefix, ref.part_id):
                self._bucket.download(key, tmp / key.rpartition("/")[2])
            tmp.rename(target)
            self._copies[ref.part_id] = ref.size_bytes
        return target

    def _evict_for(self, size_bytes: int) -> None:
        while self._copies and sum(self._copies.values()) + size_bytes > self._max_cache_bytes:
            part_id, _ = self._copies.popitem(last=False)
            self._open.close(part_id)
            shutil.rmtree(self._cache_dir / part_id, ignore_errors=True)
