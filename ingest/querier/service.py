"""The querier: checks a query against the tenant limits, reads the deduplicated rows and builds the result."""

import itertools
from collections import Counter
from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from operator import attrgetter
from typing import Any

import msgspec

from ingest.profiles.comparison_side import Side
from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.exports.stacks import reserve_export, too_large
from ingest.profiles.flamegraph.diff import FlameGraphDiff, build_diff
from ingest.profiles.flamegraph.flamegraph import FlameGraph, build_flamegraph
from ingest.profiles.flamegraph.tree_encoding import encode_tree
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SAMPLE_LABELS
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import matchers_to_json, selector_text
from ingest.profiles.limits import Limits, strictest
from ingest.profiles.pprof.encode import count_frames, encode_pprof
from ingest.profiles.processes import process_label_names
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.sample_filter import EVERY_SAMPLE, ExemplarKind
from ingest.profiles.stacks.columns import Labels, StackProfile, empty_stack_profile
from ingest.profiles.stacks.frame_options import EVERY_FRAME, chosen_frames
from ingest.profiles.stacks.truncation import truncate_nodes
from ingest.profiles.stacks.weighted_sum import scaled
from ingest.profiles.step_series import StepSeries
from ingest.querier.estimates import estimating, merge_replies, point_corrections
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.observations import PROCESS_LABELS, Activity, activity_of, first_step_ms, observing
from ingest.querier.over_time import MAX_MS, check_step, over_time
from ingest.querier.periods import merge_periods, periods_request
from ingest.querier.points import (
    gauge_averages,
    heatmap_floors,
    merge_gauges,
    merge_heatmap,
    merge_integrals,
    merge_points,
)
from ingest.querier.ports import Catalogue, DeletionsOf, PairRunner, in_turn
from ingest.querier.rollups import ROLLUPS
from ingest.querier.shared_reads import read_once
from ingest.querier.stats import added, extent_of, held_by_bucket, held_by_ingesters, owners_of
from ingest.querier.step_series import gauge_series, sum_series
from ingest.querier.sums import SumCatalogue, SumQuerier
from ingest.querier.symbolizer import Symbolizer, SymbolLookup
from ingest.querier.tenants import read_each, together
from ingest.querier.time_weights import covered_ns, time_weighted
from ingest.querier.totals import Totals, merge_totals
from ingest.querier.types import (
    Extent,
    GaugeAverage,
    Heatmap,
    QueryCost,
    QueryRejectedError,
    QueryResult,
    Selection,
    TimeSeries,
)
from ingest.query_executor.messages import (
    ALL_AT_ONCE,
    CostsReply,
    IntegralReply,
    LabelCardinality,
    Page,
    PointsReply,
    ReadOp,
    ReadReply,
    ReadRequest,
    distinct_labels,
    encode_request,
    i64_column,
)
from ingest.query_executor.samples import OF_SAMPLES
from ingest.query_executor.series_limit import MAX_TRUNCATED
from ingest.scheduling.account import note_query
from ingest.storage.rollups.flamegraphs import BLOCK_NODES
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import NS_PER_MS

#: A metadata query without a range covers the last hour, as in Pyroscope.
_DEFAULT_RANGE_MS = 3_600_000
#: A pprof repeats the frames that stacks share, each as a varint.
_PPROF_BYTES_PER_FRAME = 3
_MAX_PPROF_FRAMES = 1 << 26


@dataclass(frozen=True, slots=True)
class _MergedProfile:
    """The rows that match a query, merged into one profile."""

    profile: StackProfile
    read: FanoutResult
    weight: float = 0.0  #: weight of a value of 1, if rows are weighted by time
    unit: float = 1.0  #: factor that converts the profile's values to result units
    observations: Sequence[FunctionSums] = ()


