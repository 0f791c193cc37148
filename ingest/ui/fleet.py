"""Shared code of the pages that cover all services. These pages are rendered on the server and need no JavaScript."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, TypeVar
from urllib.parse import urlencode

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from rest_framework.serializers import Serializer

from ingest.api.access.tenancy import Scope
from ingest.api.http.compression import compress
from ingest.api.http.rejections import RequestRejectedError, flatten_errors
from ingest.api.sources import check_complete
from ingest.profiles.limits import strictest
from ingest.profiles.notices import APPROXIMATE_NOTICE
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.rollups import ROLLUPS
from ingest.querier.types import QueryRejectedError, QueryResult, UnavailableError
from ingest.text.units import parse_time_ns
from ingest.ui.tenancy import tenants_of_page, with_tenant
from ingest.wiring import processes

T = TypeVar("T")

#: The smallest number of cores that is displayed.
_LEAST_CORES: Final = 0.001


@dataclass(slots=True)
class FleetPage:
    """The state of one request for a page that covers all services."""

    tenants: tuple[str, ...]
    given: Mapping[str, str]  #: the non-empty query parameters, merged over the page's defaults
    notices: list[str]

    def read(self, shape: type[Serializer], **instead: Any) -> dict[str, Any]:
        """Validate the parameters with an API serializer. Raises RequestRejectedError."""
        query = shape(data={**self.given, **instead})
        if not query.is_valid():
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, flatten_errors(query.errors)))
        return dict(query.validated_data)

    def value(self, result: QueryResult[T]) -> T:
        """Return the value of a query result. Add a notice to the page if the result is incomplete or approximate.

        Raises UnavailableError if an incomplete result has no data.
        """
        check_complete(result.sources, accepts_partial=bool(result.profiles))
        missing = [one.name for one in result.sources.missing]
        if not result.sources.complete:
            self.notices.append(f"The numbers may be too low. These sources did not respond: {', '.join(missing)}.")
        elif any(name.startswith(f"{ROLLUPS}/") for name in missing):
            self.notices.append(
                "Some profiles in this range were deleted, and this page cannot use their roll-ups instead."
            )
        if result.sources.approximate:
            self.notices.append(APPROXIMATE_NOTICE)
        return result.value

    def link(self, path: str, parameters: Mapping[str, object]) -> str:
        """Return the URL of a page for the same tenants. Parameters that are None or empty are omitted."""
        query = urlencode({name: value for name, value in parameters.items() if value not in (None, "")})
        return with_tenant(f"{settings.BASE_PATH}{path}{'?' if query else ''}{query}", "|".join(self.tenants))

    def hides(self, text: str) -> bool:
        """Return whether the ``q`` filter hides a row. Must match the logic in ``overview.js``."""
        return not all(word in text.lower() for word in self.given.get("q", "").lower().split())


def fleet_page(
    request: HttpRequest,
    name: str,
    ranges: Mapping[str, str],
    defaults: Mapping[str, str],
    fill: Callable[[FleetPage], Mapping[str, Any]],
) -> HttpResponse:
    """Render the template ``name`` with the context that ``fill`` returns, or with an error message.

    ``ranges`` lists the time ranges that the page offers, as a mapping from start time to title.
    """
    given = {**defaults, **{key: value for key, value in request.GET.items() if value}}
    context: dict[str, Any] = {"nav": name, "given": given, "now": datetime.now(UTC)}
    offered = dict(ranges)
    tenants = tenants_of_page(request, Scope.QUERY)
    try:
        if isinstance(tenants, Rejection):
            raise RequestRejectedError(tenants)
        offered = _within_limits(ranges, tenants)
        page = FleetPage(tenants, given, [])
        context |= {**fill(page), "notices": page.notices}
    except (RequestRejectedError, QueryRejectedError) as error:
        context["rejection"] = error.rejection.message
    except UnavailableError as error:
        context["rejection"] = f"This cannot be shown now. {error}"
    context["ranges"] = {**offered, given["from"]: ranges.get(given["from"], f"From {given['from']}")}
    response = render(request, f"ingest/{name}.html", context)
    return compress(response, request.META.get("HTTP_ACCEPT_ENCODING", ""))


def _within_limits(ranges: Mapping[str, str], tenants: tuple[str, ...]) -> dict[str, str]:
    limits, now_ns = strictest([processes.get_limits(tenant) for tenant in tenants]), time.time_ns()
    longest_ns = min(one or now_ns for one in (limits.max_query_length_ns, limits.max_query_lookback_ns))
    return {
        start: title for start, title in ranges.items() if now_ns - (parse_time_ns(start, now_ns) or 0) <= longest_ns
    }


def shown_cores(cores: float) -> str:
    """Format a number of cores with about three digits, so that columns line up."""
    if cores < _LEAST_CORES / 2:
        return f"< {_LEAST_CORES}" if cores else "0"
    return f"{cores:.{3 if cores < 0.9995 else 2 if cores < 9.995 else 1 if cores < 99.95 else 0}f}"


def shown_share(part: float, whole: float) -> str:
    """Format a share as a percentage."""
    percent = 100 * part / (whole or 1)
    return "< 0.1 %" if 0 < percent < 0.05 else f"{percent:.1f} %"
