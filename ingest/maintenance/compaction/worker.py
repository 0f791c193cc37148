"""Runs one compaction job: downloads the source blocks, merges them, and uploads the output blocks.

Finally, one transaction replaces the sources with the outputs in the catalogue. Until then queries read only the
sources, so a job can be killed at any point. Outputs that a killed job had already uploaded have PENDING rows, and
retention deletes them.
"""

import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import structlog

from ingest.maintenance.compaction.plan import WINDOW_NS, JobState
from ingest.maintenance.compaction.ports import (
    Claim,
    CompactionCatalogue,
    CompactionDatabaseError,
    LocalSource,
    Merger,
    StaleJobError,
)
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import COMPACTED, META_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.series_list import ListedSeries, is_any_deleted, listed_series
from ingest.storage.block.shipper import block_key, ship_block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.merge.duplicates import NO_ROWS, RowKeys, find_duplicates
from ingest.storage.merge.errors import CompactionTooLargeError

log = structlog.get_logger(__name__)

#: Scratch space per job as a multiple of its source size: sources, outputs and temporary files.
SCRATCH_FACTOR = 3


class InvalidOutputError(Exception):
    """The output of a compaction failed validation and must not replace the source blocks."""


class DiskFullError(Exception):
    """There is not enough free scratch space for a job."""


@dataclass(frozen=True, slots=True)
class JobResult:
    """Result of a job."""

    claim: Claim
    outcome: str  #: ``done``, ``void``, ``failed`` or ``set aside``
    reason: str = ""
    blocks: int = 0  #: number of output blocks
    size_bytes: int = 0  #: total size of the output blocks
    folders: tuple[str, ...] = ()  #: of the output blocks, in the bucket


@dataclass(frozen=True, slots=True)
class Scratch:
    """The local folder for the temporary files of jobs."""

    folder: Path
    min_free_bytes: int  #: disk space that a job must leave free
    free_bytes: Callable[[Path], int] = lambda folder: shutil.disk_usage(folder).free


class Compactor:
    """Runs compaction jobs."""

    def __init__(
        self,
        catalogue: CompactionCatalogue,
        bucket: Bucket,
        merger: Merger,
        scratch: Scratch,
        renew_seconds: float,
        make_rollups: Callable[[Sequence[BlockMeta], Path], None] | None = None,
        series_of: Callable[[Bucket, str, str], Iterable[ListedSeries]] = listed_series,
        duplicates_of: Callable[[Sequence[Block], Bucket, str, Sequence[str]], RowKeys] = find_duplicates,
    ) -> None:
        """Create the compactor.

        ``renew_seconds`` is the interval between lease renewals, and must be much shorter than the lease.
        ``make_rollups``, if given, uploads the roll-ups of the output blocks in a folder. ``series_of`` lists the
        series of a block in the bucket. ``duplicates_of`` returns the rows that other blocks already contain.
        """
        self._catalogue = catalogue
        self._bucket = bucket
        self._merger = merger
        self._scratch = scratch
        self._renew_seconds = renew_seconds
        self._make_rollups = make_rollups
        self._series_of = series_of
        self._duplicates_of = duplicates_of

    def run(self, job: int) -> JobResult | None:
        """Claim and run a job. Return None if the job cannot be claimed. Raises CompactionDatabaseError."""
        claim = self._catalogue.claim(job)
        if claim is None:
            return None
        outputs: list[BlockMeta] = []
        try:
            with self._renewing_lease(claim), self._folder(claim) as folder:
                self._replace(claim, folder, outputs)
            folders = tuple(f"{block.folder}/{block.ulid}" for block in outputs)
            return JobResult(claim, "done", "", len(outputs), sum(block.size_bytes for block in outputs), folders)
        except StaleJobError as error:
            self._catalogue.discard(outputs)
            self._catalogue.drop(claim)
            return JobResult(claim, "void", str(error))
        except Exception as error:  # any error in a block fails this job, not the worker
            if not isinstance(
                error, (StorageError, OSError, InvalidOutputError, DiskFullError, CompactionDatabaseError)
            ):
                log.exception("compaction_broke", job=claim.job, tenant=claim.tenant)
            self._catalogue.discard(outputs)
            return self._record_failure(claim, error)

    def _record_failure(self, claim: Claim, error: Exception) -> JobResult:
        to_blame = error.block if isinstance(error, (BlockDamagedError, CompactionTooLargeError)) else ""
        damaged = to_blame if to_blame in claim.sources else None
        reason = " ".join(str(error).split()) or type(error).__name__
        state = self._catalogue.fail(claim, reason, damaged)
        return JobResult(claim, "set aside" if state is JobState.ASIDE else "failed", reason)

    def _replace(self, claim: Claim, folder: Path, outputs: list[BlockMeta]) -> None:
        """Run the job. Blocks are added to ``outputs`` before their upload, so the caller can clean up on error."""
        prefix = self._catalogue.prefix(claim)
        if claim.is_rewrite:
            untouched = [ulid for ulid in claim.sources if not self._may_hold_deleted(claim, prefix, ulid)]
            claim = self._catalogue.let_go(claim, untouched)
        sources = [self._fetch(claim, prefix, ulid, folder / "sources" / ulid) for ulid in claim.sources]
        merged = folder / "merged"
        merged.mkdir()
        duplicates = self._duplicates(claim, prefix, sources)
        window_ns = WINDOW_NS[claim.level]
        made = self._merger.merge(sources, claim.deletions, window_ns, merged, duplicates) if sources else []
        check_outputs(claim, [source.meta for source in sources], made, len(duplicates))
        outputs += made
        self._catalogue.register(claim, outputs, prefix)
        for block in outputs:
            ship_block(merged / block.ulid, self._bucket, prefix, lambda _: None)
        if self._make_rollups is not None:
            self._make_rollups(outputs, merged)
        self._catalogue.commit(claim, outputs)

    def _duplicates(self, claim: Claim, prefix: str, sources: Sequence[LocalSource]) -> RowKeys:
        """Return the keys of the duplicate rows in the job's level-1 source blocks.

        A row is a duplicate if a compacted block outside the job already contains it.
        """
        uploads = [Block(source.folder, source.meta) for source in sources if source.meta.level == 1]
        if not (uploads and claim.neighbours):
            return NO_ROWS
        return self._duplicates_of(uploads, self._bucket, prefix, claim.neighbours)

    def _may_hold_deleted(self, claim: Claim, prefix: str, ulid: str) -> bool:
        """Return whether a source block may contain deleted profiles, based on the block's list of series."""
        try:
            return is_any_deleted(claim.deletions, self._series_of(self._bucket, prefix, ulid))
        except ObjectNotFoundError:
            return True  # the download will report what is missing

    def _fetch(self, claim: Claim, prefix: str, ulid: str, target: Path) -> LocalSource:
        target.mkdir(parents=True)
        try:
            content = self._bucket.get(block_key(prefix, ulid, META_FILE))
            meta = BlockMeta.from_json(content, ulid)
            for file in meta.files:
                self._bucket.download(block_key(prefix, ulid, file.path), target / file.path)
        except ObjectNotFoundError as error:
            raise BlockDamagedError(ulid, error.key, "is not in the bucket") from error
        if meta.tenant != claim.tenant:
            raise BlockDamagedError(ulid, META_FILE, f"is of tenant {meta.tenant!r}")
        (target / META_FILE).write_bytes(content)
        return LocalSource(target, meta)

    @contextmanager
    def _folder(self, claim: Claim) -> Iterator[Path]:
        """Provide a scratch folder for the job, after removing the folders left behind by killed processes."""
        root = self._scratch.folder
        root.mkdir(parents=True, exist_ok=True)
        running = {f"{job}-{token}" for job, token in self._catalogue.running()}
        for left in root.iterdir():
            if left.name not in running:
                shutil.rmtree(left, ignore_errors=True)
        folder = root / claim.folder
        folder.mkdir()
        try:
            wanted = SCRATCH_FACTOR * claim.size_bytes + self._scratch.min_free_bytes
            free = self._scratch.free_bytes(folder)
            if free < wanted:
                raise DiskFullError(f"{root} has {free >> 20} MiB free, and this job needs {wanted >> 20} MiB")
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    @contextmanager
    def _renewing_lease(self, claim: Claim) -> Iterator[None]:
        """Renew the lease from a background thread while the job runs."""
        is_over = threading.Event()

        def renew() -> None:
            while not is_over.wait(self._renew_seconds):
                try:
                    self._catalogue.renew(claim)
                except CompactionDatabaseError as error:
                    # A few failed renewals do not lose the lease. If the lease is lost, the job becomes stale.
                    log.warning("compaction_lease_not_renewed", job=claim.job, problem=str(error))

        thread = threading.Thread(target=renew, name=f"compaction-{claim.folder}", daemon=True)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()


