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
from ingest.text.route_patterns import handler_title

CPU_TIME: Final = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
WALL_TIME: Final = ProfileType("wall", "wall", "nanoseconds", "wall", "nanoseconds")
CALLS: Final = ProfileType("calls", "calls", "count", "", "")
#: Wall time of the completed calls.
CALL_DURATION: Final = ProfileType("calls", "duration", "nanoseconds", "", "")
#: The calls and their wall time by bucket, see :mod:`ingest.profiles.durations`.
BUCKET_CALLS: Final = ProfileType("call_durations", "calls", "count", "", "")
BUCKET_DURATION: Final = ProfileType("call_durations", "duration", "nanoseconds", "", "")
#: Failed calls. The leaf frame names the exception's class or the HTTP status.
FAILURES: Final = ProfileType("call_failures", "failures", "count", "", "")
#: The samples of the slowest and of some failed calls.
SAMPLED_WALL: Final = ProfileType("call_samples", "wall", "nanoseconds", "", "")
SAMPLED_CPU: Final = ProfileType("call_samples", "cpu", "nanoseconds", "", "")
SAMPLED_CALLS: Final = ProfileType("call_samples", "calls", "count", "", "")
QUERIES: Final = ProfileType("sql", "queries", "count", "", "")
QUERY_DURATION: Final = ProfileType("sql", "duration", "nanoseconds", "", "")
STALL_TIME: Final = ProfileType("stalls", "stall", "nanoseconds", "", "")
STALLS: Final = ProfileType("stalls", "stalls", "count", "", "")
#: The type that each of these profiles is usually queried by, and their names. None is a service's default type.
MAIN_COUNTS: Final = (CALLS, BUCKET_CALLS, FAILURES, SAMPLED_WALL, QUERIES, STALL_TIME)
COUNT_NAMES: Final = frozenset(one.name for one in MAIN_COUNTS)

LABEL_ROUTE: Final = "route"
LABEL_ENDPOINT: Final = "endpoint"  #: the route, as Datadog's profilers name it
LABEL_TASK: Final = "task"
LABEL_QUEUE: Final = "queue"
LABEL_METHOD: Final = "method"
LABEL_VARIANT: Final = "variant"  #: splits a catch-all route, for example by Wagtail's page type
#: The route of requests that reach no view. They are a mixture, so their cost depends on the traffic.
NO_ROUTE: Final = "[no route]"
#: The labels that can name a handler.
NAMING_LABELS: Final = frozenset({LABEL_ROUTE, LABEL_ENDPOINT, LABEL_TASK})
#: The sample labels that frameworks set during a call. All other labels of a count identify its process.
CALL_LABELS: Final = frozenset(
    {LABEL_ROUTE, "view", LABEL_ENDPOINT, LABEL_TASK, LABEL_QUEUE, LABEL_METHOD, LABEL_VARIANT}
)


class Handler(NamedTuple):
    """A route or a task, identified by the labels of its samples."""

    label: str
    name: str
    method: str = ""
    variant: str = ""

    @property
    def title(self) -> str:
        """The display name, such as ``GET /<path> (PostPage)``. It comes from profile data and is not escaped."""
        return handler_title(*self)

    @property
    def is_mixture(self) -> bool:
        """Whether the handler stands for all requests without a route."""
        return self.name == NO_ROUTE and not self.variant

    @property
    def labels(self) -> dict[str, str]:
        """The non-empty labels that identify the handler."""
        pairs = (self.label, self.name), (LABEL_METHOD, self.method), (LABEL_VARIANT, self.variant)
        return {name: value for name, value in pairs if value}

    @property
    def matchers(self) -> tuple[Matcher, ...]:
        """The matchers that select the handler's samples. An empty method or variant selects all of them."""
        return tuple(Matcher(name, "=", value) for name, value in self.labels.items())

    @property
    def exact_matchers(self) -> tuple[Matcher, ...]:
        """Like :attr:`matchers`, but a request without a variant excludes the variants of its route."""
        return (*self.matchers, Matcher(LABEL_VARIANT, "=", "")) if self.method and not self.variant else self.matchers


#: The only handler of a service whose counts and profiles have no handler label in common.
WHOLE_SERVICE: Final = Handler("", "")


def handler_of(labels: Mapping[str, str], counted: Container[Handler | None] | None = None) -> Handler | None:
    """Return the route or task of a series, or None for samples outside any call.

    Profilers also use the ``task`` label for the names of asyncio tasks, which are not calls. ``counted`` lists the
    handlers that are known to have call counts. If it is given, a task is accepted only if it is in that list or has a
    ``queue`` label, and the method and variant are ignored if only the route as a whole is counted.
    """
    task = Handler(LABEL_TASK, labels.get(LABEL_TASK, ""))
    if task.name and (counted is None or task in counted or labels.get(LABEL_QUEUE)):
        return task
    if labels.get(LABEL_ROUTE):
        route = Handler(LABEL_ROUTE, labels[LABEL_ROUTE])
        if not labels.get(LABEL_METHOD):
            return route
        split = route._replace(method=labels[LABEL_METHOD], variant=labels.get(LABEL_VARIANT, ""))
        return route if counted is not None and split not in counted and route in counted else split
    return Handler(LABEL_ENDPOINT, labels[LABEL_ENDPOINT]) if labels.get(LABEL_ENDPOINT) else None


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
