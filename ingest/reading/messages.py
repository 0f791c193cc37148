"""Requests of a querier to a source of parts, and the replies: MessagePack, columns as little-endian bytes.

A request is asked of an ingester (its heads and local blocks) or of a block worker (named blocks of the bucket).

A request or reply is a MessagePack array with the fields in the order given here. During an upgrade the two ends may be
of different versions: new fields come last and have a default, and a reader passes over those it does not know. Columns
are raw little-endian bytes: fingerprints, counts, identities and times take 8 bytes an entry.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import TypeVar

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.sample_filter import EVERY_SAMPLE, ExemplarKind, SampleFilter
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.metrics.order import ALL_SERIES, SeriesRange
from ingest.storage.parts.deletions import Deletion

T = TypeVar("T")


class ReadOp(StrEnum):
    """The questions a source answers."""

    DIGESTS = "digests"  #: per part and series: how many rows, and a digest of their identities
    IDENTITIES = "identities"  #: per part: identity of each row of the named series
    MERGE = "merge"  #: the named rows summed into one stack profile
    POINTS = "points"  #: totals of the named rows per time step and label group
    VALUES = "values"  #: smallest and largest value among the named rows
    HEATMAP = "heatmap"  #: how many of the named rows per time step, value bucket and label group
    HELD = "held"  #: per part: how much of the matching series lies in the range
    PROJECT = "project"  #: distinct projections of matching series on some labels
    LABEL_NAMES = "label_names"  #: names of the labels of matching series
    LABEL_VALUES = "label_values"  #: values of one label of matching series
    SAMPLES = "samples"  #: samples of the matching series of metrics
    SAMPLE_SERIES = "sample_series"  #: distinct projections of matching series of metrics on some labels


#: Value buckets of a heatmap. Pyroscope has as many.
HEATMAP_BUCKETS = 20


class BlockRef(msgspec.Struct, array_like=True, frozen=True):
    """A block of the bucket that a block worker is to open."""

    part_id: str
    tenant: str
    prefix: str  #: key prefix of its files in the bucket
    size_bytes: int
    owner: str = ""  #: ingester whose copies of profiles these are; empty for merged ones, which have no others


class PartSelection(msgspec.Struct, array_like=True, frozen=True):
    """Rows of one part: whole series by fingerprint, and single rows by (fingerprint, identity)."""

    part_id: str
    whole: bytes = b""  #: uint64[n] fingerprints
    row_fingerprint: bytes = b""  #: uint64[m]
    row_hi: bytes = b""  #: uint64[m]
    row_lo: bytes = b""  #: uint64[m]
    #: int64[n] and int64[m], the mean interval of each series. Only sources of earlier versions read them.
    legacy_interval: bytes = b""
    legacy_row_interval: bytes = b""
    #: With a time weighting: uint64[k] and int64[k], the timestamps around and between those of these rows.
    neighbour_process: bytes = b""
    neighbour_time_ns: bytes = b""
    interleaved: bytes = b""  #: uint64, the processes of which all timestamps are requested


class TimeWeighting(msgspec.Struct, array_like=True, frozen=True):
    """Makes each row count for the time that it covers in the range, see :mod:`ingest.profiles.gauges`.

    That depends on rows which the request does not select: those just outside its range, and those of the same
    processes with other sample labels. Digests, identities and selections are of all rows that are described here.
    """

    is_gauge: bool  #: rows count for their holds; otherwise their values are spread over their durations
    matchers: str
    start_ns: int
    end_ns: int
    now_ns: int = 0


class Page(msgspec.Struct, array_like=True, frozen=True):
    """Which of the matching samples of metrics are needed now."""

    stretch: SeriesRange = ALL_SERIES
    #: Only those in windows of this length, which end whole steps from a time; all unless the steps are longer.
    length_ms: int = 0
    step_ms: int = 0
    end_ms: int = 0
    most: int = 0  #: a source with more says their weights in place of them; 0 = whatever it can send


ALL_AT_ONCE = Page()


class ReadRequest(msgspec.Struct, array_like=True, frozen=True):
    """One question about one tenant's rows with ``start_ns <= time < end_ns``."""

    op: ReadOp
    tenant: str
    matchers: str  #: JSON, :func:`ingest.profiles.labels.selector.matchers_to_json`
    start_ns: int
    end_ns: int
    parts: list[PartSelection] = []
    blocks: list[BlockRef] = []  #: for a block worker: which blocks hold the parts
    by_name: bool = True
    step_ns: int = 0
    origin_ns: int = 0  #: time of point 0
    labels: list[str] = []  #: group-by labels, projection, or the one label whose values are asked
    choice: SampleFilter = EVERY_SAMPLE
    exemplars: ExemplarKind = ExemplarKind.NONE
    counted: ExemplarKind = ExemplarKind.INDIVIDUAL  #: what has the values of a VALUES or HEATMAP request
    floors: list[int] = []  #: HEATMAP: the least value of each bucket, ascending
    deleted: list[Deletion] = []  #: rows that are passed over
    functions: bool = False  #: MERGE: also what functions had in each step and instance; ``labels`` name an instance
    ahead: ReadOp | None = None  #: DIGESTS: do this at once too, over all rows with a digest; older versions do not
    takes_packed: bool = False  #: SAMPLES: the asker reads times that are packed; older versions do not
    #: MERGE, POINTS of a gauge: the range as a coverage. Earlier versions send and read it in place of ``weighting``.
    legacy_coverage: bytes | None = None
    takes_histograms: bool = False  #: SAMPLES: the asker knows native histograms; older versions do not
    costs: CostFilter | None = None  #: MERGE: costs in place of stacks; older versions answer with stacks
    page: Page = ALL_AT_ONCE  #: SAMPLES; older versions answer with all samples
    weighting: TimeWeighting | None = None  #: MERGE, POINTS
    #: IDENTITIES: timestamps in place of identities. Not an operation of its own, which earlier versions would reject.
    timestamps: bool = False

    @property
    def time_weighting(self) -> TimeWeighting | None:
        """The ``weighting``, also of a querier of an earlier version."""
        if self.weighting is None and self.legacy_coverage is not None:
            return TimeWeighting(True, self.matchers, self.start_ns, self.end_ns)
        return self.weighting

    @property
    def scan_range(self) -> tuple[int, int]:
        """Start and exclusive end of the rows that the result may depend on."""
        scanned = self.weighting or self
        return scanned.start_ns, scanned.end_ns

    def shared_by(self, sources: int) -> ReadRequest:
        """Return the request for one of so many sources, whose answers the asker holds at once."""
        if not self.page.most or sources < 2:
            return self
        page = msgspec.structs.replace(self.page, most=-(-self.page.most // sources))
        return msgspec.structs.replace(self, page=page)


class PartDigestReply(msgspec.Struct, array_like=True, frozen=True):
    """Digest columns of one part, one entry a series, ascending by fingerprint."""

    part_id: str
    owner: str
    fingerprint: bytes
    count: bytes
    digest_hi: bytes
    digest_lo: bytes
    min_time_ns: bytes
    max_time_ns: bytes
    process: bytes = b""  #: of gauges; empty if the process ids are the fingerprints


class PartIdentitiesReply(msgspec.Struct, array_like=True, frozen=True):
    """Identity columns of one part, one entry a row."""

    part_id: str
    owner: str
    fingerprint: bytes
    id_hi: bytes
    id_lo: bytes


class TimestampsReply(msgspec.Struct, array_like=True, frozen=True):
    """Timestamps of the processes in one part."""

    process: bytes  #: uint64[n]
    time_ns: bytes  #: int64[n]


class ExemplarsReply(msgspec.Struct, array_like=True, frozen=True):
    """The largest value of each step of one label group."""

    labels: list[list[tuple[str, str]]]  #: label sets without the labels of the group
    step: bytes  #: int64[m], ascending
    value: bytes  #: int64[m]
    series: bytes  #: int64[m], index into ``labels``
    time: bytes  #: int64[m], nanoseconds
    id_hi: bytes  #: uint64[m]
    id_lo: bytes  #: uint64[m]
    span: bytes  #: uint64[m], 0 = none
    trace_hi: bytes  #: uint64[m]
    trace_lo: bytes  #: uint64[m]; both 0 = none


class PointsReply(msgspec.Struct, array_like=True, frozen=True):
    """Totals of one label group: step numbers from the start of the range, sums and row counts.

    For a heatmap a step number is that of the step times HEATMAP_BUCKETS plus that of the bucket.
    """

    labels: list[tuple[str, str]]
    step: bytes  #: int64[n], number of the point, 0 at ``origin_ns``
    total: bytes  #: int64[n]
    count: bytes  #: int64[n]
    exemplars: ExemplarsReply | None = None


class FunctionSumsReply(msgspec.Struct, array_like=True, frozen=True):
    """Values of the functions of one part, by step and by instance: each value is in a step and in an instance."""

    names: list[str]  #: of the functions; those with next to nothing are left out
    cell: bytes  #: int64[n], number of the step, 0 at ``origin_ns``; or -1, -2, ... for an instance
    function: bytes  #: int64[n], index into ``names``; their number stands for the profiles as a whole
    total: bytes  #: int64[n], with what the function calls; recursion counts once
    weight: float = 0.0  #: with a time weighting: the weight of a value of 1


class IntegralReply(msgspec.Struct, array_like=True, frozen=True):
    """Time-weighted totals of one label group."""

    labels: list[tuple[str, str]]
    step: bytes  #: int64[n], ascending, numbered as in :class:`PointsReply`
    value: bytes  #: float64[n], the sum of the totals of the rows times their weights in the step
    coverage: bytes  #: the time that its rows cover, see :meth:`ingest.profiles.coverage.Coverage.to_bytes`


class PartHeldReply(msgspec.Struct, array_like=True, frozen=True):
    """Amount of data in a part."""

    part_id: str
    owner: str
    min_time_ns: int  #: of the whole part, as all that follows but ``series`` and ``rows``
    max_time_ns: int  #: inclusive
    series: int  #: matching ones
    rows: int  #: of these in the range
    samples: int
    size_bytes: int  #: in memory for a head, on the disk for a block


class SamplesReply(msgspec.Struct, array_like=True, frozen=True):
    """Samples of metrics, those of a series side by side and by time."""

    series: list[bytes]  #: identity of each, see :mod:`ingest.storage.metrics.samples`
    count: bytes  #: int64[series]
    time_ms: bytes  #: int64[n]; a zstd frame of these if ``is_packed``, for most series have their times in common
    value: bytes  #: float64[n]
    is_packed: bool = False
    #: In place of the values: a zstd frame of ``Histograms.to_bytes``, and the size of its content.
    histograms: tuple[bytes, int] | None = None


class CostsReply(msgspec.Struct, array_like=True, frozen=True):
    """Costs in some rows, one at least."""

    rows: int
    first_ns: int  #: time of the oldest
    table: bytes  #: :func:`ingest.storage.parts.costs.encode_costs`


class ReadReply(msgspec.Struct, array_like=True, frozen=True):
    """The answer of one source. Exactly the field of the asked operation is filled; with digests also that of what was
    asked ahead, if it was done.
    """

    rows: int = 0
    gone: list[str] = []  #: part ids that were asked for and are no longer here
    damaged: list[str] = []  #: part ids that could not be read, each with its reason after a space
    digests: list[PartDigestReply] = []
    identities: list[PartIdentitiesReply] = []
    points: list[PointsReply] = []
    profile: bytes = b""  #: :func:`ingest.profiles.record.record.encode_stack_profile`
    series: list[msgspec.Raw] = []  #: labels, see :func:`encode_labels`
    strings: list[str] = []  #: also with the digests of gauges: the names of sample labels
    held: list[PartHeldReply] = []
    values: tuple[int, int] | None = None  #: smallest and largest
    functions: list[FunctionSumsReply] = []  #: beside ``profile``, where they were asked for; older versions have none
    samples: list[SamplesReply] = []
    whole: list[str] = []  #: ids of parts of which nothing is left to say; of metrics, and not in older versions
    #: MERGE with a time weighting: the weight of a value of 1 in ``profile``, for gauges in nanoseconds. Otherwise 0.
    weight: float = 0.0
    coverage: bytes = b""  #: likewise: the time that the rows cover
    integrals: list[IntegralReply] = []  #: POINTS with a time weighting, beside ``points``
    costs: list[CostsReply] = []  #: MERGE, where they were asked for; older versions have none
    in_band: bool = False  #: MERGE: the choice has a band, and it was applied; older versions merge all
    #: SAMPLES, where they are more than the page's most: about the weight of runs of series, each with its last one.
    weights: list[tuple[bytes, int]] = []
    timestamps: list[TimestampsReply] = []
    is_filtered: bool = False  #: the choice has a frame filter, and it was applied; older versions ignore it


_request_decoder = msgspec.msgpack.Decoder(ReadRequest)
_reply_decoder = msgspec.msgpack.Decoder(ReadReply)
_labels_decoder = msgspec.msgpack.Decoder(Labels)


def encode_request(request: ReadRequest) -> bytes:
    """Return the request as MessagePack."""
    return msgspec.msgpack.encode(request)


def decode_request(data: bytes) -> ReadRequest:
    """Return the request; raises msgspec.DecodeError on anything else."""
    return _decoded(_request_decoder, data)


def encode_reply(reply: ReadReply) -> bytes:
    """Return the reply as MessagePack."""
    return msgspec.msgpack.encode(reply)


def decode_reply(data: bytes) -> ReadReply:
    """Return the reply; raises msgspec.DecodeError on anything else."""
    return _decoded(_reply_decoder, data)


def encode_labels(labels: Labels) -> msgspec.Raw:
    """Return the labels of a series as a part of a reply."""
    return msgspec.Raw(msgspec.msgpack.encode(labels))


def distinct_labels(replies: Iterable[ReadReply]) -> list[Labels]:
    """Return the series in some replies, sorted. Most are in several; equal ones are written alike and read once."""
    # In the order of the replies, each of which is sorted: that leaves next to nothing to sort.
    written = dict.fromkeys(bytes(one) for reply in replies for one in reply.series)
    return sorted(map(_labels_decoder.decode, written))


def _decoded(decoder: msgspec.msgpack.Decoder[T], data: bytes) -> T:
    """Decode a message; what is nested so deep that it cannot even be passed over is no message."""
    try:
        return decoder.decode(data)
    except RecursionError as error:
        raise msgspec.DecodeError("nested too deep") from error


def u64_bytes(column: U64) -> bytes:
    """Return a uint64 column as little-endian bytes."""
    return np.ascontiguousarray(column, "<u8").tobytes()


def i64_bytes(column: I64) -> bytes:
    """Return an int64 column as little-endian bytes."""
    return np.ascontiguousarray(column, "<i8").tobytes()


def f64_bytes(column: NDArray[np.float64]) -> bytes:
    """Return a float64 column as little-endian bytes."""
    return np.ascontiguousarray(column, "<f8").tobytes()


def f64_column(data: bytes) -> NDArray[np.float64]:
    """Return the float64 column in ``data``."""
    return np.frombuffer(data, "<f8").astype(np.float64)


def u64_column(data: bytes) -> U64:
    """Return the uint64 column in ``data``."""
    return np.frombuffer(data, "<u8").astype(np.uint64)


def i64_column(data: bytes) -> NDArray[np.int64]:
    """Return the int64 column in ``data``."""
    return np.frombuffer(data, "<i8").astype(np.int64)
