"""A service's endpoints and an endpoint's lines as JSON documents, with the figures of their pages."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.runs import previous_run, read_runs
from ingest.insights.releases.analysis.upgrades import Upgrade
from ingest.insights.releases.packages import read_version_changes
from ingest.insights.service_stats.baselines import BEFORE
from ingest.insights.service_stats.endpoints import (
    baseline_calls,
    baseline_handlers,
    breakdowns,
    run_changes,
    run_costs,
    slow_instance,
    total_durations,
)
from ingest.insights.service_stats.line_table import costs_by_caller, explained_growth, line_rows
from ingest.insights.service_stats.outside_calls import (
    OutsideWork,
    is_only_probed,
    read_baseline_work,
    read_line_shares,
    read_outside_work,
)
from ingest.insights.service_stats.own_paths import OwnPaths, handler_rows, inclusive_rows
from ingest.insights.service_stats.reader import PageReader, narrowed
from ingest.insights.service_stats.scope import ComparedService, read_compared, read_handler_calls
from ingest.insights.service_stats.stalls import read_stalls
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.labels.labels import label_value
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.costs import StackCost
from phlareweb.common.line_costs.row_documents import inclusive_document, share_document, time_document
from phlareweb.common.line_costs.rows import LineRow, has_own_code
from phlareweb.common.text.service_lines import OUTSIDE_CALLS

Document = dict[str, Any]

_MAX_CALLERS: Final = 4
_MAX_SUGGESTED: Final = 8


def read_service(reader: PageReader, sel: Selection, name: str, release: str, baseline: str) -> ComparedService:
    """Return a service with its calls. Raises QueryRejectedError if it, the release or the baseline has no profiles."""
    compared = require_compared(reader, sel, name, release, baseline)
    return replace(compared, service=read_handler_calls(compared))


def require_compared(reader: PageReader, sel: Selection, name: str, release: str, baseline: str) -> ComparedService:
    """Like :func:`read_service`, without the calls."""
    compared = read_compared(reader, sel, name, release, baseline)
    if compared is None:
        raise _bad_request(f"The service {name} has no profiles in this time range.")
    if compared.notices:
        raise _bad_request(compared.notices[0].partition(". ")[0].removesuffix(".") + ".")
    return compared


def endpoints_document(compared: ComparedService) -> Document:
    """List the routes and tasks of a service by their total duration."""
    service = compared.service
    now, before, kinds = service.handlers(compared.release), baseline_handlers(compared), service.kinds()
    endpoints = [
        {
            **_handler(handler),
            "kind": kinds.get(handler, CallKind.ORDINARY),
            "calls": _calls(now[handler]),
            "baseline_calls": _calls(before[handler]) if handler in before else None,
        }
        for handler in total_durations(service, compared.release)
    ]
    document = {**_sides(compared, not now.keys().isdisjoint(before)), "endpoints": endpoints}
    outside = read_outside_work(compared)
    document["outside_calls"] = outside and _outside(outside, read_baseline_work(compared))
    if before and not now:
        document["baseline_warning"] = (
            f"Nothing is compared: {compared.release or service.name} has no calls in this range, "
            f"but {compared.baseline} has. Check whether the service is down: `phlare deaths` lists crashes."
        )
    return document


def lines_document(compared: ComparedService, title: str) -> Document:
    """Split the mean duration of an endpoint by line. Without a title, the one with the largest total is chosen.

    Health checks are chosen last, even after the work outside calls.
    Raises QueryRejectedError unless exactly one route or task has this title or name, or it is ``OUTSIDE_CALLS``.
    """
    if title == OUTSIDE_CALLS or (not title and is_only_probed(compared) and read_outside_work(compared)):
        return _outside_lines_document(compared)
    service, handler = compared.service, _choose_handler(compared, title)
    sel, summary = narrowed(compared.now, *handler.exact_matchers), service.handlers(compared.release)[handler]
    in_range = service.handlers(compared.baseline_release).get(handler, CallSummary())
    before, earlier = baseline_calls(compared, handler, in_range)
    now, old = (breakdown.costs for breakdown in breakdowns(compared, sel, summary, before, earlier))
    outlier, rows = slow_instance(compared, sel), line_rows(now, old, has_own_code((*now, *old)))
    upgrades, warning = read_version_changes(compared.reader.querier, compared.reader.log, before, sel)
    return {
        **_sides(compared, before is not None),
        **({"baseline_warning": warning} if warning else {}),
        **_handler(handler),
        "calls": _calls(summary),
        "baseline_calls": _calls(earlier) if before else None,
        "outlier": outlier and {name: getattr(outlier, name) for name in ("label", "value", "mean_ns", "others_ns")},
        "lines": [_line(row, rows, () if warning else upgrades) for row in rows],
        **_callers_and_handlers(now, old, handler),
    }


def _outside_lines_document(compared: ComparedService) -> Document:
    """Split the CPU time outside calls by line. There is no time per call, so ``lines`` is empty."""
    if (work := read_outside_work(compared)) is None:
        raise _bad_request(f"The service {compared.service.name} has no CPU time outside calls in this time range.")
    earlier = read_baseline_work(compared)
    now, old = read_line_shares(compared, work), read_line_shares(compared, earlier)
    lines = [share_document(row) for row in line_rows(now, old, has_own_code((*now, *old)))]
    return {
        **_sides(compared, earlier is not None),
        "title": OUTSIDE_CALLS,
        "labels": {},
        "calls": _calls(CallSummary()),
        "baseline_calls": None,
        "outlier": None,
        "lines": [],
        "inclusive_lines": [],
        "handlers": [],
        "outside_calls": _outside(work, earlier) | {"lines": lines},
    }


def _outside(work: OutsideWork, earlier: OutsideWork | None) -> Document:
    return {"cpu_ns": work.cpu_ns, "share": work.share, "baseline_share": earlier.share if earlier else None}


def run_document(compared: ComparedService, run_id: str, baseline_id: str) -> Document:
    """Like :func:`lines_document`, for one run of a script beside another; by default beside the previous one.

    Raises QueryRejectedError if a run did not end in the range.
    """
    reader, sel = ProcessStateReader(compared.reader.querier, compared.reader.log.value), compared.whole
    runs = {run.id: run for run in read_runs(reader, sel)}
    for wanted in filter(None, (run_id, baseline_id)):
        if wanted not in runs:
            raise _bad_request(
                f"No run has the id {wanted} in this time range. List the runs, or start the range earlier."
            )
    run = runs[run_id]
    baseline = runs[baseline_id] if baseline_id else previous_run(reader, sel, run, list(runs.values()))
    now, old = run_costs(compared, run), run_costs(compared, baseline) if baseline else []
    rows = line_rows(now, old, has_own_code((*now, *old)))
    return {
        "service": compared.service.name,
        "release": label_value(run.labels, compared.reader.release_label),
        "baseline": f"the run {baseline.id}" if baseline else "",
        "from_ms": run.start_ms,
        "until_ms": run.end_ms,
        "baseline_warning": run_changes(compared, run, baseline).warning or None,
        **dict.fromkeys(("stalls", "outlier")),
        **_handler(Handler(LABEL_TASK, run.script)),
        "calls": _calls(run.summary),
        "baseline_calls": _calls(baseline.summary) if baseline else None,
        "lines": [_line(row, rows, ()) for row in rows],
        **_callers_and_handlers(now, old, Handler(LABEL_TASK, run.script)),
    }


def _callers_and_handlers(now: Sequence[StackCost], before: Sequence[StackCost], handler: Handler) -> Document:
    paths = OwnPaths(now)
    return {
        "inclusive_lines": list(map(inclusive_document, inclusive_rows(paths, OwnPaths(before)))),
        "handlers": list(map(share_document, handler_rows(paths))) if handler.is_mixture else [],
    }


def _choose_handler(compared: ComparedService, title: str) -> Handler:
    summaries = compared.service.handlers(compared.release)
    timed = [
        handler
        for handler in total_durations(compared.service, compared.release)
        if summaries[handler].total(Measure.DURATION)
    ]
    kinds = compared.service.kinds()
    timed.sort(key=lambda handler: kinds.get(handler) is CallKind.HEALTH_CHECK)
    if not timed:
        problem = f"The service {compared.service.name} has no timed calls in this time range."
        raise _bad_request(f"{problem} For its other work, choose the endpoint {OUTSIDE_CALLS}.")
    matches = [handler for handler in timed if title in ("", handler.title)][:1]
    matches = matches or [handler for handler in timed if handler.name == title]
    if len(matches) != 1:
        titles = ", ".join(handler.title for handler in (matches or timed)[:_MAX_SUGGESTED])
        raise _bad_request(
            f"{'Several endpoints are' if matches else 'No endpoint is'} named {title}. Choose from: {titles}."
        )
    return matches[0]


def _sides(compared: ComparedService, has_baseline_calls: bool) -> Document:
    warning, stalls = None, read_stalls(compared)
    if compared.baseline and not has_baseline_calls:
        advice = "Choose another baseline."
        if compared.baseline_name == BEFORE:
            advice = "Start the range when the change began, with --from (`from` in MCP and the API)."
        warning = f"Nothing is compared: there are no such calls in {compared.baseline}. {advice}"
    return {
        "service": compared.service.name,
        "release": compared.release,
        "baseline": compared.baseline,
        "from_ms": compared.whole.start_ms,
        "until_ms": compared.whole.until_ms,
        "baseline_warning": warning,
        "stalls": stalls and stalls._asdict() | {"cause": stalls.cause.text},
    }


def _handler(handler: Handler) -> Document:
    return {"title": handler.title, "labels": handler.labels}


def _calls(summary: CallSummary) -> Document:
    means = {info.json_name: summary.mean_or_none(measure) for measure, info in MEASURE_TABLE.items()}
    return {"count": summary.calls, **means, "median_ns": summary.median_ns, "p95_ns": summary.p95_ns}


def _line(row: LineRow, rows: Sequence[LineRow], upgrades: Sequence[Upgrade]) -> Document:
    explanation = explained_growth(row, rows, upgrades) if upgrades else None
    upgrade = explanation[1].upgrade if explanation else None
    callers = [
        {"name": f"{caller.function} ({caller.position})", "mean_ns": after or None, "baseline_ns": before or None}
        for caller, before, after in costs_by_caller(row)[:_MAX_CALLERS]
    ]
    return {**time_document(row), "callers": callers, "upgrade": upgrade.title if upgrade else None}


def _bad_request(message: str) -> QueryRejectedError:
    return QueryRejectedError(Rejection(Reason.BAD_REQUEST, message))
