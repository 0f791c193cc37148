"""Filters that select the samples of a query and trim their stacks."""

from dataclasses import dataclass
from enum import StrEnum

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.frame_filter import FrameFilter


class ExemplarKind(StrEnum):
    """Whether a timeline's exemplars are profiles or spans. Also determines which of the two a heatmap counts."""

    NONE = "none"
    INDIVIDUAL = "individual"  #: a profile
    SPAN = "span"  #: a span of a profile


@dataclass(frozen=True, slots=True)
class Band:
    """A value range selected in a heatmap, both ends inclusive."""

    least: int
    most: int
    counted: ExemplarKind = ExemplarKind.INDIVIDUAL  #: whether the range applies to profile or span totals

    def holds(self, values: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Return a mask of the values within the band."""
        return (values >= self.least) & (values <= self.most)


@dataclass(frozen=True, slots=True)
class SampleFilter:
    """Selects samples. A field that is empty or 0 has no effect. Sent as part of read requests."""

    profile_ids: tuple[bytes, ...] = ()  #: only profiles with these ids, 16 bytes each
    spans: tuple[int, ...] = ()  #: only samples of these spans, none of them 0
    traces: tuple[bytes, ...] = ()  #: only samples of these traces, 16 bytes each, none of them all zeros
    #: Select only stacks that start, from the root, with exactly these functions. Inlined frames count as frames.
    call_site: tuple[str, ...] = ()
    keep_locations: int = 0  #: truncate each stack to this many locations nearest the leaf
    aggregate_callees: bool = False  #: ignore the line number of the leaf
    function: str = ""  #: stacks without this function are collapsed into the root, which preserves totals
    #: When merging by name, preserve the build ids of unnamed frames so that they can be symbolized later.
    keep_places: bool = False
    band: Band | None = None  #: merge only profiles or spans whose total is in this band
    frame_filter: FrameFilter | None = None

    @property
    def picks_stacks(self) -> bool:
        """Whether the filter depends on the stack of a sample."""
        return bool(self.call_site) or self.frame_filter is not None

    @property
    def span_band(self) -> Band | None:
        """The selected value range if it filters spans, otherwise None."""
        return self.band if self.band is not None and self.band.counted is ExemplarKind.SPAN else None

    @property
    def picks_spans(self) -> bool:
        """Whether the filter depends on the span of a sample."""
        return bool(self.spans) or self.span_band is not None

    @property
    def picks_samples(self) -> bool:
        """Whether the filter may select some samples of a stored profile and exclude others."""
        return bool(self.picks_spans or self.traces or self.picks_stacks)

    @property
    def changes_stacks(self) -> bool:
        """Whether the filter modifies stacks."""
        return self.keep_locations > 0 or self.aggregate_callees

    @property
    def depends_on_stacks(self) -> bool:
        """Whether the filter selects, collapses or modifies stacks."""
        return self.picks_stacks or bool(self.function) or self.changes_stacks


EVERY_SAMPLE = SampleFilter()
