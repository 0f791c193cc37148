"""Splits a long range into runs of hours that are read from sum blocks, and the rest, which is read from profiles.

The result is that of the profiles alone. See :mod:`ingest.storage.sums.manifest` for when the sums of an hour are
exact. As in every read, the ingesters are queried before the catalogue, so a late profile is seen in one of the two.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from typing import Final, Protocol

import msgspec
import numpy as np

from ingest.profiles.gauges import LOOK_BACK_NS, is_settled
from ingest.profiles.labels.selector import matchers_from_json
from ingest.profiles.sample_filter import ExemplarKind
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import BUCKET
from ingest.querier.shared_reads import read_once
from ingest.querier.tenants import combined
from ingest.querier.time_weights import time_weighted
from ingest.querier.types import SourceReport, UnavailableError
from ingest.query_executor.messages import BlockRef, ReadOp, ReadRequest
from ingest.query_executor.timeline import steps_of
from ingest.storage.sums.manifest import (
    HOURS_AHEAD,
    HOURS_BACK,
    HOURS_PER_DAY,
    STEP_NS,
    BlockSpan,
    HourIndex,
    HourKey,
    Manifest,
    hours_of,
    sums_folder,
)
from ingest.storage.sums.reader import LABEL_INTEGRAL
from ingest.time_units import NS_PER_DAY, NS_PER_HOUR

#: A run costs round trips for itself and for the gap after it, so only the longest few are used.
MAX_RUNS: Final = 4
MIN_HOURS: Final = 2
#: A longer run takes several requests, each with its own deadline. Missing one would mean reading all the profiles.
MAX_DAYS_PER_REQUEST: Final = 96
_LISTINGS: Final = (ReadOp.PROJECT, ReadOp.LABEL_VALUES)


class SumCatalogue(Protocol):
    """Lists sums and their sources. Methods raise UnavailableError."""

    def manifests(self, tenant: str, days: range) -> Mapping[int, Manifest]: ...

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockSpan]:
        """Return the visible blocks that overlap ``start_ns <= time < end_ns``."""

    def mark_suspect(self, tenant: str, days: Collection[int]) -> None:
        """Have a worker verify the sums of these days."""


@dataclass(frozen=True, slots=True)
class _SumView:
    """The sums of some days that were exact at one time."""

    manifests: Mapping[int, Manifest]
    dropped: Mapping[HourKey, frozenset[str]]  #: has the exact hours, including those without profiles
    step_blocks: Mapping[int, Mapping[str, int]]  #: of the hours that have any
    blocks: Sequence[BlockSpan]
    sources: SourceReport


class SumQuerier:
    """Serves as much of a request as possible from sums. Thread-safe."""

    def __init__(self, catalogue: SumCatalogue, fanout: QueryFanout) -> None:
        self._catalogue = catalogue
        self._fanout = fanout

    def read(self, request: ReadRequest, read_profiles: Callable[[ReadRequest], FanoutResult]) -> FanoutResult:
        """Return the equivalent of ``read_profiles(request)``."""
        hours = range(-(-request.start_ns // NS_PER_HOUR), request.end_ns // NS_PER_HOUR)
        if len(hours) < MIN_HOURS or not _is_linear(request):
            return read_profiles(request)
        days = _days_of(hours)
        view = read_once((_SumView, request.tenant, days), lambda: self._view(request.tenant, days))
        if view is None:
            return read_profiles(request)
        results, start_ns = [], request.start_ns
        exact = _exact_hours(request, hours, view)
        whole = _within_steps(request, exact, NS_PER_HOUR)
        divided = _within_steps(request, exact & view.step_blocks.keys(), STEP_NS)
        by_step = request.weighting is None and len(divided) > len(whole)
        for run in _in_pieces(_longest_runs(divided if by_step else whole)):
            if (summed := self._read_run(request, run, view, by_step)) is None:
                break
            if start_ns < run.start * NS_PER_HOUR:
                results.append(read_profiles(_narrowed(request, start_ns, run.start * NS_PER_HOUR)))
            results.append(summed)
            start_ns = run.stop * NS_PER_HOUR
        if start_ns < request.end_ns:
            results.append(read_profiles(_narrowed(request, start_ns, request.end_ns)))
        return combined(results)

    def _view(self, tenant: str, days: range) -> _SumView | None:
        manifests = self._catalogue.manifests(tenant, days)
        if not any(manifest.blocks for manifest in manifests.values()):
            return None
        start_ns = min(manifests) * NS_PER_DAY - HOURS_BACK * NS_PER_HOUR
        end_ns = (max(manifests) + 1) * NS_PER_DAY + HOURS_AHEAD * NS_PER_HOUR
        local = self._fanout.local_parts(tenant, start_ns, end_ns)
        blocks = self._catalogue.blocks(tenant, start_ns, end_ns)
        parts = (part for reply in local.replies for part in reply.held)
        index = HourIndex(blocks, (hours_of(part.min_time_ns, part.max_time_ns) for part in parts))
        summed = {hour.key: hour for manifest in manifests.values() for hour in manifest.hours}
        hours = (day * HOURS_PER_DAY + hour for day in manifests for hour in range(HOURS_PER_DAY))
        dropped = {}
        for key in filter(index.is_settled, (HourKey(hour, kind) for hour in hours for kind in (False, True))):
            checksum, names = (summed[key].checksum, summed[key].dropped) if key in summed else (0, frozenset[str]())
            if names is not None and checksum == index.checksum(key):
                dropped[key] = names
        step_blocks = {key.hour: hour.step_blocks for key, hour in summed.items() if hour.step_blocks}
        return _SumView(manifests, dropped, step_blocks, blocks, local.sources)

    def _read_run(self, request: ReadRequest, run: range, view: _SumView, by_step: bool) -> FanoutResult | None:
        """Return None if a block is unreadable or lacks the leaves, or if the worker is of a release without sums."""
        tenant = request.tenant
        if by_step:
            listed = [(hour // HOURS_PER_DAY, view.step_blocks[hour]) for hour in run]
        else:
            listed = [(day, view.manifests[day].blocks) for day in _days_of(run)]
        day_of = {ulid: day for day, sizes in listed for ulid in sizes}
        sums = [
            BlockRef(ulid, tenant, sums_folder(tenant, day), size, has_sums=True)
            for day, sizes in listed
            for ulid, size in sizes.items()
        ]
        narrowed = _narrowed(request, run.start * NS_PER_HOUR, run.stop * NS_PER_HOUR)
        reply = self._fanout.read_bucket(msgspec.structs.replace(narrowed, sums=sums))
        if reply is not None and reply.damaged:
            with suppress(UnavailableError):
                self._catalogue.mark_suspect(tenant, {day_of[note.partition(" ")[0]] for note in reply.damaged})
        if reply is None or reply.damaged or day_of.keys() != set(reply.whole):
            return None
        if by_step and request.by_leaf and any("" in table.leaves for table in reply.totals):
            return None
        return combined(
            [FanoutResult((reply,), SourceReport((BUCKET,)), reply.rows), FanoutResult((), view.sources, 0)]
        )


def _is_linear(request: ReadRequest) -> bool:
    """Return whether the result depends only on sums by labels, hour and stack, and not on single profiles."""
    choice, weighting = request.choice, request.weighting
    if choice.profile_ids or choice.spans or choice.traces or choice.band:
        return False
    if request.op is ReadOp.MERGE:
        return weighting is None and request.costs is None and not request.functions
    if request.op is ReadOp.POINTS:
        if weighting is not None and not (weighting.is_gauge and weighting.start_ns == request.start_ns - LOOK_BACK_NS):
            return False
        return request.step_ns >= STEP_NS and request.exemplars is ExemplarKind.NONE and not choice.picks_samples
    return request.op in _LISTINGS and bool(request.labels) and not request.limit


def _exact_hours(request: ReadRequest, within: range, view: _SumView) -> set[int]:
    """Return the hours whose sums are up to date, and have the request's labels."""
    names = {*request.labels, *(matcher.name for matcher in matchers_from_json(request.matchers))}
    keys = {key for key, dropped in view.dropped.items() if key.hour in within and names.isdisjoint(dropped)}
    hours = {key.hour for key in keys if not key.is_integral and LABEL_INTEGRAL not in names}
    if (weighting := request.weighting) is not None:
        hours &= {
            key.hour for key in keys if key.is_integral and is_settled((key.hour + 1) * NS_PER_HOUR, weighting.now_ns)
        }
    if request.op in _LISTINGS:  # they have all series of a block that an end of the range cuts
        for end_ns, hour in ((request.start_ns, within[0]), (request.end_ns, within[-1])):
            if any(block.min_time_ns < end_ns <= block.max_time_ns for block in view.blocks):
                hours.discard(hour)
    return hours


