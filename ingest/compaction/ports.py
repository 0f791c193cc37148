"""Ports of compaction to the database and the merge."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from ingest.compaction.plan import CompactionCandidate, JobState, PlannedJob
from ingest.compaction.rebuild import RolledUpBlock
from ingest.storage.block.meta import BlockMeta
from ingest.storage.merge.duplicates import RowKeys
from ingest.storage.parts.deletions import Deletion
from ingest.text.units import counted, quantity, shown_ns


@dataclass(frozen=True, slots=True)
class Claim:
    """A job that a worker has taken. Whoever takes it after that gets a higher token, and this one is void."""

    job: int
    token: int
    tenant: str
    level: int
    sources: tuple[str, ...]
    size_bytes: int
    deletions: tuple[Deletion, ...] = ()  #: of profiles from the time of the sources
    deletions_ms: int = 0  #: when they were read, by the database's clock
    is_rewrite: bool = False  #: planned for the sake of deletions alone
    neighbours: tuple[str, ...] = ()  #: compacted blocks outside the job that overlap its level-1 sources in time

    @property
    def folder(self) -> str:
        """Name of its scratch folder."""
        return f"{self.job}-{self.token}"


@dataclass(frozen=True, slots=True)
class StoredJob:
    """A job for people to look at."""

    job: int
    tenant: str
    level: int
    window_start_ns: int
    sources: int  #: blocks
    size_bytes: int
    state: JobState
    failures: int
    reason: str  #: why it failed last

    def __str__(self) -> str:
        """Return a sentence without a full stop."""
        what = f"{counted(self.sources, 'block')} of {quantity(self.size_bytes, 'bytes')}"
        length = "hour" if self.level == 2 else "day"
        failed = f", failed {counted(self.failures, 'time')}: {self.reason}" if self.failures else ""
        return (
            f"job {self.job} {self.state}: {what} of {self.tenant}, {length} {shown_ns(self.window_start_ns)}{failed}"
        )


@dataclass(frozen=True, slots=True)
class LocalSource:
    """A source on the local disk: all files of the block, as :meth:`ingest.storage.block.reader.Block.open` reads."""

    folder: Path
    meta: BlockMeta


class CompactionDatabaseError(Exception):
    """The database cannot be used now."""


class StaleJobError(Exception):
    """The job is void, in a sentence: a source has gone another way, or another worker has taken the job."""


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
        """Write blocks that hold each profile of the sources once, each within one window of ``window_ns``.

        Deleted profiles are left out, and so are the rows ``duplicates`` of level-1 sources.

        Each is the folder ``scratch/<its ULID>``, complete with its meta. May raise anything: the job has failed then.
        BlockDamagedError names the source that cannot be read.
        """


class CompactionCatalogue(Protocol):
    """Jobs of all tenants and the blocks they are made of. Times are of the database's clock; all raises
    CompactionDatabaseError.
    """

    def now_ns(self) -> int:
        """Return the time."""

    def recover(self) -> int:
        """Give back jobs whose worker or message is lost, and return how many. What was set aside for long enough is
        planned again.
        """

    def tenants(self) -> Sequence[str]:
        """Return the tenants with blocks below the last level."""

    def candidates(self, tenant: str) -> tuple[Sequence[CompactionCandidate], Collection[str]]:
        """Return the blocks that queries see, without those of jobs set aside, and which of them are in a job."""

    def to_rewrite(self) -> Mapping[str, Sequence[CompactionCandidate]]:
        """Return by tenant the blocks that may hold deleted profiles, are in no job and will not be merged anyway."""

    def to_rebuild(self) -> Mapping[str, tuple[Sequence[RolledUpBlock], Collection[str]]]:
        """Return by tenant the blocks with stale gauge roll-ups, without those of jobs set aside, and the blocks that
        are in a job.
        """

    def add(self, tenant: str, planned: Sequence[PlannedJob]) -> None:
        """Store new jobs. One whose window has a job already is left out."""

    def next(self, most_at_once: int) -> Sequence[int]:
        """Return the jobs whose turn it is, now SENT, so that with those at work there are ``most_at_once``."""

    def running(self) -> Collection[tuple[int, int]]:
        """Return job and token of each job that a worker has."""

    def take(self, job: int) -> Claim | None:
        """Claim a job; None if it is not to be had."""

    def renew(self, claim: Claim) -> None:
        """Renew the claim of a running job."""

    def prefix(self, claim: Claim) -> str:
        """Return the folder of its tenant in the bucket. Raises StaleJobError unless queries see every source."""

    def let_go(self, claim: Claim, untouched: Sequence[str]) -> Claim:
        """Return the claim without these sources, of which nothing is deleted, and note that of them."""

    def register(self, claim: Claim, outputs: Sequence[BlockMeta], prefix: str) -> None:
        """Add the outputs as PENDING, before they are uploaded."""

    def commit(self, claim: Claim, outputs: Sequence[BlockMeta]) -> None:
        """Let queries see the outputs in place of the sources, and end the job: all of it or, raising, nothing.

        Raises StaleJobError when the claim is void, or a block is not as it was registered or planned.
        """

    def discard(self, outputs: Sequence[BlockMeta]) -> None:
        """Have the objects of those deleted that are still PENDING."""

    def drop(self, claim: Claim) -> None:
        """Forget a job that is void. What still fits is planned anew."""

    def fail(self, claim: Claim, reason: str, damaged: str | None) -> JobState:
        """Count a failure and return what becomes of the job. ``damaged``: the source that alone is to blame."""
