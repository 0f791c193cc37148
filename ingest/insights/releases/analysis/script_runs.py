"""Judges scripts run by run. Each run is an independent, exactly measured observation, so a few of them suffice."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.insights.calls.measures import Measure
from ingest.insights.calls.summary import CallSummary
from ingest.insights.releases.analysis.call_changes import HandlerChange, ScriptCosts, UncomparedHandler
from ingest.insights.releases.analysis.per_call import Proposal
from ingest.insights.releases.analysis.thresholds import (
    MIN_CALLS,
    MIN_COMMON_CHANGE,
    MIN_FEW_RUNS_CHANGE,
    MIN_QUERIES,
    MIN_QUERY_CHANGE,
    MIN_RUN_CHANGE_NS,
    MIN_RUN_CPU_CHANGE_NS,
    MIN_RUN_FRACTION,
    MIN_RUNS,
    RUN_RANK_DEVIATIONS,
)
from ingest.profiles.calls import Handler

#: One summary per run, by script.
Runs = Mapping[Handler, Sequence[CallSummary]]

_TIMES: Final = (Measure.CPU, Measure.DURATION)
_TOO_FEW: Final = f"fewer than {MIN_RUNS} runs on a side"
_NOT_COMPARED: Final = f"No script has {MIN_RUNS} runs on both sides."


def with_runs(proposal: Proposal, handlers: Collection[Handler], left: Runs, right: Runs) -> Proposal:
    """Replace the verdicts on the times of scripts, and add those on their queries and failures.

    The tests of calls need many calls in many time steps, which a script does not have. ``handlers`` are all
    routes and tasks of both sides.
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
        elif not sizes:
            skipped.append(UncomparedHandler(script.handler, _TOO_FEW))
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
        if smaller_ns <= MIN_RUN_FRACTION * larger_ns:
            return None
        means.append(sampled_ns / len(summaries))
    return means[1] / means[0]


def _differs(measure: Measure, left: Sequence[CallSummary], right: Sequence[CallSummary]) -> bool:
    """Return whether the medians are far apart, and a Mann-Whitney test agrees."""
    before, after = (np.sort([run.mean(measure) for run in runs]) for runs in (left, right))
    smaller, larger = sorted((np.median(before), np.median(after)))
    time_change = MIN_COMMON_CHANGE if min(len(left), len(right)) >= MIN_CALLS else MIN_FEW_RUNS_CHANGE
    least, fraction = {
        Measure.FAILURES: (1, 0),
        Measure.QUERIES: (MIN_QUERIES, MIN_QUERY_CHANGE),
        Measure.CPU: (MIN_RUN_CPU_CHANGE_NS, time_change),
        Measure.DURATION: (MIN_RUN_CHANGE_NS, time_change),
    }[measure]
    # The share of the pairs in which the right run is the larger; ties count half.
    share = np.mean([before.searchsorted(after, "left"), before.searchsorted(after, "right")]) / len(left)
    deviation = math.sqrt((len(left) + len(right) + 1) / (12 * len(left) * len(right)))
    return bool(
        larger - smaller >= max(least, fraction * smaller) and abs(share - 0.5) >= RUN_RANK_DEVIATIONS * deviation
    )


def _points(script: ScriptCosts, measure: Measure) -> float:
    """Return a change in percent of the script's own earlier cost, or of its runs for failures."""
    before, after = script.left.mean(measure), script.right.mean(measure)
    return 100 * (after - before) / (1.0 if measure is Measure.FAILURES else before or after)
