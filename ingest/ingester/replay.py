"""Rebuilds heads from a WAL after a restart."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from ingest.ingester.heads import AnyHead
from ingest.ingester.marks import HeadMark, decode_mark
from ingest.profiles.record.record import UnknownRecordError, iter_records
from ingest.profiles.record.record_columns import RecordError
from ingest.profiles.stacks.intern_table import SymbolStoreFullError
from ingest.storage.files.errors import NewerFormatError, StorageError
from ingest.storage.head.states import HeadState
from ingest.storage.metrics.record import decode_any
from ingest.storage.wal.format import RecordKind
from ingest.storage.wal.reader import WalRecord

#: Maps each segment number to the bytes of a head's push records in that segment. The value is 0 if the segment has
#: only the head's marker records.
Extent = dict[int, int]


@dataclass(slots=True)
class TenantHeads:
    """A tenant's open head, and the sealed heads that have no block yet."""

    open: AnyHead | None = None
    sealed: list[AnyHead] = field(default_factory=list)

    def all(self) -> list[AnyHead]:
        """Return every head, the oldest first."""
        return [*self.sealed, *([self.open] if self.open is not None else [])]


@dataclass(slots=True)
class ReplayResult:
    """The heads and statistics that a replay produced."""

    tenants: dict[str, TenantHeads] = field(default_factory=dict)
    #: Head ULID -> where its records are; includes heads that have a block.
    extents: dict[str, Extent] = field(default_factory=dict)
    tenant_of: dict[str, str] = field(default_factory=dict)  #: for each head in ``extents``
    orphan_heads: set[str] = field(default_factory=set)  #: heads whose HEAD_OPEN was lost to damage
    records: int = 0
    skipped: int = 0  #: records whose head has its block already
    unreadable: int = 0  #: records with a valid checksum that could not be decoded
    orphans: int = 0  #: heads made for records whose HEAD_OPEN was lost


