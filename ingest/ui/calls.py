"""CPU time per call, for services whose calls are counted but not timed: by Datadog's profilers or by a metric."""

from typing import TypedDict

from ingest.insights.releases.detection import Release
from ingest.insights.service_stats.reader import narrowed
from ingest.profiles.calls import Handler
from ingest.ui.figures import shown_share
from ingest.ui.service_scope import ServiceScope
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs
from phlareweb.common.calls.rows import ROUGH_NOTE, HandlerCost
from phlareweb.common.profiles.call_types import CALLS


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
