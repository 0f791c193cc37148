"""What ``count_query`` counts: SQL queries, outgoing calls, waits in a queue, requests by host name, tasks sent."""

from __future__ import annotations

from collections.abc import Sequence
from contextvars import ContextVar
from typing import TypeAlias

from phlareweb.agent import schemas
from phlareweb.agent.delivery.call_profiles import bucket_frame
from phlareweb.agent.delivery.profiles import LabelPairs, ProfileSchema, Samples, Stack

SQL, OUTGOING, QUEUE, INCOMING, TASK_SENT, _NOTHING, TASK_EVENT, _FIRST_BYTES = range(8)
#: The kind, the statement or destination, the number that it counts as, and how many of those failed or, of
#: tasks, are delayed.
Tally: TypeAlias = tuple[int, str | None, int, int]
#: One SQL query is just its statement, or None if statements are not sent.
Operation: TypeAlias = Tally | str | None
QUEUE_WAIT: Tally = (QUEUE, None, 1, 0)
FIRST_BYTES_WAIT: Tally = (_FIRST_BYTES, None, 1, 0)
#: An attempt that counts only with its outcome, such as one to connect.
ONLY_OUTCOME: Tally = (_NOTHING, None, 0, 0)

#: The result of ``ProcessProfiler.call_site`` in the coroutine that awaits the current function, if that function runs
#: in another thread.
awaiting: ContextVar[object] = ContextVar("phlare_awaiting", default=None)


def outcome_samples(outcome: str, operation: Operation, pairs: LabelPairs, times: int) -> Samples:
    """Return the sample of ``DESTINATION_OUTCOMES`` for an operation that had one outcome several times."""
    weight = max(1, operation[2]) if operation and isinstance(operation, tuple) else 1
    return {(((outcome, "", 0),), pairs): [weight * times]}


def operation_samples(
    operation: Operation, stack: Stack, durations_ns: Sequence[int]
) -> tuple[ProfileSchema, dict[Stack, list[int]]]:
    """Return the schema and the samples for equal operations of one stack."""
    kind, name, count, errors = operation if operation and isinstance(operation, tuple) else (SQL, operation, 1, 0)
    if kind == INCOMING:
        return schemas.CALL_HOSTS, {((str(name), "", 0),): [count * len(durations_ns)]}
    if kind == TASK_SENT:
        return schemas.TASKS_SENT, {((str(name), "", 0),): [count * len(durations_ns), errors * len(durations_ns)]}
    if kind == TASK_EVENT:
        return schemas.TASK_EVENTS, {((str(name), "", 0),): [count * len(durations_ns)]}
    if kind == _NOTHING:
        return schemas.DESTINATION_OUTCOMES, {}
    if kind in (QUEUE, _FIRST_BYTES):
        buckets: dict[Stack, list[int]] = {}
        for duration_ns in durations_ns:
            values = buckets.setdefault((bucket_frame(duration_ns),), [0, 0])
            values[0] += 1
            values[1] += duration_ns
        return schemas.CALL_QUEUE if kind == QUEUE else schemas.CALL_FIRST_BYTES, buckets
    schema, file = (schemas.QUERIES, schemas.SQL_FILE) if kind == SQL else (schemas.OUTGOING, schemas.OUTGOING_FILE)
    stack = ((name, file, 0), *stack) if name else stack or (schemas.NO_PYTHON_FRAME,)
    values = [count * len(durations_ns), sum(durations_ns), errors * len(durations_ns)]
    return schema, {stack: values[: len(schema.sample_types)]}
