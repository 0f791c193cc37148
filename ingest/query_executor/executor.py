"""Runs read requests on *parts*, that is, heads and blocks. Ingesters and block workers share this code.

Parts are read sequentially, so a request needs memory for only one part at a time. A part that cannot be read is
reported in the reply and does not affect the other parts.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.coverage import Coverage
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.gauges import sample_label_names
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SAMPLE_LABELS, fingerprint
from ingest.profiles.labels.selector import Matcher, matchers_from_json
from ingest.profiles.record.record import encode_stack_profile
from ingest.profiles.sample_filter import EVERY_SAMPLE, Band, ExemplarKind
from ingest.profiles.stacks.columns import I64, Labels, StackProfile, empty_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.stacks.weighted_sum import merge_weighted
from ingest.query_executor.listings import Listing, cardinalities
from ingest.query_executor.messages import (
    CostsReply,
    FunctionSumsReply,
    LabelCardinality,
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
    i64_bytes,
    i64_column,
    u64_bytes,
    u64_column,
)
from ingest.query_executor.sampled_rows import SampledRows
from ingest.query_executor.selection import MatchingRows
from ingest.query_executor.series_limit import TooManySeriesError, check_series
from ingest.query_executor.time_weights import IntegralTimeline, TimedRows, timed_rows, timestamps_of
from ingest.query_executor.timeline import Timeline, add_points, add_to_heatmap, steps_of, values_of
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.costs import costs_of_rows, encode_costs
from ingest.storage.parts.function_sums import merge_functions
from ingest.storage.parts.group_sums import GroupSums
from ingest.storage.parts.grouping import is_among
from ingest.storage.parts.part import Part, Rows, RowSource
from ingest.storage.parts.sample_sums import merge_samples
from ingest.storage.parts.series_table import group_rows_by
from ingest.storage.parts.totals import Totals
from ingest.storage.parts.weighting import WeightedRows, processes, unit_of

#: Maximum number of rows for read-ahead. The read-ahead result is discarded if the replicas differ, so it must be cheap
#: to compute.
AHEAD_ROWS = 20_000


def execute_read(request: ReadRequest, parts: Iterable[Part], damaged: list[str] | None = None) -> ReadReply:
    """Run one request on ``parts``, which must belong to the request's tenant. ``parts`` is iterated only once.

    ``damaged`` lists the parts that could not be opened. The list may grow while ``parts`` is being iterated.
    """
    return _Reader(request, parts, [] if damaged is None else damaged).execute()


def execute_on_all_rows(request: ReadRequest, parts: Iterable[Part], damaged: list[str]) -> ReadReply:
    """Like :func:`execute_read`, on all matching rows instead of those that ``request.parts`` selects."""
    return _AllRowsReader(request, parts, damaged).execute()


def execute_read_ahead(request: ReadRequest, parts: Sequence[Part]) -> ReadReply:
    """Run a digest request. If only a few rows match, also run the operation ``request.ahead`` on those rows."""
    if request.ahead is None:
        return execute_read(request, parts)
    scanned: dict[str, MatchingRows] = {}
    digested = _Reader(request, parts, [], scanned).execute()
    if digested.damaged or sum(int(i64_column(digest.count).sum()) for digest in digested.digests) > AHEAD_ROWS:
        return digested
    named = [PartSelection(digest.part_id, whole=digest.fingerprint) for digest in digested.digests]
    done = _Reader(msgspec.structs.replace(request, op=request.ahead, parts=named), parts, [], scanned).execute()
    return digested if done.damaged else msgspec.structs.replace(done, digests=digested.digests, whole=digested.whole)


class _MergedBatch(NamedTuple):
    """The sum of one batch of rows. The last two fields are set only with a time weighting."""

    profile: StackProfile | None  #: None if the rows only add to the coverage
    profiles: int = 0
    functions: FunctionSums | None = None
    unit: float = 0.0
    coverage: Coverage | None = None


class _Reader:
    """The execution state of one request."""

    def __init__(
        self,
        request: ReadRequest,
        parts: Iterable[Part],
        damaged: list[str],
        scanned: dict[str, MatchingRows] | None = None,
    ) -> None:
        """With ``scanned``, a digest request stores up to ``AHEAD_ROWS`` rows for the operation that follows it."""
        self._scanned = scanned
        self._scanned_rows = 0
        self._whole: list[str] = []  # the parts whose series have been read
        self._request = request
        self._parts = parts
        self._selections = {selection.part_id: selection for selection in request.parts}
        self._gone = set(self._selections)  # requested parts that have not been seen yet
        self._damaged = damaged
        self._weighting = request.weighting
        self._matchers: tuple[Matcher, ...] = matchers_from_json((self._weighting or request).matchers)
        self._start_ns, self._end_ns = request.scan_range
        self._sample_labels: set[str] = set()
        self._groups: set[Labels] = set()  # the label groups of the sums so far
        self._has_merged_senders = False

    def execute(self) -> ReadReply:
        try:
            reply = self._operation()
        except TooManySeriesError as error:
            return ReadReply(excess=error.excess)
        return msgspec.structs.replace(reply, whole=self._whole, has_merged_senders=self._has_merged_senders)

    def _operation(self) -> ReadReply:
        match self._request.op:
            case ReadOp.DIGESTS:
                digests = [digest for digest in self._over(self._in_range(), self._digest) if digest is not None]
                return ReadReply(damaged=self._damaged, digests=digests, strings=sorted(self._sample_labels))
            case ReadOp.IDENTITIES if self._request.timestamps:
                timestamps = list(self._over(self._selected_parts(), self._timestamps))
                return ReadReply(damaged=self._damaged, gone=sorted(self._gone), timestamps=timestamps)
            case ReadOp.IDENTITIES:
                identities = list(self._over(self._selected_parts(), self._identities))
                return ReadReply(damaged=self._damaged, gone=sorted(self._gone), identities=identities)
            case ReadOp.MERGE:
                if self._request.costs is not None:
                    return self._costs(self._request.costs)
                return self._merge()
            case ReadOp.POINTS:
                if self._request.totals:
                    return self._totals_by_leaf() if self._request.by_leaf else self._totals()
                return (
                    self._points() if self._is_plain_sum() and self._weighting is None else self._timeline(add_points)
                )
            case ReadOp.HEATMAP:
                return self._timeline(add_to_heatmap)
            case ReadOp.VALUES:
                return self._values()
            case ReadOp.HELD:
                return ReadReply(damaged=self._damaged, held=list(self._over(self._in_range(), self._describe_part)))
            case ReadOp.LABEL_NAMES if self._request.min_values:
                counts = list(chain.from_iterable(self._over(self._in_range(), self._cardinalities)))
                return ReadReply(damaged=self._damaged, cardinalities=counts)
            case ReadOp.PROJECT | ReadOp.LABEL_NAMES | ReadOp.LABEL_VALUES:
                return self._listing()
            case ReadOp.SAMPLES | ReadOp.SAMPLE_SERIES:
                raise ValueError(f"{self._request.op} is not an operation on profiles")

    def _in_range(self) -> Iterator[Part]:
        skipped = set(self._request.superseded)
        for part in self._parts:
            if part.min_time_ns < self._end_ns and part.max_time_ns >= self._start_ns and part.part_id not in skipped:
                yield part

    def _over[Result](self, parts: Iterable[Part], read: Callable[[Part], Result]) -> Iterator[Result]:
        """Yield the result of ``read`` for each part. Unreadable parts are recorded and skipped."""
        for part in parts:
            check_wanted()
            try:
                yield read(part)
            except StorageError as error:
                self._damaged.append(f"{part.part_id} {error}")

    def _selected_parts(self) -> Iterator[Part]:
        """Yield the parts that the request lists. Listed parts that no longer exist here are reported as gone."""
        for part in self._parts:
            if part.part_id in self._gone:
                self._gone.remove(part.part_id)
                yield part

    def _over_profiles[Result](
        self, read: Callable[[RowSource, Rows], Result], names: Collection[str] | None, with_totals: bool = True
    ) -> Iterator[Result]:
        """Yield the result of ``read`` for each batch of selected rows; see :meth:`MatchingRows.profiles`."""

        def read_part(part: Part) -> list[Result]:
            matching, rows = self._rows_to_read(part)
            return [read(*batch) for batch in matching.profiles(rows, names, with_totals)]

        return chain.from_iterable(self._over(self._selected_parts(), read_part))

    def _matching(self, part: Part) -> MatchingRows:
        return MatchingRows(self._request, self._matchers, part)

    def _describe_part(self, part: Part) -> PartHeldReply:
        matching = self._matching(part)
        return PartHeldReply(
            part.part_id,
            part.owner,
            part.min_time_ns,
            part.max_time_ns,
            len(matching.series),
            matching.profile_count(),
            part.sample_count,
            part.size_bytes,
        )

    def _digest(self, part: Part) -> PartDigestReply | None:
        is_gauge = self._weighting is not None and self._weighting.is_gauge
        on_type = [matcher for matcher in self._matchers if matcher.name == LABEL_PROFILE_TYPE]
        marked = part.series.label_values(LABEL_SAMPLE_LABELS, part.select_series(on_type)) if is_gauge else []
        self._sample_labels.update(*map(sample_label_names, marked))
        matching = self._matching(part)
        digest = matching.digests()
        self._scanned_rows += int(digest.count.sum())
        if self._scanned is not None and self._scanned_rows <= AHEAD_ROWS:
            self._scanned[part.part_id] = matching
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
            u64_bytes(processes(part, digest.series)[order]) if marked else b"",
            i64_bytes(digest.profiles[order]) if part.has_label_sets else b"",
        )

    def _identities(self, part: Part) -> PartIdentitiesReply:
        rows = self._rows_to_read(part)[1]
        return PartIdentitiesReply(
            part.part_id,
            part.owner,
            u64_bytes(part.series.fingerprints()[rows.series]),
            u64_bytes(rows.id_hi),
            u64_bytes(rows.id_lo),
        )

    def _timestamps(self, part: Part) -> TimestampsReply:
        return timestamps_of(self._selections[part.part_id], part, self._rows_to_read(part)[1])

    def _rows_to_read(self, part: Part) -> tuple[MatchingRows, Rows]:
        """Return the rows of a part that the request selects. A request can select whole series or individual rows."""
        if self._scanned is not None and part.part_id in self._scanned:
            return self._scanned[part.part_id], self._scanned[part.part_id].rows()
        matching = self._matching(part)
        rows = matching.rows()
        selection = self._selections[part.part_id]
        fingerprints = part.series.fingerprints()
        if u64_bytes(np.sort(fingerprints[matching.series])) == selection.whole:
            return matching, rows
        is_whole = np.zeros(len(fingerprints), np.bool_)
        is_whole[matching.series] = np.isin(fingerprints[matching.series], u64_column(selection.whole))
        mask = is_whole[rows.series]
        if selection.row_fingerprint:
            named = [u64_column(column) for column in (selection.row_fingerprint, selection.row_hi, selection.row_lo)]
            mask |= is_among((fingerprints[rows.series], rows.id_hi, rows.id_lo), named)
        return matching, rows if mask.all() else rows.take(np.flatnonzero(mask))

    def _merged_labels(self) -> Collection[str] | None:
        """Return the labels that a merge must distinguish. A value band applies to each profile on its own."""
        return self._request.labels if self._request.choice.band is None else None

    def _merge(self) -> ReadReply:
        request = unfiltered = self._request
        if request.choice.depends_on_stacks:  # the estimate needs all stacks, so the querier filters them afterwards
            unfiltered = msgspec.structs.replace(request, choice=EVERY_SAMPLE, by_name=False)
        merge = _merge_batch if self._weighting is None else partial(self._merge_weighted, self._weighting)
        sampled: list[_MergedBatch] = []

        def read(part: RowSource, rows: Rows) -> _MergedBatch:
            if request.estimates and (own := (classified := SampledRows(part, rows)).profiler_rows()) is not None:
                sampled.append(merge(unfiltered, part, own))
                if not len(rows := classified.of_other_profilers()):
                    return _MergedBatch(None)
            return merge(request, part, rows)

        with_totals = request.choice.band is not None or self._weighting is not None
        reply = _merged_reply(request, self._over_profiles(read, self._merged_labels(), with_totals))
        if sampled:
            nested = _merged_reply(unfiltered, sampled, has_uncounted_rows=True)
            reply = msgspec.structs.replace(reply, rows=reply.rows + nested.rows, sampled=[nested])
        return msgspec.structs.replace(reply, damaged=self._damaged, gone=sorted(self._gone))

    def _costs(self, choice: CostFilter) -> ReadReply:
        def read(part: RowSource, rows: Rows) -> list[CostsReply]:
            if not len(rows):
                return []
            return [
                CostsReply(rows.profile_count, int(rows.time_ns.min()), encode_costs(costs_of_rows(part, rows, choice)))
            ]

        costs = list(chain.from_iterable(self._over_profiles(read, (), with_totals=False)))
        return ReadReply(sum(table.rows for table in costs), sorted(self._gone), self._damaged, costs=costs)

    def _timed_rows(self, weighting: TimeWeighting, part: RowSource, rows: Rows) -> TimedRows:
        """Return the rows to read, with their time weights. Rows that cover no part of the range are omitted.

        The result may include rows that do not match the selector.
        """
        timed = timed_rows(self._request, weighting, self._selections[part.part_id], part, rows)
        self._has_merged_senders |= timed.has_merged_senders
        return timed

    def _matches(self, part: RowSource, rows: Rows) -> NDArray[np.bool_]:
        """Return a mask of the rows that match the selector. The other rows were read only for their timestamps."""
        return np.isin(rows.series, part.series.select(matchers_from_json(self._request.matchers)))

    def _is_in_range(self, rows: Rows) -> NDArray[np.bool_]:
        return (rows.time_ns >= self._request.start_ns) & (rows.time_ns < self._request.end_ns)

    def _merge_weighted(
        self, weighting: TimeWeighting, request: ReadRequest, part: RowSource, rows: Rows
    ) -> _MergedBatch:
        timed = self._timed_rows(weighting, part, rows)
        if (band := request.choice.band) is not None:
            timed = timed.take(np.flatnonzero(self._matches(part, timed.rows) & self._is_in_range(timed.rows)))
            timed = timed.take(_in_band(part, timed.rows, band))
        coverage = Coverage.of(timed.start_ns, timed.end_ns)
        timed = timed.take(np.flatnonzero(self._matches(part, timed.rows)))
        rows, weights = timed.rows, timed.weights
        if not len(rows):
            return _MergedBatch(None, coverage=coverage)
        counted = int(rows.profiles[self._is_in_range(rows)].sum())
        unit = unit_of(weights, rows.total)
        if request.choice.span_band is not None:  # its bounds apply to the unweighted values
            unit = float(weights.mean())
            weights = np.full(len(rows), unit)
        weighted = WeightedRows(part, weights / unit)
        if request.functions:
            profile, sums = merge_functions(weighted, rows.row_index, _cells(request, part, rows))
            return _MergedBatch(profile, counted, sums, unit, coverage)
        profile = merge_samples(weighted, rows.row_index, request.by_name, request.choice)
        return _MergedBatch(profile, counted, None, unit, coverage)

    def _timeline(self, add: Callable[[ReadRequest, RowSource, Rows, Timeline], int]) -> ReadReply:
        request = self._request
        has_points = self._weighting is None or self._weighting.is_gauge  # other weighted queries read only integrals
        timeline = Timeline(tuple(request.labels) if has_points else (), partial(check_series, request))
        integrals = IntegralTimeline(request)

        terms: list[Totals | None] = []

        def read(part: RowSource, rows: Rows) -> int:
            if request.estimates:
                classified = SampledRows(part, rows)
                terms.append(classified.terms(request))
                rows = classified.without_surplus()
            if self._weighting is not None:
                timed = self._timed_rows(self._weighting, part, rows)
                rows, matches = timed.rows, self._matches(part, timed.rows)
                total = part.row_totals(rows.row_index, request.choice) if request.choice.picks_samples else rows.total
                integrals.add(part, timed, total * matches)
                rows = rows.take(np.flatnonzero(matches & self._is_in_range(rows)))
            return add(request, part, rows, timeline)

        is_plain_sum = add is add_points and self._is_plain_sum()
        counted = sum(self._over_profiles(read, request.labels if is_plain_sum else None))
        gone, points = sorted(self._gone), timeline.points() if has_points else []
        sampled = [ReadReply(totals=[TotalsReply.of(Totals.together(filter(None, terms)))])] if any(terms) else []
        return ReadReply(counted, gone, self._damaged, points=points, integrals=integrals.replies(), sampled=sampled)

    def _is_plain_sum(self) -> bool:
        return self._request.exemplars is ExemplarKind.NONE and not self._request.choice.picks_samples

    def _sums(self) -> Iterator[GroupSums]:
        request = self._request
        step_of = partial(steps_of, origin_ns=request.origin_ns, step_ns=request.step_ns)

        def read(part: Part) -> list[GroupSums]:
            matching, rows = self._rows_to_read(part)
            return list(map(self._check_series_limit, matching.sums(rows, request.labels, step_of)))

        return chain.from_iterable(self._over(self._selected_parts(), read))

    def _check_series_limit[Sums: (GroupSums, Totals)](self, sums: Sums) -> Sums:
        """Return ``sums``. Raises TooManySeriesError if its groups take the result past the limit."""
        self._groups.update(sums.groups)
        check_series(self._request, self._groups)
        return sums

    def _points(self) -> ReadReply:
        timeline = Timeline(tuple(self._request.labels))
        counted = sum(map(timeline.add_sums, self._sums()))
        return ReadReply(counted, sorted(self._gone), self._damaged, points=timeline.points())

    def _totals(self) -> ReadReply:
        sums = list(self._sums())
        tables = [
            Totals(batch.groups, [""], batch.group, batch.step, np.zeros_like(batch.step), batch.total)
            for batch in sums
        ]
        return self._totals_reply(sum(int(batch.profiles.sum()) for batch in sums), tables)

    def _totals_by_leaf(self) -> ReadReply:
        request = self._request
        step_of = partial(steps_of, origin_ns=request.origin_ns, step_ns=request.step_ns)

        def read(part: Part) -> list[tuple[Totals, int]]:
            matching, rows = self._rows_to_read(part)
            return [
                (self._check_series_limit(table), count)
                for table, count in matching.leaf_sums(rows, request.labels, step_of)
            ]

        sums = list(chain.from_iterable(self._over(self._selected_parts(), read)))
        return self._totals_reply(sum(count for _, count in sums), [table for table, _ in sums])

    def _totals_reply(self, counted: int, tables: Sequence[Totals]) -> ReadReply:
        totals = TotalsReply.of(tables[0] if len(tables) == 1 else Totals.together(tables))
        return ReadReply(counted, sorted(self._gone), self._damaged, totals=[totals])

    def _values(self) -> ReadReply:
        extremes = [
            bounds for bounds in self._over_profiles(partial(values_of, self._request), None) if bounds is not None
        ]
        values = (min(low for low, _ in extremes), max(high for _, high in extremes)) if extremes else None
        return ReadReply(damaged=self._damaged, gone=sorted(self._gone), values=values)

    def _listing(self) -> ReadReply:
        """List the matching series. The time range selects whole parts: their series are not filtered by time."""
        listing = Listing(self._request)

        def read(part: Part) -> str:
            for table, series in () if listing.is_full else self._matching(part).listed_series(listing.names):
                listing.add(table, series)
            return part.part_id

        self._whole += self._over(self._in_range(), read)
        return msgspec.structs.replace(listing.reply(), damaged=self._damaged)

    def _cardinalities(self, part: Part) -> list[LabelCardinality]:
        counts = cardinalities(part, self._matching(part).series, self._request.min_values)
        self._whole.append(part.part_id)
        return counts


class _AllRowsReader(_Reader):
    def _selected_parts(self) -> Iterator[Part]:
        for part in self._parts:
            self._whole.append(part.part_id)
            yield part

    def _rows_to_read(self, part: Part) -> tuple[MatchingRows, Rows]:
        matching = self._matching(part)
        return matching, matching.rows()


def _merge_batch(request: ReadRequest, part: RowSource, rows: Rows) -> _MergedBatch:
    if (band := request.choice.band) is not None:
        rows = rows.take(_in_band(part, rows, band))
    if request.functions:
        profile, sums = part.merge_functions(rows.row_index, _cells(request, part, rows))
        return _MergedBatch(profile, rows.profile_count, sums)
    return _MergedBatch(part.merge(rows.row_index, request.by_name, request.choice), rows.profile_count)


def _merged_reply(request: ReadRequest, batches: Iterable[_MergedBatch], has_uncounted_rows: bool = False) -> ReadReply:
    """Add up the batches, one at a time."""
    counted = 0
    functions: list[FunctionSumsReply] = []
    covered: list[Coverage] = []

    def profiles() -> Iterator[tuple[StackProfile, float]]:
        nonlocal counted
        for batch in batches:
            counted += batch.profiles
            if batch.functions is not None:
                functions.append(_function_sums_reply(batch.functions, batch.unit))
            if batch.coverage is not None:
                covered.append(batch.coverage)
            if batch.profile is not None:
                yield batch.profile, batch.unit

    if request.weighting is None:
        merged = merge_profiles(profile for profile, _ in profiles())
        encoded = encode_stack_profile(merged) if counted or has_uncounted_rows else b""
        return ReadReply(counted, profile=encoded, functions=functions)
    merged, weight = merge_weighted(profiles())
    if not request.by_name:  # a compacted block repeats the stacks that its services share
        merged = merge_profiles((merged, empty_stack_profile()))
    coverage = Coverage.union(covered)
    encoded = encode_stack_profile(merged) if coverage.length_ns else b""
    return ReadReply(counted, profile=encoded, functions=functions, weight=weight, coverage=coverage.to_bytes())


def _in_band(part: RowSource, rows: Rows, band: Band) -> I64:
    """Return the indexes of the rows whose total is within the value range ``band``.

    If the band applies to spans, a row is selected when the total of any of its spans is within the band.
    """
    if band.counted is not ExemplarKind.SPAN:
        return np.flatnonzero(band.holds(rows.total)).astype(np.int64)
    matching = [spans.row[band.holds(spans.value)] for spans in part.span_totals(rows.row_index, EVERY_SAMPLE)]
    return np.unique(np.concatenate([np.zeros(0, np.int64), *matching]))


#: Instances are hashed into this many cells. Collisions bound the result size and do not bias a comparison.
MAX_INSTANCES: Final = 64


def _cells(request: ReadRequest, part: RowSource, rows: Rows) -> tuple[I64, I64]:
    """Return the time step and the instance of each row.

    A gauge profile whose timestamp is before the start of the range is assigned to the first step.
    """
    return np.maximum((rows.time_ns - request.origin_ns) // request.step_ns, 0), _instances(request, part, rows)


def _function_sums_reply(sums: FunctionSums, weight: float = 0.0) -> FunctionSumsReply:
    return FunctionSumsReply(sums.names, i64_bytes(sums.cell), i64_bytes(sums.function), i64_bytes(sums.total), weight)


def _instances(request: ReadRequest, part: RowSource, rows: Rows) -> I64:
    """Return a number for the instance that each row comes from.

    The number is a hash of the labels, so all sources compute the same number.
    """
    instances, of_row = group_rows_by(part.series, rows.series, request.labels)
    return np.array([-1 - fingerprint(labels) % MAX_INSTANCES for labels in instances], np.int64)[of_row]
