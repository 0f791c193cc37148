"""Finds the processes whose call counts may not cover their profiles.

Only these are read one by one. All others are summed by the sources, so that the cost of a table does not depend on
how many processes have come and gone.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace

from ingest.insights.calls.steps import LONG_RANGE_MS
from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.selector import Matcher, make_matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection
from phlareweb.common.profiles.call_types import CALLS


def irregular_processes(
    querier: Querier, sel: Selection, step_ms: int, process_labels: Sequence[str], handler_labels: Collection[str]
) -> QueryResult[dict[Labels, bool]]:
    """Return, for each process, whether it has a step with samples of handlers but no calls, or calls but no samples.

    A long range counts as one step, for which the index of series suffices.
    """
    log = QueryLog()

    def cells(part: Selection) -> set[tuple[Labels, int]]:
        if part.end_ms - part.start_ms >= LONG_RANGE_MS:
            return {(labels, 0) for labels in log.value(querier.series(part, tuple(process_labels)))}
        totals = log.value(querier.totals(part, step_ms, process_labels))
        return set(zip(map(totals.groups.__getitem__, totals.group.tolist()), totals.step.tolist(), strict=True))

    counted = cells(replace(sel, profile_type=CALLS))
    sampled: set[tuple[Labels, int]] = set()
    for name in handler_labels:
        sampled |= cells(replace(sel, matchers=(*sel.matchers, Matcher(name, "!=", ""))))
    counting, sampling, with_gap = (
        {process for process, _ in pairs} for pairs in (counted, sampled, sampled - counted)
    )
    return log.result({process: process in with_gap or process not in sampling for process in counting | sampling})


def selecting(chosen: Collection[Labels], others: Collection[Labels], names: Sequence[str]) -> Matcher | None:
    """Return a ``=~`` matcher for all of ``chosen`` and as few of ``others`` as possible.

    Returns None if no label in ``names`` excludes any of ``others``, or if there are too many values to list.
    """
    values = {name: {label_value(process, name) for process in chosen} for name in names}
    excluded = {name: sum(label_value(process, name) not in values[name] for process in others) for name in names}
    best = max(names, key=excluded.__getitem__)
    matcher = make_matcher(best, "=~", "|".join(sorted(map(re.escape, values[best]))))
    return matcher if excluded[best] and isinstance(matcher, Matcher) else None
