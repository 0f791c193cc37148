"""How calls and attempts have ended, and which tasks were sent. Pages, the API, ``phlare`` and MCP share this."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.process_state.reader import ProcessStateReader, TotalRow
from ingest.insights.service_stats.timelines import TimeGrid
from ingest.profiles.calls import HANDLER_LABELS, LABEL_QUEUE, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.outcomes import (
    CallOutcome,
    Server,
    StatusClass,
    class_of,
    parse_attempt,
    parse_call_outcome,
    parse_sent_task,
)
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CALL_OUTCOMES, DESTINATION_OUTCOMES, TASKS_DELAYED, TASKS_SENT

Document = dict[str, Any]


def read_outcome_steps(reader: ProcessStateReader, sel: Selection, grid: TimeGrid) -> dict[CallOutcome, F64]:
    """Return the number of calls with each outcome in each step of a grid.

    Each array has one further element, which counts the calls after the grid's end.
    """
    _, [table] = reader.totals(replace(sel, start_ms=grid.start_ms), (CALL_OUTCOMES,), (), grid.step_ms)
    rows = np.zeros((len(table.leaves), grid.steps + 1))
    np.add.at(rows, (table.leaf, np.minimum(table.step, grid.steps)), table.total)
    return {parse_call_outcome(leaf): row for leaf, row in zip(table.leaves, rows, strict=True) if row.any()}


def outcomes_document(reader: ProcessStateReader, sel: Selection, limit: int) -> Document:
    """Describe at most ``limit`` handlers, servers and queues, in one query. Those with the most errors are first."""
    types = CALL_OUTCOMES, DESTINATION_OUTCOMES, TASKS_SENT, TASKS_DELAYED
    names = LABEL_SERVICE_NAME, *HANDLER_LABELS
    calls, attempts, sent, delayed = reader.rows(sel, types, names, sel.end_ms - sel.start_ms + 1)
    lists = {
        "handlers": sorted(_handlers(calls), key=_rank),
        "servers": sorted(_servers(attempts), key=_rank),
        "queues": sorted(_queues(calls, sent, delayed), key=lambda queue: -queue["sent"] - queue["run"]),
    }
    is_truncated = any(len(rows) > limit for rows in lists.values())
    return {**{name: rows[:limit] for name, rows in lists.items()}, "is_truncated": is_truncated}


def _rank(row: Document) -> tuple[int, int]:
    return -row["failed"] - row["rejected"], -row["count"]


def _figures(outcomes: Counter[CallOutcome], count: int) -> Document:
    def total(kind: StatusClass) -> int:
        return sum(calls for outcome, calls in outcomes.items() if outcome.status_class is kind)

    return {
        "count": count,
        "rejected": total(StatusClass.REJECTED),
        "failed": total(StatusClass.FAILED),
        "statuses": [{**outcome._asdict(), "count": calls} for outcome, calls in outcomes.most_common()],
    }


def _handlers(rows: Iterable[TotalRow]) -> Iterator[Document]:
    by_handler: dict[tuple[str, Handler], Counter[CallOutcome]] = defaultdict(Counter)
    for row in rows:
        if handler := handler_of(dict(row.labels)):
            by_handler[label_value(row.labels, LABEL_SERVICE_NAME), handler][parse_call_outcome(row.leaf)] += row.total
    for (service, handler), outcomes in sorted(by_handler.items()):
        named = {"title": handler.title, "labels": handler.labels}
        yield {"service": service, "handler": named, **_figures(outcomes, outcomes.total())}


def _servers(rows: Iterable[TotalRow]) -> Iterator[Document]:
    by_server: dict[tuple[str, Server], Counter[CallOutcome]] = defaultdict(Counter)
    attempts: Counter[tuple[str, Server]] = Counter()
    for row in rows:
        if attempt := parse_attempt(row.leaf):
            key = label_value(row.labels, LABEL_SERVICE_NAME), attempt.server
            by_server[key][CallOutcome("then " * attempt.is_late + attempt.status, class_of(attempt.status))] += (
                row.total
            )
            attempts[key] += 0 if attempt.is_late else row.total
    for (service, server), outcomes in sorted(by_server.items()):
        yield {"service": service, **server._asdict(), **_figures(outcomes, attempts[service, server])}


def _queues(calls: Iterable[TotalRow], sent: Iterable[TotalRow], delayed: Iterable[TotalRow]) -> Iterator[Document]:
    queues: dict[tuple[str, str], dict[str, int]] = defaultdict(lambda: {"sent": 0, "delayed": 0, "run": 0})
    for column, rows in (("sent", sent), ("delayed", delayed), ("run", calls)):
        for row in rows:
            if queue := label_value(row.labels, LABEL_QUEUE) if column == "run" else parse_sent_task(row.leaf)[0]:
                queues[label_value(row.labels, LABEL_SERVICE_NAME), queue][column] += row.total
    return ({"service": service, "queue": queue, **counts} for (service, queue), counts in sorted(queues.items()))
