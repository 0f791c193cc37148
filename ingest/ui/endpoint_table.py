"""The tables of a service's routes and tasks."""

from typing import TypedDict

from ingest.insights.releases.verdicts import ReleaseVerdict
from ingest.insights.service_stats.endpoints import baseline_handlers, total_durations
from ingest.insights.service_stats.outside_calls import OutsideWork
from ingest.profiles.calls import Handler
from ingest.ui.figures import call_figures, shown_duration, shown_share
from ingest.ui.line_table import stacked_bar
from ingest.ui.releases import (
    JudgedRange,
    VerdictCell,
    handler_verdicts,
    judged_range,
    outside_verdict,
    release_verdict,
)
from ingest.ui.service_scope import ServiceScope
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.costs import CostKind
from phlareweb.common.text.service_lines import OUTSIDE_CALLS, SHOW_OUTSIDE


class HandlerRow(TypedDict):
    """What every table of routes and tasks shows."""

    handler: Handler
    figures: dict[str, str]  #: see :func:`call_figures`
    is_hidden: bool  #: by the page's filter
    address: str


class EndpointRow(HandlerRow):
    """A route or task on the overview tab."""

    kind: str  #: such as ``health check``, or empty for ordinary calls
    slow_address: str
    failed_address: str
    share: str  #: of the total duration
    bar: list[tuple[str, str, str]]
    verdict: VerdictCell | None


class QueryRow(HandlerRow):
    """A route or task on the queries tab."""

    before: dict[str, str]  #: the baseline's figures


class OutsideRow(TypedDict):
    """The row of the work outside calls."""

    title: str
    is_hidden: bool
    address: str
    share: str
    cpu_time: str
    verdict: VerdictCell | None


class EndpointTable(TypedDict):
    """The table of routes and tasks in ``service/overview.html``."""

    endpoints: list[EndpointRow]
    outside: OutsideRow | None
    judged: JudgedRange | None


def endpoint_table(scope: ServiceScope, outside: OutsideWork | None, may_compare: bool = False) -> EndpointTable:
    """Return the context of the table. Unless it ``may_compare`` the releases, it has only stored verdicts."""
    handlers = scope.service.handlers(scope.release)
    verdict = release_verdict(scope, may_compare)
    verdicts = handler_verdicts(scope, handlers, verdict) if verdict or may_compare else {}
    return {
        "endpoints": _endpoint_rows(scope, verdicts),
        "outside": _outside_row(scope, outside, verdict) if outside else None,
        "judged": judged_range(scope, verdict),
    }


def _outside_row(scope: ServiceScope, outside: OutsideWork, verdict: ReleaseVerdict | None) -> OutsideRow:
    return {
        "title": OUTSIDE_CALLS,
        "is_hidden": scope.page.hides(OUTSIDE_CALLS),
        "address": scope.link(show=SHOW_OUTSIDE),
        "share": shown_share(outside.share),
        "cpu_time": shown_duration(outside.cpu_ns),
        "verdict": outside_verdict(scope, verdict.comparison) if verdict else None,
    }


def _endpoint_rows(scope: ServiceScope, verdicts: dict[Handler, VerdictCell]) -> list[EndpointRow]:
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


def query_rows(scope: ServiceScope) -> list[QueryRow]:
    """Return the routes and tasks of the release that run queries, by total SQL time."""
    before = baseline_handlers(scope)
    return [
        {**_row(scope, handler, stats), "before": call_figures(before.get(handler, CallSummary()))}
        for handler, stats in sorted(
            scope.service.handlers(scope.release).items(), key=lambda item: (-item[1].total(Measure.SQL_TIME), item[0])
        )
        if stats.total(Measure.QUERIES)
    ]


def _row(scope: ServiceScope, handler: Handler, stats: CallSummary) -> HandlerRow:
    return {
        "figures": call_figures(stats),
        "handler": handler,
        "is_hidden": scope.page.hides(handler.title),
        "address": scope.endpoint(handler),
    }