def _within_steps(request: ReadRequest, hours: Collection[int], length_ns: int) -> list[int]:
    """Return the ascending hours in which no step of the request cuts an interval of ``length_ns``."""
    start_ns = np.array(sorted(hours), np.int64) * NS_PER_HOUR
    if request.op is ReadOp.POINTS:
        intervals = start_ns[:, None] + np.arange(0, NS_PER_HOUR, length_ns)
        first, last = (steps_of(intervals + more, request.origin_ns, request.step_ns) for more in (0, length_ns - 1))
        start_ns = start_ns[(first == last).all(axis=1)]
    usable: list[int] = (start_ns // NS_PER_HOUR).tolist()
    return usable


def _longest_runs(hours: Sequence[int]) -> list[range]:
    groups = (list(run) for _, run in groupby(range(len(hours)), lambda at: hours[at] - at))
    runs = [range(hours[run[0]], hours[run[-1]] + 1) for run in groups]
    return sorted(sorted(runs, key=len)[-MAX_RUNS:], key=lambda run: run.start)


def _in_pieces(runs: Sequence[range]) -> Iterator[range]:
    """Split long runs at midnights, so that no day's blocks are read twice."""
    for run in runs:
        for day in _days_of(run)[::MAX_DAYS_PER_REQUEST]:
            end_hour = (day + MAX_DAYS_PER_REQUEST) * HOURS_PER_DAY
            yield range(max(run.start, day * HOURS_PER_DAY), min(run.stop, end_hour))


def _days_of(hours: range) -> range:
    return range(hours[0] // HOURS_PER_DAY, hours[-1] // HOURS_PER_DAY + 1)


def _narrowed(request: ReadRequest, start_ns: int, end_ns: int) -> ReadRequest:
    """Return the request for a part of its range. The steps stay the same."""
    narrowed = msgspec.structs.replace(request, start_ns=start_ns, end_ns=end_ns)
    return narrowed if request.weighting is None else time_weighted(narrowed, True, request.weighting.now_ns)
