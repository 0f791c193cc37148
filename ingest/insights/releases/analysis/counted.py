"""Combines the comparison of functions with the comparison of calls.

Stacks alone can only estimate how the load has changed. Where calls are counted, a function must have changed within
the handlers that run it. This also finds code that adds a little to every request, but too little to any one route.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import compress
from typing import Final, NamedTuple, Protocol

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.call_changes import CallComparison
from ingest.insights.releases.analysis.code_lines import IMPORT, PathValues, cause_at, grown_line
from ingest.insights.releases.analysis.comparison import (
    UNDECIDED,
    ChangeKind,
    Comparison,
    ComparisonVerdict,
    FunctionChange,
    FunctionCost,
    verdict_of,
)
from ingest.insights.releases.analysis.cpu_time import shared_change
from ingest.insights.releases.analysis.moved_imports import moved_import_share
from ingest.insights.releases.analysis.outside_calls import OutsideCpu, with_outside_changes
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_FACTOR,
    EVERYWHERE_FRACTION,
    MAJORITY,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_COMMON_CHANGE,
    MIN_COVERAGE,
    MIN_HANDLERS,
    MIN_REMAINING_IN_HANDLERS,
)
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.profiles.stacks.columns import StackProfile
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import IMPORT_FUNCTIONS, CallSite

#: Maximum number of functions that are checked by handler. Each takes up to four queries.
_MAX_CHECKED: Final = 3


class HandlerCpu(NamedTuple):
    """The CPU time of H handlers on the left and on the right side."""

    handlers: Sequence[Handler]
    cpu_ns: F64  #: float64[2, H + 1]; the last column is the time outside calls
    calls: F64  #: float64[2, H]
    mean_ns: F64  #: float64[2, H], per call

    def machine_factor(self, excluded: Collection[Handler]) -> float:
        """Return the factor by which the CPU time of most other handlers changed, or 1 if there are none."""
        is_reference = (self.calls.min(axis=0) >= MIN_CALLS) & (self.mean_ns.min(axis=0) > 0)
        is_reference &= [handler not in excluded for handler in self.handlers]
        if not is_reference.any():
            return 1.0
        before, after = self.mean_ns[:, is_reference]
        return float(np.exp(shared_change(np.log(after / before), self.cpu_ns[0, :-1][is_reference])))


class FunctionSource(Protocol):
    """Reads CPU time by handler. See :class:`ingest.insights.releases.call_comparer.CallComparer`."""

    def handler_cpu(self) -> HandlerCpu | None:
        """Return all CPU time."""

    def function_cpu(self, function: str) -> F64:
        """Return the CPU time of one function."""

    def outside_cpu(self, cpu: HandlerCpu, smallest_change: float) -> OutsideCpu | None:
        """Return the work outside calls, or None if there is too little for a change."""

    @property
    def has_only_health_checks(self) -> bool:
        """Whether neither side has other calls."""

    def function_stacks(self, function: str) -> Sequence[PathValues]:
        """Return the stacks that contain a function."""

    def stack_ns(self, *handlers: Handler) -> Sequence[float]:
        """Return, for each side, the mean CPU time per recorded stack of ``handlers``.

        Without ``handlers``, returns the same for the work outside calls.
        """

    @property
    def profiles(self) -> Sequence[StackProfile]:
        """All CPU stacks of both sides, with their files."""

    def has_few_samples(self, site: CallSite) -> bool:
        """Return whether the CPU time of a line on the right side rests on too few samples to name it."""

    def overhead_ns(self, *handlers: Handler) -> float:
        """Return the change in CPU time per call that the profilers can explain."""


def with_calls(
    by_function: Comparison, calls: CallComparison, source: FunctionSource, smallest_change: float
) -> Comparison:
    """Add the verdicts on routes and tasks to a comparison of functions, and derive the overall verdict."""
    cpu = source.handler_cpu()
    if cpu is None and by_function.verdict is ComparisonVerdict.LOAD:
        problem = "Calls are not counted per route, and the mix of routes has changed."
        return replace(by_function, why_not_per_call=problem)
    comparison = replace(
        by_function,
        handlers=calls.changes,
        why_not_per_call=calls.problem,
        not_compared=calls.not_compared,
        limits=calls.limits,
        scripts=calls.scripts,
        discounted=calls.discounted,
        undecided=calls.undecided,
    )
    is_undecided = comparison.verdict in (ComparisonVerdict.UNSURE, ComparisonVerdict.LOAD)
    if is_undecided and calls.changes is None:
        return comparison
    if comparison.verdict is ComparisonVerdict.UNSURE and source.has_only_health_checks and not calls.changes:
        return comparison  # unchanged probes say nothing about the service's work
    has_changes = any(finding.is_certain for finding in comparison.findings)
    if cpu is not None and has_changes and (outside := source.outside_cpu(cpu, smallest_change)):
        comparison = with_outside_changes(comparison, outside)
    cpu_signs = {change.signs.get(Measure.CPU, 0) for change in calls.changes or ()} - {0}
    plausible = [finding for finding in comparison.findings if finding.is_cause and _is_plausible(finding, cpu_signs)]
    moved_imports = _moved_imports(plausible, calls, source)
    confirmed = _confirmed_by_handlers(
        _without(plausible, moved_imports), calls, cpu, source, cpu_signs, smallest_change
    )
    moved_work = _moved_work(confirmed, comparison, calls, cpu, source)
    causes = [_with_module(cause, source) for cause in _without(confirmed, moved_work)]
    has_moved_work = any(change.code_points > 0 for change in (*moved_imports, *moved_work))
    comparison = _with_verdict(replace(comparison, has_moved_work=has_moved_work), causes, cpu_signs)
    # An undecided decrease says nothing new about a release that has changed anyway.
    is_equal = comparison.verdict is ComparisonVerdict.EQUAL
    is_open = any(is_equal or change.may_be_worse for change in calls.undecided)
    return with_doubt(comparison, calls.why_unsure or (UNDECIDED if is_open else ""))


def with_doubt(comparison: Comparison, why_unsure: str) -> Comparison:
    """Make the verdict ``unsure`` if there is a reason for it, unless something got worse regardless."""
    if not why_unsure:
        return comparison
    has_worse_handler = any(change.is_worse for change in comparison.handlers or ())
    if has_worse_handler or any(finding.is_cause and finding.code_points > 0 for finding in comparison.findings):
        return replace(comparison, why_unsure=why_unsure)
    # Beside a cause that shrank, the shares of all other functions have grown.
    findings = tuple(replace(finding, is_certain=finding.is_cause) for finding in comparison.findings)
    return replace(comparison, verdict=ComparisonVerdict.UNSURE, why_unsure=why_unsure, findings=findings, moved=())


def _without(causes: Sequence[FunctionChange], excluded: Collection[FunctionChange]) -> list[FunctionChange]:
    return [cause for cause in causes if cause not in excluded]


def _moved_imports(
    causes: Sequence[FunctionChange], calls: CallComparison, source: FunctionSource
) -> list[FunctionChange]:
    """Return the causes that mostly import modules which the other side imports elsewhere."""
    if not calls.scripts:  # a server's imports are a small part of its time
        return []
    return [cause for cause in causes if _has_taken_over_imports(cause, source)]


def _confirmed_by_handlers(
    causes: Sequence[FunctionChange],
    calls: CallComparison,
    cpu: HandlerCpu | None,
    source: FunctionSource,
    cpu_signs: Collection[int],
    smallest_change: float,
) -> list[FunctionChange]:
    """Return the causes that also changed within their handlers, or all if no handler was compared.

    Only the largest are checked. The smaller ones are trusted if all of those are confirmed.
    """
    if cpu is None or calls.changes is None:
        return list(causes)
    largest, smaller = causes[:_MAX_CHECKED], causes[_MAX_CHECKED:]
    checked = [_by_handler(cause, cpu, source, cpu_signs, smallest_change) for cause in largest]
    confirmed = [cause for cause in checked if cause is not None]
    if len(confirmed) < len(largest):
        return confirmed
    return [*confirmed, *smaller]


def _moved_work(
    causes: Sequence[FunctionChange],
    comparison: Comparison,
    calls: CallComparison,
    cpu: HandlerCpu | None,
    source: FunctionSource,
) -> list[FunctionChange]:
    """Return the causes that only exchanged work with other functions."""
    if cpu is None:
        return []
    unseen = [cause for cause in causes if not _shows_in_handler(cause, calls)]
    return [cause for cause in unseen if _has_moved(cause, comparison, cpu, source)]


def _with_verdict(comparison: Comparison, causes: Sequence[FunctionChange], cpu_signs: set[int]) -> Comparison:
    """Make ``causes`` the only causes, and derive the verdict from them and from the handlers that changed."""
    code_signs = cpu_signs | {int(np.sign(cause.code_points)) for cause in causes}
    # A handler counts as its own row says. What it saves beside that, such as CPU time by failing early, is no gain.
    worse = {change.handler for change in comparison.handlers or () if change.is_worse}
    separate = (cause for cause in causes if not (cause.cost and worse and worse.issuperset(cause.cost.handlers)))
    signs = {int(np.sign(cause.code_points)) for cause in separate}
    signs |= {1 if change.is_worse else -1 for change in comparison.handlers or ()}
    verdict = verdict_of(1 in signs, -1 in signs) if signs else _verdict_without_causes(comparison)
    named = {cause.function for cause in causes}
    is_rename = verdict is ComparisonVerdict.CHANGED and not signs
    others = [
        _as_no_cause(finding, has_code_changed=bool(code_signs) or (is_rename and finding.is_outside_calls))
        for finding in comparison.findings
        if finding.function not in named
    ]
    moved = _renamed_outside_calls(comparison) if is_rename else comparison.moved
    return replace(comparison, verdict=verdict, why_unsure="", findings=(*causes, *others), moved=moved)


def _verdict_without_causes(comparison: Comparison) -> ComparisonVerdict:
    """Return the verdict if no handler changed and no cause was confirmed. Only the work outside calls is left."""
    outside = [finding for finding in comparison.findings if finding.is_outside_calls]
    if not outside or any(finding.is_cause for finding in outside):  # a refuted cause also explains the other shifts
        return ComparisonVerdict.EQUAL
    return ComparisonVerdict.CHANGED if _renamed_outside_calls(comparison) else ComparisonVerdict.LOAD


def _renamed_outside_calls(comparison: Comparison) -> tuple[tuple[str, str], ...]:
    outside = {finding.function for finding in comparison.findings if finding.is_outside_calls}
    return tuple(pair for pair in comparison.moved if outside.issuperset(pair))


def _as_no_cause(finding: FunctionChange, *, has_code_changed: bool) -> FunctionChange:
    """Unmark a function. If no code changed its CPU time, a significant change in share is all due to the load."""
    if not finding.is_certain:
        return finding
    load_points = finding.load_points if has_code_changed else finding.points
    return replace(finding, is_cause=False, within=None, load_points=load_points)


def _is_plausible(change: FunctionChange, cpu_signs: Collection[int]) -> bool:
    """Return whether a function may be a cause, given the directions in which the CPU time of handlers changed."""
    if change.is_outside_calls or np.sign(change.code_points) in cpu_signs:
        return True
    # If most of a handler gets slower, its stacks look like more load and a faster remainder, and vice versa.
    is_contradicted = bool(cpu_signs) and change.change in (ChangeKind.GREW, ChangeKind.SHRANK)
    return not (change.is_relocated or is_contradicted)


def _has_taken_over_imports(change: FunctionChange, source: FunctionSource) -> bool:
    smaller, larger = source.profiles[:: 1 if change.code_points > 0 else -1]
    return 100 * moved_import_share(change.function, smaller, larger) >= MAJORITY * abs(change.code_points)


def _shows_in_handler(function: FunctionChange, calls: CallComparison) -> bool:
    """Return whether the CPU time of a handler that may run a function changed in the same direction."""
    return any(
        change.signs.get(Measure.CPU) == np.sign(function.code_points)
        and (function.cost is None or change.handler in (WHOLE_SERVICE, *function.cost.handlers))
        for change in calls.changes or ()
    )


def _has_moved(change: FunctionChange, comparison: Comparison, cpu: HandlerCpu, source: FunctionSource) -> bool:
    """Return whether a function only took over other work, or gave its own away. No handler's cost changed with it.

    Unchanged totals alone do not prove that, because a faster machine can hide added work. Other functions
    must have lost the work, or the rest of the call must have shrunk by more than machines differ.
    """
    sign, cost = np.sign(change.code_points), change.cost
    opposite = [other for other in comparison.findings if other.is_certain and sign * other.code_points < 0]
    of_causes = sum(abs(other.code_points) for other in opposite if other.is_cause)
    offset = max([of_causes, *(abs(other.code_points) for other in opposite)]) / abs(change.code_points)
    # Shifts between existing functions always offset each other, so only a new or removed one proves a move.
    is_replacement = offset >= MIN_COVERAGE and change.change in (ChangeKind.NEW, ChangeKind.GONE)
    scripts = comparison.scripts
    if sum(script.right.total(Measure.CPU) for script in scripts) >= MAJORITY * comparison.right.total:
        means = [(script.left.mean(Measure.CPU), script.right.mean(Measure.CPU)) for script in scripts]
        before_ns, after_ns = np.average(means, axis=0, weights=[script.right.calls for script in scripts])
        own_before_ns, own_after_ns = change.left_share * before_ns, change.right_share * after_ns
        overhead_ns = source.overhead_ns(*(script.handler for script in scripts))
        is_unchanged = sign * (after_ns - before_ns) < max(MIN_CHANGE * abs(own_after_ns - own_before_ns), overhead_ns)
    elif cost is not None:
        weights = cpu.calls[1] * [handler in cost.handlers for handler in cpu.handlers]
        machine = cpu.machine_factor(cost.handlers)
        before_ns, after_ns = np.average(cpu.mean_ns, axis=1, weights=weights) / (1.0, machine)
        own_before_ns, own_after_ns = cost.left_ns, cost.right_ns / machine
        overhead_ns, is_unchanged = 0.0, False
    else:
        return False  # background work
    smaller_rest_ns, larger_rest_ns = sorted((before_ns - own_before_ns, after_ns - own_after_ns))
    has_rest_changed = larger_rest_ns > (1 + MIN_COMMON_CHANGE) * smaller_rest_ns
    # One or two runs, which are not compared, may be benchmarks that last a fixed time, whatever their work costs.
    is_total_telling = comparison.handlers is not None and (is_unchanged or has_rest_changed)
    is_level = sign * (after_ns - before_ns) < max(MAJORITY * abs(own_after_ns - own_before_ns), overhead_ns)
    return bool(is_replacement or (is_level and (is_total_telling or offset >= MAJORITY)))


def _by_handler(
    change: FunctionChange, cpu: HandlerCpu, source: FunctionSource, cpu_signs: Collection[int], smallest_change: float
) -> FunctionChange | None:
    """Add a function's cost per call to its change. Return None if the mix of handlers, sampling or
    the profiler explains the change.
    """
    own_ns, sign = source.function_cpu(change.function), int(np.sign(change.code_points))
    if 2 * own_ns[:, -1].sum() > own_ns.sum():  # background work, on which calls have no bearing
        is_chance = _is_sampling_noise(own_ns.sum(axis=1), cpu.cpu_ns.sum(axis=1), source.stack_ns(), is_trusted=True)
        return None if is_chance else change
    parts = np.divide(own_ns, cpu.cpu_ns, out=np.zeros_like(own_ns), where=cpu.cpu_ns > 0)[:, :-1]
    is_run = (cpu.mean_ns.min(axis=0) > 0) & (parts.max(axis=0) > 0)
    weights = (cpu.cpu_ns / cpu.cpu_ns.sum(axis=1, keepdims=True)).max(axis=0)[:-1]
    # Relative to the rest of its handler, because the share of a function that fills its handler cannot grow.
    added = (parts[1] - parts[0]) / np.maximum(1 - parts.min(axis=0), MIN_REMAINING_IN_HANDLERS)
    remaining = sign * float(added[is_run] @ weights[is_run])
    if (
        remaining < max(smallest_change, MIN_REMAINING_IN_HANDLERS * abs(change.code_points) / 100)
        and sign not in cpu_signs
    ):
        return None
    if not is_run.any():
        return change
    calls = cpu.calls[1]
    before, after = np.average((parts * cpu.mean_ns)[:, is_run], axis=1, weights=calls[is_run]).tolist()
    # Functions of unchanged code also speed up and slow down unevenly. A small change must show in its handlers.
    is_small = max(before, after) < (1 + MIN_COMMON_CHANGE) * min(before, after) and sign not in cpu_signs
    handlers_added_ns = np.average((cpu.mean_ns[1] - cpu.mean_ns[0])[is_run], weights=calls[is_run])
    if sign * (after - before) <= 0 or (is_small and sign * handlers_added_ns <= 0):
        return None
    handlers = tuple(compress(cpu.handlers, is_run))
    function_ns, handlers_ns = (times[:, :-1] @ is_run for times in (own_ns, cpu.cpu_ns))
    is_chance = _is_sampling_noise(function_ns, handlers_ns, source.stack_ns(*handlers), is_trusted=sign in cpu_signs)
    if is_chance or abs(after - before) <= source.overhead_ns(*handlers):
        return None
    is_everywhere = is_run.sum() >= MIN_HANDLERS and calls[is_run].sum() >= EVERYWHERE_FRACTION * calls.sum()
    was, now = source.function_stacks(change.function) if sign > 0 else ({}, {})
    if (site := grown_line(was, now)) and source.has_few_samples(site):
        site = None
    return replace(change, cost=FunctionCost(handlers, bool(is_everywhere), before, after, site))


def _is_sampling_noise(own_ns: F64, total_ns: F64, stack_ns: Sequence[float], *, is_trusted: bool) -> bool:
    """Return whether too few stacks were taken to show that a function's share differs between the two sides.

    The test over time takes a function that a few stacks have all missed for one that was steadily absent. Even if its
    result ``is_trusted``, it assumes that both sides are sampled alike.
    """
    if is_trusted and max(stack_ns) < CLEAR_FACTOR * min(stack_ns):
        return False
    left, right = (Observed.of_hits([hits], trials) for hits, trials in (np.array([own_ns, total_ns]) / stack_ns).T)
    return not significant_signs(left, right, 0.0)[0]


def _with_module(change: FunctionChange, source: FunctionSource) -> FunctionChange:
    """Add the module that changed most to a function that all imports share. Other functions stay as they are."""
    if change.function not in IMPORT_FUNCTIONS:
        return change
    smaller, larger = source.function_stacks(change.function)[:: int(np.sign(change.code_points))]
    if (site := grown_line(smaller, larger)) is None:
        return change
    detail = cause_at(site, larger).detail
    return replace(change, module=detail.removeprefix(IMPORT) if detail.startswith(IMPORT) else site.module)
