"""The short forms in which the home page's rows show a change and its cause."""

import math

from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.units import quantity

ARROW = " \N{RIGHTWARDS ARROW} "


def leading_measure(change: HandlerChange) -> Measure:
    """Return the measure that grew by the largest factor, or else the one that shrank most. Failures come first."""
    left, right = change.left, change.right

    def rank(measure: Measure) -> tuple[int, bool, bool, float]:
        kind, (smaller, larger) = MEASURE_TABLE[measure].kind, sorted((left.mean(measure), right.mean(measure)))
        is_whole = kind is not MeasureKind.WAIT  # a wait is a part of the duration
        return change.signs[measure], kind is MeasureKind.OUTCOME, is_whole, larger / smaller if smaller else math.inf

    return max(change.signs, key=rank)


def brief_change(change: HandlerChange) -> str:
    """Return the figure of :func:`leading_measure`, before and after."""
    left, right, measure = change.left, change.right, leading_measure(change)
    if change.is_new:
        return f"{_figure(measure, right.mean(measure))}{MEASURE_TABLE[measure].suffix} (new)"
    return brief_means(measure, left.mean(measure), right.mean(measure))


def brief_means(measure: Measure, before: float, after: float) -> str:
    """Return two means of a measure."""
    return f"{_figure(measure, before)}{ARROW}{_figure(measure, after)}{MEASURE_TABLE[measure].suffix}"


def brief_sizes(before: float, after: float) -> str:
    """Return two amounts of memory."""
    return ARROW.join(quantity(round(size), "bytes") for size in (before, after))


def brief_cause(cause: Cause | None) -> str:
    """Return the upgrade that accounts for a change, or else the line with what it calls or raises."""
    if cause is None:
        return ""
    if (growth := cause.growth) and growth.upgrade:
        return f"{growth.upgrade.title}: {growth.origin.site.name}"
    detail = cause.detail or (growth.origin.site.name if growth else "")
    return ": ".join(filter(None, (brief_site(cause.site), detail)))


def brief_site(site: CallSite | None) -> str:
    """Return a function with its file and line."""
    if site is None:
        return ""
    return f"{site.name} ({site.position})" if site.position else site.function


def _figure(measure: Measure, mean: float) -> str:
    match MEASURE_TABLE[measure].kind:
        case MeasureKind.OUTCOME:
            return f"{100 * mean:.2g} %" if mean < 0.995 else "100 %"
        case MeasureKind.COUNT:
            return f"{mean:.0f}" if mean >= 9.95 else f"{mean:.2g}"
    return quantity(round(mean), "nanoseconds")
