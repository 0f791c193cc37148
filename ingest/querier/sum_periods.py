"""Reads the sums of *periods*, which are fixed ranges of whole days, through a cache.

A relative range and its steps move with the clock, and pages select the newest releases by name. So that neither
changes the key, a period is requested by the hour, and without the matchers on the release that exclude nothing.

The caller has checked against the catalogue that the period's sums are exact, as it does for an uncached read.
"""

import hashlib
from collections.abc import Callable, Iterator
from typing import Final

import msgspec
import numpy as np

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import matchers_from_json, matchers_to_json
from ingest.profiles.stacks.columns import I64
from ingest.querier.period_cache import PeriodCache
from ingest.query_executor.messages import (
    Excess,
    IntegralReply,
    PointsReply,
    ReadOp,
    ReadReply,
    ReadRequest,
    TotalsReply,
    encode_request,
    f64_bytes,
    f64_column,
    i64_bytes,
    i64_column,
)
from ingest.query_executor.series_limit import TooManySeriesError
from ingest.query_executor.slices import SLICE_SUMS
from ingest.query_executor.timeline import steps_of
from ingest.storage.parts.grouping import distinct, sum_by
from ingest.storage.parts.totals import Totals
from ingest.storage.sums.manifest import HOURS_PER_DAY
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR, NS_PER_MS

#: The lengths of periods, each a multiple of the next. A period starts at a multiple of its length since 1970.
PERIOD_DAYS: Final = (32, 8, 4)
#: A shorter run of hours is not split, because it takes a worker only one task.
MIN_RUN_DAYS: Final = SLICE_SUMS
#: A reply by the hour may have this many cells per day, which is 16 MiB for 32 days. Larger ones are not cached.
MAX_CELLS_PER_DAY: Final = 1 << 14
#: The cache entry for a reply that is too large. It saves the next query the attempt.
_TOO_LARGE: Final = ReadReply(excess=Excess(""))

#: Sends a request for sums to the workers. Returns None if they fail, and raises TooManySeriesError.
SumReader = Callable[[ReadRequest], ReadReply | None]


def split_into_periods(hours: range) -> Iterator[tuple[range, bool]]:
    """Yield consecutive pieces of ``hours``, each with whether it is a period. Only the first and last may be none."""
    lengths = [days * HOURS_PER_DAY for days in PERIOD_DAYS]
    start, stop = hours.start + -hours.start % lengths[-1], hours.stop - hours.stop % lengths[-1]
    if start >= stop or len(hours) < MIN_RUN_DAYS * HOURS_PER_DAY:
        yield hours, False
        return
    if hours.start < start:
        yield range(hours.start, start), False
    while start < stop:
        length = next(length for length in lengths if start % length == 0 and start + length <= stop)
        yield range(start, start + length), True
        start += length
    if stop < hours.stop:
        yield range(stop, hours.stop), False


