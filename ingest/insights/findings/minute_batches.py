"""Reads the recent minutes of many services with one query.

A query has a fixed cost in every head and block that it opens. With a query for each of hundreds of services, that cost
would be most of the check for rises.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.calls.steps import split_by_label, totals_by_type
from ingest.insights.findings.call_series import SERIES_TYPES, SeriesKey, read_series, series_of
from ingest.insights.findings.series import StepTotals
from ingest.profiles.calls import HANDLER_LABELS
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, make_matcher
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, whole
from ingest.time_units import MS_PER_MINUTE

#: The services of one query. More would save little, and a run that reaches the end of its slice wastes up to a batch.
BATCH_SERVICES: Final = 50


class MinuteBatches:
    """Reads ahead for the services that one run of a check will come to next. Not thread-safe.

    The result for a service is always that of its own query. If a batch cannot be read, for example because one of its
    services exceeds a limit, each of them is queried alone, so that service does not affect the others.
    """

    def __init__(self) -> None:
        #: The totals by type that were read ahead, or None where the batch has failed. Each entry is used once.
        self._read_ahead: dict[tuple[Selection, str], Sequence[Totals] | None] = {}

    def read(
        self, querier: Querier, kinds: CallKinds, sel: Selection, service: str, next_services: Iterable[str]
    ) -> dict[SeriesKey, StepTotals]:
        """Return a service's series by minute. Raises QueryRejectedError and UnavailableError.

        ``sel`` has no matcher for the service. ``next_services`` are expected to be read with the same ``sel``.
        """
        if (sel, service) not in self._read_ahead:
            unread = (name for name in next_services if name and (sel, name) not in self._read_ahead)
            batch = [service, *islice(unread, BATCH_SERVICES - 1)]
            totals = _read_batch(querier, sel, batch) if service and len(batch) > 1 else {}
            self._read_ahead |= {(sel, name): totals.get(name) for name in batch}
        if (by_type := self._read_ahead.pop((sel, service))) is not None:
            return series_of(by_type, kinds, sel, MS_PER_MINUTE)
        own = replace(sel, matchers=(Matcher(LABEL_SERVICE_NAME, "=", service), *sel.matchers))
        return read_series(querier, kinds, own, MS_PER_MINUTE)


def _read_batch(querier: Querier, sel: Selection, services: Sequence[str]) -> dict[str, Sequence[Totals]]:
    """Return each service's totals by type, or nothing if they cannot be read together."""
    any_service = make_matcher(LABEL_SERVICE_NAME, "=~", "|".join(map(re.escape, services)))
    if not isinstance(any_service, Matcher):  # the names are too long for one pattern
        return {}
    batch = replace(sel, matchers=(any_service, *sel.matchers))
    group_by = (LABEL_SERVICE_NAME, *HANDLER_LABELS)
    try:
        by_type = whole(totals_by_type(querier, batch, SERIES_TYPES, MS_PER_MINUTE, group_by))
    except (QueryRejectedError, UnavailableError):
        return {}
    by_type_and_service = (split_by_label(totals, LABEL_SERVICE_NAME, services) for totals in by_type)
    return dict(zip(services, zip(*by_type_and_service, strict=True), strict=True))
