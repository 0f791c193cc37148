"""The Releases tab of a service, and the verdicts in its table of endpoints."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import islice
from typing import Final, TypedDict
from urllib.parse import parse_qsl

from ingest.insights.findings.findings import difference
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_discounted, describe_handler, describe_undecided
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict, verdict_of
from ingest.insights.releases.analysis.summary import blamed_upgrades, caveat, further_causes, summary_lines
from ingest.insights.releases.analysis.upgrades import Upgrade
from ingest.insights.releases.verdicts import SMALLEST_CHANGE, ReleaseVerdict
from ingest.insights.service_stats.services import with_calls
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.querier.types import QueryRejectedError
from ingest.ui.figures import as_datetime, call_figures, shown_measure, shown_share, sign_of
from ingest.ui.service_scope import ServiceScope
from ingest.wiring.calls import get_verdicts
from ingest.wiring.metrics import get_comparer
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.time_units import MS_PER_HOUR

_VERDICTS: Final = {
    ComparisonVerdict.SLOWER: "worse",
    ComparisonVerdict.FASTER: "better",
    ComparisonVerdict.CHANGED: "changed",
    ComparisonVerdict.LOAD: "load changed",
    ComparisonVerdict.EQUAL: "no significant change",
    ComparisonVerdict.UNSURE: "inconclusive",
}
#: The most telling measures come first.
_DIFFERENCES: Final = measures_of(
    MeasureKind.OUTCOME, MeasureKind.COUNT, MeasureKind.DURATION, MeasureKind.DELAY, MeasureKind.WAIT, MeasureKind.CPU
)
_MAX_DIFFERENCES: Final = 2


class VerdictCell(TypedDict):
    """The verdict on one route or task, for ``service/verdict_cell.html``."""

    brief: str
    text: str
    address: str
    trend: str  #: ``worse``, ``better``, or empty


class JudgedRange(TypedDict):
    """The time range of a stored verdict, for ``service/judged.html``."""

    since: datetime
    until: datetime
    address: str


class ReleaseRow(TypedDict):
    """One release in the list of a range's releases."""

    name: str
    figures: dict[str, str]  #: see :func:`call_figures`
    first: datetime
    last: datetime
    address: str


class FunctionChangeRow(TypedDict):
    """A function whose share differs between two releases."""

    name: str
    before: str
    now: str
    address: str


class ReleasesTab(TypedDict, total=False):
    """The context of ``service/releases.html``. Without a baseline, it has only the first two keys."""

    has_calls: bool
    history: list[ReleaseRow]
    judged: JudgedRange | None
    comparison: Comparison
    verdict: str
    summary: Sequence[str]
    caveat: str
    changes: list[VerdictCell]
    functions: list[FunctionChangeRow]
    upgrades: list[tuple[Upgrade, bool]]  #: each with whether it is blamed
    diff_address: str
    export_address: str


def _calls_by_release(scope: ServiceScope) -> dict[str, CallSummary]:
    """If the range has too many releases to read by handler, the older ones have no mean duration and no queries."""
    reader, service = scope.page.reader, scope.service
    timed = service  # has the histograms of only one release
    if len(service.activity.releases) > 1:
        [timed] = with_calls(reader, scope.whole, [service], by_handler=False)
    if service.omitted_calls:
        with suppress(QueryRejectedError):
            [service] = with_calls(reader, scope.whole, [service], by_handler=True, release=scope.release)
    calls = {}
    for period in service.activity.releases:
        detailed, overall = service.summary(period.name), timed.summary(period.name)
        calls[period.name] = replace(detailed, histogram=overall.histogram) if detailed.calls else overall
    return calls


