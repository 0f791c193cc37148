"""Summarizes a comparison in one sentence."""

from __future__ import annotations

from typing import Final

from ingest.profiles.comparison.comparison import ChangeKind, Comparison, ComparisonVerdict, FunctionChange
from ingest.profiles.labels.profile_type import ProfileType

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


def sentence(comparison: Comparison, profile_type: ProfileType, smallest_change: float) -> str:
    """Return a sentence that describes the largest cause, or says that nothing changed."""
    resource = _RESOURCES.get(profile_type.sample_type, profile_type.sample_type)
    if comparison.verdict is ComparisonVerdict.UNSURE:
        return "There is too little data to compare."
    if comparison.verdict is ComparisonVerdict.EQUAL:
        return f"No function certainly changed by {_percent(smallest_change)} of {resource} or more."
    causes = [one for one in comparison.findings if one.is_cause]
    if not causes and comparison.moved:
        old, new = comparison.moved[0]
        return f"{new} took the place of {old} and costs as much."
    description = _describe((causes or list(comparison.findings))[0], resource)
    more = len(causes) - 1
    if more < 1:
        return f"{description}."
    return f"{description}; {more} more {'function' if more == 1 else 'functions'} changed."


def functions_named(comparison: Comparison) -> list[str]:
    """Return the functions that :func:`sentence` mentions, in the same order."""
    if comparison.verdict in (ComparisonVerdict.UNSURE, ComparisonVerdict.EQUAL):
        return []
    causes = [one for one in comparison.findings if one.is_cause]
    if not causes and comparison.moved:
        old, new = comparison.moved[0]
        return [new, old]
    first = (causes or list(comparison.findings))[0]
    return [first.function, *first.callers[:1]]


def _describe(one: FunctionChange, resource: str) -> str:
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
