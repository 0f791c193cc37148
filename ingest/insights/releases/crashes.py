"""Recognizes a release that only crashed. It has no calls to compare, and must not pass for that reason."""

from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.steps import of_types
from ingest.insights.process_state.deaths import read_deaths, read_last_stack
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.runs import read_failure_stack, read_runs
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict, Crashes
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.process_state import DEATHS, RUNS

_CRASHED_BASELINE: Final = "The baseline crashed and served no call. Compare with an earlier release."


def with_crashes(
    querier: Querier, calls: CallReader, log: QueryLog, comparison: Comparison, left: Selection, right: Selection
) -> Comparison:
    """Replace the verdict if a side crashed and completed no call. Raises UnavailableError."""
    if any(change.signs.get(Measure.FAILURES) == 1 for change in comparison.handlers or ()):
        return comparison  # the failing routes say more

    def successful_kinds(sel: Selection) -> set[CallKind]:
        summaries = log.value(calls.summaries(sel, [Measure.FAILURES], by_handler=True))
        return {group.kind for (group, _), total in summaries.items() if total.calls > total.total(Measure.FAILURES)}

    def has_served(sel: Selection) -> bool:
        return bool(successful_kinds(sel) - {CallKind.RUN})

    reader, sizes = ProcessStateReader(querier, log.value), (comparison.left, comparison.right)
    rests_on_shares = comparison.handlers is None and any(finding.is_certain for finding in comparison.findings)
    try:
        # Beside the profile of a start-up, all code that serves calls looks new.
        if rests_on_shares and _read_crashes(reader, left) and not has_served(left) and has_served(right):
            return Comparison(
                *sizes, ComparisonVerdict.UNSURE, why_unsure=_CRASHED_BASELINE, upgrades=comparison.upgrades
            )
        if (crashes := _read_crashes(reader, right)) is None:
            return comparison
        before, after = map(successful_kinds, (left, right))
    except QueryRejectedError:  # the rest of the comparison is valid
        return comparison
    if CallKind.HEALTH_CHECK in after:  # a process that answers probes may still do none of its work
        before.discard(CallKind.HEALTH_CHECK)
        after.discard(CallKind.HEALTH_CHECK)
    if before - {CallKind.RUN}:  # a migration that succeeds does not show that the server starts
        after.discard(CallKind.RUN)
    # A program that never counts calls has worked if it has enough profiles for a verdict.
    if after or (not before and comparison.is_final):
        return comparison
    return Comparison(*sizes, ComparisonVerdict.SLOWER, crashes=crashes, upgrades=comparison.upgrades)


def _read_crashes(reader: ProcessStateReader, sel: Selection) -> Crashes | None:
    if not reader.value(reader.querier.label_names(reader.bounded(of_types(sel, (DEATHS, RUNS))))):
        return None  # as for most services, with one query instead of three
    if deaths := read_deaths(reader, sel):
        stack = read_last_stack(reader, sel, deaths[0])
        return Crashes(len(deaths), stack.exception or deaths[0].cause, stack.crash_site.position)
    # A server that fails at an import may look like a script. An exit status alone can be a script's result.
    if runs := [run for run in read_runs(reader, sel) if run.failure and not run.failure.startswith("exit status")]:
        return Crashes(len(runs), runs[0].failure, read_failure_stack(reader, sel, runs[0]).crash_site.position)
    return None
