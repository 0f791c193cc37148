"""Uses the stacks of changed handlers to confirm changes in duration, and to find the responsible lines."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from ingest.insights.releases.analysis.call_changes import (
    CallComparison,
    Cause,
    DiscountedChange,
    HandlerChange,
    UncomparedHandler,
)
from ingest.insights.releases.analysis.code_lines import (
    PathValues,
    cause_at,
    failure_cause,
    grown_line,
    without_imports,
)
from ingest.insights.releases.analysis.destinations import slower_destination
from ingest.insights.releases.analysis.new_work import WeightReader, WorkSpread, new_work
from ingest.insights.releases.analysis.per_call import Proposal
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_FACTOR,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_DURATION_NS,
    MIN_UNEVEN_GROWTH_FACTOR,
    REPORTED_WAIT_FRACTION,
)
from ingest.insights.releases.analysis.waiting import TimedCall, has_longer_tail, longer_waits
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.profiles.stacks.thread_states import StateTimes
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of

#: Returns a handler's stacks for a measure, on the left and on the right side. Each call costs two queries.
StackReader = Callable[[Handler, Measure], Sequence[PathValues]]
#: The same for its thread states per call.
StateReader = Callable[[Handler], Sequence[StateTimes]]

#: Maximum number of handlers whose stacks are read to confirm a duration, and to find causes.
_MAX_TRACED: Final = 10
_TIMES: Final = measures_of(MeasureKind.DURATION, MeasureKind.WAIT)
_EVEN_RISE: Final = "The CPU time grew across the service; a slower machine can cause that too."
_UNEXPLAINED: Final = "it lasts much longer, but no line of your code explains that; a busy host can"
_LIKE_OTHERS: Final = "other routes and tasks slowed down too, as on a busy host"
_NO_LONGER_WAIT: Final = "no line of your code waits longer than a busy host can explain"
_BUSY_HOST: Final = (
    "Most routes and tasks last {:.1f} times as long. A busy host can cause that, "
    "so smaller changes in duration were not judged."
)


def with_new_work(
    proposal: Proposal, read: StackReader, stack_ns: WeightReader, spread: Callable[[Handler, str], WorkSpread]
) -> Proposal:
    """Add the suspects whose stacks show new work to the changes. ``spread`` says where a function ran."""
    changes = {proposed.handler: proposed for proposed in proposal.comparison.changes or ()}
    for suspect in proposal.suspects:
        before, after = read(suspect.handler, Measure.CPU)
        cause = new_work(suspect, before, after, stack_ns)
        if cause is not None and spread(suspect.handler, cause.site.function).is_general:
            sizes = {**changes.get(suspect.handler, suspect).sizes, **suspect.sizes}
            changes[suspect.handler] = replace(suspect, sizes=sizes, causes={Measure.CPU: cause})
            proposal = replace(proposal, comparison=replace(proposal.comparison, changes=tuple(changes.values())))
            if suspect.handler == WHOLE_SERVICE:
                break
    return proposal


def confirm_changes(
    proposal: Proposal,
    read: StackReader,
    read_states: StateReader,
    stack_ns: WeightReader,
    have_moved_waits: Callable[[], bool],
) -> CallComparison:
    """Drop the changes in duration that a busy host can explain, and sort the remaining changes.

    ``have_moved_waits`` returns whether the profilers of the sides give the same wait to different lines.
    """
    if proposal.comparison.changes is None:
        return proposal.comparison
    found: list[HandlerChange] = []
    traced, limits, skipped = 0, proposal.comparison.limits, proposal.comparison.not_compared
    discounted: list[DiscountedChange] = []
    for proposed in sorted(_worst_first(proposal.comparison.changes), key=_tracing_order):
        sign, change = proposed.signs.get(Measure.DURATION, 0), None
        host_factor = max(1.0, proposal.host_factors.get(proposed.handler, 1.0) ** sign)
        parts = (other for other in found if other.handler not in proposal.outside_service)
        if sign and _stands_out(proposed, sign, host_factor) and not _is_sum_of(proposed, parts):
            traced += 1
            has_budget = traced <= _MAX_TRACED or proposed.handler == WHOLE_SERVICE
            change = _with_duration(
                proposed,
                sign,
                host_factor,
                read if has_budget else lambda *_: ({}, {}),
                read_states,
                stack_ns,
                have_moved_waits(),
            )
            if (
                sign > 0
                and proposed.handler == WHOLE_SERVICE
                and (change is None or _repeats_wait(change, found, read))
            ):
                change, limits = None, (*limits, _BUSY_HOST.format(proposal.duration_factor))
            elif change is None and _is_only_much_longer(proposed, host_factor):
                skipped = (*skipped, UncomparedHandler(proposed.handler, _UNEXPLAINED))
        if sign > 0 and change is None and proposed.handler != WHOLE_SERVICE:
            discounted += _discounted_changes(proposed, host_factor)
        found.append(
            change
            or replace(proposed, sizes={name: size for name, size in proposed.sizes.items() if name not in _TIMES})
        )
    changes = _worst_first([candidate for candidate in found if candidate.sizes])
    return replace(
        proposal.comparison, changes=changes, not_compared=skipped, limits=limits, discounted=tuple(discounted)
    )


def with_causes(
    comparison: CallComparison, read: StackReader, follow: Callable[[HandlerChange], HandlerChange]
) -> CallComparison:
    """Add the responsible lines to the handlers that got worse. ``follow`` adds what is behind those lines."""
    if not comparison.changes:
        return comparison
    first, rest = comparison.changes[:_MAX_TRACED], comparison.changes[_MAX_TRACED:]
    scripts = {script.handler for script in comparison.scripts}
    traced = [
        follow(replace(change, causes={**change.causes, **dict(_causes(change, read, change.handler in scripts))}))
        for change in first
    ]
    traced = [_with_destination(change, read) for change in traced]
    is_even = any(
        change.handler == WHOLE_SERVICE and change.signs.get(Measure.CPU) == 1 and not change.causes
        for change in traced
    )
    limits = (_EVEN_RISE, *comparison.limits) if is_even else comparison.limits
    return replace(comparison, changes=(*traced, *rest), limits=limits)


def _tracing_order(change: HandlerChange) -> tuple[bool, bool]:
    """The whole service depends on the verdicts on its handlers, and rare ones must not use up ``_MAX_TRACED``."""
    return change.handler == WHOLE_SERVICE, min(change.left.calls, change.right.calls) < MIN_CALLS


def _discounted_changes(change: HandlerChange, host_factor: float) -> Iterator[DiscountedChange]:
    """Yield a significant increase in duration that was put down to the host, if it is large."""
    before, after = (side.mean(Measure.DURATION) for side in (change.left, change.right))
    if after >= CLEAR_FACTOR * before:
        reason = _LIKE_OTHERS if host_factor >= 1 + MIN_CHANGE else _NO_LONGER_WAIT
        yield DiscountedChange(change.handler, Measure.DURATION, before, after, reason)


def _with_destination(change: HandlerChange, read: StackReader) -> HandlerChange:
    if change.is_new or not change.signs.get(Measure.DURATION) == change.signs.get(Measure.OUTGOING_TIME) == 1:
        return change
    added_ns = change.right.mean(Measure.DURATION) - change.left.mean(Measure.DURATION)
    calls, times = (read(change.handler, measure) for measure in (Measure.OUTGOING_CALLS, Measure.OUTGOING_TIME))
    return replace(change, slower_destination=slower_destination(added_ns, calls, times))


def _stands_out(change: HandlerChange, sign: int, host_factor: float) -> bool:
    """Return whether a handler's duration changed clearly more than the durations of the other handlers."""
    short, long = (change.left, change.right)[::sign]
    pairs = (short.mean(Measure.DURATION), long.mean(Measure.DURATION)), (short.median_ns, long.median_ns)
    return has_longer_tail(short, long, host_factor) or any(
        before and after and after - host_factor * before >= max(MIN_DURATION_NS, MIN_CHANGE * host_factor * before)
        for before, after in pairs
    )


