"""Splits a long range into runs of hours that are read from sum blocks, and the rest, which is read from profiles.

The result is that of the profiles alone. See :mod:`ingest.storage.sums.manifest` for when the sums of an hour are
exact. As in every read, the ingesters are queried before the catalogue, so a late profile is seen in one of the two.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

import msgspec
import numpy as np

from ingest.profiles.gauges import LOOK_BACK_NS, settled_until_ns
from ingest.profiles.labels.selector import matchers_from_json
from ingest.profiles.sample_filter import ExemplarKind
from ingest.profiles.stacks.columns import I64
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.period_cache import PeriodCache
from ingest.querier.ports import BUCKET
from ingest.querier.shared_reads import read_once
from ingest.querier.sum_periods import PeriodReader, SumReader, split_into_periods
from ingest.querier.sum_view import BlockColumns, SumView
from ingest.querier.tenants import combined
from ingest.querier.time_weights import time_weighted
from ingest.querier.types import SourceReport, UnavailableError
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest, encode_reply
from ingest.query_executor.slices import join_replies
from ingest.query_executor.timeline import steps_of
from ingest.scheduling.account import MEMORY_PER_REPLY_BYTE, reserve_memory
from ingest.storage.sums.manifest import (
    HOURS_AHEAD,
    HOURS_BACK,
    HOURS_PER_DAY,
    STEP_NS,
    Manifest,
    PeriodView,
    stored_period,
    sums_folder,
)
from ingest.storage.sums.reader import LABEL_INTEGRAL
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

#: A run costs round trips for itself and for the gap after it, so only the longest few are used, and those of a week.
MAX_RUNS: Final = 4
_LONG_RUN_HOURS: Final = 7 * HOURS_PER_DAY
MIN_HOURS: Final = 2
_LISTINGS: Final = (ReadOp.PROJECT, ReadOp.LABEL_VALUES)


class SumCatalogue(Protocol):
    """Lists sums and their sources. Methods raise UnavailableError."""

    def manifests(self, tenant: str, days: range) -> Mapping[int, Manifest]: ...

    def block_columns(self, tenant: str, start_ns: int, end_ns: int) -> BlockColumns:
        """Return the visible blocks that overlap ``start_ns <= time < end_ns``."""

    def mark_suspect(self, tenant: str, days: Collection[int]) -> None:
        """Have a worker verify the sums of these days."""


@dataclass(frozen=True, slots=True)
class _CheckedDays:
    """The outcome of checking some days' sums against the ingesters and the catalogue."""

    days: range
    view: SumView | None  #: None if the days have no sums
    sources: SourceReport