class Querier:
    """Runs queries. Thread-safe; one per process."""

    def __init__(
        self,
        fanout: QueryFanout,
        limits_of: Callable[[str], Limits],
        now_ms: Callable[[], int],
        names: SymbolLookup | None = None,
        both: PairRunner = in_turn,
        sums: SumCatalogue | None = None,
    ) -> None:
        """Create the querier.

        ``names`` is the symbol lookup that resolves native addresses to function names. Without a lookup, native frames
        that were not symbolized at ingestion are shown as addresses.
        """
        self.both = both  #: for callers too, such as those that read both sides of a comparison
        self._names = names
        self._fanout = fanout
        self._sums = None if sums is None else SumQuerier(sums, fanout, lambda tenant: limits_of(tenant).release_label)
        self._limits_of = limits_of
        self._now_ms = now_ms
        self._rotation = itertools.count()
        self._applies_length_limit = True
        self._unlimited: Querier | None = None  #: cached, because every PromQL query needs it

    def profile_types(
        self, tenants: tuple[str, ...], start_ms: int, end_ms: int
    ) -> QueryResult[tuple[ProfileType, ...]]:
        """Return the profile types with data in the range, sorted by id."""
        type_ids = self.label_values(Selection(tenants, (), None, start_ms, end_ms), LABEL_PROFILE_TYPE)
        parsed = (parse_profile_type(text) for text in type_ids.value)
        types = tuple(kind for kind in parsed if isinstance(kind, ProfileType))
        return QueryResult(types, type_ids.sources, type_ids.profiles)

    def label_names(self, sel: Selection) -> QueryResult[tuple[str, ...]]:
        """Return the sorted label names of the matching series, including private labels."""
        return self._strings(self._metadata(sel, ReadOp.LABEL_NAMES))

    def label_values(self, sel: Selection, name: str, limit: int = 0) -> QueryResult[tuple[str, ...]]:
        """Return the sorted values of one label over the matching series. See :meth:`series` for ``limit``."""
        return self._strings(self._metadata(sel, ReadOp.LABEL_VALUES, labels=[name], limit=limit), limit)

    def series(self, sel: Selection, label_names: tuple[str, ...], limit: int = 0) -> QueryResult[tuple[Labels, ...]]:
        """Return the distinct label sets of the matching series, reduced to the labels in ``label_names``.

        If ``label_names`` is empty, all labels are returned. With a ``limit``, the sources stop once they have found
        that many, so the result is an arbitrary subset.
        """
        listed = self._metadata(sel, ReadOp.PROJECT, labels=list(label_names), limit=limit)
        return QueryResult(tuple(distinct_labels(listed.replies)[: limit or None]), listed.sources, 0)

    def cardinalities(self, sel: Selection, min_values: int) -> QueryResult[tuple[LabelCardinality, ...]]:
        """Return the sample labels of which one service has ``min_values`` values in a head or block, largest first.

        Each count is the largest of any head or block, and so a lower bound for the range.
        """
        listed = self._metadata(sel, ReadOp.LABEL_NAMES, min_values=min_values)
        counts = sorted((count for reply in listed.replies for count in reply.cardinalities), key=attrgetter("values"))
        largest = {(count.service_name, count.label): count for count in counts}
        ranked = sorted(largest.values(), key=lambda count: (-count.values, count.service_name, count.label))
        return QueryResult(tuple(ranked), listed.sources, 0)

    def over(self, catalogue: Catalogue, deletions: DeletionsOf) -> Querier:
        """Return a querier that has the same limits but reads the blocks of a different catalogue."""
        return Querier(self._fanout.over(catalogue, deletions), self._limits_of, self._now_ms)

    def with_any_length(self) -> Querier:
        """Return a querier that does not apply ``max_query_length``.

        That limit is about the range that a user requests. This querier is for callers that have checked that range and
        add margins to it, and for the server's own reads of fixed ranges.
        """
        if self._unlimited is None:
            unlimited = copy(self)
            unlimited._applies_length_limit = False
            self._unlimited = unlimited
        return self._unlimited

    def bounds(self, sel: Selection) -> tuple[int, int]:
        """Return the part of the selection's time range that the tenant limits allow, with both ends inclusive.

        Raises QueryRejectedError.
        """
        return self._bounds(sel, required=True)

    def reads_all_of(self, sel: Selection) -> bool:
        """Return whether the tenant limits allow a query to read the whole range."""
        try:
            return self._bounds(sel, required=False) == (sel.start_ms, sel.end_ms)
        except QueryRejectedError:
            return False

    def samples(
        self, sel: Selection, op: ReadOp, label_names: Sequence[str] = (), page: Page = ALL_AT_ONCE
    ) -> QueryResult[tuple[ReadReply, ...]]:
        """Return the sources' replies to a metrics request, see :mod:`ingest.querier.samples`."""
        read = self._metadata(sel, op, labels=list(label_names), page=page)
        return QueryResult(read.replies, read.sources, 0)

    def extent(self, tenant: str) -> QueryResult[Extent | None]:
        """Return the time range of the tenant's profiles, or None if there are none."""
        request = ReadRequest(ReadOp.HELD, tenant, matchers_to_json(()), -MAX_MS * NS_PER_MS, MAX_MS * NS_PER_MS)
        read, stored = self._fanout.query_stored_totals(request)
        return QueryResult(extent_of(read, stored), read.sources, 0)

    def cost(self, sel: Selection) -> QueryResult[QueryCost]:
        """Return the amount of data that a query of this selection would read."""
        start_ms, end_ms = self._bounds(sel, required=False)
        start_ns, end_ns = start_ms * NS_PER_MS, (end_ms + 1) * NS_PER_MS
        request = ReadRequest(ReadOp.HELD, "", matchers_to_json(sel.conditions), start_ns, end_ns)
        each = [
            self._fanout.query_stored_totals(msgspec.structs.replace(request, tenant=tenant)) for tenant in sel.tenants
        ]
        series = self.series(sel, ())
        cost = QueryCost(
            added([held_by_ingesters(read) for read, _ in each]),
            added([held_by_bucket(stored) for _, stored in each]),
            len(series.value),
            has_replicas=any(len(owners_of(read)) > 1 or (stored.blocks > 1) for read, stored in each),
        )
        return QueryResult(cost, together([series.sources, *(read.sources for read, _ in each)]), 0)

    def count(self, sel: Selection) -> QueryResult[int]:
        """Return the number of matching profiles. A profile is counted once for each of its sample types that has
        values.
        """
        read = self._counted_rows(sel, ())
        return QueryResult(read.rows, read.sources, read.rows)

    def counts(self, sel: Selection, group_by: Sequence[str]) -> QueryResult[Counter[Labels]]:
        """Like :meth:`count`, for each label group."""
        read, counts = self._counted_rows(sel, group_by), Counter[Labels]()
        for points in (points for reply in read.replies for points in reply.points):
            counts[tuple(points.labels)] += int(i64_column(points.count).sum())
        return QueryResult(counts, read.sources, read.rows)

    def _counted_rows(self, sel: Selection, group_by: Sequence[str]) -> FanoutResult:
        start_ns, end_ns = sel.start_ms * NS_PER_MS, (sel.end_ms + 1) * NS_PER_MS
        matchers = matchers_to_json(sel.conditions)
        request = ReadRequest(ReadOp.POINTS, "", matchers, start_ns, end_ns, step_ns=end_ns - start_ns)
        return self._rows(sel, msgspec.structs.replace(request, origin_ns=end_ns, labels=list(group_by)))

    def merge_stacktraces(self, sel: Selection, max_nodes: int) -> QueryResult[FlameGraph]:
        """Return the flame graph of the matching rows; ``max_nodes`` 0 means the tenant's default."""
        nodes = checked_nodes(max_nodes, self._limits(sel))
        profile, read = self._merge(sel, by_name=True, nodes=nodes)
        graph = build_flamegraph(profile, nodes, keep_other=ROLLUPS in read.sources.asked)
        return QueryResult(graph, read.sources, read.rows)

    def merge_tree(self, sel: Selection, max_nodes: int) -> QueryResult[bytes]:
        """Return the matching rows as an encoded call tree of function names.

        A ``max_nodes`` of 0 means the tenant's default.
        """
        nodes = checked_nodes(max_nodes, self._limits(sel))
        profile, read = self._merge(sel, by_name=True, nodes=nodes)
        return QueryResult(encode_tree(profile, nodes), read.sources, read.rows)

    def diff(self, left: Selection, right: Selection, max_nodes: int) -> QueryResult[FlameGraphDiff]:
        """Return a diff flame graph of two selections of the same tenants; ``max_nodes`` 0 means the default."""
        nodes = checked_nodes(max_nodes, self._limits(left))
        merged = [self._merge(sel, by_name=True) for sel in (left, right)]
        graph = build_diff(merged[0][0], merged[1][0], nodes)
        results = [gathered for _, gathered in merged]
        return QueryResult(
            graph, together([result.sources for result in results]), sum(result.rows for result in results)
        )

    def comparison_side(self, sel: Selection) -> QueryResult[Side]:
        """Fetch the data for one side of a comparison. The step size depends on how much of the range has profiles."""
        start_ms, end_ms = self._bounds(sel, required=True)
        step_ms = first_step_ms(start_ms, end_ms)
        activity, reports = Activity(step_ms, 0), []
        if not sel.is_gauge:
            # A point covers the step that ends at it.
            steps = replace(sel, start_ms=start_ms + step_ms - 1, end_ms=end_ms)
            points = self.profile_counts(steps, step_ms, PROCESS_LABELS)
            activity, reports = activity_of(points.value, step_ms), [points.sources]
        merged = self._merge_stacks(sel, by_name=True, observe_ms=activity.step_ms)
        read = merged.read
        side = Side(merged.profile, merged.observations, read.rows, merged.unit, activity.process_ms, sel.is_gauge)
        return QueryResult(side, together([*reports, read.sources]), read.rows)

    def merge_by_name(self, sel: Selection, max_nodes: int | None) -> QueryResult[StackProfile]:
        """Return the matching rows merged by function name, truncated to ``max_nodes`` if given."""
        if max_nodes is not None:
            max_nodes = checked_nodes(max_nodes, self._limits(sel))
        profile, gathered = self._merge(sel, by_name=True)
        return QueryResult(truncate_nodes(profile, max_nodes or 0), gathered.sources, gathered.rows)

    def merge_by_location(self, sel: Selection) -> QueryResult[StackProfile]:
        """Return the matching rows merged by location, which preserves files and lines."""
        profile, gathered = self._merge(sel, by_name=False)
        return QueryResult(profile, gathered.sources, gathered.rows)

    def merge_profile(self, sel: Selection, max_nodes: int | None) -> QueryResult[bytes]:
        """Return the matching rows as one uncompressed pprof message, or empty bytes if there are none.

        The profile is truncated to ``max_nodes`` if given.
        """
        if max_nodes is not None:
            checked_nodes(max_nodes, self._limits(sel))
        profile, gathered = self._merge(sel, by_name=False)
        if sel.profile_type is None or not profile.node_self.any():
            return QueryResult(b"", gathered.sources, gathered.rows)
        profile = truncate_nodes(profile, max_nodes or 0)
        if (frames := count_frames(profile)) > _MAX_PPROF_FRAMES:
            raise QueryRejectedError(too_large(f"{frames} frames", f"{_MAX_PPROF_FRAMES}"))
        reserve_export(_PPROF_BYTES_PER_FRAME * frames, 0)
        data = encode_pprof(
            profile,
            sel.profile_type,
            time_ns=sel.end_ms * NS_PER_MS,
            duration_ns=(sel.end_ms - sel.start_ms) * NS_PER_MS,
            period=_default_period(sel.profile_type),
        )
        return QueryResult(data, gathered.sources, gathered.rows)

    def costs(self, sel: Selection, choice: CostFilter) -> QueryResult[tuple[CostsReply, ...]]:
        """Return the CPU cost tables of the matching rows. See :mod:`ingest.querier.costs`.

        The selection must have a single CPU profile type.
        """
        start_ms, end_ms = self._bounds(sel, required=True)
        range_ns = start_ms * NS_PER_MS, (end_ms + 1) * NS_PER_MS
        request = ReadRequest(ReadOp.MERGE, "", matchers_to_json(sel.conditions), *range_ns, costs=choice)
        read = self._rows(sel, request, from_rollups=True)
        costs = tuple(table for reply in read.replies for table in reply.costs)
        return QueryResult(costs, read.sources, read.rows)

    def select_series(
        self,
        sel: Selection,
        step_ms: int,
        group_by: tuple[str, ...],
        limit: int | None,
        average: bool,
        exemplars: ExemplarKind = ExemplarKind.NONE,
    ) -> QueryResult[tuple[TimeSeries, ...]]:
        """Return values over time. The point at time t is the sum (or average) of the rows in (t - step, t].

        A gauge is always averaged over time and summed over processes, regardless of ``average``.
        """
        check_step(step_ms)
        bounds = self._bounds(sel, required=True)
        request = self._weighted(sel, over_time(sel, ReadOp.POINTS, bounds, step_ms, group_by))
        _, read = self._estimable_rows(sel, msgspec.structs.replace(request, exemplars=exemplars))
        points = [*(point for reply in read.replies for point in reply.points), *point_corrections(read.replies)]
        with_exemplars = exemplars is not ExemplarKind.NONE
        if sel.is_gauge:
            series = merge_gauges(_integrals(read), points, bounds[0], step_ms, limit, with_exemplars)
        elif sel.over_duration:
            series = merge_integrals(_integrals(read), bounds[0], step_ms)
        else:
            series = merge_points(points, bounds[0], step_ms, limit, average, with_exemplars)
        return QueryResult(series, read.sources, read.rows)

    def profile_counts(
        self, sel: Selection, step_ms: int, group_by: tuple[str, ...]
    ) -> QueryResult[tuple[PointsReply, ...]]:
        """Return the number of profiles by label group and step.

        The sources' replies are not merged, so the same group may appear more than once.
        """
        bounds = self._bounds(sel, required=True)
        read = self._rows(sel, over_time(replace(sel, adds_up=True), ReadOp.POINTS, bounds, step_ms, group_by))
        return QueryResult(tuple(points for reply in read.replies for points in reply.points), read.sources, read.rows)

    def totals(
        self, sel: Selection, step_ms: int, group_by: Sequence[str], by_leaf: bool = False
    ) -> QueryResult[Totals]:
        """Return the sums of whole profiles by label group and step, and with ``by_leaf`` by innermost function.

        Step i begins i steps after the start of :meth:`bounds`. Gauges are summed like any other type.
        """
        check_step(step_ms)
        start_ms, end_ms = self._bounds(sel, required=True)
        step_ms = min(step_ms, end_ms - start_ms + 1)
        whole = replace(sel, adds_up=True, choice=EVERY_SAMPLE)
        request = over_time(whole, ReadOp.POINTS, (start_ms + step_ms - 1, end_ms), step_ms, tuple(group_by))
        read = self._rows(sel, msgspec.structs.replace(request, totals=True, by_leaf=by_leaf))
        return QueryResult(merge_totals(read.replies), read.sources, read.rows)

    def periods(self, sel: Selection, group_by: tuple[str, ...]) -> QueryResult[dict[Labels, tuple[int, int]]]:
        """Return when each label group's first profile begins and its last one ends, which may be after the range.

        The type must not be a gauge. Groups whose profiles have no durations are omitted.
        """
        read = self._rows(sel, periods_request(sel, self._bounds(sel, required=True), group_by))
        return QueryResult(merge_periods(_integrals(read)), read.sources, read.rows)

    def gauge_averages(self, sel: Selection, group_by: tuple[str, ...]) -> QueryResult[tuple[GaugeAverage, ...]]:
        """Return the average of a gauge for each label group.

        Each average equals the total of a flame graph that selects only that group.
        """
        bounds = self._bounds(sel, required=True)
        request = over_time(sel, ReadOp.POINTS, (bounds[1], bounds[1]), bounds[1] - bounds[0] + 1, group_by)
        read = self._rows(sel, self._weighted(sel, request))
        with_profiles = {tuple(points.labels) for reply in read.replies for points in reply.points}
        averages = tuple(average for average in gauge_averages(_integrals(read)) if average.labels in with_profiles)
        return QueryResult(averages, read.sources, read.rows)

    def step_series(
        self, sel: Selection, step_ms: int, group_by: tuple[str, ...]
    ) -> QueryResult[tuple[StepSeries, ...]]:
        """Return one independent series per label group, see :mod:`ingest.querier.step_series`.

        The point at time t covers (t - step, t].
        """
        check_step(step_ms)
        bounds, sel = self._bounds(sel, required=True), replace(sel, over_duration=not sel.is_gauge)
        read = self._rows(sel, self._weighted(sel, over_time(sel, ReadOp.POINTS, bounds, step_ms, group_by)))
        series = (gauge_series if sel.is_gauge else sum_series)(read.replies, bounds[0], step_ms)
        return QueryResult(tuple(series), read.sources, read.rows)

    def process_series(self, sel: Selection, step_ms: int) -> QueryResult[tuple[StepSeries, ...]]:
        """Like :meth:`step_series`, but for a gauge, and with one series per process."""
        read = replace(sel, start_ms=max(1, sel.start_ms - step_ms))
        names, of_samples = self.label_names(read), self.label_values(read, LABEL_SAMPLE_LABELS)
        series = self.step_series(sel, step_ms, process_label_names(names.value, of_samples.value))
        return replace(series, sources=together([names.sources, of_samples.sources, series.sources]))

    def heatmap(
        self,
        sel: Selection,
        step_ms: int,
        group_by: tuple[str, ...],
        limit: int | None,
        counted: ExemplarKind,
        exemplars: bool,
    ) -> QueryResult[Heatmap]:
        """Return the number of profiles (or spans) per time step and value bucket. The slot at time t covers (t - step,
        t].

        The sources are queried twice, because the bucket bounds depend on the overall minimum and maximum.
        """
        check_step(step_ms)
        bounds = self._bounds(sel, required=True)
        request = over_time(sel, ReadOp.VALUES, bounds, step_ms, group_by)
        request = msgspec.structs.replace(request, counted=counted)
        spread = self._rows(sel, request)
        values = [reply.values for reply in spread.replies if reply.values is not None]
        if not values:
            return QueryResult(Heatmap([], ()), spread.sources, 0)
        floors = heatmap_floors(min(low for low, _ in values), max(high for _, high in values))
        request = msgspec.structs.replace(
            request, op=ReadOp.HEATMAP, floors=floors, exemplars=counted if exemplars else ExemplarKind.NONE
        )
        read = self._rows(sel, request)
        points = [point for reply in read.replies for point in reply.points]
        heatmap = merge_heatmap(points, floors, bounds[0], step_ms, limit)
        return QueryResult(heatmap, together([spread.sources, read.sources]), read.rows)

    def _merge(self, sel: Selection, by_name: bool, nodes: int = 0) -> tuple[StackProfile, FanoutResult]:
        """Return the merged rows and the fan-out result. ``nodes``, if set, is the maximum number of nodes to be
        displayed.
        """
        if sel.frames != EVERY_FRAME:
            plain = replace(sel, frames=EVERY_FRAME, choice=replace(sel.choice, call_site=()))
            profile, read = self._merge(plain, by_name=False)
            return chosen_frames(profile, sel.frames, sel.choice.call_site), read
        merged = self._merge_stacks(sel, by_name, nodes=nodes)
        return scaled(merged.profile, merged.unit) if merged.weight else merged.profile, merged.read

    def _merge_stacks(self, sel: Selection, by_name: bool, observe_ms: int = 0, nodes: int = 0) -> _MergedProfile:
        bounds = self._bounds(sel, required=True)
        symbolizer = Symbolizer.of(sel, self._names) if self._names is not None else None
        request = ReadRequest(
            ReadOp.MERGE,
            "",
            matchers_to_json(sel.conditions),
            bounds[0] * NS_PER_MS,
            (bounds[1] + 1) * NS_PER_MS,
            by_name=by_name,
            choice=sel.choice if symbolizer is None else symbolizer.choice,
        )
        request = self._weighted(sel, request)
        # Native frames in roll-ups are not symbolized.
        may_use_rollups = 0 < nodes <= BLOCK_NODES and sel.choice == EVERY_SAMPLE and symbolizer is not None
        if observe_ms:
            request = observing(request, observe_ms)
        request, read = self._estimable_rows(sel, request, may_use_rollups)
        profile, weight, observations = merge_replies(request, read.replies)
        if profile is None or not (read.rows or sel.over_duration):
            return _MergedProfile(empty_stack_profile(), read)
        profile = profile if symbolizer is None else symbolizer.put_in(profile, by_name)
        unit = weight / covered_ns(read.replies) if sel.is_gauge else weight or 1.0
        return _MergedProfile(profile, read, weight, unit, observations)

    def _estimable_rows(
        self, sel: Selection, request: ReadRequest, from_rollups: bool = False
    ) -> tuple[ReadRequest, FanoutResult]:
        """Like :meth:`_rows`, with what :mod:`ingest.querier.estimates` needs. Also return the request sent."""
        request = estimating(sel, request) or request
        return request, self._rows(sel, request, from_rollups)

    def _weighted(self, sel: Selection, request: ReadRequest) -> ReadRequest:
        """Return the request with the time weighting that the selection needs, if any."""
        if not (sel.is_gauge or sel.over_duration):
            return request
        return time_weighted(request, sel.is_gauge, (self._now_ms() + 1) * NS_PER_MS, sel.look_back_ms * NS_PER_MS)

    def _metadata(self, sel: Selection, op: ReadOp, **fields: Any) -> FanoutResult:
        """Run a request that needs no deduplication. ``fields`` are further fields of the request."""
        start_ms, end_ms = self._bounds(sel, required=False)
        range_ns = start_ms * NS_PER_MS, (end_ms + 1) * NS_PER_MS
        request = ReadRequest(op, "", matchers_to_json(sel.conditions), *range_ns, **fields)
        return self._read(sel, request, self._fanout.metadata, may_use_sums=True)

    def _read(
        self, sel: Selection, request: ReadRequest, read: Callable[[ReadRequest], FanoutResult], may_use_sums: bool
    ) -> FanoutResult:
        note_query(lambda: f"{selector_text(sel.conditions)} from {_utc(sel.start_ms)} until {_utc(sel.end_ms)}")
        request = self._limited(sel, request)
        if self._sums is not None and may_use_sums:
            read = partial(self._sums.read, read_profiles=read)
        key = self, sel.tenants, encode_request(request), may_use_sums
        return read_once(key, lambda: read_each(sel.tenants, request, read))

    def _limited(self, sel: Selection, request: ReadRequest) -> ReadRequest:
        """Add the limit on series. Stored metrics and short listings have limits of their own."""
        if request.op in OF_SAMPLES or 0 < request.limit <= MAX_TRUNCATED:
            return request
        return msgspec.structs.replace(request, max_series=self._limits(sel).max_query_series)

    def _rows(self, sel: Selection, request: ReadRequest, from_rollups: bool = False) -> FanoutResult:
        def read_rows(of_tenant: ReadRequest) -> FanoutResult:
            return self._fanout.rows(of_tenant, next(self._rotation), from_rollups)

        # Unlike sums, roll-ups also cover the profiles that retention has deleted.
        has_rollups = from_rollups and self._fanout.has_rollups_for(request)
        read = self._read(sel, request, read_rows, may_use_sums=not has_rollups)
        if any(reply.has_merged_senders for reply in read.replies):
            return replace(read, sources=replace(read.sources, has_merged_senders=True))
        return read

    def _limits(self, sel: Selection) -> Limits:
        return strictest([self._limits_of(tenant) for tenant in sel.tenants])

    def _strings(self, listed: FanoutResult, limit: int = 0) -> QueryResult[tuple[str, ...]]:
        # Each reply is sorted, so preserving their order makes the sort cheap.
        strings = sorted(dict.fromkeys(itertools.chain.from_iterable(reply.strings for reply in listed.replies)))
        return QueryResult(tuple(strings[: limit or None]), listed.sources, 0)

    def _bounds(self, sel: Selection, required: bool) -> tuple[int, int]:
        """Validate the query's time range and return the range to read, with both ends inclusive.

        The checks run in the conventional order: reject a missing range, reject a reversed range, clamp the range, then
        check its length. A range that is entirely older than the lookback limit is rejected, because an empty result
        would suggest that there is no data.
        """
        limits = self._limits(sel)
        now_ms = self._now_ms()
        start_ms, end_ms = sel.start_ms, sel.end_ms
        if start_ms == 0 or end_ms == 0:
            if required:
                raise QueryRejectedError(
                    Rejection(Reason.MISSING_TIME_RANGE, "Set the start and the end of the time range.")
                )
            start_ms, end_ms = start_ms or now_ms - _DEFAULT_RANGE_MS, end_ms or now_ms + 1
        if start_ms > end_ms:
            message = f"The range starts at {start_ms} ms, after its end at {end_ms} ms."
            raise QueryRejectedError(Rejection(Reason.INVALID_TIME_RANGE, message))
        start_ms, end_ms = min(start_ms, MAX_MS), min(end_ms, MAX_MS)
        oldest_ms = now_ms - limits.max_query_lookback_ns // NS_PER_MS if limits.max_query_lookback_ns else -MAX_MS
        if end_ms < oldest_ms:
            message = (
                f"The whole range is too old to query: it ends at {_utc(end_ms)}, and the limit "
                f"max_query_lookback lets queries look back only to {_utc(oldest_ms)}."
            )
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message))
        start_ms = max(start_ms, oldest_ms)
        longest_ms = limits.max_query_length_ns // NS_PER_MS
        if self._applies_length_limit and longest_ms and end_ms - start_ms > longest_ms:
            message = f"The range is {end_ms - start_ms} ms long; the limit max_query_length is {longest_ms} ms."
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message))
        return start_ms, end_ms