class PeriodReader:
    """Runs requests whose range is one period. Thread-safe."""

    def __init__(self, cache: PeriodCache, release_label_of: Callable[[str], str]) -> None:
        self._cache = cache
        self._release_label_of = release_label_of

    def read(self, request: ReadRequest, read_sums: SumReader) -> ReadReply | None:
        """Return the equivalent of ``read_sums(request)``. No step of the request may cut an hour."""
        if request.op is not ReadOp.POINTS:
            reply = self._read_through_cache(request, read_sums)
            return read_sums(request) if reply == _TOO_LARGE else reply
        steps = steps_of(np.arange(request.start_ns, request.end_ns, NS_PER_HOUR), request.origin_ns, request.step_ns)
        step_ns = NS_PER_HOUR if steps[0] < steps[-1] else request.end_ns - request.start_ns
        days = (request.end_ns - request.start_ns) // NS_PER_DAY
        fixed = msgspec.structs.replace(
            request,
            step_ns=step_ns,
            origin_ns=request.start_ns + step_ns - NS_PER_MS,
            limit=max(1, MAX_CELLS_PER_DAY * days // len(request.sums)),
        )
        if (reply := self._read_through_cache(fixed, read_sums)) is None:
            return None
        return read_sums(request) if reply == _TOO_LARGE else _in_steps(reply, steps)

    def selects_releases(self, request: ReadRequest) -> bool:
        """Return whether a request has matchers that :meth:`without_idle_matchers` may drop."""
        label = self._release_label_of(request.tenant)
        # A gauge may still be valid in a period in which its release has no profiles.
        return request.weighting is None and any(one.name == label for one in matchers_from_json(request.matchers))

    def without_idle_matchers(self, request: ReadRequest, read_sums: SumReader) -> ReadRequest | None:
        """Drop the matchers on the release if they accept all of the period's. Return None if they accept none."""
        if not self.selects_releases(request):
            return request
        label, matchers = self._release_label_of(request.tenant), matchers_from_json(request.matchers)
        on_release = [matcher for matcher in matchers if matcher.name == label]
        on_service = matchers_to_json([matcher for matcher in matchers if matcher.name == LABEL_SERVICE_NAME])
        scope = request.tenant, on_service, request.start_ns, request.end_ns
        listing = ReadRequest(
            ReadOp.LABEL_VALUES, *scope, labels=[label], max_series=request.max_series, sums=request.sums
        )
        releases = self._read_through_cache(listing, read_sums)
        if releases is None or releases == _TOO_LARGE:
            return request
        accepted = candidates = ["", *releases.strings]
        for matcher in on_release:
            accepted = list(filter(matcher.matches, accepted))
        if not accepted:
            return None
        if accepted == candidates:
            others = [matcher for matcher in matchers if matcher.name != label]
            return msgspec.structs.replace(request, matchers=matchers_to_json(others))
        return request

    def _read_through_cache(self, request: ReadRequest, read_sums: SumReader) -> ReadReply | None:
        """Return the reply or ``_TOO_LARGE``, or None if the workers fail."""
        key = _key_of(request)
        if (reply := self._cache.get(request.tenant, key)) is not None:
            return reply
        try:
            reply = read_sums(request)
        except TooManySeriesError:
            reply = _TOO_LARGE
        if reply is None:
            return None
        if len(reply.totals) > 1:  # one per slice
            table = Totals.together(totals.decoded() for totals in reply.totals)
            reply = msgspec.structs.replace(reply, totals=[TotalsReply.of(table)])
        if not self._cache.put(request.tenant, key, reply):
            self._cache.put(request.tenant, key, _TOO_LARGE)
        return reply


def _key_of(request: ReadRequest) -> bytes:
    """The request names the sum blocks. Their integrals are final, so the current time is left out."""
    weighting = request.weighting and msgspec.structs.replace(request.weighting, now_ns=0)
    return hashlib.blake2b(encode_request(msgspec.structs.replace(request, weighting=weighting))).digest()


def _in_steps(reply: ReadReply, steps: I64) -> ReadReply:
    """Add up a reply by the hour in longer steps. ``steps`` has the step of each hour."""
    return msgspec.structs.replace(
        reply,
        totals=[_totals_in_steps(totals.decoded(), steps) for totals in reply.totals],
        points=[_points_in_steps(points, steps) for points in reply.points],
        integrals=[_integral_in_steps(integral, steps) for integral in reply.integrals],
    )


def _totals_in_steps(table: Totals, steps: I64) -> TotalsReply:
    columns = sum_by((table.group, steps[table.step], table.leaf), table.total)
    return TotalsReply.of(Totals(table.groups, table.leaves, *columns))


def _points_in_steps(points: PointsReply, steps: I64) -> PointsReply:
    columns = sum_by((steps[i64_column(points.step)],), i64_column(points.total), i64_column(points.count))
    step, total, count = map(i64_bytes, columns)
    return PointsReply(points.labels, step, total, count)


def _integral_in_steps(integral: IntegralReply, steps: I64) -> IntegralReply:
    step, cell = distinct(steps[i64_column(integral.step)])
    value = np.bincount(cell, f64_column(integral.value), len(step)).astype(np.float64, copy=False)
    return IntegralReply(integral.labels, i64_bytes(step), f64_bytes(value), integral.coverage)
