"""Selects the WAL records that a checkpoint must retain.

A checkpoint retains the records of *live* heads, which have not been written as a block yet. As in a replay, each push
is assigned to a head according to the marker records that precede the push (see :mod:`ingest.ingester.marks`).
"""

from collections.abc import Iterator
from dataclasses import dataclass

from ingest.ingester.marks import HeadMark, decode_mark, encode_mark
from ingest.profiles.record.record import iter_records
from ingest.profiles.record.record_columns import RecordError
from ingest.storage.files.errors import WalWriteError
from ingest.storage.files.fs import Buffer
from ingest.storage.metrics.record import tenant_of
from ingest.storage.wal.checkpoint import LogReplay
from ingest.storage.wal.format import RecordKind


@dataclass(frozen=True, slots=True)
class CheckpointPlan:
    """The plan for a WAL checkpoint.

    If a head has no block at planning time, the checkpoint retains its records, even if the block is written before the
    checkpoint finishes.
    """

    number: int  #: the checkpoint replaces the segments up to this one
    previous: int  #: the existing checkpoint, 0 for none
    written: tuple[HeadMark, ...]  #: heads with a block that also have records after segment ``number``
    reads_log: bool = False  #: whether the replaced segments contain records of live heads
    living: frozenset[str] = frozenset()  #: ULIDs of the heads without a block
    orphan_tenants: frozenset[str] = frozenset()  #: tenants with a live head whose HEAD_OPEN was lost to damage


def checkpoint_records(log: LogReplay, plan: CheckpointPlan) -> Iterator[tuple[int, Buffer]]:
    """Yield the (kind, payload) records of a checkpoint.

    First come the records of the heads that have no block yet, in WAL order, and then the HEAD_WRITTEN records. If the
    WAL is damaged, WalWriteError is raised at the end of the iteration. The WAL is then left unchanged, because the
    read error may be transient.
    """
    if plan.reads_log:
        yield from _living_records(log, plan)
    for mark in plan.written:
        yield RecordKind.HEAD_WRITTEN, encode_mark(mark)


def _living_records(log: LogReplay, plan: CheckpointPlan) -> Iterator[tuple[int, Buffer]]:
    live = _LiveRecordFilter(plan)
    for record in log:
        needed: Buffer | None = record.data
        match record.kind:
            case RecordKind.HEAD_OPEN:
                needed = record.data if live.open(record.data) else None
            case RecordKind.HEAD_SEALED:
                needed = record.data if live.seal(record.data) else None
            case RecordKind.HEAD_WRITTEN:
                # this marker is from the previous checkpoint; the plan lists the markers that are still needed
                needed = None
                live.open(record.data)
            case RecordKind.PUSH:
                needed = live.cut(record.data)
        if needed is not None:
            yield record.kind, needed
    if log.report.damages:
        raise WalWriteError(f"{len(log.report.damages)} damaged ranges in the WAL; no checkpoint was written")


class _LiveRecordFilter:
    """Selects the WAL records of heads that have no block yet.

    Records are assigned to heads by tracking the marker records that open and seal heads.
    """

    def __init__(self, plan: CheckpointPlan) -> None:
        self._plan = plan
        self._head_of: dict[str, str | None] = {}  # tenant -> ULID of its open head; None if unknown

    def open(self, payload: Buffer) -> bool:
        mark = decode_mark(payload)
        self._head_of[mark.tenant] = mark.ulid
        return mark.ulid in self._plan.living

    def seal(self, payload: Buffer) -> bool:
        mark = decode_mark(payload)
        current = self._head_of.get(mark.tenant)
        if current == mark.ulid or current not in self._plan.living:
            self._head_of[mark.tenant] = None
        return mark.ulid in self._plan.living

    def cut(self, payload: memoryview) -> Buffer | None:
        """Return the records in ``payload`` whose heads have no block yet, or None if there are no such records."""
        needed: list[memoryview] = []
        size = 0
        try:
            for view in iter_records(payload):
                if self._is_needed(view):
                    needed.append(view)
                    size += len(view)
        except RecordError:
            return payload  # cannot be split further; a replay counts it as unreadable
        if size == len(payload):
            return payload
        return b"".join(needed) or None

    def _is_needed(self, view: memoryview) -> bool:
        try:
            tenant = tenant_of(view)
        except RecordError:
            return True
        head = self._head_of.get(tenant)
        return tenant in self._plan.orphan_tenants if head is None else head in self._plan.living
