"""The tables of a service's routes and tasks."""

from __future__ import annotations

from typing import Any

from ingest.calls.kinds import CallKind
from ingest.calls.measures import Measure
from ingest.calls.summary import CallSummary
from ingest.profiles.calls import Handler
from ingest.service_stats.services import with_calls
from ingest.service_stats.stack_costs import CostKind
from ingest.ui.figures import call_figures, shown_share
from ingest.ui.line_table import stacked_bar
from ingest.ui.releases import handler_verdicts
from ingest.ui.service_scope import ServiceScope


def endpoint_rows(scope: ServiceScope, with_verdicts: bool = False) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release, by total duration. Streams and health checks come last."""
    now, kinds = scope.service.handlers(scope.release), scope.service.kinds()
    verdicts = handler_verdicts(scope, now) if with_verdicts else {}
    durations = {
        handler: summary.total(Measure.DURATION)
        for handler, summary in now.items()
        if kinds.get(handler, CallKind.ORDINARY).has_latency
    }
    total_ns, max_ns = sum(durations.values()), max(durations.values(), default=0)
    return [
        {
            **_row(scope, handler, summary),
            "kind": kinds.get(handler, "").replace("_", " "),
            "slow_address": scope.endpoint(handler, show="slow"),
            "failed_address": scope.endpoint(handler, show="failed") if summary.total(Measure.FAILURES) else "",
            "share": shown_share(durations.get(handler), total_ns),
            "bar": list(stacked_bar({CostKind.OTHER: durations[handler]}, max_ns)) if handler in durations else [],
            "verdict": verdicts.get(handler),
        }
        for handler, summary in sorted(now.items(), key=lambda item: (-durations.get(item[0], -1), item[0]))
    ]


def query_rows(scope: ServiceScope) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release that run queries, by total SQL time."""
    earlier = scope.service
    if scope.before is not None and not scope.has_baseline_in_range:
        [earlier] = with_calls(scope.page.reader, scope.before, [earlier], by_handler=True)
    before = earlier.handlers(scope.baseline_release)
    return [
        {**_row(scope, handler, stats), "before": call_figures(before.get(handler, CallSummary()))}
        for handler, stats in sorted(
            scope.service.handlers(scope.release).items(), key=lambda item: (-item[1].total(Measure.SQL_TIME), item[0])
        )
        if stats.total(Measure.QUERIES)
    ]


def _row(scope: ServiceScope, handler: Handler, stats: CallSummary) -> dict[str, Any]:
    return {
        **call_figures(stats),
        "handler": handler,
        "is_hidden": scope.page.hides(handler.title),
        "address": scope.endpoint(handler),
    }