class Replayer:
    """Applies WAL records, oldest first, to heads."""

    def __init__(
        self,
        new_head: Callable[[str, str, int], AnyHead],
        new_ulid: Callable[[], str],
        now_ns: Callable[[], int],
        has_block: Callable[[str], bool],
        limiter: ReplayMemoryLimiter,
    ) -> None:
        """Create the replayer. ``has_block(ulid)`` returns whether a complete local block exists.

        ``limiter`` limits the memory of heads, and is notified when heads grow or are sealed. The limiter may write
        sealed heads as blocks, and remove those heads from ``result.tenants``.
        """
        self._new_head = new_head
        self._new_ulid = new_ulid
        self._now_ns = now_ns
        self._has_block = has_block
        self._limiter = limiter
        self._memory_bytes: dict[str, int] = {}  # head ULID -> last size reported to the limiter
        self._skipping: dict[str, str] = {}  # tenant -> ULID of the head whose records are not needed any more
        self.result = ReplayResult()

    def feed(self, records: Iterable[WalRecord]) -> ReplayResult:
        """Apply the records in order and return the result.

        Raises NewerFormatError for a record of an unknown kind or version. Its checksum is valid, so a later release
        has acknowledged it, and continuing would delete it with its segment.
        """
        for record in records:
            match record.kind:
                case RecordKind.PUSH:
                    self._push(record)
                case RecordKind.HEAD_OPEN:
                    self._open(decode_mark(record.data), record.segment)
                case RecordKind.HEAD_WRITTEN:
                    self._skip(decode_mark(record.data), record.segment)
                case RecordKind.HEAD_SEALED:
                    self._seal(decode_mark(record.data), record.segment)
                case kind:
                    raise NewerFormatError(f"WAL segment {record.segment} has a record of the unknown kind {kind}")
        return self.result

    def _tenant(self, tenant: str) -> TenantHeads:
        return self.result.tenants.setdefault(tenant, TenantHeads())

    def _open(self, mark: HeadMark, segment: int) -> None:
        heads = self._tenant(mark.tenant)
        if heads.open is not None and heads.open.part_id != mark.ulid:
            # The previous head's HEAD_SEALED record was lost to damage. All its rows are present, so seal it now.
            self._seal(HeadMark(mark.tenant, heads.open.part_id, mark.at_ns), segment)
        self._skipping.pop(mark.tenant, None)
        if self._has_block(mark.ulid):
            self._skip(mark, segment)
        elif heads.open is None:
            self._begin(mark, segment)

    def _begin(self, mark: HeadMark, segment: int) -> AnyHead:
        head = self._new_head(mark.tenant, mark.ulid, mark.at_ns)
        self._tenant(mark.tenant).open = head
        self._place(mark, segment)
        self._memory_bytes[mark.ulid] = 0
        return head

    def _skip(self, mark: HeadMark, segment: int) -> None:
        self._skipping[mark.tenant] = mark.ulid
        self._place(mark, segment)

    def _seal(self, mark: HeadMark, segment: int) -> None:
        skipped = self._skipping.pop(mark.tenant, None)
        if skipped is not None:
            self.result.extents[skipped].setdefault(segment, 0)
        heads = self._tenant(mark.tenant)
        if heads.open is not None and heads.open.part_id == mark.ulid:
            heads.open.advance(HeadState.SEALED, mark.at_ns, "replayed")
            heads.sealed.append(heads.open)
            heads.open = None
            self.result.extents[mark.ulid].setdefault(segment, 0)
            self._limiter.on_head_sealed()

    def _push(self, record: WalRecord) -> None:
        try:
            for view in iter_records(record.data):
                self._append(view, record.segment)
        except UnknownRecordError as error:
            raise NewerFormatError(
                f"WAL segment {record.segment} has a record of an unknown format: {error}"
            ) from error
        except RecordError:
            self.result.unreadable += 1

    def _append(self, view: memoryview, segment: int) -> None:
        try:
            push = decode_any(view)
        except RecordError:
            self.result.unreadable += 1
            return
        self.result.records += 1
        skipped = self._skipping.get(push.tenant)
        if skipped is not None:
            self.result.skipped += 1
            self._note(skipped, segment, view)
            return
        head = self._tenant(push.tenant).open
        if head is None:
            head = self._begin(HeadMark(push.tenant, self._new_ulid(), self._now_ns()), segment)
            self.result.orphan_heads.add(head.part_id)
            self.result.orphans += 1
        self._note(head.part_id, segment, view)
        try:
            head.append(push)
        except SymbolStoreFullError:
            self.result.unreadable += 1
        memory_bytes = head.memory_bytes
        growth = memory_bytes - self._memory_bytes[head.part_id]
        self._memory_bytes[head.part_id] = memory_bytes
        self._limiter.grown(growth)

    def _place(self, mark: HeadMark, segment: int) -> None:
        self.result.extents[mark.ulid] = {segment: 0}
        self.result.tenant_of[mark.ulid] = mark.tenant

    def _note(self, ulid: str, segment: int, view: memoryview) -> None:
        extent = self.result.extents[ulid]
        extent[segment] = extent.get(segment, 0) + len(view)


class ReplayMemoryLimiter:
    """Limits the memory of heads during a WAL replay, by writing sealed heads as blocks.

    The replay's limit is half of the total memory limit for heads. In normal operation, heads are sealed at that same
    threshold, so the heads that were open before the crash fit within it. Writing the sealed heads is therefore enough.
    """

    def __init__(self, bound_bytes: int, write_blocks: Callable[[], int], held_bytes: Callable[[], int]) -> None:
        self.written = 0
        self.failure = ""
        self._bound_bytes = bound_bytes
        self._has_sealed = False
        self._write_blocks = write_blocks
        self._measure = held_bytes
        self._held_bytes = 0

    def grown(self, by_bytes: int) -> None:
        """Record that the heads grew by ``by_bytes``, and write blocks if the memory limit is exceeded."""
        self._held_bytes += by_bytes
        self._enforce_bound()

    def on_head_sealed(self) -> None:
        """Record that a head was sealed, and write blocks if the memory limit is exceeded."""
        self._has_sealed = True
        self._enforce_bound()

    def _enforce_bound(self) -> None:
        if self._held_bytes <= self._bound_bytes or not self._has_sealed or self.failure:
            return
        try:
            self.written += self._write_blocks()
        except (StorageError, OSError) as error:
            self.failure = f"{type(error).__name__}: {error}"  # a full disk must not prevent reads
        self._held_bytes = self._measure()
        self._has_sealed = False