def _is_only_much_longer(one: HandlerChange, host_factor: float) -> bool:
    before, after = (side.mean(Measure.DURATION) for side in (one.left, one.right))
    return one.sizes.keys() <= {*_TIMES} and after >= CLEAR_FACTOR * host_factor * before


def _is_sum_of(one: HandlerChange, others: Iterable[HandlerChange]) -> bool:
    """Return whether ``one`` is the whole service, and single handlers account for much of its change in duration."""
    explained = sum(other.sizes.get(Measure.DURATION, 0.0) for other in others)
    return one.handler == WHOLE_SERVICE and explained / one.sizes[Measure.DURATION] >= 0.5


def _repeats_wait(service: HandlerChange, others: Sequence[HandlerChange], read: StackReader) -> bool:
    """Return whether the service waits on a line that runs almost only in handlers that are reported for it."""
    if (cause := service.causes.get(Measure.DURATION)) is None:
        return False

    def wait_ns(one: HandlerChange) -> float:
        _, wall = read(one.handler, Measure.DURATION)
        return one.right.calls * sum(ns for path, ns in wall.items() if path.own == cause.site)

    reported_ns = sum(wait_ns(other) for other in others if other.causes.get(Measure.DURATION) == cause)
    return reported_ns >= REPORTED_WAIT_FRACTION * wait_ns(service)


