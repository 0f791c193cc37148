"""The heading and tabs of a service, which also frame its flame graph, comparison and report."""

from typing import Final, TypedDict

from django.http import HttpRequest

from ingest.api.access.tenancy import Scope
from ingest.api.http.rejections import RequestRejectedError
from ingest.insights.service_stats.reader import narrowed
from ingest.insights.service_stats.services import ServiceTypes, read_types
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.ui.fleet import DEFAULT_START, FleetPage
from ingest.ui.tenancy import tenants_of_page
from phlareweb.common.profiles.call_types import (
    ADDRESSED_CALLS,
    DESTINATION_OUTCOMES,
    OUTGOING_CALLS,
    QUERIES,
    QUEUED_CALLS,
    TASKS_SENT,
)
from phlareweb.common.profiles.process_state import DEATHS, RUNS

FLAME_GRAPH: Final = "flame graph"
REPORT: Final = "report"
_DEPENDENCY_TYPES: Final = {OUTGOING_CALLS, ADDRESSED_CALLS, DESTINATION_OUTCOMES, TASKS_SENT, QUEUED_CALLS}


class ServiceFrame(TypedDict, total=False):
    """The context of ``service/frame.html``, which is empty if the page has no frame."""

    framed_service: str
    tab: str
    tabs: list[tuple[str, str]]  #: names and URLs


def tab_names(page: FleetPage, service: str, types: ServiceTypes) -> list[str]:
    """Return the tabs of the service page for which a service has data."""
    has_data = {
        "overview": True,
        "runs": RUNS in types.every,
        "releases": True,
        "queries": QUERIES in types.every,
        "dependencies": not _DEPENDENCY_TYPES.isdisjoint(types.every) or service in page.destination_links.values(),
        "memory": types.memory is not None,
        "deaths": DEATHS in types.every,
        "checks": len(page.tenants) == 1,
    }
    return [name for name in has_data if has_data[name]]


def frame_context(request: HttpRequest, tab: str) -> ServiceFrame:
    """Return the context of ``service/frame.html`` for a page whose parameter ``service`` names a service.

    Without that parameter, or if the service cannot be read, the page has no frame.
    """
    name = request.GET.get("service", "")
    if not name or isinstance(tenants := tenants_of_page(request, Scope.QUERY), Rejection):
        return {}
    times = {end: request.GET.get(end) or request.GET.get(f"right_{end}") for end in ("from", "until")}
    # The selector of Explore and Diff is no filter of the service's pages, since it names the service itself.
    given = times | {"query": request.GET.get("query") if tab == REPORT else None}
    page = FleetPage(tenants, {"from": DEFAULT_START, **{name: value for name, value in given.items() if value}}, [])
    service = Matcher(LABEL_SERVICE_NAME, "=", name)
    try:
        sel = narrowed(page.selection, service)
        types = read_types(page.reader, sel).get(name)
    except RequestRejectedError, QueryRejectedError, UnavailableError:
        return {}
    if types is None:
        return {}
    tabs = [(own, page.onward("/service", service=name, tab=own)) for own in tab_names(page, name, types)]
    flame_address = page.onward("/explore", service=name, query=selector_text(sel.matchers), type=types.main[0].id)
    tabs += (FLAME_GRAPH, flame_address), (REPORT, page.onward("/report", service=name))
    return {"framed_service": name, "tab": tab, "tabs": tabs}
