"""The tables of a service's routes and tasks."""

from __future__ import annotations

from typing import Any

from ingest.insights.calls.measures import Measure
from ingest.insights.calls.summary import CallSummary
from ingest.insights.releases.verdicts import ReleaseVerdict
from ingest.insights.service_stats.endpoints import baseline_handlers, total_durations
from ingest.insights.service_stats.outside_calls import OutsideWork
from ingest.insights.service_stats.stack_costs import CostKind
from ingest.profiles.calls import Handler
from ingest.text.service_lines import OUTSIDE_CALLS, SHOW_OUTSIDE
from ingest.ui.figures import call_figures, shown_duration, shown_share
from ingest.ui.line_table import stacked_bar
from ingest.ui.releases import handler_verdicts, judged_range, outside_verdict, release_verdict
from ingest.ui.service_scope import ServiceScope


def endpoint_table(scope: ServiceScope, outside: OutsideWork | None, may_compare: bool = False) -> dict[str, Any]:
    """Return the context of the table. Unless it ``may_compare`` the releases, it has only stored verdicts."""
    handlers = scope.service.handlers(scope.release)
    verdict = release_verdict(scope, may_compare)
    verdicts = handler_verdicts(scope, handlers, verdict) if verdict or may_compare else {}
    return {
        "endpoints": _endpoint_rows(scope, verdicts),
        "outside": outside and _outside_row(scope, outside, verdict),
        "judged": judged_range(scope, verdict),
    }


def _outside_row(scope: ServiceScope, outside: OutsideWork, verdict: ReleaseVerdict | None) -> dict[str, Any]:
    return {
        "title": OUTSIDE_CALLS,
        "is_hidden": scope.page.hides(OUTSIDE_CALLS),
        "address": scope.link(show=SHOW_OUTSIDE),
        "share": shown_share(outside.share),
        "cpu_time": shown_duration(outside.cpu_ns),
        "verdict": verdict and outside_verdict(scope, verdict.comparison),
    }


def _endpoint_rows(scope: ServiceScope, verdicts: dict[Handler, dict[str, str]]) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release, by total duration. Streams and health checks come last."""
    now, kinds = scope.service.handlers(scope.release), scope.service.kinds()
    durations = total_durations(scope.service, scope.release)
    timed = [duration_ns for duration_ns in durations.values() if duration_ns is not None]
    total_ns, max_ns = sum(timed), max(timed, default=0)
    return [
        {
            **_row(scope, handler, now[handler]),
            "kind": kinds.get(handler, "").replace("_", " "),
            "slow_address": scope.endpoint(handler, show="slow"),
            "failed_address": scope.endpoint(handler, show="failed") if now[handler].total(Measure.FAILURES) else "",
            "share": shown_share(duration_ns, total_ns),
            "bar": list(stacked_bar({CostKind.OTHER: duration_ns or 0}, max_ns)),
            "verdict": verdicts.get(handler),
        }
        for handler, duration_ns in durations.items()
    ]


def query_rows(scope: ServiceScope) -> list[dict[str, Any]]:
    """Return the routes and tasks of the release that run queries, by total SQL time."""
    before = baseline_handlers(scope)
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
