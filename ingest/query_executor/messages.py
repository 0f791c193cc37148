"""Read requests from a querier to a source, and the replies.

A request goes to an ingester (for its heads and local blocks) or to a block worker (for named blocks in the bucket).

Each message is a MessagePack array with the fields in the order declared here. Columns are raw little-endian bytes,
with 8 bytes per fingerprint, count, identity or timestamp.

During an upgrade, the two ends may differ by one :data:`PROTOCOL_VERSION`. New fields go last and have a default, and a
reader skips unknown fields. A field is never removed, because its neighbours would then be misread without an error.
It becomes a *reserved* slot, which this version does not read. A slot is sent as the preceding version needs it.
"""

from collections.abc import Iterable
from enum import StrEnum

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.sample_filter import EVERY_SAMPLE, ExemplarKind, SampleFilter
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.metrics.order import ALL_SERIES, SeriesRange
from ingest.storage.parts.deletions import Deletion
from ingest.storage.parts.totals import Totals

#: Raise this in a release that changes the messages. Processes whose versions differ by more than 1 cannot be mixed.
PROTOCOL_VERSION = 3


class ReadOp(StrEnum):
    """The operations that a source supports."""

    DIGESTS = "digests"  #: per part and series: the row count and a digest of the row identities
    IDENTITIES = "identities"  #: per part: identity of each row of the named series
    MERGE = "merge"  #: the named rows summed into one stack profile
    POINTS = "points"  #: totals of the named rows per time step and label group
    VALUES = "values"  #: smallest and largest value among the named rows
    HEATMAP = "heatmap"  #: number of named rows per time step, value bucket and label group
    HELD = "held"  #: per part: the amount of matching data in the range
    PROJECT = "project"  #: distinct projections of matching series on some labels
    LABEL_NAMES = "label_names"  #: names of the labels of matching series
    LABEL_VALUES = "label_values"  #: values of one label of matching series
    SAMPLES = "samples"  #: samples of the matching metric series
    SAMPLE_SERIES = "sample_series"  #: like PROJECT, for metric series


#: Number of value buckets in a heatmap, as in Pyroscope.
HEATMAP_BUCKETS = 20


class BlockRef(msgspec.Struct, array_like=True, frozen=True):
    """Identifies a block in the bucket that a block worker should open."""

    part_id: str
    tenant: str
    prefix: str  #: key prefix of its files in the bucket
    size_bytes: int
    owner: str = ""  #: the ingester that wrote it; empty for compacted blocks, which have no replicas
    series: int = 0  #: 0 if unknown
    samples: int = 0  #: 0 if unknown
    has_sums: bool = False  #: it is a sum block
    min_time_ns: int = -(2**63)  #: this and the next are for the querier; the defaults mean unknown
    max_time_ns: int = 2**63 - 1  #: inclusive


class PartSelection(msgspec.Struct, array_like=True, frozen=True):
    """Selects rows from one head or block: whole series by fingerprint, and single rows by (fingerprint, identity)."""

    part_id: str
    whole: bytes = b""  #: uint64[n] fingerprints
    row_fingerprint: bytes = b""  #: uint64[m]
    row_hi: bytes = b""  #: uint64[m]
    row_lo: bytes = b""  #: uint64[m]
    reserved_1: bytes = b""
    reserved_2: bytes = b""
    #: Only with a time weighting: uint64[k] process ids and int64[k] timestamps of the profiles that come before, after
    #: and between the selected rows.
    neighbour_process: bytes = b""
    neighbour_time_ns: bytes = b""
    interleaved: bytes = b""  #: uint64, the processes for which all timestamps are requested


class TimeWeighting(msgspec.Struct, array_like=True, frozen=True):
    """Requests that each row be weighted by the time that it covers in the range. See :mod:`ingest.profiles.gauges`.

    Weights also depend on two kinds of rows that the request does not select: rows just outside the request's range,
    and rows from the same processes that have different sample labels. This class therefore carries wider matchers and
    a wider range, which are used for digests, identities and selections.
    """

    is_gauge: bool  #: weight by validity interval; otherwise values are spread over their durations
    matchers: str
    start_ns: int
    end_ns: int
    now_ns: int = 0


