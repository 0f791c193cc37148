"""The blocks on an ingester's disk, in ``<directory>/<escaped tenant>/<ulid>/``, and their upload state.

Once a block is in the bucket and the catalogue, an empty file named ``uploaded`` is added to its directory. The file's
modification time is the upload time. The file saves a bucket lookup at the next start. If the file is lost, the upload
is simply repeated.
"""

import re
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from ingest.storage.block.meta import META_FILE, is_of_later_release
from ingest.storage.block.reader import Block
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.files.errors import NewerFormatError, StorageError
from ingest.storage.files.fs import (
    directory_bytes,
    escape_component,
    fsync_dir,
    remove_leftovers,
    unescape_component,
)

UPLOADED_MARK = "uploaded"
DAMAGED_SUFFIX = ".damaged"
#: Limit on the symbols and row columns that all local blocks together cache between reads.
MAX_READ_MEMORY_BYTES = 64 << 20
#: Limit on the decoded samples that all local blocks together cache. This is about the content of one full head.
MAX_SAMPLE_CACHE_BYTES = 64 << 20

#: Size limit for the damaged blocks that are retained for manual recovery. Above the limit, the oldest blocks are
#: deleted, starting with blocks that were already uploaded.
MAX_DAMAGED_BYTES = 1 << 30
_ULID = re.compile(r"[0-9A-HJKMNP-TV-Z]{26}")


