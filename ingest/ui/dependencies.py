"""The service page's tab with what a service calls and what calls it, and the form that names a destination."""

from dataclasses import replace
from typing import Any, Final, TypedDict

from django.core.exceptions import ValidationError
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.urls import reverse
from django.views.decorators.http import require_POST

from ingest.api.access.credentials import actor_in, caller_of
from ingest.api.access.tenancy import Scope, only_one
from ingest.application.incidents import name_destination
from ingest.insights.service_stats.dependencies import Dependency, read_callees, read_callers
from ingest.insights.service_stats.destinations import is_address
from ingest.insights.service_stats.outcomes import outcomes_document
from ingest.insights.service_stats.reader import including
from ingest.insights.service_stats.services import MIN_PERIOD_MS, read_services
from ingest.profiles.outcomes import StatusClass, explain_reason
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import UnavailableError
from ingest.ui.figures import shown_duration, shown_number, shown_rate, shown_share
from ingest.ui.form_errors import form_error
from ingest.ui.service_scope import ServiceScope
from ingest.ui.tenancy import tenants_of_page
from phlareweb.common.time_units import MS_PER_SECOND

#: Per table. A crawler has a destination for each site.
_MAX_ROWS: Final = 100
_MAX_ERRORS: Final = 4


class DependencyRow(TypedDict):
    """The calls to one destination, or from one caller."""

    service: str  #: empty if the service behind the destination is unknown
    address: str
    destination: str
    is_address: bool
    calls: str
    rate: str
    mean: str
    failed: str
    is_failing: bool


class DependenciesTab(TypedDict):
    """The context of ``service/dependencies.html``."""

    servers: list[dict[str, Any]]  #: rows of the API, with formatted figures
    queues: list[dict[str, Any]]  #: likewise
    callees: list[DependencyRow]
    callers: list[DependencyRow]
    max_rows: int  #: 0 unless a table was truncated
    may_name_destinations: bool
    naming_address: str


def dependencies_tab(request: HttpRequest, scope: ServiceScope) -> DependenciesTab:
    """Read what a service calls, and which services call it."""
    page, links = scope.page, scope.page.destination_links
    callees = read_callees(page.process_state, scope.whole)
    callers = read_callers(page.process_state, scope.whole, scope.service.name, links)
    # Like its other rates, a caller's rate is an average over the time that it ran.
    of_callers = including(replace(page.selection, matchers=()), {caller.caller for caller in callers})
    run_ms = (
        {service.name: service.run_ms for service in read_services(page.reader, of_callers, False)} if callers else {}
    )
    outcomes = outcomes_document(page.process_state, scope.whole, _MAX_ROWS)
    return {
        "servers": list(map(_server_row, outcomes["servers"])),
        "queues": [
            queue | {name: shown_number(queue[name] or None) for name in ("sent", "delayed", "run")}
            for queue in outcomes["queues"]
        ],
        "callees": [
            _row(scope, callee, links.get(callee.destination, ""), scope.service.run_ms)
            for callee in callees[:_MAX_ROWS]
        ],
        "callers": [_row(scope, caller, caller.caller, run_ms.get(caller.caller, 0)) for caller in callers[:_MAX_ROWS]],
        "max_rows": _MAX_ROWS
        if max(len(callees), len(callers), len(outcomes["servers"]), len(outcomes["queues"])) >= _MAX_ROWS
        else 0,
        "may_name_destinations": len(page.tenants) == 1 and caller_of(request).may(page.tenants[0], Scope.ADMIN),
        "naming_address": scope.link("/destinations", tab="dependencies"),
    }


def _row(scope: ServiceScope, dependency: Dependency, service: str, period_ms: int) -> DependencyRow:
    return {
        "service": service,
        "address": scope.page.onward("/service", service=service, query=None),
        "destination": dependency.destination,
        "is_address": is_address(dependency.destination) and dependency.destination.isprintable(),
        "calls": shown_number(dependency.calls),
        "rate": shown_rate(dependency.calls * MS_PER_SECOND / period_ms if period_ms >= MIN_PERIOD_MS else None),
        "mean": shown_duration(dependency.duration_ns / dependency.calls),
        "failed": shown_share(dependency.failures, dependency.calls),
        "is_failing": dependency.failures >= 0.01 * dependency.calls,
    }


def _server_row(server: dict[str, Any]) -> dict[str, Any]:
    errors = [
        status for status in server["statuses"] if status["status_class"] in (StatusClass.REJECTED, StatusClass.FAILED)
    ]
    return server | {
        "count": shown_number(server["count"]),
        "rejected": shown_share(server["rejected"], server["count"]),
        "failed": shown_share(server["failed"], server["count"]),
        "is_failing": server["failed"] >= 0.01 * server["count"],
        "errors": [
            f"{shown_number(error['count'])} \N{MULTIPLICATION SIGN} {explain_reason(error['status'])}"
            for error in errors[:_MAX_ERRORS]
        ],
    }


@require_POST
def destinations(request: HttpRequest) -> HttpResponse:
    """Name the service behind a destination, and return to the service page that the query string describes."""
    tenants, back_address = tenants_of_page(request, Scope.ADMIN), reverse("service", query=request.GET)
    if isinstance(tenant := tenants if isinstance(tenants, Rejection) else only_one(tenants), Rejection):
        return form_error(request, tenant, back_address)
    destination, name = (request.POST.get(field, "").strip() for field in ("destination", "name"))
    try:
        name_destination(tenant, destination, name, actor_in(request))
    except ValidationError as error:
        return form_error(request, Rejection(Reason.BAD_REQUEST, " ".join(error.messages)), back_address)
    except UnavailableError as error:
        return form_error(request, error, back_address)
    return redirect(back_address)