def releases_tab(scope: ServiceScope) -> ReleasesTab:
    """Return the verdict on the release, as ``phlare compare`` gives it, and the list of the range's releases."""
    page, service = scope.page, scope.service
    calls = _calls_by_release(scope)
    context: ReleasesTab = {
        "has_calls": any(summary.calls for summary in calls.values()),
        "history": [
            {
                "figures": call_figures(calls[period.name]),
                "name": period.name,
                "first": as_datetime(period.start_ms),
                "last": as_datetime(min(period.end_ms, service.end_ms)),
                "address": scope.link(tab="releases", release=period.name, baseline=None),
            }
            for period in service.activity.releases
        ],
    }
    if scope.before is None:
        return context
    if (verdict := release_verdict(scope, may_compare=True)) is None:
        selections = scope.before, scope.now
        found = page.reader.log.value(get_comparer().compare(*selections, SMALLEST_CHANGE))
    else:
        selections, found = verdict.sides(scope.before, scope.now), verdict.comparison
    sides = dict(parse_qsl(difference(*selections).partition("?")[2]))
    return {
        **context,
        "judged": judged_range(scope, verdict),
        "comparison": found,
        "verdict": _VERDICTS[found.verdict],
        "summary": summary_lines(found, service.main_type, SMALLEST_CHANGE)[len(found.handlers or ()) :],
        "caveat": f"{found.why_unsure} {caveat(found)}".strip(),
        "changes": [_change(scope, change, verdict) for change in found.handlers or ()],
        "functions": [
            {
                "name": finding.function,
                "before": shown_share(finding.left_share),
                "now": shown_share(finding.right_share),
                "address": page.link("/diff", {**sides, "service": service.name, "fn": finding.function}),
            }
            for finding in further_causes(found)
        ],
        "upgrades": [(upgrade, upgrade in blamed_upgrades(found)) for upgrade in found.upgrades],
        "diff_address": page.link("/diff", {**sides, "service": service.name}),
        "export_address": page.link("/report/diff", {**sides, "type": None, "profile_type": service.main_type.id}),
    }


def release_verdict(scope: ServiceScope, may_compare: bool) -> ReleaseVerdict | None:
    """Return the stored verdict. None if there is none, or if the user chose an end, a filter or another baseline."""
    page, before = scope.page, scope.before
    is_usual = page.given.get("until", "now") == "now" and len(scope.whole.matchers) == len(page.tenants) == 1
    if before is None or not (is_usual and scope.baseline_release and scope.service.main_type.is_cpu_time):
        return None
    # A baseline before the range ended within its last hour.
    earlier_ms = None if scope.has_baseline_in_range else before.end_ms + 1 - MS_PER_HOUR
    first_seen_ms = next((at_ms for at_ms, name in scope.service.deployments if name == scope.release), earlier_ms)
    read = get_verdicts().current if may_compare and "baseline" not in page.given else get_verdicts().stored_verdict
    return read(before, scope.now, first_seen_ms)


def judged_range(scope: ServiceScope, verdict: ReleaseVerdict | None) -> JudgedRange | None:
    """Return the range that a stored verdict is about, which is not the page's range. None without a verdict."""
    if verdict is None:
        return None
    address = scope.link("/service", tab="releases", **{"from": scope.whole.start_ms, "until": scope.whole.until_ms})
    return {"since": as_datetime(verdict.start_ms), "until": as_datetime(verdict.end_ms), "address": address}