class LocalBlocks:
    """The complete local blocks, by tenant. Not thread-safe: the store serialises changes, and readers get copies.

    There may be thousands of blocks, mostly from small tenants. So an operation on one block or tenant never scans all
    blocks.
    """

    def __init__(self, directory: Path, max_damaged_bytes: int = MAX_DAMAGED_BYTES) -> None:
        self._directory = directory
        self._max_damaged_bytes = max_damaged_bytes
        self._blocks: dict[str, tuple[Block, Path]] = {}
        self._of_tenant: dict[str, dict[str, Block]] = {}
        self.damaged_blocks = 0  #: quarantined in the directory
        self.damaged_bytes = 0
        self._waiting: dict[str, int] = {}  # ULID of each block that is not uploaded -> when its head was created
        self._read_bytes: dict[str, int] = {}  # tenant -> bytes cached by its blocks after the last read
        self._samples = SampleCache(MAX_SAMPLE_CACHE_BYTES)

    def __len__(self) -> int:
        return len(self._blocks)

    def open(self) -> tuple[str, ...]:
        """Open every complete block, and quarantine damaged blocks. Return one message per damaged block.

        Removes what a crash left behind: partly written or deleted blocks, and empty tenant folders. Unrelated entries
        such as ``lost+found`` are ignored. Raises NewerFormatError for a block that only a later release can upload.
        """
        damaged: list[str] = []
        self._directory.mkdir(parents=True, exist_ok=True)
        for tenant in sorted(filter(_is_of_a_tenant, self._directory.iterdir())):
            remove_leftovers(tenant)
            for path in sorted(entry for entry in tenant.iterdir() if entry.is_dir() and _ULID.fullmatch(entry.name)):
                if not (path / META_FILE).is_file():
                    shutil.rmtree(path)  # a deletion that was interrupted
                    continue
                try:
                    self.add(path)
                except StorageError as error:
                    if _needs_later_release(path):
                        raise NewerFormatError(f"The block {path} has an unknown version") from error
                    damaged.append(f"{path.name}: {error}")
                    _quarantine(path)
            with suppress(OSError):
                tenant.rmdir()  # fails unless it is empty
        self._bound_damaged()
        return tuple(damaged)

    def directory_of(self, tenant: str) -> Path:
        """Return the directory of a tenant's blocks, creating it if necessary."""
        path = self._directory / escape_component(tenant)
        if not path.is_dir():
            path.mkdir(parents=True, exist_ok=True)
            fsync_dir(self._directory)
        return path

    def add(self, path: Path) -> None:
        """Open a complete block. Raises StorageError when it is damaged."""
        block = Block.open(path, self._samples)
        if _uploaded_at(path) is None:
            # set this first, or the block could be evicted as already uploaded
            self._waiting[block.part_id] = block.meta.created_at_ns
        self._blocks[block.part_id] = block, path
        self._of_tenant.setdefault(block.tenant, {})[block.part_id] = block

    def has(self, ulid: str) -> bool:
        """Whether a complete local block has this ULID."""
        return ulid in self._blocks

    def all(self) -> list[Block]:
        return [block for block, _ in list(self._blocks.values())]

    def of(self, tenant: str) -> list[Block]:
        return list(self._of_tenant.get(tenant, {}).values())

    def trim_memory(self, tenant: str) -> None:
        """Update the recorded cache size of a tenant's blocks after a read.

        Above the limit, the caches of the oldest blocks are cleared until a quarter of the limit is free.
        """
        cached = sum(block.memory_bytes for block in self.of(tenant))
        if cached or tenant in self._read_bytes:  # queries for unknown tenants must not add entries
            self._read_bytes[tenant] = cached
        if sum(self._read_bytes.values()) > MAX_READ_MEMORY_BYTES:
            blocks = [block for tenant in self._read_bytes for block in self.of(tenant)]
            self._read_bytes, left_bytes = {}, MAX_READ_MEMORY_BYTES * 3 // 4
            for block in sorted(blocks, key=lambda block: block.part_id, reverse=True):
                left_bytes -= (size_bytes := block.memory_bytes)
                if left_bytes < 0:
                    block.forget()
                else:
                    self._read_bytes[block.tenant] = self._read_bytes.get(block.tenant, 0) + size_bytes

    def to_upload(self) -> list[Block]:
        """Return the blocks that are not uploaded, oldest first."""
        return [self._blocks[ulid][0] for ulid in sorted(self._waiting)]

    def mark_uploaded(self, path: Path) -> None:
        """Record that the block is in the bucket and the catalogue."""
        (path / UPLOADED_MARK).touch()  # no fsync: losing it is harmless
        self._waiting.pop(path.name, None)

    def waiting_since_ns(self) -> list[int]:
        """Return one timestamp per block that is not uploaded yet: the arrival time of the block's first profile."""
        return list(self._waiting.values())

    def uploaded_ulids(self) -> list[str]:
        """Return the ULIDs of uploaded blocks, oldest first."""
        return sorted(self._blocks.keys() - self._waiting.keys())

    def evictable(self, uploaded_before_seconds: float) -> list[str]:
        """Return the ULIDs of blocks that were uploaded before this Unix time."""
        found: list[str] = []
        for ulid in self.uploaded_ulids():
            uploaded_at = _uploaded_at(self._blocks[ulid][1])
            if uploaded_at is not None and uploaded_at < uploaded_before_seconds:
                found.append(ulid)
        return found

    def evict(self, ulids: Iterable[str]) -> None:
        """Stop serving these blocks, then delete them. A read that is using one of them must start again."""
        for block, path in [self._blocks.pop(ulid) for ulid in ulids]:
            of_tenant = self._of_tenant[block.tenant]
            del of_tenant[block.part_id]
            if not of_tenant:
                del self._of_tenant[block.tenant]
            self._waiting.pop(block.part_id, None)
            self._samples.evict(block.part_id)
            # Delete meta.json first, so that an interrupted deletion does not leave a valid-looking block.
            (path / META_FILE).unlink(missing_ok=True)
            shutil.rmtree(path, ignore_errors=True)

    def delete_damaged(self, tenant: str) -> None:
        """Delete a tenant's quarantined blocks. Raises OSError."""
        for path in (self._directory / escape_component(tenant)).glob(f"*{DAMAGED_SUFFIX}"):
            shutil.rmtree(path)
        self._bound_damaged()

    def _bound_damaged(self) -> None:
        """Count the quarantined blocks. If there are more than the limit allows, delete the excess."""
        found = list(self._directory.glob(f"*/*{DAMAGED_SUFFIX}"))
        found.sort(key=lambda path: (_uploaded_at(path) is None, path.name))
        sizes = [directory_bytes(path) for path in found]
        while sum(sizes) > self._max_damaged_bytes:
            shutil.rmtree(found.pop(0), ignore_errors=True)
            sizes.pop(0)
        self.damaged_blocks, self.damaged_bytes = len(found), sum(sizes)


def _is_of_a_tenant(path: Path) -> bool:
    try:
        unescape_component(path.name)
    except ValueError:
        return False
    return path.is_dir()


def _needs_later_release(path: Path) -> bool:
    """Return whether a block that cannot be opened is intact, and is the only copy of its data."""
    try:
        return _uploaded_at(path) is None and is_of_later_release((path / META_FILE).read_bytes())
    except OSError:
        return False


def _quarantine(path: Path) -> None:
    """Quarantine a damaged block, replacing an earlier quarantined copy of it."""
    target = path.with_suffix(DAMAGED_SUFFIX)
    shutil.rmtree(target, ignore_errors=True)
    path.rename(target)


def _uploaded_at(path: Path) -> float | None:
    try:
        return (path / UPLOADED_MARK).stat().st_mtime
    except FileNotFoundError:
        return None
