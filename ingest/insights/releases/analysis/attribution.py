"""Completes the causes of changed handlers with the library functions, the upgrade and the caller behind each line."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from ingest.insights.releases.analysis.code_lines import earlier_line, path_values
from ingest.insights.releases.analysis.growth import GrowthPath, split_by_caller
from ingest.insights.releases.analysis.thresholds import MIN_CAUSE_FRACTION, MIN_UNEVEN_GROWTH_FACTOR
from ingest.insights.releases.analysis.upgrades import Upgrade
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.profiles.stacks.weighted_stacks import WeightedStacks
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

#: Returns a handler's stacks for a measure, per call, on the left and on the right side.
StackSource = Callable[[Handler, Measure], Sequence[WeightedStacks]]


def with_growth(change: HandlerChange, read: StackSource, upgrades: Callable[[], Sequence[Upgrade]]) -> HandlerChange:
    """Follow each measure that grew. A measure without a responsible line may get a cause without one."""
    causes = dict(change.causes)
    for measure in _measures_to_follow(change):
        before, after = read(change.handler, measure)
        cause = causes.get(measure, Cause(NO_SITE))
        if cause.site != NO_SITE:
            cause = _with_caller(cause, *_of_line(cause.site, before, after))
        path, is_own_call = _path_of(cause.site, before, after)
        if not path.functions or (change.handler == WHOLE_SERVICE and cause.site == NO_SITE and _is_even(path)):
            growth = None
        else:
            growth = path.explain_growth(upgrades(), is_own_call, is_work=measure is Measure.CPU)
        if cause.site != NO_SITE or growth:
            causes[measure] = cause._replace(growth=growth)
    return replace(change, causes=causes)


def _measures_to_follow(change: HandlerChange) -> Iterator[Measure]:
    """Yield the measures that grew, except those that only reflect another one."""
    grown = {measure for measure, sign in change.signs.items() if sign > 0 and not change.is_new} - {Measure.FAILURES}
    for measure in sorted(grown):
        is_reflection = len(grown) > 1 if measure is Measure.DURATION else MEASURE_TABLE[measure].counted_by in grown
        if measure in change.causes or not is_reflection:
            yield measure


def _of_line(site: CallSite, before: WeightedStacks, after: WeightedStacks) -> tuple[WeightedStacks, WeightedStacks]:
    earlier = earlier_line(site, path_values(before), path_values(after))
    return before.at(lambda line: line == earlier), after.at(lambda line: line == site)


def _with_caller(cause: Cause, before: WeightedStacks, after: WeightedStacks) -> Cause:
    callers = split_by_caller([before], [after])
    is_main = bool(callers) and callers[0].added > MIN_CAUSE_FRACTION * (after.total - before.total)
    # A caller's part may only be proportional to its use of a helper that got slower for all.
    others = [caller for caller in callers[1:] if caller.before]
    is_alone = is_main and all(
        callers[0].after * other.before > MIN_UNEVEN_GROWTH_FACTOR * other.after * callers[0].before for other in others
    )
    return cause._replace(caller=callers[0].site) if is_alone else cause


def _path_of(site: CallSite, before: WeightedStacks, after: WeightedStacks) -> tuple[GrowthPath, bool]:
    """Return the path below a line, and whether application code calls it.

    If the line has less than most of the growth, the path is that of all stacks: a library may slow down many lines.
    """
    if site == NO_SITE:
        old, new = (side.at(lambda line: line == NO_SITE) for side in (before, after))
    else:
        old, new = _of_line(site, before, after)
    if new.total - old.total > MIN_CAUSE_FRACTION * (after.total - before.total):
        return GrowthPath.between([old], [new]), site != NO_SITE
    return GrowthPath.between([before], [after]), True


def _is_even(path: GrowthPath) -> bool:
    """Return whether the deepest function grew no more than a slower machine makes all code grow."""
    deepest = path.functions[-1]
    return deepest.after * path.before < MIN_UNEVEN_GROWTH_FACTOR * path.after * deepest.before
