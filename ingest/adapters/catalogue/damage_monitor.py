"""Maintains the list of damaged blocks: verifies the suspected ones, and removes those that have been repaired."""

import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

import redis

from ingest.adapters.catalogue.block_quarantine import add_block
from ingest.adapters.catalogue.unreadable_blocks import (
    clear_unreadable,
    note_unreadable,
    quarantined_jobs,
    readable_rows,
    unreadable,
)
from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.verification.check_block import check_block
from ingest.models import CompactionJob
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import AccessDeniedError, ObjectNotFoundError

#: Average rate at which blocks that are still damaged are downloaded again, to bound the cost of a long outage.
_RECHECK_BYTES_PER_SECOND: Final = 1 << 20


class DamageMonitor:
    """Detects damaged and repaired blocks. All methods raise BucketError, redis.RedisError and
    django.db.DatabaseError.
    """

    def __init__(self, bucket: Bucket, client: redis.Redis, clock_seconds: Callable[[], float]) -> None:
        self._bucket = bucket
        self._client = client
        self._clock_seconds = clock_seconds
        self._due_seconds: dict[str, float] = {}  #: time of the next check, by ULID
        self._checked_jobs: set[int] = set()

    def recheck(self) -> bool:
        """Verify the blocks that are listed as damaged or that compaction has quarantined.

        Returns whether any block was listed as damaged. Not thread-safe.
        """
        damaged = unreadable(self._client)
        due_seconds = {block.ulid: self._due_seconds.get(block.ulid, 0.0) for block in damaged}
        self._due_seconds = due_seconds
        for block in damaged:
            reason = block.reason
            if self._clock_seconds() >= due_seconds[block.ulid]:
                reason, read_bytes = self._verify(block.folder)
                due_seconds[block.ulid] = self._clock_seconds() + len(damaged) * read_bytes / _RECHECK_BYTES_PER_SECOND
            is_unlisted = block.name != block.ulid
            if is_unlisted and not self._bucket.exists(f"{block.folder}/{META_FILE}"):
                reason = ""  # the block was quarantined
            if reason:
                note_unreadable(self._client, [f"{block.name} {reason}"])  # refresh the entry's TTL
            else:
                if is_unlisted:
                    add_block(self._bucket, block.folder)
                repaired = [job for job, sources in quarantined_jobs().items() if sources == [block.ulid]]
                CompactionJob.objects.filter(id__in=repaired, state=JobState.ASIDE).delete()  # to be planned again
                clear_unreadable(self._client, block.ulid)
        jobs = quarantined_jobs()
        suspects = [sources[0] for job, sources in jobs.items() if len(sources) == 1 and job not in self._checked_jobs]
        for row in readable_rows(suspects):
            if reason := self._verify(f"{row.prefix}/{row.ulid}")[0]:
                note_unreadable(self._client, [f"{row.ulid} {reason}"])
        self._checked_jobs = set(jobs)
        return bool(damaged)

    def _meta(self, folder: str) -> BlockMeta:
        return BlockMeta.from_json(self._bucket.get(f"{folder}/{META_FILE}"), folder.rpartition("/")[2])

    def _verify(self, folder: str) -> tuple[str, int]:
        """Return a description of the block's damage (empty if it is intact) and the number of bytes downloaded."""
        read_bytes = 0
        try:
            meta = self._meta(folder)
            with tempfile.TemporaryDirectory(prefix="phlare-verify-") as scratch:
                copy = Path(scratch) / meta.ulid
                copy.mkdir()
                for name in (*(file.path for file in meta.files), META_FILE):
                    self._bucket.download(f"{folder}/{name}", copy / name)
                    read_bytes += (copy / name).stat().st_size
                check_block(Block.open(copy))
        except ObjectNotFoundError as error:
            return f"{error.key} is not in the bucket", read_bytes
        except (BlockDamagedError, AccessDeniedError) as error:  # a policy may deny one tenant's folder
            return str(error), read_bytes
        return "", read_bytes
