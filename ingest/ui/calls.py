"""The Cost per call page: the routes and tasks of one service."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import parse_qsl

from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.api.rest.calls import CallsQuery, call_selection
from ingest.api.rest.serializers import RangeQuery
from ingest.api.sources import check_complete
from ingest.attention.findings import difference
from ingest.profiles.call_rows import ROUGH_NOTE, HandlerCost
from ingest.profiles.calls import CALLS, QUERIES, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection
from ingest.releases.calls.costs import CallTable
from ingest.ui.fleet import FleetPage, fleet_page, shown_share
from ingest.ui.services import RANGES
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs


@require_safe
def calls(request: HttpRequest) -> HttpResponse:
    """Show one service's costs per call.

    The selector in the ``query`` parameter chooses the service. The default is the first service that counts calls,
    or else the first with CPU profiles.
    """
    return fleet_page(request, "calls", RANGES, {"from": "now-1h"}, _filled)


def _filled(page: FleetPage) -> dict[str, Any]:
    times = page.read(RangeQuery)

    def services(profile_type: ProfileType) -> dict[str, str]:
        every = Selection(page.tenants, (), profile_type, times["from"], times["until"])
        names = page.value(processes.get_querier().label_values(every, LABEL_SERVICE_NAME))
        return {selector_text((Matcher(LABEL_SERVICE_NAME, "=", name),)): name for name in names}

    types = page.value(processes.get_querier().profile_types(page.tenants, times["from"], times["until"]))
    by_type = {one: services(one) for one in types if one.is_cpu_time}
    choices = dict(sorted(pair for names in by_type.values() for pair in names.items()))
    query = page.given.get("query") or next(iter(services(CALLS) or choices), None)
    if query is None:
        return {}
    sel = call_selection(page.tenants, page.read(CallsQuery, query=query))
    service = selector_text(tuple(one for one in sel.matchers if one.name == LABEL_SERVICE_NAME))
    own_types = [one for one, names in by_type.items() if service in names]
    if own_types and sel.profile_type not in own_types:
        sel = replace(sel, profile_type=own_types[0])
    label = processes.get_limits(page.tenants[0]).release_label
    found = get_call_costs().table(sel, label)
    check_complete(found.sources)  # a ratio of partial sums may be too high or too low
    table, query = found.value, selector_text(sel.matchers)
    page.notices += table.notes if table.rows else ()
    return {
        "query": query,
        "service": choices.get(query, query),
        "choices": {**choices, query: choices.get(query, query)},
        "table": table,
        "rows": [_row(page, sel, table, one, label) for one in table.rows],
        "outside": shown_share(table.outside_ns, table.cpu_ns) if table.outside_ns else "",
        "rough_note": ROUGH_NOTE if any(one.is_rough for one in table.rows) else "",
        "since": datetime.fromtimestamp(table.start_ms / 1000, UTC),
        "until": datetime.fromtimestamp(table.end_ms / 1000, UTC),
    }


def _row(page: FleetPage, sel: Selection, table: CallTable, one: HandlerCost, label: str) -> dict[str, Any]:
    own = replace(sel, matchers=tuple(dict.fromkeys((*sel.matchers, *Handler(one.label, one.name).matchers))))

    def explore(profile_type: ProfileType | None) -> str:
        times = {name: page.given.get(name) for name in ("from", "until")}
        selection = {"query": selector_text(own.matchers), "type": profile_type and profile_type.id}
        return page.link("/explore", {**selection, **times, "per": "call" if one.per_call.calls else None})

    row = {
        "cost": one,
        "is_hidden": page.hides(one.title),
        "share": shown_share(one.cpu_ns, table.cpu_ns),
        "cpu_address": explore(sel.profile_type),
        "queries_address": explore(QUERIES) if one.per_call.queries else "",
    }
    if one.change is not None and table.release is not None:
        values = table.release.before, table.release.value
        sides = (replace(own, matchers=(*own.matchers, Matcher(label, "=", value))) for value in values)
        path, _, parameters = difference(*sides).partition("?")
        row["diff_address"] = page.link(path, dict(parse_qsl(parameters)))
    return row
