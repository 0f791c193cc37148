"""The interfaces through which compaction uses the database and the block merger."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from ingest.maintenance.compaction.plan import CompactionCandidate, JobState, PlannedJob
from ingest.maintenance.compaction.rebuild import RolledUpBlock
from ingest.storage.block.meta import BlockMeta
from ingest.storage.merge.duplicates import RowKeys
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.text.units import counted, quantity, shown_ns


@dataclass(frozen=True, slots=True)
class Claim:
    """A worker's claim on a job. A later claim gets a higher fencing token, which invalidates the earlier claim."""

    job: int
    token: int
    tenant: str
    level: int
    sources: tuple[str, ...]
    size_bytes: int
    deletions: tuple[Deletion, ...] = ()  #: deletions in the time range of the sources
    is_rewrite: bool = False  #: planned only to apply deletions
    neighbours: tuple[str, ...] = ()  #: compacted blocks outside the job that overlap its level-1 sources in time

    @property
    def folder(self) -> str:
        """Name of the job's scratch folder."""
        return f"{self.job}-{self.token}"


@dataclass(frozen=True, slots=True)
class StoredJob:
    """A job as it is shown to operators."""

    job: int
    tenant: str
    level: int
    window_start_ns: int
    sources: int  #: number of blocks
    size_bytes: int
    state: JobState
    failures: int
    reason: str  #: error message of the last failure

    def __str__(self) -> str:
        """Describe the job in one line, without a final full stop."""
        what = f"{counted(self.sources, 'block')} of {quantity(self.size_bytes, 'bytes')}"
        length = "hour" if self.level == 2 else "day"
        failed = f", failed {counted(self.failures, 'time')}: {self.reason}" if self.failures else ""
        return (
            f"job {self.job} {self.state}: {what} of {self.tenant}, {length} {shown_ns(self.window_start_ns)}{failed}"
        )


@dataclass(frozen=True, slots=True)
class LocalSource:
    """A downloaded source block that :meth:`ingest.storage.block.reader.Block.open` can open."""

    folder: Path
    meta: BlockMeta


class CompactionDatabaseError(Exception):
    """The database is unavailable."""


class StaleJobError(Exception):
    """The compaction job is obsolete: a source block was replaced or deleted, or another worker has claimed the job."""


class Merger(Protocol):
    """Merges blocks."""

    def merge(
        self,
        sources: Sequence[LocalSource],
        deletions: Sequence[Deletion],
        window_ns: int,
        scratch: Path,
        duplicates: RowKeys,
    ) -> list[BlockMeta]:
        """Merge the source blocks into new, deduplicated blocks, one set for each time window of ``window_ns``.

        Deleted profiles are omitted. A row of a level-1 source block is also omitted if its key is in ``duplicates``.
        Each output is a complete block, including ``meta.json``, in ``scratch/<ULID>``. Any exception fails the job.
        BlockDamagedError identifies an unreadable source block.
        """


class CompactionCatalogue(Protocol):
    """Stores the compaction jobs of all tenants, and the blocks that they work on.

    Times use the database's clock. All methods may raise CompactionDatabaseError.
    """

    def now_ns(self) -> int:
        """Return the database's current time."""

    def recover(self) -> int:
        """Requeue the jobs whose worker or message was lost, and return how many were requeued.

        This also releases the blocks of jobs whose quarantine has expired, so that those blocks can be planned again.
        """

    def tenants(self) -> Sequence[str]:
        """Return the tenants that have blocks below the highest compaction level."""

    def candidates(self, tenant: str) -> tuple[Sequence[CompactionCandidate], Collection[str]]:
        """Return the blocks that are visible to queries, and the ULIDs of the blocks that are already in a job.

        The blocks of quarantined jobs are excluded.
        """

    def to_rewrite(self) -> Mapping[str, Sequence[CompactionCandidate]]:
        """Return, by tenant, the blocks that must be rewritten because they may contain deleted profiles.

        Blocks that are in a job, or that regular compaction will process later, are excluded.
        """

    def to_rebuild(self) -> Mapping[str, tuple[Sequence[RolledUpBlock], Collection[str]]]:
        """Return the blocks whose roll-ups are stale, by tenant.

        Each tenant's value is a pair: the stale blocks, and the ULIDs of the blocks that are already in a job. The
        blocks of quarantined jobs are excluded.
        """

    def add(self, tenant: str, planned: Sequence[PlannedJob]) -> None:
        """Store new jobs, skipping any job whose window already has a job."""

    def next(self, most_at_once: int) -> Sequence[int]:
        """Mark the next jobs as SENT and return them. ``most_at_once`` is the maximum number of active jobs."""

    def running(self) -> Collection[tuple[int, int]]:
        """Return the job id and fencing token of each running job."""

    def claim(self, job: int) -> Claim | None:
        """Claim a job. Return None if it is not available."""

    def renew(self, claim: Claim) -> None:
        """Renew the lease on a running job."""

    def prefix(self, claim: Claim) -> str:
        """Return the tenant's folder in the bucket.

        Raises StaleJobError if one of the job's source blocks is no longer visible.
        """

    def let_go(self, claim: Claim, untouched: Sequence[str]) -> Claim:
        """Record that no deletion affects the source blocks listed in ``untouched``.

        Returns a copy of the claim without those blocks.
        """

    def register(self, claim: Claim, outputs: Sequence[BlockMeta], prefix: str) -> None:
        """Add the job's output blocks to the catalogue as PENDING. Call this method before uploading them."""

    def commit(self, claim: Claim, outputs: Sequence[BlockMeta]) -> None:
        """Atomically replace the job's source blocks with its output blocks, and finish the job.

        Raises StaleJobError, and changes nothing, if the claim is no longer valid or if one of the blocks has changed
        since it was planned or registered.
        """

    def discard(self, outputs: Sequence[BlockMeta]) -> None:
        """Schedule the deletion of the job's output blocks that are still PENDING."""

    def drop(self, claim: Claim) -> None:
        """Remove a stale job. Any of the job's source blocks that still exist will be planned again."""

    def fail(self, claim: Claim, reason: str, damaged: str | None) -> JobState:
        """Record a failure and return the job's new state. ``damaged`` is the source block that caused the failure, if
        known.
        """
