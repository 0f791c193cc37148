"""Kinds of call. The duration of a stream or a health check is not a latency that users experience."""

from collections.abc import Mapping
from enum import StrEnum
from functools import lru_cache

from ingest.profiles.calls import LABEL_CALL_KIND, LABEL_ROUTE
from ingest.profiles.labels.selector import Matcher


class CallKind(StrEnum):
    """The values of the label ``call_kind``, and health checks, which the server recognizes by their route."""

    ORDINARY = ""
    STREAM = "stream"  #: lasts, and uses resources, for as long as its client stays
    HEALTH_CHECK = "health_check"
    RUN = "run"  #: of a script

    @property
    def has_latency(self) -> bool:
        """Whether the duration counts in verdicts and in a service's percentiles."""
        return self not in (CallKind.STREAM, CallKind.HEALTH_CHECK)


class CallKinds:
    """Classifies the calls of a tenant. It caches each route, so it should not outlive a request or a check's run."""

    def __init__(self, health_check_routes: str) -> None:
        """``health_check_routes`` is a valid regular expression for a whole route, or empty."""
        self._not_health_check = _excluding(health_check_routes)
        self._by_route: dict[str, CallKind] = {}

    def of(self, labels: Mapping[str, str]) -> CallKind:
        """Return the kind of the calls with some labels."""
        if (label := labels.get(LABEL_CALL_KIND, "")) in (CallKind.STREAM, CallKind.RUN):
            return CallKind(label)
        if (kind := self._by_route.get(route := labels.get(LABEL_ROUTE, ""))) is None:
            is_other = all(matcher.matches(route) for matcher in self._not_health_check)
            kind = self._by_route[route] = CallKind.ORDINARY if is_other else CallKind.HEALTH_CHECK
        return kind

    @property
    def with_latency(self) -> tuple[Matcher, ...]:
        """The matchers that select the calls whose duration is a latency."""
        return Matcher(LABEL_CALL_KIND, "!=", CallKind.STREAM.value), *self._not_health_check


@lru_cache(maxsize=256)
def _excluding(routes: str) -> tuple[Matcher, ...]:
    return (Matcher(LABEL_ROUTE, "!~", routes),) if routes else ()
