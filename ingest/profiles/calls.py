"""Defines the profile types for counts of calls, SQL queries and event-loop stalls, and the handler labels.

A call is one request or one run of a task. Its handler is the route or task. Counts are stored as ordinary additive
profiles, with the same labels as the process's CPU profile. Selectors, roll-ups, retention and deduplication therefore
need no special handling for counts.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, names_metrics, parse_selector
from ingest.profiles.reasons import Reason, Rejection

CPU_TIME: Final = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
CALLS: Final = ProfileType("calls", "calls", "count", "", "")
#: Wall time of the completed calls.
CALL_DURATION: Final = ProfileType("calls", "duration", "nanoseconds", "", "")
QUERIES: Final = ProfileType("sql", "queries", "count", "", "")
QUERY_DURATION: Final = ProfileType("sql", "duration", "nanoseconds", "", "")
STALL_TIME: Final = ProfileType("stalls", "stall", "nanoseconds", "", "")
STALLS: Final = ProfileType("stalls", "stalls", "count", "", "")
#: The type that each of these profiles is usually queried by, and their names. None is a service's default type.
MAIN_COUNTS: Final = (CALLS, QUERIES, STALL_TIME)
COUNT_NAMES: Final = frozenset(one.name for one in MAIN_COUNTS)

LABEL_ROUTE: Final = "route"
LABEL_ENDPOINT: Final = "endpoint"  #: the route, as Datadog's profilers name it
LABEL_TASK: Final = "task"
LABEL_QUEUE: Final = "queue"
#: The sample labels that frameworks set during a call. All other labels of a count identify its process.
CALL_LABELS: Final = frozenset({LABEL_ROUTE, "view", LABEL_ENDPOINT, LABEL_TASK, LABEL_QUEUE})


class Handler(NamedTuple):
    """A route or a task, identified by a label on its samples."""

    label: str
    name: str

    @property
    def matchers(self) -> tuple[Matcher, ...]:
        """The matchers that select the handler's samples."""
        return (Matcher(self.label, "=", self.name),) if self.label else ()


#: The only handler of a service whose counts and profiles have no handler label in common.
WHOLE_SERVICE: Final = Handler("", "")


def handler_of(labels: Mapping[str, str], counted: Container[Handler | None] | None = None) -> Handler | None:
    """Return the route or task of a series, or None for samples outside any call.

    Profilers also use the ``task`` label for the names of asyncio tasks, which are not calls. ``counted`` lists the
    handlers that are known to have call counts. If it is given, a task is accepted only if it is in that list or has a
    ``queue`` label.
    """
    task = Handler(LABEL_TASK, labels.get(LABEL_TASK, ""))
    if task.name and (counted is None or task in counted or labels.get(LABEL_QUEUE)):
        return task
    return next((Handler(name, labels[name]) for name in (LABEL_ROUTE, LABEL_ENDPOINT) if labels.get(name)), None)


def parse_call_metrics(text: str) -> tuple[tuple[Matcher, ...], ...] | Rejection:
    """Parse the ``call_metrics`` setting, in which each line is the selector of a counter metric."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip():
            continue
        matchers = parse_selector(line)
        if isinstance(matchers, Rejection):
            return Rejection(matchers.reason, f"line {number}: {matchers.message}")
        if not names_metrics(matchers):
            return Rejection(Reason.BAD_SELECTOR, f"line {number}: name a counter, such as http_requests_total")
        found.append(matchers)
    return tuple(found)
