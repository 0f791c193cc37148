"""Judges scripts run by run. Each run is an independent, exactly measured observation, so a few of them suffice."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.insights.releases.analysis.call_changes import HandlerChange, ScriptCosts, UncomparedHandler
from ingest.insights.releases.analysis.measure_signs import smallest_change
from ingest.insights.releases.analysis.per_call import Proposal
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_CPU_NS,
    MAX_HOST_FACTOR,
    MAX_MACHINE_FACTOR,
    MIN_CALLS,
    MIN_COMMON_CHANGE,
    MIN_COVERAGE,
    MIN_DELAY_NS,
    MIN_RUN_CPU_CHANGE_NS,
    MIN_RUNS,
    SIGNIFICANCE_LEVEL,
    UNTESTED_FACTOR,
)
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary

#: One summary per run, newest first, by script.
Runs = Mapping[Handler, Sequence[CallSummary]]

#: The smallest changes. The start of an interpreter varies, above all the time for reading its files.
_TIMES: Final = {Measure.CPU: MIN_RUN_CPU_CHANGE_NS, Measure.DURATION: MIN_DELAY_NS}
_TOO_FEW: Final = f"fewer than {MIN_RUNS} runs on a side"
_NOT_COMPARED: Final = f"No script has {MIN_RUNS} runs on both sides."
_UNTESTED_GROWTH: Final = f"A script takes longer per run, but a significance test needs {MIN_RUNS} runs on each side."
#: The factors that a machine or its load explains.
_EXPLAINED: Final = {Measure.CPU: MAX_MACHINE_FACTOR, Measure.DURATION: MAX_HOST_FACTOR}


def with_runs(
    proposal: Proposal, handlers: Collection[Handler], left: Runs, right: Runs, import_ns: Callable[[], Sequence[float]]
) -> Proposal:
    """Replace the verdicts on the times of scripts, and add those on their queries and failures.

    The tests of calls need many calls in many time steps, which a script does not have. ``handlers`` are all
    routes and tasks of both sides. ``import_ns`` reads the CPU time that each side's scripts spent on imports.
    """
    names = sorted(left.keys() & right.keys())
    if not names:
        return proposal
    comparison = proposal.comparison
    changes = {change.handler: change for change in comparison.changes or ()}
    skipped = [entry for entry in comparison.not_compared if entry.handler not in names]
    scripts = [ScriptCosts(name, sum(left[name], CallSummary()), sum(right[name], CallSummary())) for name in names]
    is_compared = comparison.changes is not None and bool({*handlers} - {*names} - {entry.handler for entry in skipped})
    for script in scripts:
        before, after = left[script.handler], right[script.handler]
        known = changes.pop(script.handler).sizes if script.handler in changes else {}
        sizes: dict[Measure, float] = {measure: size for measure, size in known.items() if measure not in _TIMES}
        if min(len(before), len(after)) >= MIN_RUNS:
            is_compared = True
            changed = (name for name in (*_TIMES, Measure.QUERIES, Measure.FAILURES) if _differs(name, before, after))
            sizes |= {measure: size for measure in changed if (size := _points(script, measure))}
        elif _has_grown(script, Measure.CPU) and _has_multiplied(script.handler, (left, right), import_ns()):
            sizes[Measure.CPU] = _points(script, Measure.CPU)
        elif not sizes:
            skipped.append(UncomparedHandler(script.handler, _TOO_FEW))
            if any(_has_grown(script, measure) for measure in _TIMES):
                comparison = replace(comparison, why_unsure=_UNTESTED_GROWTH)
        if sizes:
            changes[script.handler] = HandlerChange(*script, sizes, {})
    comparison = replace(comparison, not_compared=tuple(skipped), scripts=tuple(scripts))
    if is_compared or changes:
        comparison = replace(comparison, changes=tuple(changes.values()), problem="")
    else:
        comparison = replace(comparison, changes=None, problem=_NOT_COMPARED, limits=())
    suspects = tuple(suspect for suspect in proposal.suspects if suspect.handler not in names)
    return replace(proposal, comparison=comparison, suspects=suspects)


def run_ratio(runs: Sequence[Runs], cpu_ns: Sequence[float]) -> float | None:
    """Return the factor by which the CPU time per run changed, given each side's runs and its sampled CPU time.

    Return None unless both sides consist of whole runs of one script.
    """
    if len(runs[0]) != 1 or runs[0].keys() != runs[1].keys():
        return None
    means = []
    for side, sampled_ns in zip(runs, cpu_ns, strict=True):
        [summaries] = side.values()
        smaller_ns, larger_ns = sorted((sampled_ns, sum(run.total(Measure.CPU) for run in summaries)))
        if smaller_ns <= MIN_COVERAGE * larger_ns:
            return None
        means.append(sampled_ns / len(summaries))
    return means[1] / means[0]


def _differs(measure: Measure, left: Sequence[CallSummary], right: Sequence[CallSummary]) -> bool:
    """Return whether the median runs are far apart. Ranks are tested, so that one cold start hides nothing."""
    before, after = (np.array([run.mean(measure) for run in reversed(runs)]) for runs in (left, right))
    smaller, larger = np.sort([np.median(before), np.median(after)])
    if measure in _TIMES:  # a few runs may all have met a busy machine
        fraction = MIN_COMMON_CHANGE if min(len(left), len(right)) >= MIN_CALLS else MAX_MACHINE_FACTOR - 1
        least = max(_TIMES[measure], fraction * smaller)
    else:
        least = smallest_change(measure, smaller, larger)
    if larger - smaller < least:
        return False
    both = np.sort([*before, *after])
    ranks = ((both.searchsorted(side) + both.searchsorted(side, "right"))[:, None] / 2 for side in (before, after))
    was, now = (Observed.of_steps(Ratios(side, np.ones_like(side))) for side in ranks)
    # The test is two-sided, but only one direction fails a gate.
    return bool(significant_signs(was, now, 1.0, level=2 * SIGNIFICANCE_LEVEL)[0])


def _has_grown(script: ScriptCosts, measure: Measure) -> bool:
    """Return whether the mean time per run grew by more than a machine explains."""
    before, after = script.left.mean(measure), script.right.mean(measure)
    return after >= max(_EXPLAINED[measure] * before, before + _TIMES[measure])


def _has_multiplied(script: Handler, runs: Sequence[Runs], import_ns: Sequence[float]) -> bool:
    """Return whether the CPU time of every run grew so much that no test is needed.

    Imports are left out: they dwarf the work of a short run, and cost several times as much without cached bytecode.
    """
    work_ns = []
    for side, side_import_ns in zip(runs, import_ns, strict=True):
        total_ns = sum(run.total(Measure.CPU) for summaries in side.values() for run in summaries)
        work_share = max(0.0, 1 - side_import_ns / (total_ns or 1.0))
        work_ns.append([work_share * run.total(Measure.CPU) for run in side[script]])
    before, after = max(work_ns[0]), min(work_ns[1])
    return after >= max(UNTESTED_FACTOR * before, before + CLEAR_CPU_NS)


def _points(script: ScriptCosts, measure: Measure) -> float:
    """Return a change in percent of the script's own earlier cost, or of its runs for failures."""
    before, after = script.left.mean(measure), script.right.mean(measure)
    return 100 * (after - before) / (1.0 if measure is Measure.FAILURES else before or after)
