"""Summarizes a comparison in words."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ingest.profiles.calls import LABEL_TASK
from ingest.profiles.labels.profile_type import ProfileType
from ingest.releases.analysis.comparison import ChangeKind, Comparison, ComparisonVerdict, FunctionChange
from ingest.releases.analysis.memory import memory_sentence
from ingest.releases.analysis.per_call import HandlerChange
from ingest.text.units import counted
from ingest.time_units import MS_PER_SECOND, NS_PER_MS

#: Display names of sample types, as used after "44 % of".
_RESOURCES: Final = {
    "cpu": "CPU",
    "samples": "CPU",
    "wall": "wall time",
    "alloc_space": "allocated memory",
    "alloc_objects": "allocations",
    "inuse_space": "memory in use",
    "inuse_objects": "objects in use",
}


def sentence(comparison: Comparison, profile_type: ProfileType, smallest_change: float, release: str = "") -> str:
    """Return a summary that names the largest change in cost per call, and the function that is mainly responsible.

    If nothing changed, the summary says so. If the right side of the comparison is a release, ``release`` is its name.
    """
    resource = _RESOURCES.get(profile_type.sample_type, profile_type.sample_type)
    if comparison.memory is not None:
        return memory_sentence(comparison.memory)
    if comparison.verdict is ComparisonVerdict.UNSURE:
        return "There is too little data to compare."
    if comparison.verdict is ComparisonVerdict.EQUAL:
        subject = "No function" if comparison.handlers is None else "No cost per call changed, and no function"
        return f"{subject} changed significantly (threshold: {_percent(smallest_change)} of {resource})."
    if comparison.verdict is ComparisonVerdict.LOAD:
        one = _most_shifted(comparison)
        shares = f"from {_percent(one.left_share)} to {_percent(one.right_share)} of {resource}"
        return f"The load changed: {one.function} went {shares}, but no part of it changed by itself."
    causes = [one for one in comparison.findings if one.is_cause]
    if comparison.handlers:
        parts = [describe_handler(comparison.handlers[0], release)]
        if more := len(comparison.handlers) - 1:
            parts.append(f"The cost per call also changed for {counted(more, 'other handler')}.")
        return " ".join([*parts, *([_describe_causes(causes, resource)] if causes else [])])
    if not causes and comparison.moved:
        old, new = comparison.moved[0]
        return f"{new} took the place of {old} and costs as much."
    return _describe_causes(causes or comparison.findings[:1], resource)


def caveat(comparison: Comparison) -> str:
    """Return a note on what the comparison cannot detect without call counts.

    Returns "" if that limitation does not affect the verdict.
    """
    if comparison.verdict is not ComparisonVerdict.LOAD:
        return ""
    return "Without call counts per route, a handler that got slower as a whole looks the same."


def functions_named(comparison: Comparison) -> list[str]:
    """Return the functions that :func:`sentence` mentions, in the same order."""
    if comparison.memory is not None:
        return [comparison.memory.function] if comparison.memory.function else []
    if comparison.verdict in (ComparisonVerdict.UNSURE, ComparisonVerdict.EQUAL):
        return []
    if comparison.verdict is ComparisonVerdict.LOAD:
        return [_most_shifted(comparison).function]
    causes = [one for one in comparison.findings if one.is_cause]
    if not causes and comparison.handlers:
        return []
    if not causes and comparison.moved:
        old, new = comparison.moved[0]
        return [new, old]
    first = (causes or list(comparison.findings))[0]
    return [first.function, *(first.callers[:1] if first.within is None else [first.within.caller])]


def describe_handler(one: HandlerChange, release: str = "") -> str:
    """Describe a change in the cost per call of a route or task."""
    name, since = one.handler.name, f" since {release}" if release else ""
    per_call = "per run" if one.handler.label == LABEL_TASK else "per request" if name else "per call"
    name = name or "The service"
    queries = f"{_number(one.right.queries)} {'query' if _number(one.right.queries) == '1' else 'queries'}"
    were = f"was {_number(one.left.queries)}" + (f", from {one.query_source}" if one.query_source else "")
    if not one.cpu_sign:
        return f"{name} runs {queries} {per_call}{since}, {were}."
    before, after = one.left.cpu_ns / NS_PER_MS, one.right.cpu_ns / NS_PER_MS
    scale, unit = (MS_PER_SECOND, "s") if min(before, after) >= MS_PER_SECOND else (1, "ms")
    cpu = f"{name} takes {_number(after / scale)} {unit} of CPU {per_call}{since}, was {_number(before / scale)}."
    return f"{cpu} It runs {queries}, {were}." if one.query_sign else cpu


def _most_shifted(comparison: Comparison) -> FunctionChange:
    """Return the function whose share rose most because of a change of load.

    If no share rose, return the function whose share fell most. In a tie, a caller is preferred to its callee.
    """
    certain = (one for one in comparison.findings if one.is_certain)
    return max(certain, key=lambda one: (one.points > 0, abs(one.points)))


def _describe_causes(causes: Sequence[FunctionChange], resource: str) -> str:
    more = f"; {counted(len(causes) - 1, 'more function')} changed" if causes[1:] else ""
    return f"{_describe(causes[0], resource)}{more}."


def _describe(one: FunctionChange, resource: str) -> str:
    if one.within is not None:
        shares = f"from {_percent(one.within.left_share)} to {_percent(one.within.right_share)}"
        return f"{one.function} {one.change} {shares} of {resource} in {one.within.caller}"
    before, after = _percent(one.left_share), _percent(one.right_share)
    called = f", called from {one.callers[0]}" if one.callers else ""
    match one.change:
        case ChangeKind.NEW:
            return f"{one.function} is new: {after} of {resource}{called}"
        case ChangeKind.GONE:
            return f"{one.function} is gone: it had {before} of {resource}{called}"
        case _:
            return f"{one.function} {one.change} from {before} to {after} of {resource}{called}"


def _percent(share: float) -> str:
    """Format a share as a percentage. Values below 10 % get one decimal place, unless that decimal is 0."""
    percent = 100 * share
    return f"{percent:.0f} %" if percent >= 10 or percent == round(percent) else f"{percent:.1f} %"


def _number(value: float) -> str:
    """Format a number with two significant digits, but never round away digits before the decimal point."""
    return f"{value:.0f}" if value >= 9.95 else f"{value:.2g}"
