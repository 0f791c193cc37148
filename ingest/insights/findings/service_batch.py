"""Reads for many services with one query, while a check judges each service on its own.

A query has a fixed cost in every head and block that it opens. With a query for each of hundreds of services, that cost
would be most of a check.

One result for the whole tenant would let one service's error or excess stop the check for all others.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, make_matcher
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError

#: The services of one query. More would save little, and a run that reaches the end of its slice wastes up to a batch.
BATCH_SERVICES: Final = 50


@dataclass(frozen=True, slots=True)
class ServiceBatch:
    """One service of a check's run, and the services that the run will come to next. Not thread-safe.

    The result for a service is always that of its own query. If a batch cannot be read, for example because one of its
    services exceeds a limit, each of them is queried alone, so that service does not affect the others.
    """

    service: str = ""
    next_services: Iterable[str] = ()
    #: What the run has read. All its batches share this, and it must not outlive the run.
    results: dict[Hashable, Any] = field(default_factory=dict)

    def read[T](
        self, query: Hashable, sel: Selection, read: Callable[[Selection], Iterable[T]], service_of: Callable[[T], str]
    ) -> list[T]:
        """Return the items of ``read(sel)``. Raises QueryRejectedError and UnavailableError.

        ``sel`` selects this service, and the next services are expected to be read with otherwise equal selections.
        ``query`` identifies ``read``, whose items for one service must not depend on the other services.
        """
        of_any_service = without_services(sel)
        # None for the services whose batch could not be read.
        ahead: dict[str, list[T] | None] = self.results.setdefault((query, of_any_service), {})
        if self.service and self.service not in ahead:
            unread = (name for name in self.next_services if name and name not in ahead)
            services = [self.service, *islice(unread, BATCH_SERVICES - 1)]
            ahead |= _read_batch(services, of_any_service, read, service_of) or dict.fromkeys(services)
        own = ahead.get(self.service)
        return list(read(sel)) if own is None else own

    def read_shared[T](self, query: Hashable, read: Callable[[], T]) -> T:
        """Return a result that is the same for all services. The run reads it once."""
        if query not in self.results:
            self.results[query] = read()
        result: T = self.results[query]
        return result


def without_services(sel: Selection) -> Selection:
    """Return the same selection for all services."""
    return replace(sel, matchers=tuple(matcher for matcher in sel.matchers if matcher.name != LABEL_SERVICE_NAME))


def _read_batch[T](
    services: Sequence[str], sel: Selection, read: Callable[[Selection], Iterable[T]], service_of: Callable[[T], str]
) -> dict[str, list[T]]:
    """Return each service's items, or nothing if they cannot be read together."""
    any_service = make_matcher(LABEL_SERVICE_NAME, "=~", "|".join(map(re.escape, services)))
    if len(services) == 1 or not isinstance(any_service, Matcher):  # the names may be too long for one pattern
        return {}
    by_service: dict[str, list[T]] = {service: [] for service in services}
    try:
        for item in read(replace(sel, matchers=(any_service, *sel.matchers))):
            by_service[service_of(item)].append(item)
    except QueryRejectedError, UnavailableError:
        return {}
    return by_service
