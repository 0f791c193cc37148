"""Reports the routes and tasks whose calls have begun to die with their processes.

Ordinary failures need a significance test, because a dependency may fail at any time. A few killed calls are enough:
they are slow, so a test run has few of them, and each takes the other calls of its process along.
"""

from collections.abc import Mapping
from dataclasses import replace

from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.per_call import Proposal
from ingest.insights.releases.analysis.thresholds import MIN_FAILURE_RATE
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary


def with_killed_calls(
    proposal: Proposal,
    killed: Mapping[Handler, int],
    left: Mapping[Handler, CallSummary],
    right: Mapping[Handler, CallSummary],
) -> Proposal:
    """Add a change in failures for the handlers in ``killed``, which had no killed call on the left side."""
    changes = {change.handler: change for change in proposal.comparison.changes or ()}
    failing = set()
    for handler, count in killed.items():
        before, after = left.get(handler, CallSummary()), right.get(handler, CallSummary())
        added = after.mean(Measure.FAILURES) - before.mean(Measure.FAILURES)
        if after.calls and min(added, count / after.calls) >= MIN_FAILURE_RATE:
            sizes = {**(changes[handler].sizes if handler in changes else {}), Measure.FAILURES: 100 * added}
            changes[handler] = HandlerChange(handler, before, after, sizes, {})
            failing.add(handler)
    if not failing:
        return proposal
    skipped = tuple(entry for entry in proposal.comparison.not_compared if entry.handler not in failing)
    comparison = replace(proposal.comparison, changes=tuple(changes.values()), not_compared=skipped, problem="")
    return replace(proposal, comparison=comparison)