def _with_duration(
    one: HandlerChange,
    sign: int,
    host_factor: float,
    read: StackReader,
    read_states: StateReader,
    stack_ns: WeightReader,
    have_moved_waits: bool,
) -> HandlerChange | None:
    """Add the line that waits. Return None if neither waiting, CPU time nor queries explain the duration."""
    wall = read(one.handler, Measure.DURATION)
    cpu = read(one.handler, Measure.CPU) if any(wall) else wall
    states = read_states(one.handler) if all(wall) else ({}, {})
    short, long = list(map(TimedCall, (one.left, one.right), wall, cpu, states, stack_ns(one.handler), strict=False))[
        ::sign
    ]
    if (waits := longer_waits(short, long, host_factor, have_moved_waits)) is None:
        parts = measures_of(MeasureKind.CPU, MeasureKind.WAIT)
        work_ns = sum(long.summary.mean(measure) - short.summary.mean(measure) for measure in parts)
        has_more_work = sign in map(one.signs.get, measures_of(MeasureKind.CPU, MeasureKind.COUNT))
        return one if has_more_work and long.wait_ns - short.wait_ns <= 2 * work_ns else None
    site = grown_line(*waits) if sign > 0 else None
    return replace(one, causes={**one.causes, Measure.DURATION: cause_at(site, waits.long)}) if site else one


def _causes(one: HandlerChange, read: StackReader, is_script: bool) -> Iterator[tuple[Measure, Cause]]:
    grown = {measure for measure, sign in one.signs.items() if sign > 0} - {Measure.DURATION, *one.causes}
    grown -= {*measures_of(MeasureKind.DELAY)}
    for measure in sorted(measure for measure in grown if MEASURE_TABLE[measure].counted_by not in grown):
        before, after = read(one.handler, measure)
        is_common = one.handler == WHOLE_SERVICE and measure is Measure.CPU and one.left.mean(Measure.CPU) > 0
        if measure is Measure.FAILURES:
            cause = failure_cause(before, after)
        else:
            if not is_script:  # every run of a script imports its modules again
                before, after = without_imports(before), without_imports(after)
            site = grown_line(
                before,
                after,
                MIN_UNEVEN_GROWTH_FACTOR * one.right.mean(Measure.CPU) / one.left.mean(Measure.CPU)
                if is_common
                else 1.0,
            )
            cause = cause_at(site, after) if site else None
        if cause is not None:
            yield measure, cause


def _worst_first(changes: Sequence[HandlerChange]) -> tuple[HandlerChange, ...]:
    def rank(one: HandlerChange) -> tuple[bool, bool, float]:
        return one.signs.get(Measure.FAILURES) == 1, one.is_worse, abs(one.points)

    return tuple(sorted(changes, key=rank, reverse=True))
