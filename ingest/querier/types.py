"""Query and result types shared by the querier and its callers.

Every result reports which sources were queried and which did not respond. A rejected query raises an exception instead
of returning a result, because callers can do nothing but propagate the rejection.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Rejection
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import Labels
from ingest.profiles.stacks.frame_options import EVERY_FRAME, FrameOptions
from ingest.scheduling.errors import UnavailableError as UnavailableError  # noqa: PLC0414 (exported)
from phlareweb.common.profiles.profile_type import ProfileType


def included_range(from_ms: int, until_ms: int) -> tuple[int, int]:
    """Return the first and the last millisecond of a range that a user has given.

    ``until_ms`` is excluded, so adjoining ranges never share a profile. Equal ends select that one millisecond.
    """
    return from_ms, until_ms if until_ms == from_ms else until_ms - 1


@dataclass(frozen=True, slots=True)
class Selection:
    """Selection of rows for a query. Both ends of the range are inclusive Unix milliseconds; 0 means not given."""

    tenants: tuple[str, ...]  #: read as one data set; results do not identify the tenant of a row
    matchers: tuple[Matcher, ...]
    profile_type: ProfileType | None
    start_ms: int
    end_ms: int
    choice: SampleFilter = EVERY_SAMPLE
    adds_up: bool = False  #: sum all profiles, even those of a gauge
    frames: FrameOptions = EVERY_FRAME  #: applied after merging; the result is then by function name
    #: If true, a profile counts for the part of its duration that lies in the range or step, even if its timestamp is
    #: outside. For a gauge, the validity interval takes the place of the duration. If false, a cumulative profile
    #: counts entirely at its timestamp, and a range that contains no timestamps is empty.
    over_duration: bool = False
    #: If set, gauge profiles from longer than this before the range are not read, although they might still be valid.
    look_back_ms: int = 0
    added_types: tuple[ProfileType, ...] = ()  #: their profiles count as if they were of ``profile_type``

    @property
    def until_ms(self) -> int:
        """The exclusive end, as links and responses state it. The inverse of :func:`included_range`."""
        return self.end_ms + 1

    @property
    def is_gauge(self) -> bool:
        """Whether the query treats the values as a gauge.

        A gauge is summed over all instances and averaged over time, instead of being summed over time.
        """
        return self.profile_type is not None and self.profile_type.is_gauge and not self.adds_up

    @property
    def conditions(self) -> tuple[Matcher, ...]:
        """The selection's matchers, including a matcher for the profile type if a type is set."""
        if self.profile_type is None:
            return self.matchers
        if self.added_types:
            any_type = "|".join(re.escape(profile_type.id) for profile_type in (self.profile_type, *self.added_types))
            return (*self.matchers, Matcher(LABEL_PROFILE_TYPE, "=~", any_type))
        return (*self.matchers, Matcher(LABEL_PROFILE_TYPE, "=", self.profile_type.id))


@dataclass(frozen=True, slots=True)
class MissingSource:
    """A source that did not respond, and the reason."""

    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class SourceReport:
    """The sources that were queried, and the sources that are missing from the result."""

    asked: tuple[str, ...] = ()
    missing: tuple[MissingSource, ...] = ()
    complete: bool = True  #: the result includes all acknowledged data
    resolution_ms: int = 0  #: resolution of the roll-ups used for deleted blocks; 0 if all timestamps are exact
    approximate: bool = False  #: see :mod:`ingest.querier.rollup_accuracy`
    has_merged_senders: bool = False  #: a gauge may be too low, see :func:`ingest.profiles.gauges.has_merged_senders`


@dataclass(frozen=True, slots=True)
class QueryResult[T]:
    """A query's value, with a report on its sources."""

    value: T
    sources: SourceReport
    profiles: int  #: rows merged, after deduplication


@dataclass(frozen=True, slots=True)
class ProfileExemplar:
    """The profile or span with the largest value in its group, used as an example of that group."""

    time_ms: int
    profile_id: bytes  #: 16 bytes
    span: int  #: 0 = none
    trace: bytes  #: 16 bytes, zeros = none
    value: int
    labels: Labels  #: series labels, without the group-by labels


@dataclass(frozen=True, slots=True)
class GaugeAverage:
    """Average of a gauge for one label group, over the time that the profiles of this group cover."""

    labels: Labels
    value: float
    covered_ms: int
    #: The group's contribution to the average of all groups. Less than ``value`` if other groups cover more time.
    contribution: float


@dataclass(frozen=True, slots=True)
class TimeSeries:
    """One line of a timeline; the lists have the same length and steps without data are left out."""

    labels: Labels
    timestamps_ms: list[int]
    values: list[float]
    exemplars: list[ProfileExemplar | None] | None = None  #: None unless requested
    average: GaugeAverage | None = None  #: over the whole range; None unless this is a gauge

    @property
    def total(self) -> float:
        """The value of the whole range: the sum of the points, or the average of a gauge."""
        return sum(self.values) if self.average is None else self.average.value


@dataclass(frozen=True, slots=True)
class HeatmapSlot:
    """One step of a heatmap: the number of values in each bucket."""

    timestamp_ms: int  #: right edge, inclusive
    counts: list[int]
    exemplars: list[ProfileExemplar]  #: at most one per bucket, in bucket order


@dataclass(frozen=True, slots=True)
class HeatmapSeries:
    """The non-empty slots of one label group, in time order."""

    labels: Labels
    slots: list[HeatmapSlot]


@dataclass(frozen=True, slots=True)
class Heatmap:
    """Values over time, counted in buckets that are the same for all groups."""

    floors: list[int]  #: lower bound of each bucket, ascending
    series: tuple[HeatmapSeries, ...]


@dataclass(frozen=True, slots=True)
class Extent:
    """Times of the first and the last profile, inclusive Unix milliseconds."""

    oldest_ms: int
    newest_ms: int


@dataclass(frozen=True, slots=True)
class DataStats:
    """The amount of data that a set of sources has for a query. Replicas are counted separately."""

    sources: int = 0
    parts: int = 0  #: heads and blocks
    series: int = 0
    profiles: int = 0  #: matching rows; for the bucket, all profiles in the blocks
    samples: int = 0  #: total of the parts, whether matching or not
    size_bytes: int = 0  #: total of the parts, whether matching or not


@dataclass(frozen=True, slots=True)
class QueryCost:
    """Amount of data that a query would read."""

    ingesters: DataStats
    bucket: DataStats
    series: int  #: number of distinct matching series
    has_replicas: bool  #: the totals may count replicas of the same profiles


class QueryRejectedError(Exception):
    """The query is invalid or exceeds a limit. Retrying will not help."""

    def __init__(self, rejection: Rejection) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


_gaps: ContextVar[list[SourceReport] | None] = ContextVar("gaps", default=None)


@contextmanager
def accepting_gaps() -> Iterator[list[SourceReport]]:
    """Make :func:`whole` accept partial results within the ``with`` block.

    Yields a list that collects the source reports of the partial results.
    """
    gaps: list[SourceReport] = []
    token = _gaps.set(gaps)
    try:
        yield gaps
    finally:
        _gaps.reset(token)


def whole[T](result: QueryResult[T]) -> T:
    """Return the value of a complete result.

    Raises UnavailableError for a partial result, except inside :func:`accepting_gaps`.
    """
    if not result.sources.complete:
        if (gaps := _gaps.get()) is None:
            missing = ", ".join(source.name for source in result.sources.missing)
            raise UnavailableError(f"These sources did not respond: {missing}.")
        gaps.append(result.sources)
    return result.value
