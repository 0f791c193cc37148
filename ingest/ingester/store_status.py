"""Statistics of a store, and the result of opening it."""

from dataclasses import dataclass

from ingest.ingester.head_log import HeadLogOpenResult


@dataclass(frozen=True, slots=True)
class StoreStatus:
    """Statistics of a store, for pages and metrics."""

    heads: int  #: open heads
    sealed_heads: int
    late_heads: int  #: out-of-order heads, open or sealed
    head_bytes: int
    head_profiles: int
    head_series: int
    wal_bytes: int
    wal_segments: int
    wbl_bytes: int
    wbl_segments: int
    local_blocks: int
    damaged_blocks: int  #: quarantined because they cannot be read
    quarantine_bytes: int  #: size of the quarantined blocks and WAL ranges
    disk_free_bytes: int | None  #: beyond what must stay free; None if the disk cannot be examined
    read_only: bool
    read_only_reason: str  #: empty while writes are accepted
    read_only_since_ms: int | None  #: None while writes are accepted
    oldest_unuploaded_ms: int | None  #: arrival of the oldest data that is not in the bucket; None if there is none


@dataclass(frozen=True, slots=True)
class StoreOpenResult:
    """Result of opening a store."""

    wal: HeadLogOpenResult
    wbl: HeadLogOpenResult
    metrics: HeadLogOpenResult
    damaged_blocks: tuple[str, ...]
    blocks_written: int  #: blocks written during the replay to bound memory
    write_failure: str  #: why writing those blocks failed; empty on success
    lacks_folders: bool  #: the directory is new, or a part of it was deleted

    @property
    def may_lack_data(self) -> bool:
        """Whether something that was stored may be missing. A torn record counts, because it may be a truncation."""
        logs = (self.wal, self.wbl, self.metrics)
        has_gaps = any(wal.log.damages or wal.log.missing_segments or wal.replayed.unreadable for wal in logs)
        return self.lacks_folders or has_gaps or bool(self.damaged_blocks)
