"""The Libraries page: the CPU cost of libraries and functions across all services, with a drill-down into each."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final, TypedDict

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.views.decorators.http import require_safe

from ingest.api.rest.costs import UNKNOWN_LIBRARY, CostsQuery, cost_query
from ingest.api.rest.serializers import SelectorQuery
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.libraries import read_costs
from ingest.insights.service_stats.reader import narrowed
from ingest.profiles.cost_filter import CostView
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.libraries import language_and_name
from ingest.querier.costs import Cost, CostQuery, CostReport, monthly
from ingest.querier.types import Selection
from ingest.ui.figures import shown_cores, shown_share
from ingest.ui.fleet import FleetPage, fleet_page
from phlareweb.common.text.notices import LOWER_BOUND_NOTICE
from phlareweb.common.time_units import MS_PER_DAY

#: Default row limits of the main list and of the drill-down lists, and the limit that the "more" link requests.
_ROWS, _ROWS_OF_ONE, _ALL_ROWS = 200, 15, 1000
#: A range of this length begins at a whole day. So do compacted blocks, and only whole blocks have roll-ups.
_DAILY_MS: Final = 3 * MS_PER_DAY
#: Query parameters that links between the lists preserve.
_PRESERVED_PARAMETERS: Final = ("from", "until", "query", "service", "order")


class CostRow(TypedDict):
    """A library, function, caller or service in ``cost_list.html``."""

    name: str
    note: str
    address: str
    details: str
    is_hidden: bool
    self: str
    total: str
    share: str
    percent: str  #: the width of its bar
    money: str
    services: int | None
    service: str


class CostRows(TypedDict):
    """The first rows of a list, and the length of the whole list."""

    rows: list[CostRow]
    count: int
    rest_count: int
    rest_share: str  #: empty if the rows overlap, and so cannot be added


class LibrariesContext(TypedDict):
    """The context of ``libraries.html``."""

    view: str
    order: str
    library: dict[str, str]  #: the ``name``, ``language`` and ``address`` of the selected one
    headline: CostRow | None
    lists: Mapping[str, CostRows]  #: by kind; which kinds there are depends on the view
    cores: str
    money: str
    service_count: int
    since: datetime
    until: datetime
    all_libraries: str
    more: str
    has_more: bool


@require_safe
def libraries(request: HttpRequest) -> HttpResponse:
    """Show the CPU cost of all libraries or functions. If one is selected, show its services, functions and callers."""
    return fleet_page(request, "libraries", _build_context, default_start="now-24h")


def _build_context(page: FleetPage) -> LibrariesContext:
    is_of_one = "library" in page.given
    instead: dict[str, Any] = {"limit": page.given.get("limit", _ROWS_OF_ONE if is_of_one else _ROWS)}
    if page.given.get("by") == "function" and not is_of_one:
        instead["order"] = "self"
    query = cost_query(page.tenants, page.read(CostsQuery, **instead))
    sel = narrowed(query.selection, *page.read(SelectorQuery)["matchers"])
    query = replace(query, selection=_from_whole_blocks(sel) if page.given["from"].startswith("now-") else sel)
    report = read_costs(page.reader, query).value
    if report.is_lower_bound:
        page.notices.append(LOWER_BOUND_NOTICE)
    shown = _RowFormatter(page, query, report)
    language, name = language_and_name(query.choice.library)
    lists: dict[str, CostRows] = {
        kind: {
            "rows": [shown.row(kind, row) for row in cost_list.rows],
            "count": cost_list.count,
            "rest_count": cost_list.count - len(cost_list.rows),
            "rest_share": shown_share(cost_list.rest_share)
            if query.order == "self" or kind in ("services", "callers")
            else "",
        }
        for kind, cost_list in report.lists.items()
    }
    first = next(iter(report.lists["libraries"].rows), None) if "libraries" in report.lists else report.chosen
    return {
        "view": str(query.choice.view),
        "order": query.order,
        "library": {"name": name, "language": language, "address": shown.own(library=page.given.get("library"))},
        "headline": None if first is None else shown.row("libraries", first),
        "lists": frozendict(lists),
        "cores": shown_cores(report.cores),
        "money": _money(report.cores),
        "service_count": report.service_count,
        "since": datetime.fromtimestamp(report.from_ms / 1000, UTC),
        "until": datetime.fromtimestamp(report.until_ms / 1000, UTC),
        "all_libraries": shown.own(),
        "more": page.link("/libraries", {**page.given, "tenant": None, "limit": _ALL_ROWS}),
        "has_more": query.limit < _ALL_ROWS,
    }


def _from_whole_blocks(sel: Selection) -> Selection:
    """Round the start of a long time range up to a whole day or hour, so that the range can be read from roll-ups."""
    if sel.until_ms - sel.start_ms < _DAILY_MS:
        return aligned(sel, is_moving=True)
    return replace(sel, start_ms=-(-sel.start_ms // MS_PER_DAY) * MS_PER_DAY)


def _money(cores: float) -> str:
    """Format the monthly cost of ``cores``. Returns an empty string if no price is configured."""
    if not settings.INGEST.core_hour_price:
        return ""
    price = monthly(cores, settings.INGEST.core_hour_price)
    number = f"{price:,.{2 if price < 100 else 0}f}".replace(",", "\N{NARROW NO-BREAK SPACE}")
    return f"{number} {settings.INGEST.currency}".rstrip()


@dataclass(frozen=True, slots=True)
class _RowFormatter:
    """Formats the rows of a cost report for the template."""

    page: FleetPage
    query: CostQuery
    report: CostReport

    def own(self, **parameters: str | None) -> str:
        """Return the URL of another view of this page, with the same time range, service and sort order."""
        return self.page.link(
            "/libraries", {**{name: self.page.given.get(name) for name in _PRESERVED_PARAMETERS}, **parameters}
        )

    def row(self, kind: str, cost: Cost) -> CostRow:
        """Format one table row for the template."""
        language, library = language_and_name(cost.library)
        share = cost.total_share if kind == "callers" or self.query.order == "total" else cost.self_share
        of_library = {"library": cost.library or UNKNOWN_LIBRARY}
        details = self.own(**of_library, function=cost.function) if cost.function else ""
        if kind == "libraries":
            name, note, address = library, language, self.own(**of_library)
        elif kind == "services":
            name, address = cost.service, self._explore(cost)
            note = cost.function if self.query.choice.function is None else ""
        elif self.query.choice.view is CostView.FUNCTIONS:
            name, note, address = cost.function or "(no name)", f"{library} {language}", details
        else:
            name = cost.function or ("(none: the stack begins here)" if kind == "callers" else "(no name)")
            note, address = "", self._explore(cost)
        return {
            "name": name,
            "note": note,
            "address": address,
            "details": details if kind == "functions" else "",
            "is_hidden": self.page.hides(f"{name} {note}"),
            "self": shown_cores(cost.self_cores),
            "total": shown_cores(cost.total_cores),
            "share": shown_share(share),
            "percent": f"{100 * share:.1f}",
            "money": _money(share * self.report.cores),
            "services": cost.services,
            "service": cost.service,
        }

    def _explore(self, cost: Cost) -> str:
        """Return the Explore URL for a row's function, in the service where that function uses the most CPU."""
        selector = selector_text(
            narrowed(self.query.selection, Matcher(LABEL_SERVICE_NAME, "=", cost.service)).matchers
        )
        times = {"from": self.report.from_ms, "until": self.query.selection.until_ms}
        place = {"fn": cost.function} if cost.function else {}
        return self.page.link("/explore", {"query": selector, "type": cost.profile_type, **times, **place})
