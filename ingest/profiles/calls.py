"""The labels of calls. A call is one request or one run of a task, and its handler is the route or task."""

from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from ingest.profiles.labels.selector import Matcher, make_matcher, names_metrics, parse_trusted_selector
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.route_patterns import handler_title

LABEL_ROUTE: Final = "route"
LABEL_ENDPOINT: Final = "endpoint"  #: the route, as Datadog's profilers name it
LABEL_TASK: Final = "task"
LABEL_QUEUE: Final = "queue"
LABEL_METHOD: Final = "method"
LABEL_VARIANT: Final = "variant"  #: splits a catch-all route, for example by Wagtail's page type
LABEL_CALL_KIND: Final = "call_kind"  #: see :class:`ingest.insights.calls.kinds.CallKind`
LABEL_CALL_STATE: Final = "call_state"  #: set on the samples that were sent while their call was running
#: The route of requests that reach no view. They are a mixture, so their cost depends on the traffic.
NO_ROUTE: Final = "[no route]"
#: The labels that can name a handler.
NAMING_LABELS: Final = frozenset({LABEL_ROUTE, LABEL_ENDPOINT, LABEL_TASK})
#: The sample labels that frameworks set during a call. All other labels of a count identify its process.
CALL_LABELS: Final = frozenset(
    {
        LABEL_ROUTE,
        "view",
        LABEL_ENDPOINT,
        LABEL_TASK,
        LABEL_QUEUE,
        LABEL_METHOD,
        LABEL_VARIANT,
        LABEL_CALL_KIND,
        LABEL_CALL_STATE,
    }
)
#: The labels to group by in order to tell handlers apart.
HANDLER_LABELS: Final = tuple(sorted(CALL_LABELS - {LABEL_CALL_STATE}))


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
    if name := labels.get(LABEL_TASK):
        task = Handler(LABEL_TASK, name)
        if counted is None or task in counted or labels.get(LABEL_QUEUE):
            return task
    if route := labels.get(LABEL_ROUTE):
        if not (method := labels.get(LABEL_METHOD)):
            return Handler(LABEL_ROUTE, route)
        split = Handler(LABEL_ROUTE, route, method, labels.get(LABEL_VARIANT, ""))
        is_only_route_counted = counted is not None and split not in counted and Handler(LABEL_ROUTE, route) in counted
        return Handler(LABEL_ROUTE, route) if is_only_route_counted else split
    return Handler(LABEL_ENDPOINT, labels[LABEL_ENDPOINT]) if labels.get(LABEL_ENDPOINT) else None


def parse_call_metrics(text: str) -> tuple[tuple[Matcher, ...], ...] | Rejection:
    """Parse the ``call_metrics`` setting, in which each line is the selector of a counter metric."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip():
            continue
        matchers = parse_trusted_selector(line)
        if isinstance(matchers, Rejection):
            return Rejection(matchers.reason, f"line {number}: {matchers.message}")
        if not names_metrics(matchers):
            return Rejection(Reason.BAD_SELECTOR, f"line {number}: name a counter, such as http_requests_total")
        found.append(matchers)
    return tuple(found)


def health_check_matcher(routes: str) -> Matcher | Rejection:
    """Parse the ``health_check_routes`` setting."""
    matcher = make_matcher(LABEL_ROUTE, "=~", routes)
    if routes and isinstance(matcher, Matcher) and matcher.matches(""):
        return Rejection(Reason.BAD_SELECTOR, "the expression matches the empty route, which all tasks have")
    return matcher
