"""Opens blocks from the bucket for reading, and caches open blocks up to a memory limit.

A local bucket is read in place. From a remote bucket, each file is downloaded when a query first needs it. Most of a
traced fleet's bytes are span ids, which few queries read, and most of its blocks lack a given service.
"""

import itertools
import shutil
import threading
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from ingest.adapters.read_path.block_copies import BlockCopies
from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ingest.query_executor.messages import BlockRef
from ingest.storage.block.open_blocks import OpenBlocks
from ingest.storage.block.reader import Block, parse_meta
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import StorageError
from ingest.storage.sums.reader import SumBlock

#: Total memory that open blocks may use between reads. An hour of 500 Python workers needs about 55 MiB for series
#: and footers, and a query for a gauge opens three hours.
MAX_READ_MEMORY_BYTES = 192 << 20
#: Limit on decoded samples. They mostly serve the blocks at both ends of a range, whose results are not cached.
#: The pages about 20 Python workers need about 25 MiB per hour.
MAX_SAMPLE_CACHE_BYTES = 64 << 20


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


def clear_abandoned_folders(parent: Path) -> None:
    """Delete the blocks in the subfolders of :func:`claim_folder` that no live process holds. Errors are ignored."""
    for blocks in parent.glob("*/blocks"):
        lock = DirectoryLock(blocks.parent)
        with suppress(DirectoryInUseError, OSError):
            lock.acquire()
            shutil.rmtree(blocks, ignore_errors=True)
            lock.release()


class BlockCache:
    """Opens blocks by reference. Thread-safe."""

    def __init__(self, bucket: Bucket, local_root: Path | None, cache_dir: Path, max_cache_bytes: int) -> None:
        """Create the cache. ``local_root`` is a local bucket's folder; if None, blocks are downloaded to
        ``cache_dir``.
        """
        self._source = BlockCopies(bucket, cache_dir, max_cache_bytes) if local_root is None else local_root
        self._open = OpenBlocks(MAX_READ_MEMORY_BYTES)
        self._samples = SampleCache(MAX_SAMPLE_CACHE_BYTES)
        self._lock = threading.Lock()

    def each(
        self, refs: Sequence[BlockRef], damaged: list[str], unreachable: set[str] | None = None
    ) -> Iterator[Block]:
        """Lazily open and yield the blocks.

        A block's memory is added to the cache size when the caller requests the next block. A block that cannot be
        opened is added to ``damaged`` as ``ulid reason``. If a download fails for a reason other than the block itself,
        the ULID is added to ``unreachable``.
        """
        for ref in self._with_prefetch(refs):
            with self._pinned(ref.part_id, set() if unreachable is None else unreachable):
                try:
                    block = self._block(ref)
                except (StorageError, OSError) as error:
                    damaged.append(f"{ref.part_id} {error}")
                    continue
                try:
                    yield block
                finally:
                    with self._lock:
                        self._open.was_read(block)

    def evict(self, part_id: str) -> None:
        """Evict a damaged block, so that the next read picks up a repair."""
        with self._lock:
            self._open.close(part_id)
        self._samples.evict(part_id)
        if isinstance(self._source, BlockCopies):
            self._source.remove(part_id)

    def evict_tenants(self, tenants: Collection[str]) -> None:
        """Delete the downloaded blocks of some tenants, except those that are being read."""
        if tenants and isinstance(self._source, BlockCopies):
            for part_id in self._source.blocks_of(tenants):
                self.evict(part_id)

    def _with_prefetch(self, refs: Sequence[BlockRef]) -> Iterator[BlockRef]:
        """Yield the references. The files that one sum block needed are prefetched for the following ones.

        Days resemble each other, and a year of them has thousands of small files. One at a time, their latencies would
        exceed the deadline of a query.
        """
        copies = self._source
        if not (isinstance(copies, BlockCopies) and all(ref.has_sums for ref in refs)):
            yield from refs
            return
        prefetched: set[str] = set()
        with ExitStack() as pending:
            for index, ref in enumerate(refs):
                known = prefetched.union(copies.files_of(ref.part_id))
                yield ref
                if names := [name for name in copies.files_of(ref.part_id) if name not in known]:
                    prefetched.update(names)
                    for later in refs[index + 1 :]:
                        pending.callback(copies.prefetch(later, names).cancel)

    @contextmanager
    def _pinned(self, part_id: str, unreachable: set[str]) -> Iterator[None]:
        if not isinstance(self._source, BlockCopies):
            yield
            return
        with self._source.pinned(part_id) as copy:
            failed_before = copy.failed_downloads
            yield
            if copy.failed_downloads > failed_before:
                unreachable.add(part_id)

    def _block(self, ref: BlockRef) -> Block:
        """Return the block, opening it if necessary. Raises StorageError or OSError."""
        with self._lock:
            block = self._open.get(ref.tenant, ref.part_id)
        kind = SumBlock if ref.has_sums else Block
        if isinstance(self._source, BlockCopies):
            directory, fetch = self._source.folder / ref.part_id, partial(self._source.fetch, ref)
            if block is None:
                fetch(kind.meta_file)
                block = kind(directory, parse_meta(directory, kind.meta_file), self._samples, fetch)
            for entry in block.meta.files if block.meta.is_of_samples else ():  # their reader opens files by path
                fetch(entry.path)
        elif block is None:
            block = kind.open(self._source / ref.prefix / ref.part_id, self._samples)
        if block.tenant != ref.tenant:
            raise StorageError(f"block {ref.part_id} and its catalogue row name different tenants")
        return block