class SumQuerier:
    """Serves as much of a request as possible from sums. Thread-safe."""

    def __init__(self, catalogue: SumCatalogue, fanout: QueryFanout, release_label_of: Callable[[str], str]) -> None:
        self._catalogue = catalogue
        self._fanout = fanout
        self._periods = PeriodReader(PeriodCache(), release_label_of)

    def read(self, request: ReadRequest, read_profiles: Callable[[ReadRequest], FanoutResult]) -> FanoutResult:
        """Return the equivalent of ``read_profiles(request)``."""
        hours = range(-(-request.start_ns // NS_PER_HOUR), request.end_ns // NS_PER_HOUR)
        if len(hours) < MIN_HOURS or not _is_linear(request):
            return read_profiles(request)
        checked = self._check_days(request.tenant, _days_of(hours))
        if (view := checked.view) is None:
            return read_profiles(request)
        exact = _exact_hours(request, hours, view)
        whole = _within_steps(request, exact, NS_PER_HOUR)
        divided = _within_steps(request, exact[np.isin(exact, list(view.step_blocks))], STEP_NS)
        by_step = request.weighting is None and len(divided) > len(whole)
        pieces = (piece for run in _longest_runs(divided if by_step else whole) for piece in split_into_periods(run))
        results, start_ns, reply_bytes = [], request.start_ns, 0
        for piece, is_period in pieces:
            if (reply := self._read_piece(request, piece, view, by_step, is_period)) is None:
                break
            reply_bytes += len(encode_reply(reply))
            reserve_memory(MEMORY_PER_REPLY_BYTE * reply_bytes)
            if start_ns < piece.start * NS_PER_HOUR:
                results.append(read_profiles(_narrowed(request, start_ns, piece.start * NS_PER_HOUR)))
            results += FanoutResult((reply,), SourceReport((BUCKET,)), reply.rows), FanoutResult((), checked.sources, 0)
            start_ns = piece.stop * NS_PER_HOUR
        if start_ns < request.end_ns:
            results.append(read_profiles(_narrowed(request, start_ns, request.end_ns)))
        return combined(results)

    def _check_days(self, tenant: str, days: range) -> _CheckedDays:
        """Check ``days``, unless an earlier query of the response has checked a range that includes them."""
        earlier = read_once((_CheckedDays, tenant), list[_CheckedDays])
        checked = next((known for known in earlier if days[0] in known.days and days[-1] in known.days), None)
        if checked is None:
            checked = self._check(tenant, days)
            earlier.append(checked)
        return checked

    def _check(self, tenant: str, days: range) -> _CheckedDays:
        manifests = self._catalogue.manifests(tenant, days)
        if not any(manifest.blocks for manifest in manifests.values()):
            return _CheckedDays(days, None, SourceReport())
        start_ns = min(manifests) * NS_PER_DAY - HOURS_BACK * NS_PER_HOUR
        end_ns = (max(manifests) + 1) * NS_PER_DAY + HOURS_AHEAD * NS_PER_HOUR
        local = self._fanout.local_parts(tenant, start_ns, end_ns)
        blocks = self._catalogue.block_columns(tenant, start_ns, end_ns)
        parts = [(part.min_time_ns, part.max_time_ns) for reply in local.replies for part in reply.held]
        return _CheckedDays(days, SumView.of(manifests, blocks, parts), local.sources)

    def _read_piece(
        self, request: ReadRequest, hours: range, view: SumView, by_step: bool, is_period: bool
    ) -> ReadReply | None:
        """Return None if the sums cannot be read, or lack the leaves."""
        tenant = request.tenant
        if by_step:
            listed = [(hour // HOURS_PER_DAY, view.step_blocks[hour]) for hour in hours]
        else:
            listed = [(day, view.manifests[day].blocks) for day in _days_of(hours) if day in view.manifests]
        sums = [ref for day, sizes in listed for ref in _refs(tenant, day, sizes)]
        if not sums:
            return ReadReply()
        narrowed = _narrowed(request, hours.start * NS_PER_HOUR, hours.stop * NS_PER_HOUR)
        narrowed = msgspec.structs.replace(narrowed, sums=sums)
        read_sums = partial(self._read_sums, day_of={ulid: day for day, sizes in listed for ulid in sizes})
        if not by_step:
            return self._read_period(narrowed, hours, view, read_sums) if is_period else read_sums(narrowed)
        reply = read_sums(narrowed)
        lacks_leaves = reply is not None and request.by_leaf and any("" in table.leaves for table in reply.totals)
        return None if lacks_leaves else reply

    def _read_period(self, request: ReadRequest, hours: range, view: SumView, read_days: SumReader) -> ReadReply | None:
        """Read a period through the cache, and from one of its stored views if that has the request's labels."""
        days = _days_of(hours)
        views = period.views if (period := stored_period(view.manifests, days)) else ()
        read_sums = partial(self._read_view, views=views, last_day=days[-1], read_days=read_days)
        if (simpler := self._periods.without_idle_matchers(request, read_sums)) is None:
            return ReadReply()
        if views and _view_for(simpler, views) is None and self._periods.selects_releases(simpler):
            # Most of the shorter periods have all of these releases or none, so only the others need their days.
            shorter = [part.days for part in view.manifests[days[-1]].periods if part.days < len(days)]
            if length := HOURS_PER_DAY * max(shorter, default=0):
                parts = (hours[at : at + length] for at in range(0, len(hours), length))
                replies = [self._read_piece(simpler, part, view, by_step=False, is_period=True) for part in parts]
                return None if None in replies else join_replies(list(filter(None, replies)))
        return self._periods.read(simpler, read_sums)

    def _read_view(
        self, request: ReadRequest, views: Sequence[PeriodView], last_day: int, read_days: SumReader
    ) -> ReadReply | None:
        """Return the equivalent of ``read_days(request)``, which is also the fallback."""
        if (view := _view_for(request, views)) is None:
            return read_days(request)
        sums = _refs(request.tenant, last_day, view.blocks)
        limit = -(-request.limit * len(request.sums) // len(sums))  # it applies per block
        of_view = msgspec.structs.replace(request, sums=sums, limit=limit)
        return self._read_sums(of_view, dict.fromkeys(view.blocks, last_day)) or read_days(request)

    def _read_sums(self, request: ReadRequest, day_of: Mapping[str, int]) -> ReadReply | None:
        """Return None unless the worker has read every block."""
        reply = self._fanout.read_bucket(request)
        if reply is not None and reply.damaged:
            with suppress(UnavailableError):
                self._catalogue.mark_suspect(request.tenant, {day_of[note.partition(" ")[0]] for note in reply.damaged})
        return None if reply is None or reply.damaged or day_of.keys() != set(reply.whole) else reply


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


def _label_names(request: ReadRequest) -> set[str]:
    return {*request.labels, *(matcher.name for matcher in matchers_from_json(request.matchers))}


def _view_for(request: ReadRequest, views: Sequence[PeriodView]) -> PeriodView | None:
    """Return the smallest view that has the request's labels."""
    if request.estimates:  # whether a row is scaled depends on labels that the request does not name
        return None
    names = _label_names(request)
    usable = (view for view in views if view.dropped.isdisjoint(names))
    return min(usable, key=lambda view: sum(view.blocks.values()), default=None)


def _refs(tenant: str, day: int, sizes: Mapping[str, int]) -> list[BlockRef]:
    return [BlockRef(ulid, tenant, sums_folder(tenant, day), size, has_sums=True) for ulid, size in sizes.items()]


def _exact_hours(request: ReadRequest, within: range, view: SumView) -> I64:
    """Return the ascending hours whose sums are up to date, and have the request's labels."""
    names = _label_names(request)
    first, stop = within.start, within.start if LABEL_INTEGRAL in names else within.stop
    if (weighting := request.weighting) is not None:
        stop = min(stop, settled_until_ns(weighting.now_ns) // NS_PER_HOUR)
    if request.op in _LISTINGS:  # they have all series of a block that an end of the range cuts
        first, stop = first + view.cuts_block(request.start_ns), stop - view.cuts_block(request.end_ns)
    hours = view.exact_hours(names, with_integrals=weighting is not None)
    return hours[(first <= hours) & (hours < stop)]


def _within_steps(request: ReadRequest, hours: I64, length_ns: int) -> I64:
    """Return the hours in which no step of the request cuts an interval of ``length_ns``."""
    if request.op is not ReadOp.POINTS:
        return hours
    intervals = hours[:, None] * NS_PER_HOUR + np.arange(0, NS_PER_HOUR, length_ns)
    first, last = (steps_of(intervals + more, request.origin_ns, request.step_ns) for more in (0, length_ns - 1))
    usable: I64 = hours[(first == last).all(axis=1)]
    return usable


def _longest_runs(hours: I64) -> list[range]:
    """Return the runs of consecutive hours that are worth their round trips, in ascending order."""
    if not len(hours):
        return []
    is_last = np.append(np.diff(hours) > 1, True)
    runs = list(map(range, hours[np.roll(is_last, 1)].tolist(), (hours[is_last] + 1).tolist(), strict=True))
    longest = sorted(runs, key=len)[-MAX_RUNS:]
    return [run for run in runs if run in longest or len(run) >= _LONG_RUN_HOURS]


def _days_of(hours: range) -> range:
    return range(hours[0] // HOURS_PER_DAY, hours[-1] // HOURS_PER_DAY + 1)


def _narrowed(request: ReadRequest, start_ns: int, end_ns: int) -> ReadRequest:
    """Return the request for a part of its range. The steps stay the same."""
    narrowed = msgspec.structs.replace(request, start_ns=start_ns, end_ns=end_ns)
    return narrowed if request.weighting is None else time_weighted(narrowed, True, request.weighting.now_ns)