class Page(msgspec.Struct, array_like=True, frozen=True):
    """Selects one page of the matching metric samples."""

    series_range: SeriesRange = ALL_SERIES
    #: If ``step_ms`` exceeds ``length_ms``, only samples in windows of this length are returned. The windows end a
    #: whole number of steps from ``end_ms``.
    length_ms: int = 0
    step_ms: int = 0
    end_ms: int = 0
    most: int = 0  #: a source with more samples returns ``weights`` instead; 0 = the source's own limit


ALL_AT_ONCE = Page()


class ReadRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for one tenant's rows with ``start_ns <= time < end_ns``."""

    op: ReadOp
    tenant: str
    matchers: str  #: JSON, :func:`ingest.profiles.labels.selector.matchers_to_json`
    start_ns: int
    end_ns: int
    parts: list[PartSelection] = []
    blocks: list[BlockRef] = []  #: for a block worker: the blocks to open
    by_name: bool = True
    step_ns: int = 0
    origin_ns: int = 0  #: time of point 0
    labels: list[str] = []  #: group-by labels, projection, or the label whose values are requested
    choice: SampleFilter = EVERY_SAMPLE
    exemplars: ExemplarKind = ExemplarKind.NONE
    counted: ExemplarKind = ExemplarKind.INDIVIDUAL  #: VALUES, HEATMAP: count profiles or spans
    floors: list[int] = []  #: HEATMAP: lower bound of each bucket, ascending
    deleted: list[Deletion] = []  #: rows to skip
    #: MERGE: also return function totals per step and instance; ``labels`` identify an instance
    functions: bool = False
    ahead: ReadOp | None = None  #: DIGESTS: also run this operation on all digested rows
    reserved_1: bool = True
    reserved_2: bytes | None = None
    reserved_3: bool = True
    costs: CostFilter | None = None  #: MERGE: return costs instead of stacks
    page: Page = ALL_AT_ONCE  #: SAMPLES
    weighting: TimeWeighting | None = None  #: MERGE, POINTS
    timestamps: bool = False  #: IDENTITIES: return timestamps instead
    totals: bool = False  #: POINTS: return one table of totals instead
    by_leaf: bool = False  #: divide the totals by leaf function
    superseded: list[str] = []  #: DIGESTS: blocks that compaction has replaced, which an ingester need not read
    max_series: int = 0  #: see :mod:`ingest.query_executor.series_limit`; 0 = unlimited
    #: PROJECT, LABEL_VALUES: stop after this many entries. POINTS on ``sums``: report an excess beyond this many cells
    #: per block. 0 = all.
    limit: int = 0
    min_values: int = 0  #: LABEL_NAMES: if set, return ``cardinalities`` instead
    sums: list[BlockRef] = []  #: for a block worker: read these sum blocks instead of ``blocks``
    #: MERGE, POINTS: the matchers select CPU time and its surplus, see ``ReadReply.sampled``.
    estimates: bool = False

    @property
    def scan_range(self) -> tuple[int, int]:
        """The time range of all rows that the result may depend on, as (start, exclusive end)."""
        scanned = self.weighting or self
        return scanned.start_ns, scanned.end_ns

    def shared_by(self, sources: int) -> ReadRequest:
        """Return a copy of the request with its sample limit divided by ``sources``.

        ``sources`` is the number of sources that are queried. The limit is divided because the caller holds all their
        replies in memory at once.
        """
        if not self.page.most or sources < 2:
            return self
        page = msgspec.structs.replace(self.page, most=-(-self.page.most // sources))
        return msgspec.structs.replace(self, page=page)


class PartDigestReply(msgspec.Struct, array_like=True, frozen=True):
    """The digests of one head or block, as columns with one entry per series, sorted by fingerprint."""

    part_id: str
    owner: str
    fingerprint: bytes
    count: bytes
    digest_hi: bytes
    digest_lo: bytes
    min_time_ns: bytes
    max_time_ns: bytes
    process: bytes = b""  #: gauges only; empty if the process ids equal the fingerprints
    profiles: bytes = b""  #: the number of sample groups that are certain to match; empty if it equals ``count``


class PartIdentitiesReply(msgspec.Struct, array_like=True, frozen=True):
    """The row identities of one head or block, as columns with one entry per row."""

    part_id: str
    owner: str
    fingerprint: bytes
    id_hi: bytes
    id_lo: bytes


class TimestampsReply(msgspec.Struct, array_like=True, frozen=True):
    """The timestamps of each process's profiles in one head or block."""

    process: bytes  #: uint64[n]
    time_ns: bytes  #: int64[n]


class ExemplarsReply(msgspec.Struct, array_like=True, frozen=True):
    """The exemplar with the largest value in each step, for one label group."""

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
    """The timeline points of one label group, in columnar form.

    The columns are the step number (counted from the start of the range), the sum and the row count. In a heatmap,
    ``step`` is the step number times HEATMAP_BUCKETS plus the bucket number.
    """

    labels: list[tuple[str, str]]
    step: bytes  #: int64[n], number of the point, 0 at ``origin_ns``
    total: bytes  #: int64[n]
    count: bytes  #: int64[n]
    exemplars: ExemplarsReply | None = None


class TotalsReply(msgspec.Struct, array_like=True, frozen=True):
    """An encoded :class:`~ingest.storage.parts.totals.Totals`."""

    groups: list[Labels]
    leaves: list[str]
    columns: list[bytes]  #: int64[n] each: group, step, leaf and total

    @classmethod
    def of(cls, totals: Totals) -> TotalsReply:
        columns = totals.group, totals.step, totals.leaf, totals.total
        return cls(list(totals.groups), list(totals.leaves), list(map(i64_bytes, columns)))

    def decoded(self) -> Totals:
        return Totals(self.groups, self.leaves, *map(i64_column, self.columns))


class FunctionSumsReply(msgspec.Struct, array_like=True, frozen=True):
    """Function totals of one part. The same values are grouped in two ways: by time step and by instance."""

    names: list[str]  #: function names; negligible functions are omitted
    cell: bytes  #: int64[n], number of the step, 0 at ``origin_ns``; or -1, -2, ... for an instance
    function: bytes  #: int64[n], index into ``names``; ``len(names)`` means the total of the profiles
    total: bytes  #: int64[n], including callees; recursive calls are counted once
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
    min_time_ns: int  #: this and the fields below describe the whole part, except ``series`` and ``rows``
    max_time_ns: int  #: inclusive
    series: int  #: matching series
    rows: int  #: matching rows in the range
    samples: int
    size_bytes: int  #: in memory for a head, on the disk for a block


class SamplesReply(msgspec.Struct, array_like=True, frozen=True):
    """Metric samples, grouped by series and sorted by time."""

    series: list[bytes]  #: identity of each, see :mod:`ingest.storage.metrics.samples`
    count: bytes  #: int64[series]
    time_ms: bytes  #: int64[n], zstd-compressed because most series share their timestamps
    value: bytes  #: float64[n]
    reserved_1: bool = True
    #: Replaces ``value`` for histograms: a zstd frame of ``Histograms.to_bytes``, and its uncompressed size.
    histograms: tuple[bytes, int] | None = None


class CostsReply(msgspec.Struct, array_like=True, frozen=True):
    """A table of CPU costs, summed over one or more profile rows."""

    rows: int
    first_ns: int  #: timestamp of the oldest row
    table: bytes  #: :func:`ingest.storage.parts.costs.encode_costs`


class Excess(msgspec.Struct, array_like=True, frozen=True):
    """Why a result exceeds the request's ``max_series``."""

    label: str  #: the label with the most values
    is_of_repeats: bool = False  #: there are few enough distinct series, but too many replies repeat them


class LabelCardinality(msgspec.Struct, array_like=True, frozen=True):
    """A lower bound on the values that a service's samples have for one label, within one head or block."""

    service_name: str
    label: str
    values: int


class ReadReply(msgspec.Struct, array_like=True, frozen=True):
    """One source's reply. Only the fields for the requested operation are set.

    If the source also ran the request's ``ahead`` operation, a DIGESTS reply includes that operation's fields.
    """

    rows: int = 0
    gone: list[str] = []  #: requested part ids that the source no longer has
    damaged: list[str] = []  #: unreadable parts, each as ``<part id> <reason>``
    digests: list[PartDigestReply] = []
    identities: list[PartIdentitiesReply] = []
    points: list[PointsReply] = []
    profile: bytes = b""  #: :func:`ingest.profiles.record.record.encode_stack_profile`
    series: list[msgspec.Raw] = []  #: labels, see :func:`encode_labels`
    strings: list[str] = []  #: label names or values; with gauge digests, the names of the sample labels
    held: list[PartHeldReply] = []
    values: tuple[int, int] | None = None  #: smallest and largest
    functions: list[FunctionSumsReply] = []  #: MERGE, if requested
    samples: list[SamplesReply] = []
    whole: list[str] = []  #: digests, metadata, metrics: the parts that were read
    #: MERGE with a time weighting: the weight of a value of 1 in ``profile``, for gauges in nanoseconds. Otherwise 0.
    weight: float = 0.0
    coverage: bytes = b""  #: MERGE with a time weighting: the time that the rows cover
    integrals: list[IntegralReply] = []  #: POINTS with a time weighting; a gauge also has ``points``
    costs: list[CostsReply] = []  #: MERGE, if requested
    reserved_1: bool = True
    #: SAMPLES, if the page limit is exceeded: (last series, estimated weight) for each run of series.
    weights: list[tuple[bytes, int]] = []
    timestamps: list[TimestampsReply] = []
    reserved_2: bool = True
    totals: list[TotalsReply] = []
    excess: Excess | None = None  #: if set, the reply has no result
    cardinalities: list[LabelCardinality] = []
    #: If the request ``estimates``: the sums of the Python profiler's rows. For MERGE, they are unfiltered, and not in
    #: ``profile`` and ``functions``. For POINTS, they are ``totals``; see :mod:`ingest.query_executor.sampled_rows`.
    sampled: list[ReadReply] = []
    reserved_3: bool = True
    #: From an ingester, about profiles: see :func:`parts_version`. Otherwise 0.
    parts_version: int = 0
    has_merged_senders: bool = False  #: of a gauge, see :func:`ingest.profiles.gauges.has_merged_senders`


_request_decoder = msgspec.msgpack.Decoder(ReadRequest)
_reply_decoder = msgspec.msgpack.Decoder(ReadReply)
_labels_decoder = msgspec.msgpack.Decoder(Labels)


def parts_version(process_id: int, part_ids: Iterable[str]) -> int:
    """Return a number that changes when an ingester restarts, or gains or loses a head or block of the tenant.

    Within one process, a part never loses rows. So of two replies with the same number, the later has seen all the rows
    that the earlier has.
    """
    return hash((process_id, frozenset(part_ids)))


def encode_request(request: ReadRequest) -> bytes:
    """Return the request as MessagePack."""
    return msgspec.msgpack.encode(request)


def decode_request(data: bytes) -> ReadRequest:
    """Decode a request. Raises msgspec.DecodeError if it is invalid."""
    return _decoded(_request_decoder, data)


def encode_reply(reply: ReadReply) -> bytes:
    """Return the reply as MessagePack."""
    return msgspec.msgpack.encode(reply)


def decode_reply(data: bytes) -> ReadReply:
    """Decode a reply. Raises msgspec.DecodeError if it is invalid."""
    return _decoded(_reply_decoder, data)


def encode_labels(labels: Labels) -> msgspec.Raw:
    """Encode the labels of a series for ``ReadReply.series``."""
    return msgspec.Raw(msgspec.msgpack.encode(labels))


def decode_labels(encoded: bytes) -> Labels:
    """Undo :func:`encode_labels`."""
    return _labels_decoder.decode(encoded)


def distinct_labels(replies: Iterable[ReadReply]) -> list[Labels]:
    """Return the distinct label sets in the replies, sorted.

    Most label sets occur in several replies. Equal sets have equal encodings, so each set is decoded only once.
    """
    # Each reply is sorted, so preserving their order makes the final sort cheap.
    encoded = dict.fromkeys(bytes(series) for reply in replies for series in reply.series)
    pairs: dict[tuple[str, str], tuple[str, str]] = {}  # interned, because most series differ in only one label
    return sorted(
        tuple(map(pairs.setdefault, labels, labels, strict=True)) for labels in map(_labels_decoder.decode, encoded)
    )


def _decoded[T](decoder: msgspec.msgpack.Decoder[T], data: bytes) -> T:
    """Decode a message, treating excessive nesting as a decode error."""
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
