"""Local copies of the files of blocks in a remote bucket.

Workers download single files of remote blocks. A fleet's whole blocks are mostly span ids, and range requests would add
a round trip per column.
"""

import shutil
import threading
from collections import OrderedDict
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from ingest.query_executor.messages import BlockRef
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.fs import is_full

#: Enough for the other blocks of two slices of sums.
_PREFETCH_THREADS = 14


@dataclass(slots=True)
class BlockCopy:
    """The state of one block's folder."""

    sizes: dict[str, int] = field(default_factory=dict)  #: bytes of each complete file, by name
    tenant: str = ""  #: empty until the first download
    readers: int = 0
    failed_downloads: int = 0  #: those that say nothing about the block: the bucket or the local disk failed
    downloading: threading.Lock = field(default_factory=threading.Lock)


class BlockCopies:
    """A size-bounded folder with LRU eviction. Thread-safe. Blocks that are being read stay, even beyond the limit."""

    def __init__(self, bucket: Bucket, folder: Path, max_bytes: int) -> None:
        self._bucket, self.folder, self._max_bytes = bucket, folder, max_bytes
        self._copies: OrderedDict[str, BlockCopy] = OrderedDict()
        self._size_bytes = 0
        self._lock = threading.Lock()
        self._prefetchers = ThreadPoolExecutor(_PREFETCH_THREADS, "prefetch")
        shutil.rmtree(folder, ignore_errors=True)  # a crash may have left incomplete files
        folder.mkdir(parents=True, exist_ok=True)

    @contextmanager
    def pinned(self, part_id: str) -> Iterator[BlockCopy]:
        """Mark a block as the most recently used, and protect its files from eviction."""
        with self._lock:
            copy = self._copies.setdefault(part_id, BlockCopy())
            self._copies.move_to_end(part_id)
            copy.readers += 1
        try:
            yield copy
        finally:
            with self._lock:
                copy.readers -= 1
                if not copy.sizes:
                    self._remove_if_unused(part_id)

    def fetch(self, ref: BlockRef, name: str) -> None:
        """Download one file of a block, unless it is already here. Raises StorageError or OSError."""
        with self.pinned(ref.part_id) as copy:
            if name in copy.sizes:
                return
            with copy.downloading:
                if name not in copy.sizes:
                    self._download(ref, name, copy)

    def files_of(self, part_id: str) -> list[str]:
        """Return the names of a block's complete files, in the order of their downloads."""
        with self._lock:
            return list(self._copies[part_id].sizes) if part_id in self._copies else []

    def blocks_of(self, tenants: Collection[str]) -> list[str]:
        """Return the ids of the blocks of some tenants."""
        with self._lock:
            return [part_id for part_id, copy in self._copies.items() if copy.tenant in tenants]

    def prefetch(self, ref: BlockRef, names: Sequence[str]) -> Future[None]:
        """Download files in the background. The first error ends that, and the reader then makes its own attempt."""

        def fetch_all() -> None:
            for name in names:
                self.fetch(ref, name)

        return self._prefetchers.submit(fetch_all)

    def remove(self, part_id: str) -> None:
        """Delete a block's files, unless another query is reading them."""
        with self._lock:
            self._remove_if_unused(part_id)

    def _download(self, ref: BlockRef, name: str, copy: BlockCopy) -> None:
        path, copy.tenant = self.folder / ref.part_id / name, ref.tenant
        try:
            self._download_making_room(block_key(ref.prefix, ref.part_id, name), path)
        except (StorageError, OSError) as error:
            copy.failed_downloads += not isinstance(error, ObjectNotFoundError)
            path.unlink(missing_ok=True)
            raise
        with self._lock:
            copy.sizes[name] = path.stat().st_size
            self._size_bytes += copy.sizes[name]
            for part_id in list(self._copies):
                if self._size_bytes <= self._max_bytes:
                    break
                self._remove_if_unused(part_id)

    def _download_making_room(self, key: str, path: Path) -> None:
        """Download a file. If the disk is full, evict all unused blocks and try once more."""
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._bucket.download(key, path)
        except (StorageError, OSError) as error:
            if not any(isinstance(cause, OSError) and is_full(cause) for cause in (error, error.__cause__)):
                raise
            with self._lock:
                for part_id in list(self._copies):
                    self._remove_if_unused(part_id)
            path.parent.mkdir(parents=True, exist_ok=True)
            self._bucket.download(key, path)

    def _remove_if_unused(self, part_id: str) -> None:
        if part_id in self._copies and not self._copies[part_id].readers:
            self._size_bytes -= sum(self._copies.pop(part_id).sizes.values())
            shutil.rmtree(self.folder / part_id, ignore_errors=True)