def _integrals(read: FanoutResult) -> list[IntegralReply]:
    return [integral for reply in read.replies for integral in reply.integrals]


def checked_nodes(max_nodes: int, limits: Limits) -> int:
    """Return the maximum number of nodes for a flame graph. A request for 0 nodes gets the default.

    Raises QueryRejectedError if the requested number exceeds the limit.
    """
    if max_nodes < 0:
        raise QueryRejectedError(Rejection(Reason.BAD_REQUEST, "max_nodes must not be negative."))
    if max_nodes > limits.max_flamegraph_nodes_max > 0:
        message = f"max_nodes is {max_nodes}; the limit max_flamegraph_nodes_max is {limits.max_flamegraph_nodes_max}."
        raise QueryRejectedError(Rejection(Reason.FLAMEGRAPH_LIMIT, message))
    return max_nodes or limits.max_flamegraph_nodes_default


def _default_period(profile_type: ProfileType) -> int:
    """Return the period of a merged profile, as Pyroscope sets it: 1 s for CPU, 512 KiB for memory, otherwise 1."""
    return {"process_cpu": 1_000_000_000, "memory": 524_288}.get(profile_type.name, 1)


def _utc(time_ms: int) -> str:
    """Format a timestamp in UTC to the minute, or as milliseconds if it is outside the range of ``datetime``."""
    try:
        return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
    except OverflowError, ValueError, OSError:
        return f"{time_ms} ms"
