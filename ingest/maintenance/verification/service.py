"""Compares the bucket with the catalogue, and each block with its ``meta.json``. Read-only.

Uploads, compaction and retention continue meanwhile, so each suspected problem is checked again at the end and reported
only if it persists. Memory use is one id per block, plus one row group.

Blocks are not scrubbed, because that would download the whole bucket repeatedly.
"""

import re
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby, islice
from pathlib import Path
from typing import Protocol

from ulid import ULID

from ingest.maintenance.retention.plan import BlockState, StateDelays
from ingest.maintenance.verification.check_block import check_block
from ingest.maintenance.verification.findings import BlockProblem, BlockProblemKind
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, QUARANTINE_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError

#: Number of blocks looked up per database query.
_AT_ONCE = 200
#: Matches the key of a block's object. Other objects in the bucket are ignored.
_OBJECT = re.compile(r"(?P<folder>[^/]+(/metrics)?/(?P<ulid>[0-9A-HJKMNP-TV-Z]{26}))/(?P<name>[^/]+)")
#: Grace period before a deletion or upload counts as overdue. Retention runs are time-limited and uploads retry.
PATIENCE_NS = 24 * 3600 * 10**9


@dataclass(frozen=True, slots=True)
class CatalogueRow:
    """The row of a block in the catalogue."""

    folder: str
    state: BlockState
    since_ns: int  #: when the block entered this state
    described: Mapping[str, object]  #: the columns that ``meta.json`` also has


class VerificationCatalogue(Protocol):
    """Read access to the block catalogue. All methods may raise CompactionDatabaseError."""

    def now_ns(self) -> int:
        """Return the time of the database's clock."""

    def rows(self, ulids: Collection[str]) -> Mapping[str, CatalogueRow]:
        """Return the catalogue rows of the given blocks. Blocks that are not in the catalogue are omitted."""

    def readable(self, after: str, most: int) -> Sequence[str]:
        """Return one page of the ULIDs of the blocks that queries may read, in ascending order.

        These blocks must be complete in the bucket. ``most`` is the page size, and ``after`` is the ULID after which
        the page starts.
        """


@dataclass(slots=True)
class VerificationStats:
    """Blocks and bytes that were checked."""

    blocks: int = 0
    size_bytes: int = 0


class Verifier:
    """Verifies every block in the bucket and the catalogue."""

    def __init__(
        self,
        catalogue: VerificationCatalogue,
        bucket: Bucket,
        waits: StateDelays,
        described: Callable[[BlockMeta], Mapping[str, object]],
        is_thorough: bool,
    ) -> None:
        """Create the verifier.

        ``described`` is a function that returns the expected catalogue columns for a block. If ``is_thorough`` is set,
        the content of each block is read too.
        """
        self._catalogue = catalogue
        self._bucket = bucket
        self._waits = waits
        self._described = described
        self._is_thorough = is_thorough
        self.looked = VerificationStats()

    def findings(self) -> Iterator[BlockProblem]:
        """Yield the problems found. If BucketError or CompactionDatabaseError is raised, the remaining blocks are not
        checked.
        """
        seen: set[str] = set()
        suspects: list[str] = []
        folders = self._folders("")
        while some := list(islice(folders, _AT_ONCE)):
            rows = self._catalogue.rows([_ulid(folder) for folder, _ in some])
            for folder, names in some:
                seen.add(_ulid(folder))
                self.looked.blocks += 1
                if self._inspect(folder, names, rows.get(_ulid(folder))) is not None:
                    suspects.append(folder)
        after = ""
        while ulids := self._catalogue.readable(after, _AT_ONCE):
            after = ulids[-1]
            if absent := [ulid for ulid in ulids if ulid not in seen]:
                suspects += [row.folder for row in self._catalogue.rows(absent).values()]
        for folder in suspects:
            names = next((names for _, names in self._folders(f"{folder}/")), ())
            found = self._inspect(folder, names, self._catalogue.rows([_ulid(folder)]).get(_ulid(folder)))
            if found is not None:
                yield found

    def _folders(self, prefix: str) -> Iterator[tuple[str, Sequence[str]]]:
        """Yield the folders of blocks, each with the names of its objects."""
        objects = (found for key in self._bucket.list(prefix) if (found := _OBJECT.fullmatch(key)))
        for folder, some in groupby(objects, key=lambda found: found["folder"]):
            yield folder, [found["name"] for found in some]

    def _inspect(self, folder: str, names: Sequence[str], row: CatalogueRow | None) -> BlockProblem | None:
        now_ns = self._catalogue.now_ns()
        if row is None:
            if META_FILE in names:
                return BlockProblem(
                    BlockProblemKind.UNLISTED, folder, "the block is complete, but not in the catalogue"
                )
            if QUARANTINE_FILE in names:
                return None
            is_old = now_ns - ULID.from_str(_ulid(folder)).milliseconds * 10**6 >= PATIENCE_NS
            return (
                BlockProblem(BlockProblemKind.UNFINISHED, folder, "the block's upload has not finished")
                if names and is_old
                else None
            )
        if row.state not in (BlockState.KEPT, BlockState.MARKED):
            is_due = now_ns - row.since_ns >= self._waits.of(row.state) + PATIENCE_NS
            detail = f"the block is {row.state} and should have been deleted"
            return BlockProblem(BlockProblemKind.OVERDUE, folder, detail) if names and is_due else None
        return self._check(folder, names, row)

    def _check(self, folder: str, names: Sequence[str], row: CatalogueRow) -> BlockProblem | None:
        """Check a block that queries may read."""
        try:
            meta = BlockMeta.from_json(self._bucket.get(f"{folder}/{META_FILE}"), _ulid(folder))
            if lost := sorted({file.path for file in meta.files} - set(names)):
                return BlockProblem(BlockProblemKind.LOST, folder, f"{', '.join(lost)} is not in the bucket")
            expected = self._described(meta)
            wrong = [name for name, value in expected.items() if row.described[name] != value]
            if wrong or row.folder != folder or folder != f"{meta.folder}/{meta.ulid}":
                return BlockProblem(
                    BlockProblemKind.DIFFERENT,
                    folder,
                    f"the catalogue differs from the bucket in {', '.join(wrong) or 'the folder name'}",
                )
            self._check_content(folder, meta)
        except ObjectNotFoundError as error:
            return BlockProblem(BlockProblemKind.LOST, folder, f"{error} is not in the bucket")
        except BlockDamagedError as error:
            return BlockProblem(BlockProblemKind.DAMAGED, folder, str(error))
        return None

    def _check_content(self, folder: str, meta: BlockMeta) -> None:
        for file in meta.files:
            size_bytes = self._bucket.size(f"{folder}/{file.path}")
            if size_bytes != file.size_bytes:
                raise BlockDamagedError(
                    meta.ulid, file.path, f"has {size_bytes} bytes, but meta.json says {file.size_bytes}"
                )
        if self._is_thorough:
            with tempfile.TemporaryDirectory(prefix="phlare-verify-") as scratch:
                copy = Path(scratch) / meta.ulid
                copy.mkdir()
                for name in (*(file.path for file in meta.files), META_FILE):
                    self._bucket.download(f"{folder}/{name}", copy / name)
                check_block(Block.open(copy))
        self.looked.size_bytes += meta.size_bytes


def _ulid(folder: str) -> str:
    return folder.rpartition("/")[2]
