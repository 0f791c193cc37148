"""CPU time per call, for services whose calls are counted but not timed: by Datadog's profilers or by a metric."""

from __future__ import annotations

from typing import TypedDict

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect
from django.urls import reverse
from django.views.decorators.http import require_safe

from ingest.insights.calls.rows import ROUGH_NOTE, HandlerCost
from ingest.insights.releases.detection import Release
from ingest.insights.service_stats.reader import narrowed
from ingest.profiles.call_types import CALLS
from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import parse_selector, selector_text
from ingest.profiles.reasons import Rejection
from ingest.ui.figures import shown_share
from ingest.ui.service_scope import ServiceScope
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs


class CallCostRow(TypedDict):
    """The CPU time per call of one route or task."""

    cost: HandlerCost
    share: str  #: of the service's CPU time
    address: str


class CallCostTable(TypedDict):
    """The table of CPU time per call."""

    rows: list[CallCostRow]
    release: Release | None
    notes: list[str]


@require_safe
def calls(request: HttpRequest) -> HttpResponse:
    """Redirect the Cost per call page of version 0.8 to the page of the service that ``query`` selects."""
    given = request.GET.dict()
    parsed = parse_selector(given.get("query") or "{}")
    matchers = () if isinstance(parsed, Rejection) else parsed
    named = next((matcher for matcher in matchers if (matcher.name, matcher.op) == (LABEL_SERVICE_NAME, "=")), None)
    if named is None:
        return redirect(reverse("overview", query=given))
    others = tuple(matcher for matcher in matchers if matcher != named)
    given |= {"service": named.value, "query": selector_text(others) if others else ""}
    return redirect(reverse("service", query={name: value for name, value in given.items() if value}))


def cost_table(scope: ServiceScope) -> CallCostTable | None:
    """Return the table, or None if the service cannot have call counts."""
    reader, kind = scope.page.reader, scope.service.main_type
    may_count = CALLS in scope.service.types.every or processes.get_limits(scope.page.tenants[0]).call_metrics
    if not (may_count and kind.is_cpu_time):
        return None
    table = reader.log.value(get_call_costs().table(scope.whole, reader.release_label))
    rows: list[CallCostRow] = [
        {
            "cost": cost,
            "share": shown_share(cost.cpu_ns, table.cpu_ns),
            "address": scope.explore(narrowed(scope.whole, *Handler(cost.label, cost.name).matchers), kind, per="call"),
        }
        for cost in table.rows
    ]
    notes = [*table.notes, *[ROUGH_NOTE] * any(cost.is_rough for cost in table.rows)]
    return {"rows": rows, "release": table.release, "notes": notes}
