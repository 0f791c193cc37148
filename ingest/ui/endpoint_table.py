"""The tables of a service's routes and tasks."""

from __future__ import annotations

from typing import Any

from ingest.profiles.calls import Handler
from ingest.releases.calls.statistics import CallStats
from ingest.service_stats.services import with_calls
from ingest.service_stats.stack_costs import CostKind
from ingest.ui.figures import call_figures, shown_share
from ingest.ui.line_table import stacked_bar
from ingest.ui.releases import handler_verdicts
from ingest.ui.service_scope import ServiceScope


def endpoint_rows(scope: ServiceScope, with_verdicts: bool = False) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release, by total duration."""
    now = scope.service.handlers(scope.release)
    verdicts = handler_verdicts(scope, now) if with_verdicts else {}
    durations = [one.duration_ns for one in now.values()]
    total_ns, most_ns = sum(durations), max(durations, default=0)
    return [
        {
            **_row(scope, handler, stats),
            "slow_address": scope.endpoint(handler, show="slow"),
            "failed_address": scope.endpoint(handler, show="failed") if stats.failures else "",
            "share": shown_share(stats.duration_ns, total_ns),
            "bar": list(stacked_bar({CostKind.OTHER: stats.duration_ns}, most_ns)),
            "verdict": verdicts.get(handler),
        }
        for handler, stats in sorted(now.items(), key=lambda item: (-item[1].duration_ns, item[0]))
    ]


def query_rows(scope: ServiceScope) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release that run queries, by total SQL time."""
    earlier = scope.service
    if scope.before is not None and not scope.has_baseline_in_range:
        [earlier] = with_calls(scope.page.reader, scope.before, [earlier], by_handler=True)
    before = earlier.handlers(scope.baseline)
    return [
        {**_row(scope, handler, stats), "before": call_figures(before.get(handler, CallStats()))}
        for handler, stats in sorted(
            scope.service.handlers(scope.release).items(), key=lambda item: (-item[1].sql_ns, item[0])
        )
        if stats.queries
    ]


def _row(scope: ServiceScope, handler: Handler, stats: CallStats) -> dict[str, Any]:
    return {
        **call_figures(stats),
        "handler": handler,
        "is_hidden": scope.page.hides(handler.title),
        "address": scope.endpoint(handler),
    }
