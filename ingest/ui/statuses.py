"""The chart of statuses on the service and endpoint pages."""

from typing import Final

from ingest.insights.calls.arrays import F64
from ingest.insights.service_stats.outcomes import read_outcome_steps
from ingest.profiles.outcomes import CallOutcome, StatusClass, explain_reason
from ingest.querier.types import Selection
from ingest.ui.charts import TimeChartContext
from ingest.ui.figures import shown_number
from ingest.ui.service_scope import ServiceScope
from phlareweb.common.profiles.call_types import CALL_OUTCOMES

_MAX_LINES: Final = 5
_MAX_TOTALS: Final = 8


def status_charts(scope: ServiceScope, sel: Selection) -> list[TimeChartContext]:
    """Chart the share of each status, in one query. There is no chart if it would only repeat that of failures."""
    if CALL_OUTCOMES not in scope.service.types.every or (charts := scope.charts()) is None:
        return []
    outcomes = sorted(
        read_outcome_steps(scope.page.process_state, sel, charts.grid).items(), key=lambda item: -item[1].sum()
    )
    if all(outcome.status in ("ok", "failed") and not outcome.reason for outcome, _ in outcomes):
        return []
    rows: dict[str, F64] = {}
    for outcome, row in outcomes:
        name = _name(outcome) if _name(outcome) in rows or len(rows) < _MAX_LINES else "other"
        rows[name] = rows.get(name, 0) + row[:-1]
    calls = [sum(step) for step in zip(*rows.values(), strict=True)]
    shares = {
        name: [float(part / total) if total else None for part, total in zip(row, calls, strict=True)]
        for name, row in rows.items()
    }
    totals = [
        (f"{_name(outcome)} {explain_reason(outcome.reason)}".rstrip(), shown_number(int(row.sum())))
        for outcome, row in outcomes[:_MAX_TOTALS]
    ]
    return [{**charts.chart("Statuses", shares, "share"), "totals": totals}]


def _name(outcome: CallOutcome) -> str:
    """A call can fail after it has sent a good status."""
    name = outcome.status.removeprefix("HTTP ").removeprefix("gRPC ")
    return f"{name}, then failed" if outcome.status_class is StatusClass.FAILED and name < "5" else name
