"""Blocks of the bucket, opened for reading one after the other and kept open as long as memory allows.

A bucket that is a folder is read in place. Any other is copied to a local folder first, whole blocks at a time, and the
folder is bounded: the least recently read blocks go first.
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
from ingest.storage.block.shipper import block_keys
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError, ObjectNotFoundError, StorageError
from ingest.storage.files.fs import TMP_SUFFIX

#: What open blocks keep between reads, all together.
MAX_READ_MEMORY_BYTES = 128 << 20


def claim_folder(parent: Path) -> tuple[DirectoryLock, Path]:
    """Return the first numbered folder below ``parent`` that no living process has, and the lock that holds it.

    So the copies of a process that was killed are replaced by those of the next one instead of lying there for ever.
    """
    for number in itertools.count():
        lock = DirectoryLock(parent / str(number))
        try:
            lock.acquire()
        except DirectoryInUseError:
            continue
        return lock, parent / str(number) / "blocks"
    raise AssertionError("counting has no end")


class BlockCache:
    """Opens blocks by reference. Thread-safe; a block that is evicted while it is read stays readable to its reader."""

    def __init__(self, bucket: Bucket, local_root: Path | None, cache_dir: Path, max_cache_bytes: int) -> None:
        """``local_root`` is the bucket's folder when it is one; otherwise blocks are copied below ``cache_dir``."""
        self._bucket = bucket
        self._local_root = local_root
        self._cache_dir = cache_dir
        self._max_cache_bytes = max_cache_bytes
        self._open = OpenBlocks(MAX_READ_MEMORY_BYTES)
        self._copies: OrderedDict[str, int] = OrderedDict()
        self._lock = threading.Lock()
        if local_root is None:
            shutil.rmtree(cache_dir, ignore_errors=True)  # whose copies are whole is not known after a crash
            cache_dir.mkdir(parents=True, exist_ok=True)

    def each(
        self, refs: Sequence[BlockRef], damaged: list[str], unreachable: set[str] | None = None
    ) -> Iterator[Block]:
        """Open one block after the other, each when it is asked for; what it loaded counts once the next one is.

        Blocks that cannot be opened are added to ``damaged`` as ``ulid reason``. If the bucket failed and not the
        block, the ULID is added to ``unreachable`` as well.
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
        """Return the block, opening it when it is not open. Raises StorageError or OSError."""
        with self._lock:
            block = self._open.get(ref.tenant, ref.part_id)
        if block is not None:
            return block
        path = self._local_root / ref.prefix / ref.part_id if self._local_root is not None else self._copy(ref)
        block = Block.open(path)
        if block.tenant != ref.tenant:
            raise StorageError(f"block {ref.part_id} belongs to another tenant than its catalogue row says")
        return block

    def evict(self, part_id: str) -> None:
        """Drop what is cached of a damaged block, so that the next read sees a repair."""
        with self._lock:
            self._open.close(part_id)
            if self._copies.pop(part_id, None) is not None:
                shutil.rmtree(self._cache_dir / part_id, ignore_errors=True)

    def _copy(self, ref: BlockRef) -> Path:
        target = self._cache_dir / ref.part_id
        with self._lock:
            if ref.part_id in self._copies:
                self._copies.move_to_end(ref.part_id)
                return target
            self._make_room(ref.size_bytes)
            tmp = target.with_suffix(TMP_SUFFIX)
            shutil.rmtree(tmp, ignore_errors=True)
            tmp.mkdir(parents=True)
            for key in block_keys(self._bucket, ref.prefix, ref.part_id):
                self._bucket.download(key, tmp / key.rpartition("/")[2])
            tmp.rename(target)
            self._copies[ref.part_id] = ref.size_bytes
        return target

    def _make_room(self, size_bytes: int) -> None:
        while self._copies and sum(self._copies.values()) + size_bytes > self._max_cache_bytes:
            part_id, _ = self._copies.popitem(last=False)
            self._open.close(part_id)
            shutil.rmtree(self._cache_dir / part_id, ignore_errors=True)
