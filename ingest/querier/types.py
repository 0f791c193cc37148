"""Queries and their results: values shared by the querier and its callers.

Every answer says which sources were asked and which did not respond. Refusals of a whole query are exceptions, because
no caller has anything else to do with them than to pass them on.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Generic, TypeVar

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Rejection
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import Labels
from ingest.profiles.stacks.frame_options import EVERY_FRAME, FrameOptions

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Selection:
    """Selection of rows for a query. Both ends of the range are inclusive Unix milliseconds; 0 means not given."""

    tenants: tuple[str, ...]  #: read as if they were one; nothing in an answer says whose a row was
    matchers: tuple[Matcher, ...]
    profile_type: ProfileType | None
    start_ms: int
    end_ms: int
    choice: SampleFilter = EVERY_SAMPLE
    adds_up: bool = False  #: sum all profiles, also where each says how much there is
    frames: FrameOptions = EVERY_FRAME  #: applied to merged stacks, which are then by name
    #: Profiles count for the part of their duration (of a gauge: their hold) that is in the range or step, even if
    #: none has its timestamp there. Otherwise a sum counts at its timestamp, and a range without timestamps is empty.
    over_duration: bool = False

    @property
    def is_gauge(self) -> bool:
        """Return whether values are averages over the range of the amount in all instances, and not sums."""
        return self.profile_type is not None and self.profile_type.is_gauge and not self.adds_up

    @property
    def conditions(self) -> tuple[Matcher, ...]:
        """The matchers, and that of the profile type if there is one."""
        if self.profile_type is None:
            return self.matchers
        return (*self.matchers, Matcher(LABEL_PROFILE_TYPE, "=", self.profile_type.id))


@dataclass(frozen=True, slots=True)
class MissingSource:
    """A source that was asked and did not respond."""

    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class SourceReport:
    """Sources that were asked for an answer, and those that are missing from it."""

    asked: tuple[str, ...] = ()
    missing: tuple[MissingSource, ...] = ()
    complete: bool = True  #: nothing acknowledged can be missing
    resolution_ms: int = 0  #: of sums in place of profiles that are deleted; 0 when all count by their own time
    approximate: bool = False  #: see :mod:`ingest.querier.rollup_accuracy`


@dataclass(frozen=True, slots=True)
class QueryResult(Generic[T]):
    """A value with the story of where it came from."""

    value: T
    sources: SourceReport
    profiles: int  #: rows merged, after de-duplication


@dataclass(frozen=True, slots=True)
class ProfileExemplar:
    """A profile, or a span of one, that stands for many: the one with the largest value."""

    time_ms: int
    profile_id: bytes  #: 16 bytes
    span: int  #: 0 = none
    trace: bytes  #: 16 bytes, zeros = none
    value: int
    labels: Labels  #: of its series, without those of the group


@dataclass(frozen=True, slots=True)
class TimeSeries:
    """One line of a timeline; the lists have the same length and steps without data are left out."""

    labels: Labels
    timestamps_ms: list[int]
    values: list[float]
    exemplars: list[ProfileExemplar | None] | None = None  #: None when nobody asked


@dataclass(frozen=True, slots=True)
class GaugeAverage:
    """Average of a gauge for one label group, over the time that the profiles of this group cover."""

    labels: Labels
    value: float
    covered_ms: int


@dataclass(frozen=True, slots=True)
class HeatmapSlot:
    """One step of a heatmap: how many values lie in each bucket."""

    timestamp_ms: int  #: right edge, inclusive
    counts: list[int]
    exemplars: list[ProfileExemplar]  #: at most one a bucket, by bucket


@dataclass(frozen=True, slots=True)
class HeatmapSeries:
    """The slots of one label group that hold anything, by time."""

    labels: Labels
    slots: list[HeatmapSlot]


@dataclass(frozen=True, slots=True)
class Heatmap:
    """Values over time, counted in buckets that are the same for all groups."""

    floors: list[int]  #: least value of each bucket, ascending
    series: tuple[HeatmapSeries, ...]


@dataclass(frozen=True, slots=True)
class Extent:
    """Times of the first and the last profile, inclusive Unix milliseconds."""

    oldest_ms: int
    newest_ms: int


@dataclass(frozen=True, slots=True)
class DataStats:
    """Amount of data that some sources hold for a query. Data in several places counts in each."""

    sources: int = 0
    parts: int = 0  #: heads and blocks
    series: int = 0
    profiles: int = 0  #: rows; for the bucket profiles of whole blocks
    samples: int = 0  #: of whole parts
    size_bytes: int = 0  #: of whole parts


@dataclass(frozen=True, slots=True)
class QueryCost:
    """Amount of data that a query would read."""

    ingesters: DataStats
    bucket: DataStats
    series: int  #: different ones that match
    has_replicas: bool  #: the same profiles may be in several places


class QueryRejectedError(Exception):
    """The query breaks a rule or a limit; asking again changes nothing."""

    def __init__(self, rejection: Rejection) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


class UnavailableError(Exception):
    """There is nobody to ask now: no ring, or the store behind it is away. Asking again may help."""


_gaps: ContextVar[list[SourceReport] | None] = ContextVar("gaps", default=None)


@contextmanager
def accepting_gaps() -> Iterator[list[SourceReport]]:
    """Let :func:`whole` pass incomplete answers on this thread; yields their reports, for the asker."""
    gaps: list[SourceReport] = []
    token = _gaps.set(gaps)
    try:
        yield gaps
    finally:
        _gaps.reset(token)


def whole(answer: QueryResult[T]) -> T:
    """Return the value of an answer from which nothing is missing. Raises UnavailableError for others."""
    if not answer.sources.complete:
        if (gaps := _gaps.get()) is None:
            missing = ", ".join(one.name for one in answer.sources.missing)
            raise UnavailableError(f"These did not respond: {missing}.")
        gaps.append(answer.sources)
    return answer.value
