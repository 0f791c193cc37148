"""The samples of a query's rows that count, and the part of their stacks that is kept."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.frame_filter import FrameFilter


class ExemplarKind(StrEnum):
    """Kind of exemplar for a point of a timeline; also the unit that a heatmap counts."""

    NONE = "none"
    INDIVIDUAL = "individual"  #: a profile
    SPAN = "span"  #: a span of a profile


@dataclass(frozen=True, slots=True)
class Band:
    """The values of an area of a heatmap, both ends inclusive."""

    least: int
    most: int
    counted: ExemplarKind = ExemplarKind.INDIVIDUAL  #: what has the values: profiles, or each span within a profile

    def holds(self, values: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Return a mask of the values that lie in the band."""
        return (values >= self.least) & (values <= self.most)


@dataclass(frozen=True, slots=True)
class SampleFilter:
    """The choice; what is empty or 0 chooses nothing away. Travels inside read requests."""

    profile_ids: tuple[bytes, ...] = ()  #: only profiles of these identities, 16 bytes each
    spans: tuple[int, ...] = ()  #: only samples of these spans, none of them 0
    traces: tuple[bytes, ...] = ()  #: only samples of these traces, 16 bytes each, none of them all zeros
    #: Only stacks whose first frames from the root are exactly these functions; inlined frames are frames.
    call_site: tuple[str, ...] = ()
    keep_locations: int = 0  #: locations that are kept of a stack, those nearest to the leaf
    aggregate_callees: bool = False  #: the line of the leaf does not matter
    function: str = ""  #: stacks without this function are summed up at the root, which keeps totals and little else
    #: In stacks by name, frames without a name keep what they can be named by later: their build ids.
    keep_places: bool = False
    band: Band | None = None  #: merges have only profiles, or spans, with such a total; older versions ignore it
    frame_filter: FrameFilter | None = None  #: older versions ignore it

    @property
    def picks_stacks(self) -> bool:
        """Return whether the choice depends on the stack of a sample."""
        return bool(self.call_site) or self.frame_filter is not None

    @property
    def span_band(self) -> Band | None:
        """The band, if it is one of spans."""
        return self.band if self.band is not None and self.band.counted is ExemplarKind.SPAN else None

    @property
    def picks_spans(self) -> bool:
        """Return whether the choice depends on the span of a sample."""
        return bool(self.spans) or self.span_band is not None

    @property
    def picks_samples(self) -> bool:
        """Return whether the choice may leave out some samples of a row and keep others."""
        return bool(self.picks_spans or self.traces or self.picks_stacks)

    @property
    def changes_stacks(self) -> bool:
        """Return whether the choice changes stacks."""
        return self.keep_locations > 0 or self.aggregate_callees


EVERY_SAMPLE = SampleFilter()
