"""Finds the number of calls by which a flame graph's values are divided to get values per call.

The cost-per-call table can skip individual time steps of individual processes, but a flame graph query cannot. The
flame graph's selector and time range are therefore narrowed until they match exactly the samples of the counted calls.

The client divides a flame graph by its calls, so stored values stay integers and every endpoint works unchanged.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace

from ingest.insights.calls.coverage import longest_run
from ingest.insights.calls.notes import coverage_notes, source_notes, uncovered_steps
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.labels.selector import Matcher, make_matcher
from ingest.profiles.reasons import Rejection
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import COUNT_NAMES
from phlareweb.common.text.units import shown_ns
from phlareweb.common.time_units import NS_PER_MS


@dataclass(frozen=True, slots=True)
class Denominator:
    """A number of calls, and a selection that matches exactly the samples of those calls."""

    calls: float | None  #: None if it cannot be determined; ``notes`` gives the reason
    selection: Selection
    notes: tuple[str, ...] = ()


def denominator_of(counted: CountedCalls, sel: Selection) -> Denominator:
    """Return the number of calls in a selection, and the selection narrowed to the samples of those calls.

    The time range is narrowed to the longest interval in which no call counts are missing. If the selection has both
    requests and tasks, the tasks are excluded.
    """
    kind = sel.profile_type
    assert kind is not None
    if counted.source is CallSource.NONE:
        return Denominator(None, sel, (counted.problem,))
    handlers = {line.handler for line in counted.series if line.handler is not None}
    label = min((handler.label for handler in handlers), key=lambda name: (name == LABEL_TASK, name), default="")
    series = [line for line in counted.series if line.handler is not None and line.handler.label == label]
    # The profiler that counts calls also counts queries and stalls. It sends no query or stall profile if the count is
    # 0.
    is_complete = counted.source is CallSource.PROFILE and kind.name in COUNT_NAMES
    first, end = (0, counted.steps) if is_complete else longest_run(~uncovered_steps(series, counted.steps))
    calls: dict[Handler, float] = defaultdict(float)
    for counted_line in series:
        if counted_line.handler is not None and (
            count := float((counted_line.totals.calls * (counted_line.covered | is_complete))[first:end].sum())
        ):
            calls[counted_line.handler] += count
    if not calls:
        notes = coverage_notes(counted, "Narrow the selector or the time range to exclude them.")
        return Denominator(None, sel, notes or ("No calls were counted in processes with this profile type.",))
    parsed = list(_handler_matchers(label, calls, handlers))
    matchers = [matcher for matcher in parsed if isinstance(matcher, Matcher)]
    if len(matchers) < len(parsed):
        return Denominator(None, sel, ("The selection has too many routes or tasks. Select one.",))
    start_ms, end_ms = int(counted.edges_ms[first]), int(counted.edges_ms[end]) - 1
    left_out = []
    if end - first < counted.steps:
        when = " to ".join(shown_ns(time_ms * NS_PER_MS) for time_ms in (start_ms, end_ms))
        left_out.append(
            f"Only {when} UTC is shown: the longest interval in which all selected processes counted calls."
        )
    if not is_complete and any(line.totals.calls.any() and line.cost is None for line in series):
        left_out.append("Calls in processes that lack this profile type are excluded.")
    if len(calls) > 1 or len(series) < len(counted.series):
        noun = "tasks" if label == LABEL_TASK else "requests"
        left_out.append(f"Values are means over all selected {noun}; other work is excluded.")
    narrowed = replace(sel, matchers=tuple(dict.fromkeys((*sel.matchers, *matchers))), start_ms=start_ms, end_ms=end_ms)
    return Denominator(sum(calls.values()), narrowed, (*source_notes(counted), *left_out))


def _handler_matchers(
    label: str, called: Collection[Handler], every: Collection[Handler]
) -> Iterator[Matcher | Rejection]:
    """Yield matchers that select the samples of the handlers in ``called``.

    ``label`` is the label that names these handlers.
    """
    if len(called) == 1:
        yield from next(iter(called)).exact_matchers
    elif label == LABEL_TASK:
        yield _listing(label, "=~", (handler.name for handler in called))  # asyncio tasks have this label too
    elif uncalled := {handler.name for handler in every if handler.label == label} - {
        handler.name for handler in called
    }:
        yield _listing(label, "!~", ("", *uncalled))
    else:
        yield Matcher(label, "!=", "")
    # A task that runs inside a request has both labels, and counts as a task.
    if label != LABEL_TASK and (tasks := [handler.name for handler in every if handler.label == LABEL_TASK]):
        yield _listing(LABEL_TASK, "!~", tasks)


def _listing(label: str, op: str, names: Iterable[str]) -> Matcher | Rejection:
    return make_matcher(label, op, "|".join(sorted(map(re.escape, names))))
