"""Verifies sums and roll-ups, and has workers compute the damaged ones again."""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from ingest.maintenance.verification.check_block import check_block
from ingest.maintenance.verification.findings import BlockProblem, BlockProblemKind
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.check_parquet import verify_parquet
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.sums.reader import SumBlock


@dataclass(frozen=True, slots=True)
class ListedSumBlock:
    ulid: str
    folder: str
    tenant: str
    day: int


@dataclass(frozen=True, slots=True)
class ListedRollup:
    ulid: str
    folder: str
    sizes: Mapping[str, int]  #: bytes by name, for the files that the catalogue records
    has_block: bool  #: otherwise it cannot be computed again


DerivedData = ListedSumBlock | ListedRollup


class DerivedCatalogue(Protocol):
    """Methods raise an exception if the database is unavailable."""

    def list_derived(self) -> Sequence[DerivedData]:
        """Return the sum blocks and roll-ups that queries may read."""

    def request_rebuild(self, damaged: DerivedData) -> None: ...


@dataclass(frozen=True, slots=True)
class DerivedVerifier:
    catalogue: DerivedCatalogue
    bucket: Bucket
    is_thorough: bool  #: whether the content is read too, and not only names and sizes

    def findings(self) -> Iterator[BlockProblem]:
        """Yield the problems found. Raises BucketError, and the catalogue's errors."""
        damage = {entry.folder: self._damage(entry) for entry in self.catalogue.list_derived()}
        for entry in self.catalogue.list_derived():  # again, because files that were replaced meanwhile may be missing
            if not (detail := damage.get(entry.folder)):
                continue
            if isinstance(entry, ListedRollup) and not entry.has_block:
                yield BlockProblem(BlockProblemKind.HISTORY, entry.folder, detail)
            else:
                self.catalogue.request_rebuild(entry)
                yield BlockProblem(BlockProblemKind.DERIVED, entry.folder, detail)

    def _damage(self, entry: DerivedData) -> str:
        """Return a description of the damage, or an empty string."""
        try:
            with tempfile.TemporaryDirectory(prefix="phlare-verify-") as scratch:
                if isinstance(entry, ListedRollup):
                    self._check_rollup(entry, Path(scratch))
                else:
                    self._check_sums(entry, Path(scratch))
        except ObjectNotFoundError as error:
            return f"{error.key} is not in the bucket"
        except BlockDamagedError as error:
            return str(error)
        return ""

    def _check_sums(self, sums: ListedSumBlock, scratch: Path) -> None:
        meta = BlockMeta.from_json(self.bucket.get(f"{sums.folder}/{SumBlock.meta_file}"), sums.ulid)
        self._check_sizes(sums, {file.path: file.size_bytes for file in meta.files})
        if not self.is_thorough:
            return
        for file in meta.files:
            self.bucket.download(f"{sums.folder}/{file.path}", scratch / file.path)
        check_block(Block(scratch, meta))

    def _check_rollup(self, rollup: ListedRollup, scratch: Path) -> None:
        self._check_sizes(rollup, rollup.sizes)
        if not self.is_thorough:
            return
        for key in self.bucket.list(f"{rollup.folder}/"):
            name = key.rpartition("/")[2]
            self.bucket.download(key, scratch / name)
            try:
                verify_parquet(scratch / name)
            except ValueError as error:
                raise BlockDamagedError(rollup.ulid, name, str(error)) from error

    def _check_sizes(self, entry: DerivedData, sizes: Mapping[str, int]) -> None:
        for name, expected in sizes.items():
            size_bytes = self.bucket.size(f"{entry.folder}/{name}")
            if size_bytes != expected:
                raise BlockDamagedError(entry.ulid, name, f"has {size_bytes} bytes instead of {expected}")
