"""Summarizes a comparison in words."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from ingest.insights.releases.analysis.call_summary import (
    describe_cost,
    describe_discounted,
    describe_handler,
    describe_uncompared,
    describe_undecided,
    described_functions,
)
from ingest.insights.releases.analysis.comparison import (
    UNDECIDED,
    ChangeKind,
    Comparison,
    ComparisonVerdict,
    FunctionChange,
    FunctionCost,
)
from ingest.insights.releases.analysis.machines import OTHER_MACHINES
from ingest.insights.releases.analysis.memory import memory_sentence
from ingest.insights.releases.analysis.thresholds import MOSTLY_NEW_FRACTION
from ingest.insights.releases.analysis.upgrades import Upgrade, upgrade_lead
from ingest.profiles.calls import WHOLE_SERVICE
from ingest.text.chat_text import Escape
from phlareweb.common.calls.measures import MeasureKind, measures_of
from phlareweb.common.profiles.call_sites import IMPORT_FUNCTIONS, MODULE
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted, quantity

#: Maximum number of routes and tasks that a paragraph describes.
MAX_DESCRIBED: Final = 5
#: Display names of sample types, as used after "44 % of".
_RESOURCES: Final = {
    "cpu": "CPU",
    "samples": "CPU",
    "wall": "wall time",
    "alloc_space": "allocated memory",
    "alloc_objects": "allocations",
    "inuse_space": "memory in use",
    "inuse_resident_space": "resident memory",
    "inuse_objects": "objects in use",
}


def sentence(
    comparison: Comparison, profile_type: ProfileType, smallest_change: float, release: str = "", escape: Escape = str
) -> str:
    """Return :func:`summary_lines` as one paragraph, shortened if many routes and tasks changed."""
    lines = summary_lines(comparison, profile_type, smallest_change, release, escape)
    if (more := len(comparison.handlers or ()) - MAX_DESCRIBED) > 0:
        lines[MAX_DESCRIBED : MAX_DESCRIBED + more] = [f"{counted(more, 'other handler')} changed too."]
    return " ".join(lines)


def summary_lines(
    comparison: Comparison, profile_type: ProfileType, smallest_change: float, release: str = "", escape: Escape = str
) -> list[str]:
    """Return a line for each route or task that changed, and one for a function that these lines do not explain.

    If nothing changed, the only line says so. If no change counts, further lines say why. If the right side of the
    comparison is a release, ``release`` is its name. ``escape`` is applied to all names from profiles.
    """
    resource = _RESOURCES.get(profile_type.sample_type) or escape(profile_type.sample_type)
    lead = upgrade_lead(comparison.function_upgrade, escape)
    if (crashes := comparison.crashes) is not None:
        source = f", from {escape(crashes.position)}" if crashes.position else ""
        times = "once" if crashes.count == 1 else f"{crashes.count} times"
        return [f"The release crashed {times} and completed none of its work: {escape(crashes.cause)}{source}."]
    if (memory := comparison.memory) is not None:
        process, function = (text and escape(text) for text in (memory.process, memory.function))
        return [memory_sentence(replace(memory, process=process, function=function), lead)]
    if _leads_with_undecided(comparison):
        lines = [describe_handler(change, release, escape) for change in comparison.handlers or ()]
        return [*lines, *_undecided_lines(comparison, escape)]
    if comparison.verdict is ComparisonVerdict.UNSURE:
        is_of_machines = comparison.why_unsure == OTHER_MACHINES
        return ["CPU time cannot be compared." if is_of_machines else "There is too little data to compare."]
    if comparison.verdict is ComparisonVerdict.EQUAL:
        if discounts := _discounts(comparison, escape):
            return ["No change counts against the code.", *discounts]
        subject = "No function" if comparison.handlers is None else "No cost per call changed, and no function"
        return [f"{subject} changed significantly (threshold: {_percent(smallest_change)} of {resource})."]
    if comparison.verdict is ComparisonVerdict.LOAD:
        shift = _describe_shift(_most_shifted(comparison), resource, escape)
        return [f"The load changed: {shift}, but no part of it changed by itself."]
    causes = further_causes(comparison)
    if comparison.handlers:
        lines = [describe_handler(change, release, escape) for change in comparison.handlers]
        return [*lines, lead + _describe_causes(causes, resource, escape)] if causes else lines
    if not causes and comparison.moved:
        old, new = map(escape, comparison.moved[0])
        return [f"{new} took the place of {old} and costs as much."]
    return [lead + _describe_causes(causes or comparison.findings[:1], resource, escape)]


def further_causes(comparison: Comparison) -> list[FunctionChange]:
    """Return the functions that caused a change, except those that the lines of changed handlers already explain."""
    traced = [
        change
        for change in comparison.handlers or ()
        if change.causes.keys() & {*measures_of(MeasureKind.CPU, MeasureKind.COUNT)}
    ]
    sites = {cause.site.function for change in traced for cause in change.causes.values()}

    def is_explained(cost: FunctionCost | None) -> bool:
        if cost is None:
            return bool(traced)
        if cost.is_everywhere and cost.left_ns < MOSTLY_NEW_FRACTION * cost.right_ns:
            return any(change.handler == WHOLE_SERVICE for change in traced)
        return (cost.site is not None and cost.site.function in sites) or any(
            change.handler in cost.handlers for change in traced
        )

    causes = (finding for finding in comparison.findings if finding.is_cause)
    return [cause for cause in causes if cause.is_outside_calls or not is_explained(cause.cost)]


def blamed_upgrades(comparison: Comparison) -> set[Upgrade]:
    """Return the upgrades in whose packages the added cost lies."""
    growths = (cause.growth for change in comparison.handlers or () for cause in change.causes.values())
    return set(filter(None, (comparison.function_upgrade, *(growth.upgrade for growth in growths if growth))))


def caveat(comparison: Comparison, escape: Escape = str) -> str:
    """Return the limitations of the comparison, or "" if it has none."""
    notes = [*comparison.limits, *describe_uncompared(comparison.not_compared, escape)]
    if not _leads_with_undecided(comparison):
        notes += _undecided_lines(comparison, escape)
    if comparison.verdict is not ComparisonVerdict.EQUAL:  # otherwise the summary has them
        notes += describe_discounted(comparison.discounted, escape)
    return " ".join([*_load_caveat(comparison, escape), *notes])


def _undecided_lines(comparison: Comparison, escape: Escape) -> Iterator[str]:
    yield from describe_undecided(comparison.undecided, escape)
    if comparison.undecided_memory is not None:
        before, after = (quantity(size, "bytes") for size in comparison.undecided_memory)
        yield f"Undecided: the largest process has {after} of resident memory, was {before}. Compare that profile type."


def _leads_with_undecided(comparison: Comparison) -> bool:
    return comparison.verdict is ComparisonVerdict.UNSURE and comparison.why_unsure == UNDECIDED


def _load_caveat(comparison: Comparison, escape: Escape) -> Iterator[str]:
    """Yield the sentence on a shift that may be either load or a regression, if there is one."""
    outside = [finding for finding in comparison.findings if finding.is_outside_calls]
    if comparison.verdict is ComparisonVerdict.LOAD and outside:
        yield "This work is outside calls, where a function that got slower as a whole looks the same."
    elif comparison.verdict is ComparisonVerdict.LOAD:
        yield "Without call counts per route, a handler that got slower as a whole looks the same."
    elif comparison.handlers and outside and not any(finding.is_cause for finding in outside):
        shift = _describe_shift(_most_shifted(comparison), _RESOURCES["cpu"], escape)
        yield f"Outside calls, {shift}; more load and slower code look the same there."


def functions_named(comparison: Comparison) -> list[str]:
    """Return the functions that :func:`sentence` mentions, in the same order."""
    if comparison.memory is not None:
        return [comparison.memory.function] if comparison.memory.function else []
    if comparison.crashes or comparison.verdict in (ComparisonVerdict.UNSURE, ComparisonVerdict.EQUAL):
        return []
    if comparison.verdict is ComparisonVerdict.LOAD:
        return [_most_shifted(comparison).function]
    causes = further_causes(comparison)
    of_lines = [name for change in (comparison.handlers or ())[:MAX_DESCRIBED] for name in described_functions(change)]
    if not causes and comparison.handlers:
        return of_lines
    if not causes and comparison.moved:
        old, new = comparison.moved[0]
        return [new, old]
    first = (causes or list(comparison.findings))[0]
    if first.function in IMPORT_FUNCTIONS:
        return of_lines
    return [*of_lines, first.function, *(first.callers[:1] if first.within is None else [first.within.caller])]


def _discounts(comparison: Comparison, escape: Escape) -> list[str]:
    lines = list(describe_discounted(comparison.discounted, escape))
    if comparison.has_moved_work:
        lines.append("Some functions grew, but only took over the work of others.")
    return lines


def _most_shifted(comparison: Comparison) -> FunctionChange:
    """Return the function whose share rose most because of a change of load.

    If no share rose, return the function whose share fell most. In a tie, a caller is preferred to its callee. If calls
    are counted, they account for all shifts but those outside calls.
    """
    certain = (finding for finding in comparison.findings if finding.is_certain)
    return max(certain, key=lambda finding: (finding.is_outside_calls, finding.points > 0, abs(finding.points)))


def _describe_shift(shift: FunctionChange, resource: str, escape: Escape) -> str:
    shares = f"from {_percent(shift.left_share)} to {_percent(shift.right_share)}"
    return f"{escape(shift.function)} went {shares} of {resource}"


def _describe_causes(causes: Sequence[FunctionChange], resource: str, escape: Escape) -> str:
    text, more = _describe(causes[0], resource, escape), f"{counted(len(causes) - 1, 'more function')} changed"
    if causes[0].cost is not None:
        return f"{text}. {describe_cost(causes[0].cost, escape)}" + (f" {more}." if causes[1:] else "")
    return f"{text}; {more}." if causes[1:] else f"{text}."


def _describe(change: FunctionChange, resource: str, escape: Escape) -> str:
    function, is_import = escape(change.function), change.function in IMPORT_FUNCTIONS
    if is_import:  # functions are summed by name, so this is the code of all modules
        function = "The top-level code of modules" if change.function == MODULE else "Importing"
    elif change.within is not None:
        shares = f"from {_percent(change.within.left_share)} to {_percent(change.within.right_share)}"
        return f"{function} {change.change} {shares} of {resource} in {escape(change.within.caller)}"
    before, after = _percent(change.left_share), _percent(change.right_share)
    called = f", called from {escape(change.callers[0])}" if change.callers and not is_import else ""
    called += f", most in the module {escape(change.module)}" if change.module else ""
    match change.change:
        case ChangeKind.NEW:
            return f"{function} is new: {after} of {resource}{called}"
        case ChangeKind.GONE:
            return f"{function} is gone: it had {before} of {resource}{called}"
        case _:
            return f"{function} {change.change} from {before} to {after} of {resource}{called}"


def _percent(share: float) -> str:
    """Format a share as a percentage. Values below 10 % get one decimal place, unless that decimal is 0."""
    percent = 100 * share
    return f"{percent:.0f} %" if percent >= 10 or percent == round(percent) else f"{percent:.1f} %"
