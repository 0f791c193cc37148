"""Shared code of the pages about services. These pages are rendered on the server and readable without JavaScript."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property
from typing import Any, Final
from urllib.parse import urlencode

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from rest_framework.serializers import Serializer

from ingest.api.access.credentials import caller_of
from ingest.api.access.gate import credentials_needed
from ingest.api.access.tenancy import Scope
from ingest.api.http.compression import compress
from ingest.api.http.rejections import RequestRejectedError, flatten_errors
from ingest.api.rest.access import offered_tenants
from ingest.api.rest.serializers import SelectorQuery
from ingest.api.rest.view import query_context
from ingest.api.sources import check_complete
from ingest.application.incidents import get_links
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.reader import PageReader
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.rollups import ROLLUPS
from ingest.querier.shared_reads import sharing_reads
from ingest.querier.types import QueryRejectedError, QueryResult, Selection, UnavailableError
from ingest.ui.tenancy import tenants_of_page, with_tenant
from ingest.wiring.calls import get_page_reader
from phlareweb.common.text.notices import APPROXIMATE_NOTICE, MERGED_SENDERS_NOTICE
from phlareweb.common.time_units import MS_PER_HOUR

DEFAULT_START: Final = "now-1h"
#: For a longer range, a browser first gets these pages without their figures.
_DEFERRED_MS: Final = 3 * MS_PER_HOUR
_DEFERRED_PAGES: Final = ("home", "service", "endpoint")
#: The parameters that links pass on from page to page.
_SHARED_PARAMETERS: Final = ("from", "until", "query", "code")


@dataclass
class FleetPage:
    """The state of one request for a page about services."""

    tenants: tuple[str, ...]
    given: Mapping[str, str]  #: the non-empty query parameters, merged over the page's defaults
    notices: list[str]

    @cached_property
    def reader(self) -> PageReader:
        """Runs the page's queries."""
        return get_page_reader(self.tenants)

    @cached_property
    def destination_links(self) -> Mapping[str, str]:
        """The service behind each known destination of outgoing calls."""
        return get_links(self.tenants)

    @property
    def process_state(self) -> ProcessStateReader:
        """Runs the page's queries for running calls, deaths and runs."""
        return ProcessStateReader(self.reader.querier, self.reader.log.value)

    @cached_property
    def selection(self) -> Selection:
        """The page's time range and selector. Raises RequestRejectedError and QueryRejectedError."""
        query = self.read(SelectorQuery)
        sel = Selection(self.tenants, query["matchers"], None, *query["range_ms"])
        return aligned(self.reader.bounded(sel), self.given["from"].startswith("now"))

    @property
    def own_only(self) -> bool:
        """Whether the switch is at "My code"."""
        return self.given.get("code") != "all"

    def read(self, shape: type[Serializer], **instead: Any) -> dict[str, Any]:
        """Validate the parameters with an API serializer. Raises RequestRejectedError."""
        query = shape(data={**self.given, **instead})
        if not query.is_valid():
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, flatten_errors(query.errors)))
        return dict(query.validated_data)

    def value[T](self, result: QueryResult[T]) -> T:
        """Return the value of a query result. Add a notice to the page if the result is incomplete or approximate.

        Raises UnavailableError if an incomplete result has no data.
        """
        check_complete(result.sources, accepts_partial=bool(result.profiles))
        missing = [source.name for source in result.sources.missing]
        if not result.sources.complete:
            self.notices.append(f"The numbers may be wrong. These sources did not respond: {', '.join(missing)}.")
        elif any(name.startswith(f"{ROLLUPS}/") for name in missing):
            self.notices.append(
                "Some profiles in this range were deleted, and this page cannot use their roll-ups instead."
            )
        if result.sources.approximate:
            self.notices.append(APPROXIMATE_NOTICE)
        if result.sources.has_merged_senders:
            self.notices.append(MERGED_SENDERS_NOTICE)
        return result.value

    def link(self, path: str, parameters: Mapping[str, object]) -> str:
        """Return the URL of a page for the same tenants. Parameters that are None or empty are omitted."""
        query = urlencode({name: value for name, value in parameters.items() if value not in (None, "")})
        return with_tenant(f"{settings.BASE_PATH}{path}{'?' if query else ''}{query}", "|".join(self.tenants))

    def onward(self, path: str, **parameters: object) -> str:
        """Like :meth:`link`, with this page's time range, selector and choice of code."""
        return self.link(path, {name: self.given.get(name) for name in _SHARED_PARAMETERS} | parameters)

    def hides(self, text: str) -> bool:
        """Return whether the ``q`` filter hides a row. Must match the logic in ``fleet.js``."""
        return not all(word in text.lower() for word in self.given.get("q", "").lower().split())


def fleet_page(
    request: HttpRequest,
    name: str,
    fill: Callable[[FleetPage], Mapping[str, Any]],
    always: Mapping[str, Any] | None = None,
    default_start: str = DEFAULT_START,
) -> HttpResponse:
    """Render the template ``name`` with the context that ``fill`` returns, or with an error message.

    ``always`` is context that is shown in either case.
    """
    given = {"from": default_start, **{key: value for key, value in request.GET.items() if value}}
    context: dict[str, Any] = {
        "nav": name,
        "given": frozendict(given),
        "now": datetime.now(UTC),
        **(always or {}),
    }
    tenants = tenants_of_page(request, Scope.QUERY)
    try:
        if isinstance(tenants, Rejection):
            raise RequestRejectedError(tenants)
        page = FleetPage(tenants, given, [])
        with query_context(request), sharing_reads():
            filled = {"is_deferred": True} if name in _DEFERRED_PAGES and _is_deferred(request, page) else fill(page)
        context |= {**page.value(page.reader.log.result(filled)), "notices": page.notices, "own_only": page.own_only}
        context["shown_selection"] = vars(page).get("selection")  # not every page has a range
    except (RequestRejectedError, QueryRejectedError) as error:
        context["rejection"] = error.rejection.message
        if error.rejection.reason is Reason.MISSING_TENANT:
            context["rejection"] = "Select a tenant at the top of the page."
            context["tenant_choices"] = offered_tenants(caller_of(request), bool(credentials_needed(request.META)))
    except UnavailableError as error:
        context["rejection"] = f"This cannot be shown now. {error}"
    response = render(request, f"ingest/{name}.html", context)
    return compress(response, request.META.get("HTTP_ACCEPT_ENCODING", ""))


def _is_deferred(request: HttpRequest, page: FleetPage) -> bool:
    """Return whether ``fleet.js`` should request the figures, so that it can show progress and cancel the request.

    Browsers send this header only when they navigate. Unlike ``Sec-Fetch-Mode``, they also send it without TLS.
    """
    if "Upgrade-Insecure-Requests" not in request.headers or "wait" in page.given:
        return False
    return page.selection.end_ms - page.selection.start_ms > _DEFERRED_MS