def handler_verdicts(
    scope: ServiceScope, handlers: Iterable[Handler], verdict: ReleaseVerdict | None
) -> dict[Handler, VerdictCell]:
    """Return the verdict on each of ``handlers``. Without a stored one, the page's range is compared."""
    if scope.before is None or not scope.service.main_type.is_cpu_time:
        return {}
    if verdict is None:
        found = scope.page.reader.log.value(get_comparer().compare_calls(scope.before, scope.now, SMALLEST_CHANGE))
    else:
        stored = verdict.comparison
        found = CallComparison(
            stored.handlers,
            stored.not_compared,
            stored.why_not_per_call,
            discounted=stored.discounted,
            undecided=stored.undecided,
        )
    tab = scope.link(tab="releases")
    verdicts = {skipped.handler: _remark("not compared", skipped.reason, tab) for skipped in found.not_compared}
    for increase in found.discounted:
        [text] = describe_discounted([increase], str)
        verdicts[increase.handler] = _remark("slower, cause unclear", text, tab)
    for undecided in found.undecided:
        [text] = describe_undecided([undecided], str)
        verdicts[undecided.handler] = _remark("undecided", text, tab)
    verdicts |= {change.handler: _change(scope, change, verdict) for change in found.changes or ()}
    brief = "not compared" if found.changes is None else "no significant change"
    usual = verdicts.get(WHOLE_SERVICE, _remark(brief, found.problem, tab))
    shown = {
        handler: verdicts.get(handler) or verdicts.get(Handler(handler.label, handler.name), usual)
        for handler in handlers
    }
    judged = judged_range(scope, verdict)
    if verdict is not None and judged is not None and found.changes is not None:
        later = _remark("not compared", "There were no such calls when the release was judged.", judged["address"])
        shown |= dict.fromkeys(shown.keys() - verdict.handlers - verdicts.keys(), later)
    return shown


def _remark(brief: str, text: str, address: str) -> VerdictCell:
    return {"brief": brief, "text": text, "address": address, "trend": ""}


def outside_verdict(scope: ServiceScope, comparison: Comparison) -> VerdictCell | None:
    """Return the verdict on the work outside calls, or None unless it was judged apart from the calls."""
    if comparison.handlers is None:
        return None
    changes = [finding for finding in comparison.findings if finding.is_outside_calls]
    causes = [finding for finding in changes if finding.is_cause]
    if causes:
        verdict = verdict_of(*(any(sign * cause.code_points > 0 for cause in causes) for sign in (1, -1)))
    elif changes and comparison.verdict is not ComparisonVerdict.EQUAL:
        verdict = ComparisonVerdict.CHANGED if any(change.code_points for change in changes) else ComparisonVerdict.LOAD
    elif further_causes(comparison):  # it is not known where these functions run
        return None
    else:
        verdict = ComparisonVerdict.EQUAL
    trend = _VERDICTS[verdict] if verdict in (ComparisonVerdict.SLOWER, ComparisonVerdict.FASTER) else ""
    text = ", ".join(cause.function for cause in causes)
    return {"brief": _VERDICTS[verdict], "trend": trend, "text": text, "address": scope.link(tab="releases")}


def _change(scope: ServiceScope, change: HandlerChange, verdict: ReleaseVerdict | None) -> VerdictCell:
    trend, text = "worse" if change.is_worse else "better", describe_handler(change)
    if change.handler == WHOLE_SERVICE:
        return {"trend": trend, "text": text, "brief": f"{trend} as a whole", "address": scope.link(tab="releases")}
    line = f"{change.cause.site.file}:{change.cause.site.line}" if change.cause and change.cause.site.file else None
    show = "failed" if change.signs.get(Measure.FAILURES, 0) > 0 else ""
    brief = "new" if change.is_new else ", ".join(islice(_differences(change), _MAX_DIFFERENCES))
    address = scope.endpoint(change.handler, line=line, show=show)
    if verdict is not None and verdict.end_ms < scope.whole.start_ms:  # the page's range may not show the change
        judged = {
            "from": verdict.start_ms,
            "until": verdict.end_ms + 1,
            "release": scope.release,
            "baseline": scope.baseline,
        }
        address = scope.endpoint(change.handler, line=line, show=show, **judged)
    return {"trend": trend, "text": text, "brief": brief, "address": address}


def _differences(change: HandlerChange) -> Iterator[str]:
    for measure in _DIFFERENCES:
        if measure in change.signs:
            added = change.right.mean(measure) - change.left.mean(measure)
            yield f"{sign_of(added)}{shown_measure(measure, abs(added))}{MEASURE_TABLE[measure].suffix}"