def check_outputs(
    claim: Claim, sources: Sequence[BlockMeta], outputs: Sequence[BlockMeta], duplicates: int = 0
) -> None:
    """Raise InvalidOutputError unless the outputs' metadata is consistent with a deduplicated merge of the sources.

    The outputs are allowed to omit deleted profiles. They may also omit rows that are already stored in other blocks;
    ``duplicates`` is the number of such rows.
    """
    window_ns = WINDOW_NS[claim.level]
    level_1 = {ulid for block in sources for ulid in block.sources}
    for block in outputs:
        written = (block.tenant, block.owner, block.level)
        if written != (claim.tenant, COMPACTED, claim.level) or not set(block.sources) <= level_1:
            raise InvalidOutputError(
                f"block {block.ulid} does not match its job: (tenant, owner, level) is {written}, and its "
                f"sources are {block.sources}"
            )
        if block.min_time_ns // window_ns != block.max_time_ns // window_ns:
            raise InvalidOutputError(f"block {block.ulid} spans several compaction windows")
    rows = [_rows(block) for block in sources]
    found = sum(map(_rows, outputs))
    least = 0 if claim.deletions else max(rows, default=0) - duplicates
    # A retention rule may turn sample groups into rows of their own.
    most = sum(rows) + sum(block.stats.samples for block in sources if block.has_label_sets)
    if not least <= found <= most:
        raise InvalidOutputError(f"the output has {found} rows, but its sources have {rows}")
    if _span(sources) != _span(outputs) and not (claim.deletions or duplicates):
        raise InvalidOutputError(
            f"the profiles of the sources cover {_span(sources)}, but the profiles of the outputs cover "
            f"{_span(outputs)}"
        )


def _rows(block: BlockMeta) -> int:
    """Return the number of items in a block that are subject to deduplication: profile rows or metric samples."""
    return block.stats.samples if block.is_of_samples else block.stats.rows


def _span(blocks: Sequence[BlockMeta]) -> tuple[int, int] | None:
    """Return the times of the oldest and the newest profile."""
    filled = [block for block in blocks if _rows(block)]
    if not filled:
        return None
    return min(block.min_time_ns for block in filled), max(block.max_time_ns for block in filled)
