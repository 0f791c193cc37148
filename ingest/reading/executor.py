"""Runs read requests on *parts*, that is, heads and blocks. Ingesters and block workers share this code.

Parts are read sequentially, so a request needs memory for only one part at a time. A part that cannot be read is
reported in the reply and does not affect the other parts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, TypeVar

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.coverage import Coverage
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.gauges import sample_label_names
from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS, fingerprint
from ingest.profiles.labels.selector import Matcher, matchers_from_json
from ingest.profiles.record.record import encode_stack_profile
from ingest.profiles.sample_filter import EVERY_SAMPLE, Band, ExemplarKind
from ingest.profiles.stacks.columns import I64, U64, Labels, StackProfile, empty_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.stacks.weighted_sum import merge_weighted
from ingest.reading.messages import (
    CostsReply,
    FunctionSumsReply,
    PartDigestReply,
    PartHeldReply,
    PartIdentitiesReply,
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    TimestampsReply,
    TimeWeighting,
    TotalsReply,
    encode_labels,
    i64_bytes,
    i64_column,
    u64_bytes,
    u64_column,
)
from ingest.reading.time_weights import IntegralTimeline, TimedRows, timed_rows, timestamps_of
from ingest.reading.timeline import Timeline, add_points, add_to_heatmap, steps_of, values_of
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.cancellation import check_wanted
from ingest.storage.parts.costs import costs_of_rows, encode_costs
from ingest.storage.parts.deletions import VisibleRows
from ingest.storage.parts.function_sums import merge_functions
from ingest.storage.parts.grouping import distinct
from ingest.storage.parts.part import Part, Rows, SeriesDigest, empty_rows, series_digests
from ingest.storage.parts.sample_sums import merge_samples
from ingest.storage.parts.series_table import Series, group_series
from ingest.storage.parts.totals import Totals
from ingest.storage.parts.weighting import WeightedRows, processes, unit_of

Result = TypeVar("Result")
#: Maximum number of rows for read-ahead. The read-ahead result is discarded if the replicas differ, so it must be cheap
#: to compute.
AHEAD_ROWS = 20_000
_IDENTITY = np.dtype([("fingerprint", np.uint64), ("hi", np.uint64), ("lo", np.uint64)])


def execute_read(request: ReadRequest, parts: Iterable[Part], damaged: list[str] | None = None) -> ReadReply:
    """Run one request on ``parts``, which must belong to the request's tenant. ``parts`` is iterated only once.

    ``damaged`` lists the parts that could not be opened. The list may grow while ``parts`` is being iterated.
    """
    return _Reader(request, parts, [] if damaged is None else damaged).execute()


def execute_read_ahead(request: ReadRequest, parts: Sequence[Part]) -> ReadReply:
    """Run a digest request. If only a few rows match, also run the operation ``request.ahead`` on those rows."""
    if request.ahead is None:
        return execute_read(request, parts)
    scanned = _ScannedRows()
    found = _Reader(request, parts, [], scanned).execute()
    if found.damaged or sum(int(i64_column(one.count).sum()) for one in found.digests) > AHEAD_ROWS:
        return found
    named = [PartSelection(one.part_id, whole=one.fingerprint) for one in found.digests]
    done = _Reader(msgspec.structs.replace(request, op=request.ahead, parts=named), parts, [], scanned).execute()
    return found if done.damaged else msgspec.structs.replace(done, digests=found.digests, whole=found.whole)


class _ScannedRows:
    """Collects the rows that a digest request scanned, so that the request's follow-up operation can reuse them.

    At most ``AHEAD_ROWS`` rows are collected.
    """

    def __init__(self) -> None:
        self.by_part: dict[str, Rows] = {}
        self._count = 0

    def add(self, part: Part, rows: Rows) -> None:
        """Store the rows of a part, unless the limit is exceeded."""
        self._count += len(rows)
        if self._count <= AHEAD_ROWS:
            self.by_part[part.part_id] = rows


class _Reader:
    """The execution state of one request."""

    def __init__(
        self, request: ReadRequest, parts: Iterable[Part], damaged: list[str], scanned: _ScannedRows | None = None
    ) -> None:
        self._scanned = scanned
        self._whole: list[str] = []  # the parts whose series have been read
        self._request = request
        self._parts = parts
        self._selections = {selection.part_id: selection for selection in request.parts}
        self._gone = set(self._selections)  # requested parts that have not been seen yet
        self._damaged = damaged
        self._weighting = request.time_weighting
        self._matchers: tuple[Matcher, ...] = matchers_from_json((self._weighting or request).matchers)
        self._start_ns, self._end_ns = request.scan_range
        self._sample_labels: set[str] = set()
        self._visible = VisibleRows(request.deleted)

    def execute(self) -> ReadReply:
        reply = msgspec.structs.replace(self._operation(), whole=self._whole)
        return reply if self._request.choice.frame_filter is None else msgspec.structs.replace(reply, is_filtered=True)

    def _operation(self) -> ReadReply:
        match self._request.op:
            case ReadOp.DIGESTS:
                digests = [one for one in self._over(self._in_range(), self._digest) if one is not None]
                return ReadReply(damaged=self._damaged, digests=digests, strings=sorted(self._sample_labels))
            case ReadOp.IDENTITIES if self._request.timestamps:
                timestamps = list(self._over(self._selected(), self._timestamps))
                return ReadReply(damaged=self._damaged, gone=sorted(self._gone), timestamps=timestamps)
            case ReadOp.IDENTITIES:
                identities = list(self._over(self._selected(), self._identities))
                return ReadReply(damaged=self._damaged, gone=sorted(self._gone), identities=identities)
            case ReadOp.MERGE:
                if self._request.costs is not None:
                    return self._costs(self._request.costs)
                merged = self._merge() if self._weighting is None else self._merge_weighted(self._weighting)
                return msgspec.structs.replace(merged, in_band=self._request.choice.band is not None)
            case ReadOp.POINTS:
                return self._totals() if self._request.totals else self._timeline(add_points)
            case ReadOp.HEATMAP:
                return self._timeline(add_to_heatmap)
            case ReadOp.VALUES:
                return self._values()
            case ReadOp.HELD:
                return ReadReply(damaged=self._damaged, held=list(self._over(self._in_range(), self._held)))
            case ReadOp.PROJECT:
                projection = tuple(self._request.labels)
                projected = set[Labels]().union(
                    *self._of_series(lambda series, found: _project(series, found, projection))
                )
                return ReadReply(damaged=self._damaged, series=list(map(encode_labels, sorted(projected))))
            case ReadOp.LABEL_NAMES:
                names = set[str]().union(*self._of_series(lambda series, found: series.label_names(found)))
                return ReadReply(damaged=self._damaged, strings=sorted(names))
            case ReadOp.LABEL_VALUES:
                wanted = self._request.labels[0]
                values = set[str]().union(*self._of_series(lambda series, found: series.label_values(wanted, found)))
                return ReadReply(damaged=self._damaged, strings=sorted(values))
            case ReadOp.SAMPLES | ReadOp.SAMPLE_SERIES:
                raise ValueError(f"{self._request.op} is not an operation on profiles")

    def _in_range(self) -> Iterator[Part]:
        return (part for part in self._parts if part.min_time_ns < self._end_ns and part.max_time_ns >= self._start_ns)

    def _over(self, parts: Iterable[Part], read: Callable[[Part], Result]) -> Iterator[Result]:
        """Yield the result of ``read`` for each part. Unreadable parts are recorded and skipped."""
        for part in parts:
            check_wanted()
            try:
                yield read(part)
            except StorageError as error:
                self._damaged.append(f"{part.part_id} {error}")

    def _selected(self) -> Iterator[Part]:
        """Yield the parts that the request lists. Listed parts that no longer exist here are reported as gone."""
        for part in self._parts:
            if part.part_id in self._gone:
                self._gone.remove(part.part_id)
                yield part

    def _matching_rows(self, part: Part) -> Rows:
        series = part.select_series(self._matchers)
        if not len(series):
            return empty_rows()
        rows = part.rows(series, self._start_ns, self._end_ns)
        return _of_profiles(self._visible.rows(part, rows), self._request.choice.profile_ids)

    def _held(self, part: Part) -> PartHeldReply:
        rows = self._matching_rows(part)
        return PartHeldReply(
            part.part_id,
            part.owner,
            part.min_time_ns,
            part.max_time_ns,
            len(part.select_series(self._matchers)),
            len(rows),
            part.sample_count,
            part.size_bytes,
        )

    def _digest(self, part: Part) -> PartDigestReply | None:
        is_gauge = self._weighting is not None and self._weighting.is_gauge
        marked = part.series.label_values(LABEL_SAMPLE_LABELS) if is_gauge else []
        self._sample_labels.update(*map(sample_label_names, marked))
        digest = self._series_digests(part)
        self._whole.append(part.part_id)
        if not len(digest.series):
            return None
        fingerprint = part.series.fingerprints()[digest.series]
        order = np.argsort(fingerprint, kind="stable")
        return PartDigestReply(
            part.part_id,
            part.owner,
            u64_bytes(fingerprint[order]),
            i64_bytes(digest.count[order]),
            u64_bytes(digest.digest_hi[order]),
            u64_bytes(digest.digest_lo[order]),
            i64_bytes(digest.min_time_ns[order]),
            i64_bytes(digest.max_time_ns[order]),
            u64_bytes(processes(part)[digest.series][order]) if marked else b"",
        )

    def _series_digests(self, part: Part) -> SeriesDigest:
        """Compute a digest per series.

        If all rows of a series match, a block's stored digest is used without reading the rows.
        """
        request = self._request
        is_inside = self._start_ns <= part.min_time_ns and part.max_time_ns < self._end_ns
        if is_inside and not request.choice.profile_ids and self._visible.is_whole(part):
            return part.digests(part.select_series(self._matchers))
        rows = self._matching_rows(part)
        if self._scanned is not None:
            self._scanned.add(part, rows)
        return series_digests(rows)

    def _identities(self, part: Part) -> PartIdentitiesReply:
        rows = self._matching_rows(part)
        fingerprint = part.series.fingerprints()[rows.series]
        mask = np.isin(fingerprint, u64_column(self._selections[part.part_id].whole))
        return PartIdentitiesReply(
            part.part_id,
            part.owner,
            u64_bytes(fingerprint[mask]),
            u64_bytes(rows.id_hi[mask]),
            u64_bytes(rows.id_lo[mask]),
        )

    def _timestamps(self, part: Part) -> TimestampsReply:
        return timestamps_of(self._selections[part.part_id], part, self._rows_to_read(part))

    def _rows_to_read(self, part: Part) -> Rows:
        """Return the rows of a part that the request selects. A request can select whole series or individual rows."""
        if self._scanned is not None and part.part_id in self._scanned.by_part:
            return self._scanned.by_part[part.part_id]
        rows = self._matching_rows(part)
        selection = self._selections[part.part_id]
        fingerprints = part.series.fingerprints()
        mask = np.isin(fingerprints, u64_column(selection.whole))[rows.series]
        if selection.row_fingerprint:
            mask |= _is_named(selection, fingerprints[rows.series], rows)
        return rows if mask.all() else rows.take(np.flatnonzero(mask).astype(np.int64))

    def _merge(self) -> ReadReply:
        counted = 0
        functions = []

        def read(part: Part) -> StackProfile:
            nonlocal counted
            rows = self._rows_to_read(part)
            if (band := self._request.choice.band) is not None:
                rows = rows.take(_in_band(part, rows, band))
            if self._request.functions:
                merged, sums = part.merge_functions(rows.row_index, _cells(self._request, part, rows))
                functions.append(_function_sums_reply(sums))
            else:
                merged = part.merge(rows.row_index, self._request.by_name, self._request.choice)
            counted += len(rows)
            return merged

        merged = merge_profiles(self._over(self._selected(), read))
        profile = encode_stack_profile(merged) if counted else b""
        gone = sorted(self._gone)
        return ReadReply(rows=counted, damaged=self._damaged, gone=gone, profile=profile, functions=functions)

    def _costs(self, choice: CostFilter) -> ReadReply:
        def read(part: Part) -> list[CostsReply]:
            rows = self._rows_to_read(part)
            if not len(rows):
                return []
            return [CostsReply(len(rows), int(rows.time_ns.min()), encode_costs(costs_of_rows(part, rows, choice)))]

        costs = list(chain.from_iterable(self._over(self._selected(), read)))
        return ReadReply(sum(one.rows for one in costs), sorted(self._gone), self._damaged, costs=costs)

    def _timed(self, weighting: TimeWeighting, part: Part) -> TimedRows:
        """Return the rows to read, with their time weights. Rows that cover no part of the range are omitted.

        The result may include rows that do not match the selector.
        """
        return timed_rows(self._request, weighting, self._selections[part.part_id], part, self._rows_to_read(part))

    def _matches(self, part: Part, rows: Rows) -> NDArray[np.bool_]:
        """Return a mask of the rows that match the selector. The other rows were read only for their timestamps."""
        return np.isin(rows.series, part.select_series(matchers_from_json(self._request.matchers)))

    def _is_in_range(self, rows: Rows) -> NDArray[np.bool_]:
        return (rows.time_ns >= self._request.start_ns) & (rows.time_ns < self._request.end_ns)

    def _merge_weighted(self, weighting: TimeWeighting) -> ReadReply:
        request = self._request
        counted = 0
        functions = []
        covered: list[Coverage] = []

        def read(part: Part) -> tuple[StackProfile, float] | None:
            nonlocal counted
            timed = self._timed(weighting, part)
            if (band := request.choice.band) is not None:
                timed = timed.take(np.flatnonzero(self._matches(part, timed.rows) & self._is_in_range(timed.rows)))
                timed = timed.take(_in_band(part, timed.rows, band))
            covered.append(Coverage.of(timed.start_ns, timed.end_ns))
            timed = timed.take(np.flatnonzero(self._matches(part, timed.rows)))
            rows, weights = timed.rows, timed.weights
            if not len(rows):
                return None
            counted += int(np.count_nonzero(self._is_in_range(rows)))
            unit = unit_of(weights, rows.total)
            if request.choice.span_band is not None:  # its bounds apply to the unweighted values
                unit = float(weights.mean())
                weights = np.full(len(rows), unit)
            weighted = WeightedRows(part, weights / unit)
            if request.functions:
                profile, sums = merge_functions(weighted, rows.row_index, _cells(request, part, rows))
                functions.append(_function_sums_reply(sums, unit))
                return profile, unit
            return merge_samples(weighted, rows.row_index, request.by_name, request.choice), unit

        merged, weight = merge_weighted(filter(None, self._over(self._selected(), read)))
        if not request.by_name:  # a compacted block repeats the stacks that its services share
            merged = merge_profiles((merged, empty_stack_profile()))
        coverage = Coverage.union(covered)
        return ReadReply(
            rows=counted,
            damaged=self._damaged,
            gone=sorted(self._gone),
            profile=encode_stack_profile(merged) if coverage.length_ns else b"",
            functions=functions,
            weight=weight,
            coverage=coverage.to_bytes(),
        )

    def _timeline(self, add: Callable[[ReadRequest, Part, Rows, Timeline], int]) -> ReadReply:
        request = self._request
        timeline = Timeline(tuple(request.labels), request.exemplars is not ExemplarKind.NONE)
        integrals = IntegralTimeline(request)

        def read(part: Part) -> int:
            if self._weighting is None:
                return add(request, part, self._rows_to_read(part), timeline)
            timed = self._timed(self._weighting, part)
            rows, matches = timed.rows, self._matches(part, timed.rows)
            total = part.row_totals(rows.row_index, request.choice) if request.choice.picks_samples else rows.total
            integrals.add(part, timed, total * matches)
            return add(request, part, rows.take(np.flatnonzero(matches & self._is_in_range(rows))), timeline)

        counted = sum(self._over(self._selected(), read))
        gone = sorted(self._gone)
        return ReadReply(
            rows=counted, damaged=self._damaged, gone=gone, points=timeline.points(), integrals=integrals.replies()
        )

    def _totals(self) -> ReadReply:
        request = self._request
        counted = 0

        def read(part: Part) -> Totals:
            nonlocal counted
            rows = self._rows_to_read(part)
            series, of_row = distinct(rows.series)
            groups, of_series = group_series(part.series, series, request.labels)
            keys = groups, of_series[of_row], steps_of(rows.time_ns, request.origin_ns, request.step_ns)
            counted += len(rows)
            return Totals.by_leaf(*keys, part, rows.row_index) if request.by_leaf else Totals.of_rows(*keys, rows.total)

        totals = TotalsReply.of(Totals.together(self._over(self._selected(), read)))
        return ReadReply(counted, sorted(self._gone), self._damaged, totals=[totals])

    def _values(self) -> ReadReply:
        def read(part: Part) -> tuple[int, int] | None:
            return values_of(self._request, part, self._rows_to_read(part))

        found = [one for one in self._over(self._selected(), read) if one is not None]
        values = (min(low for low, _ in found), max(high for _, high in found)) if found else None
        return ReadReply(damaged=self._damaged, gone=sorted(self._gone), values=values)

    def _of_series(self, extract: Callable[[Series, I64], Result]) -> Iterator[Result]:
        """Yield the result of ``extract`` for the matching series of each part in the range.

        The time range selects whole parts: individual series within a part are not filtered by time.
        """

        def read(part: Part) -> Result:
            found = extract(part.series, self._visible.series(part, part.select_series(self._matchers)))
            self._whole.append(part.part_id)
            return found

        return self._over(self._in_range(), read)


def _of_profiles(rows: Rows, profile_ids: Sequence[bytes]) -> Rows:
    """Return the rows with these profile ids, or all rows if no ids are given."""
    if not profile_ids:
        return rows
    wanted = np.frombuffer(b"".join(profile_ids), ">u8").reshape(-1, 2).astype(np.uint64)
    none = np.zeros(1, np.uint64)
    named = _identity_keys(none.repeat(len(wanted)), wanted[:, 0], wanted[:, 1])
    mine = _identity_keys(none.repeat(len(rows)), rows.id_hi, rows.id_lo)
    return rows.take(np.flatnonzero(np.isin(mine, named)).astype(np.int64))


def _in_band(part: Part, rows: Rows, band: Band) -> I64:
    """Return the indexes of the rows whose total is within the value range ``band``.

    If the band applies to spans, a row is selected when the total of any of its spans is within the band.
    """
    if band.counted is not ExemplarKind.SPAN:
        return np.flatnonzero(band.holds(rows.total)).astype(np.int64)
    found = [spans.row[band.holds(spans.value)] for spans in part.span_totals(rows.row_index, EVERY_SAMPLE)]
    return np.unique(np.concatenate([np.zeros(0, np.int64), *found]))


def _project(series: Series, found: I64, names: tuple[str, ...]) -> set[Labels]:
    """Return the distinct label sets of these series, reduced to the labels in ``names``.

    If ``names`` is empty, all labels are included.
    """
    return set(group_series(series, found, names)[0] if names else map(series.labels, found.tolist()))


def _is_named(selection: PartSelection, fingerprint: U64, rows: Rows) -> NDArray[np.bool_]:
    """Return a mask of the rows that the selection lists individually by (fingerprint, identity)."""
    named = _identity_keys(
        u64_column(selection.row_fingerprint), u64_column(selection.row_hi), u64_column(selection.row_lo)
    )
    return np.isin(_identity_keys(fingerprint, rows.id_hi, rows.id_lo), named)


def _identity_keys(fingerprint: U64, high: U64, low: U64) -> NDArray[np.void]:
    keys = np.empty(len(fingerprint), _IDENTITY)
    keys["fingerprint"], keys["hi"], keys["lo"] = fingerprint, high, low
    return keys.view(np.dtype((np.void, _IDENTITY.itemsize)))


#: Instances are hashed into this many cells. Collisions bound the result size and do not bias a comparison.
MAX_INSTANCES: Final = 64


def _cells(request: ReadRequest, part: Part, rows: Rows) -> tuple[I64, I64]:
    """Return the time step and the instance of each row.

    A gauge profile whose timestamp is before the start of the range is assigned to the first step.
    """
    return np.maximum((rows.time_ns - request.origin_ns) // request.step_ns, 0), _instances(request, part, rows)


def _function_sums_reply(sums: FunctionSums, weight: float = 0.0) -> FunctionSumsReply:
    return FunctionSumsReply(sums.names, i64_bytes(sums.cell), i64_bytes(sums.function), i64_bytes(sums.total), weight)


def _instances(request: ReadRequest, part: Part, rows: Rows) -> I64:
    """Return a number for the instance that each row comes from.

    The number is a hash of the labels, so all sources compute the same number.
    """
    series, of_row = np.unique(rows.series, return_inverse=True)
    cells = [
        -1 - fingerprint(tuple(pair for pair in part.series.labels(one) if pair[0] in request.labels)) % MAX_INSTANCES
        for one in series.tolist()
    ]
    return np.array(cells, np.int64)[of_row]
