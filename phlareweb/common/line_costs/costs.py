"""A cost: the sum of the stacks that have the same line of application code and the same leaf."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from enum import StrEnum
from functools import cached_property
from typing import Final, NamedTuple, Protocol

from phlareweb.common.profiles.call_sites import CallSite

#: With fewer samples, a time's standard error exceeds about a third of it.
MIN_SAMPLES: Final = 10
#: The file of a frame that is an SQL statement.
STATEMENT_FILE: Final = "<sql>"
#: The file of a frame that is the destination of an outgoing call.
DESTINATION_FILE: Final = "<outgoing>"
#: The functions whose duration the profiler counts as SQL time, as ``file function``.
_QUERY_FUNCTION: Final = re.compile(
    r"django/db/backends/utils\.py \S*_execute|sqlalchemy/\S+ \S*do_execute"
    r"|(?:psycopg/cursor(?:_async)?|asyncpg/connection)\.py \S*execute"
    r"|(?:pymysql/cursors|MySQLdb/cursors|aiomysql/cursors|mysql/connector/cursor(?:_cext)?)\.py \S*execute"
)


class CostKind(StrEnum):
    """What a cost measures."""

    CPU = "cpu"
    SQL = "sql"
    WAIT = "wait"
    OTHER = "other"  #: unattributed time, or a value that is not a time
    OVERLAP = "overlap"  #: negative: the CPU time and SQL time that did not add to the duration
    QUERIES = "queries"  #: a number of queries
    OUTGOING_CALLS = "outgoing_calls"
    OUTGOING_ERRORS = "outgoing_errors"
    OUTGOING_TIME = "outgoing_time"  #: overlaps with CPU time, with waiting, and with concurrent calls
    MEANWHILE = "meanwhile"  #: the part of a wait in which the line that its leaf names was running

    @cached_property
    def is_additive(self) -> bool:
        """Whether the cost is a part of a row's total."""
        return self in (CostKind.CPU, CostKind.SQL, CostKind.WAIT, CostKind.OTHER, CostKind.OVERLAP)


class WaitReason(StrEnum):
    """What a waiting time was spent waiting for."""

    OUTGOING = "outgoing"
    CORE = "core"
    GIL = "gil"
    LOCK = "lock"  #: also a pool, a queue or another thread
    SLEEP = "sleep"
    UNKNOWN = "unknown"


#: The time that one CPU or wall sample stands for: at most, and at the profiler's full rate.
MAX_SAMPLE_NS: Final = {CostKind.CPU: 100e6, CostKind.WAIT: 500e6}
FULL_RATE_SAMPLE_NS: Final = {CostKind.CPU: 10e6, CostKind.WAIT: 50e6}


class CostOrigin(Protocol):
    """The stacks that a cost is the sum of."""

    def largest(self) -> list[CallSite]:
        """Return the largest of the stacks, leaf first."""


class StackCost(NamedTuple):
    """The sum of the stacks that have the same line of application code and the same leaf.

    A page creates and copies thousands of these, which is much slower with a frozen dataclass.
    """

    line: CallSite  #: a ``CallSite.statement``, or ``NO_SITE`` if the stacks have no application code
    leaf: CallSite
    kind: CostKind
    value: float
    is_in_query: bool = False
    origin: CostOrigin | None = None
    reason: WaitReason = WaitReason.UNKNOWN
    #: The value that one sample stands for. It is 0 if the value was measured, or has plenty of samples.
    sample_value: float = 0.0

    def times(self, factor: float) -> StackCost:
        """Return the cost with its value multiplied."""
        return self._replace(value=self.value * factor, sample_value=self.sample_value * factor)

    def stack(self) -> list[CallSite]:
        """Return the largest of the stacks, leaf first."""
        return [] if self.origin is None else self.origin.largest()


def with_sample_counts(
    costs: Sequence[StackCost], counts: Iterable[StackCost], kind: CostKind, divisor: float
) -> list[StackCost]:
    """Set the ``sample_value`` of CPU or wall samples that have been divided by ``divisor``, from their numbers.

    Runs of scripts and exemplar calls have no counts. They are sampled at the full rate.
    """
    numbers, values = _sums_by_place(counts), _sums_by_place(costs)
    # This applies where the samples were counted before the range.
    max_value = (MAX_SAMPLE_NS if numbers else FULL_RATE_SAMPLE_NS)[kind] / divisor
    means = {place: min(value / (numbers[place] or 1), max_value) for place, value in values.items()}
    return [cost._replace(sample_value=means[cost.line, cost.leaf, cost.is_in_query]) for cost in costs]


def mean_sample_value(costs: Sequence[StackCost]) -> float:
    """Return what one sample stands for in a typical part of some costs. The variance of a part follows from it."""
    parts = [cost for cost in costs if cost.kind.is_additive and cost.value > 0]
    return sum(cost.value * cost.sample_value for cost in parts) / (sum(cost.value for cost in parts) or 1.0)


def _sums_by_place(costs: Iterable[StackCost]) -> defaultdict[tuple[CallSite, CallSite, bool], float]:
    sums: defaultdict[tuple[CallSite, CallSite, bool], float] = defaultdict(float)
    for cost in costs:
        sums[cost.line, cost.leaf, cost.is_in_query] += cost.value
    return sums


def runs_query(file: str, function: str) -> bool:
    """Return whether the profiler counts the duration of a function as SQL time."""
    return "execute" in function and _QUERY_FUNCTION.search(f"{file} {function}") is not None
