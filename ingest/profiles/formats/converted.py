"""The result of every file converter."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from ingest.profiles.backlog import MAX_BACKLOG_AGE_NS


@dataclass(frozen=True, slots=True)
class ConvertedProfile:
    """One profile of a file, with the labels of its series."""

    labels: tuple[tuple[str, str], ...]  #: from the file; the client's labels override them
    pprof: bytes  #: an uncompressed google.v1.Profile
    dropped: Mapping[str, int] = field(default_factory=dict)
    """Counts of skipped items by kind. Counts for the whole file are attached to its first profile."""
    notes: tuple[str, ...] = ()
    """Messages for the user about figures that are estimated, incomplete or easy to misread."""
    alternates: tuple[bytes, ...] = ()
    """The same samples under other profile types. They are stored too, but left out when the file is only viewed."""
    uploaded_range_ns: tuple[int, int] | None = None
    """The Unix times between which the file's own profiler may have uploaded the same samples, with these labels."""
    is_spooled: bool = False
    """Whether that profiler has left the same samples in its spool, from which they may still arrive."""

    @property
    def stored(self) -> tuple[bytes, ...]:
        """The pprof messages to store."""
        return self.pprof, *self.alternates

    def may_arrive_from_spool(self, labels: Mapping[str, str], now_ns: int) -> bool:
        """Return whether the spool may deliver the same samples to the series that an upload with ``labels`` has."""
        if not self.is_spooled or self.uploaded_range_ns is None:
            return False
        return labels.items() <= dict(self.labels).items() and now_ns <= self.uploaded_range_ns[1] + MAX_BACKLOG_AGE_NS
