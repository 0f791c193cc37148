"""Merges partial timelines and heatmaps from several sources."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from operator import attrgetter

import numpy as np

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import GaugeAverage, Heatmap, HeatmapSeries, HeatmapSlot, ProfileExemplar, TimeSeries
from ingest.query_executor.messages import (
    HEATMAP_BUCKETS,
    ExemplarsReply,
    IntegralReply,
    PointsReply,
    f64_column,
    i64_column,
    u64_column,
)
from phlareweb.common.time_units import NS_PER_MS

#: Decimal places of gauge values. Rounding ensures that a constant gauge stays constant under any weights.
_DIGITS = 3
#: The least ratio of a gauge's total to the sum of its groups' averages at which they still add up.
_ADDS_UP = 0.95

_Cells = dict[int, tuple[int, int]]  # step (or step and bucket) -> total, count
_Best = dict[int, ProfileExemplar]


def merge_points(
    points: Sequence[PointsReply],
    start_ms: int,
    step_ms: int,
    limit: int | None,
    average: bool,
    with_exemplars: bool = False,
) -> tuple[TimeSeries, ...]:
    """Sum the points by label group, and return the ``limit`` largest groups, largest first.

    A ``limit`` of 0 or None returns all groups. Python integers are used, because totals across many sources may exceed
    2**63.
    """
    return tuple(
        _time_series(labels, cells, best if with_exemplars else None, start_ms, step_ms, average)
        for labels, cells, best in _largest(points, attrgetter("total"), limit)
    )


def merge_gauges(
    integrals: Sequence[IntegralReply],
    points: Sequence[PointsReply],
    start_ms: int,
    step_ms: int,
    limit: int | None,
    with_exemplars: bool = False,
) -> tuple[TimeSeries, ...]:
    """Return the time series of a gauge for each label group.

    A step gets a point if it contains a profile, or if profiles cover at least half of the step. All groups are
    averaged over the same time: the time during which at least one group has a valid profile. The groups therefore add
    up to the ungrouped series.

    The ``limit`` largest groups are returned, largest first. A ``limit`` of 0 or None returns all groups.
    """
    groups = _by_group(integrals)
    best = {labels: _merged(replies)[1] for labels, replies in _points_by_group(points).items() if with_exemplars}
    with_profiles = {step for group in points for step in i64_column(group.step).tolist()}
    steps = np.array(sorted({step for line in groups.values() for step in line}), np.int64)
    coverage = Coverage.union(Coverage.from_bytes(integral.coverage) for integral in integrals)
    ends_ns = (start_ms + 1 + steps * step_ms) * NS_PER_MS
    lengths_ns = coverage.lengths_ns(ends_ns - step_ms * NS_PER_MS, ends_ns)
    covered_ns = dict(zip(steps.tolist(), lengths_ns.tolist(), strict=True))
    shown = {step for step, length in covered_ns.items() if step in with_profiles or 2 * length >= step_ms * NS_PER_MS}
    lines = []
    for labels, line in groups.items():
        own = sorted(shown & line.keys())
        exemplars = [best.get(labels, {}).get(step) for step in own] if with_exemplars else None
        values = [round(line[step] / covered_ns[step], _DIGITS) for step in own]
        lines.append(TimeSeries(labels, [start_ms + step * step_ms for step in own], values, exemplars))
    ranked = sorted((line for line in lines if line.values), key=lambda line: (-sum(line.values), line.labels))
    # Step 0 is left out of the averages, because it ends where the range starts.
    returned = ranked[: limit or None]
    totals = {line.labels: sum(value for step, value in groups[line.labels].items() if step > 0) for line in returned}
    averages = {average.labels: average for average in _averages(integrals, totals, (start_ms + 1) * NS_PER_MS)}
    return tuple(replace(line, average=averages.get(line.labels)) for line in returned)


def total_of(lines: Sequence[TimeSeries]) -> float | None:
    """Return the value of all lines together over the whole range.

    Returns None for gauges of groups that ran at different times, because their averages do not add up.
    """
    whole = sum(line.total if line.average is None else line.average.contribution for line in lines)
    totals = [line.total for line in lines if line.average is not None]
    return whole if all(total <= whole for total in totals) and whole >= _ADDS_UP * sum(totals) else None


def rest_of(whole: TimeSeries, lines: Sequence[TimeSeries]) -> TimeSeries:
    """Return what some groups leave of the ungrouped series. The average of a gauge is then over the whole time."""
    rest = dict(zip(whole.timestamps_ms, whole.values, strict=True))
    for line in lines:
        for time_ms, value in zip(line.timestamps_ms, line.values, strict=True):
            rest[time_ms] = rest.get(time_ms, 0) - value
    times_ms = [time_ms for time_ms in whole.timestamps_ms if round(rest[time_ms], _DIGITS) > 0]
    average = whole.average
    if average is not None:
        listed = sum(line.average.contribution for line in lines if line.average is not None)
        value = round(max(0.0, average.contribution - listed), _DIGITS)
        average = replace(average, value=value, contribution=value)
    return TimeSeries((), times_ms, [round(rest[time_ms], _DIGITS) for time_ms in times_ms], average=average)


def merge_integrals(integrals: Sequence[IntegralReply], start_ms: int, step_ms: int) -> tuple[TimeSeries, ...]:
    """Return the time-weighted total of each label group in each step, ordered by labels."""
    return tuple(
        TimeSeries(labels, [start_ms + step * step_ms for step in sorted(line)], [line[step] for step in sorted(line)])
        for labels, line in sorted(_by_group(integrals).items())
    )


def gauge_averages(integrals: Sequence[IntegralReply]) -> tuple[GaugeAverage, ...]:
    """Return the average of each label group over the time that its own profiles cover, largest first."""
    totals = {labels: sum(line.values()) for labels, line in _by_group(integrals).items()}
    return tuple(sorted(_averages(integrals, totals, 0), key=lambda average: (-average.value, average.labels)))


def _averages(integrals: Sequence[IntegralReply], totals: dict[Labels, float], from_ns: int) -> Iterator[GaugeAverage]:
    """Divide each group's integral in ``totals`` by the time that its profiles cover after ``from_ns``.

    Groups with no covered time are omitted.
    """

    def length_ns(several: Iterable[Coverage]) -> int:
        union = Coverage.union(several)
        return int((np.maximum(union.end_ns, from_ns) - np.maximum(union.start_ns, from_ns)).sum())

    covered: dict[Labels, list[Coverage]] = defaultdict(list)
    for integral in integrals:
        covered[tuple(integral.labels)].append(Coverage.from_bytes(integral.coverage))
    all_ns = length_ns(chain.from_iterable(covered.values()))
    for labels, total in totals.items():
        if own_ns := length_ns(covered[labels]):
            value, contribution = round(total / own_ns, _DIGITS), round(total / all_ns, _DIGITS)
            yield GaugeAverage(labels, value, own_ns // NS_PER_MS, contribution)


def _by_group(integrals: Sequence[IntegralReply]) -> dict[Labels, dict[int, float]]:
    """Sum the integrals by label group and step."""
    groups: dict[Labels, dict[int, float]] = defaultdict(lambda: defaultdict(float))
    for integral in integrals:
        labels = tuple(integral.labels)
        for step, value in zip(i64_column(integral.step).tolist(), f64_column(integral.value).tolist(), strict=True):
            groups[labels][step] += value
    return groups


def merge_heatmap(
    points: Sequence[PointsReply], floors: list[int], start_ms: int, step_ms: int, limit: int | None
) -> Heatmap:
    """Sum the counts by label group, and return the ``limit`` largest groups, largest first.

    A ``limit`` of 0 or None returns all groups.
    """
    series = [
        HeatmapSeries(labels, _slots(cells, best, start_ms, step_ms))
        for labels, cells, best in _largest(points, attrgetter("count"), limit)
    ]
    return Heatmap(floors, tuple(series))


def heatmap_floors(smallest: int, largest: int) -> list[int]:
    """Return the lower bounds of equal-width buckets between two values. The total width is at least 1."""
    width = max(largest - smallest, 1)
    return [smallest + width * bucket // HEATMAP_BUCKETS for bucket in range(HEATMAP_BUCKETS)]


def _points_by_group(points: Sequence[PointsReply]) -> dict[Labels, list[PointsReply]]:
    groups: dict[Labels, list[PointsReply]] = defaultdict(list)
    for reply in points:
        groups[tuple(reply.labels)].append(reply)
    return groups


def _largest(
    points: Sequence[PointsReply], column: Callable[[PointsReply], bytes], limit: int | None
) -> Iterator[tuple[Labels, _Cells, _Best]]:
    """Yield the ``limit`` groups with the largest sums of a column. Only these groups are merged."""
    groups = _points_by_group(points)

    def rank(labels: Labels) -> tuple[int, Labels]:
        return -sum(sum(np.frombuffer(column(reply), "<i8").tolist()) for reply in groups[labels]), labels

    for labels in sorted(groups, key=rank)[: limit or None]:
        yield labels, *_merged(groups[labels])


def _merged(replies: Sequence[PointsReply]) -> tuple[_Cells, _Best]:
    """Merge the replies for one group."""
    cells: _Cells = {}
    best: _Best = {}
    for reply in replies:
        steps, totals, counts = (i64_column(column).tolist() for column in (reply.step, reply.total, reply.count))
        added = dict(zip(steps, zip(totals, counts, strict=True), strict=True))
        for cell in added.keys() & cells.keys():
            added[cell] = (cells[cell][0] + added[cell][0], cells[cell][1] + added[cell][1])
        cells.update(added)
        for cell, exemplar in _exemplars(reply.exemplars):
            if cell not in best or _rank(exemplar) < _rank(best[cell]):
                best[cell] = exemplar
    return cells, best


def _rank(exemplar: ProfileExemplar) -> tuple[int, int, bytes, int]:
    """Sort key for the exemplars of a cell. The order does not depend on which source returned them."""
    return -exemplar.value, exemplar.time_ms, exemplar.profile_id, exemplar.span


def _exemplars(reply: ExemplarsReply | None) -> Iterator[tuple[int, ProfileExemplar]]:
    if reply is None:
        return
    labels = [tuple((name, value) for name, value in pairs) for pairs in reply.labels]
    signed = (i64_column(column).tolist() for column in (reply.step, reply.value, reply.series, reply.time))
    unsigned = (
        u64_column(column).tolist()
        for column in (reply.id_hi, reply.id_lo, reply.span, reply.trace_hi, reply.trace_lo)
    )  # fmt: skip
    for cell, value, series, time_ns, *halves in zip(*signed, *unsigned, strict=True):
        id_hi, id_lo, span, trace_hi, trace_lo = halves
        profile_id, trace = _bytes16(id_hi, id_lo), _bytes16(trace_hi, trace_lo)
        yield cell, ProfileExemplar(time_ns // NS_PER_MS, profile_id, span, trace, value, labels[series])


def _bytes16(high: int, low: int) -> bytes:
    return high.to_bytes(8, "big") + low.to_bytes(8, "big")


def _time_series(
    labels: Labels, cells: _Cells, best: _Best | None, start_ms: int, step_ms: int, average: bool
) -> TimeSeries:
    steps = sorted(cells)
    values = [cells[step][0] / max(cells[step][1], 1) if average else float(cells[step][0]) for step in steps]
    exemplars = None if best is None else [best.get(step) for step in steps]
    return TimeSeries(labels, [start_ms + step * step_ms for step in steps], values, exemplars)


def _slots(cells: _Cells, best: _Best, start_ms: int, step_ms: int) -> list[HeatmapSlot]:
    slots: dict[int, HeatmapSlot] = {}
    for cell in sorted(cells):
        step, bucket = divmod(cell, HEATMAP_BUCKETS)
        if step not in slots:
            slots[step] = HeatmapSlot(start_ms + step * step_ms, [0] * HEATMAP_BUCKETS, [])
        slots[step].counts[bucket] = cells[cell][1]
        if cell in best:
            slots[step].exemplars.append(best[cell])
    return list(slots.values())
