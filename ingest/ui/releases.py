"""The Releases tab of a service, and the verdicts in its table of endpoints."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final
from urllib.parse import parse_qsl

from ingest.insights.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from ingest.insights.findings.findings import difference
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.releases.analysis.comparison import ComparisonVerdict
from ingest.insights.releases.analysis.summary import blamed_upgrades, caveat, further_causes, summary_lines
from ingest.insights.releases.notification import SMALLEST_CHANGE
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from ingest.ui.figures import as_datetime, call_figures, shown_measure, shown_share, sign_of
from ingest.ui.service_scope import ServiceScope
from ingest.wiring.metrics import get_comparer

_VERDICTS: Final = {
    ComparisonVerdict.SLOWER: "worse",
    ComparisonVerdict.FASTER: "better",
    ComparisonVerdict.CHANGED: "changed",
    ComparisonVerdict.LOAD: "load changed",
    ComparisonVerdict.EQUAL: "no significant change",
    ComparisonVerdict.UNSURE: "too little data",
}
#: The most telling measures come first.
_DIFFERENCES: Final = measures_of(
    MeasureKind.OUTCOME, MeasureKind.COUNT, MeasureKind.DURATION, MeasureKind.DELAY, MeasureKind.WAIT, MeasureKind.CPU
)
_MAX_DIFFERENCES: Final = 2


def releases_tab(scope: ServiceScope) -> dict[str, Any]:
    """Return the verdict on the release, as ``phlare compare`` gives it, and the list of the range's releases."""
    page, service = scope.page, scope.service
    context: dict[str, Any] = {
        "has_calls": bool(service.summary("").calls),
        "history": [
            {
                **call_figures(service.summary(one.name)),
                "name": one.name,
                "first": as_datetime(one.start_ms),
                "last": as_datetime(min(one.end_ms, service.end_ms)),
                "address": scope.link(tab="releases", release=one.name, baseline=None),
            }
            for one in service.activity.releases
        ],
    }
    if scope.before is None:
        return context
    found = page.reader.log.value(get_comparer().compare(scope.before, scope.now, SMALLEST_CHANGE))
    sides = dict(parse_qsl(difference(scope.before, scope.now).partition("?")[2]))
    return context | {
        "comparison": found,
        "verdict": _VERDICTS[found.verdict],
        "summary": summary_lines(found, service.main_type, SMALLEST_CHANGE)[len(found.handlers or ()) :],
        "caveat": f"{found.why_unsure} {caveat(found)}".strip(),
        "changes": [_change(scope, one) for one in found.handlers or ()],
        "functions": [
            {
                "name": one.function,
                "before": shown_share(one.left_share),
                "now": shown_share(one.right_share),
                "address": page.link("/diff", {**sides, "service": service.name, "fn": one.function}),
            }
            for one in further_causes(found)
        ],
        "upgrades": [(upgrade, upgrade in blamed_upgrades(found)) for upgrade in found.upgrades],
        "diff_address": page.link("/diff", {**sides, "service": service.name}),
        "export_address": page.link("/report/diff", {**sides, "type": None, "profile_type": service.main_type.id}),
    }


def handler_verdicts(scope: ServiceScope, handlers: Iterable[Handler]) -> dict[Handler, dict[str, str]]:
    """Return the verdict on each of ``handlers`` since the baseline, if there is one."""
    if scope.before is None or not scope.service.main_type.is_cpu_time:
        return {}
    found = scope.page.reader.log.value(get_comparer().compare_calls(scope.before, scope.now, SMALLEST_CHANGE))
    tab = scope.link(tab="releases")
    verdicts = {
        one.handler: {"brief": "not compared", "text": one.reason, "address": tab} for one in found.not_compared
    }
    verdicts |= {one.handler: _change(scope, one) for one in found.changes or ()}
    brief = "not compared" if found.changes is None else "no significant change"
    usual = verdicts.get(WHOLE_SERVICE, {"brief": brief, "text": found.problem, "address": tab})
    return {one: verdicts.get(one) or verdicts.get(Handler(one.label, one.name), usual) for one in handlers}


def _change(scope: ServiceScope, one: HandlerChange) -> dict[str, str]:
    change = {"trend": "worse" if one.is_worse else "better", "text": describe_handler(one)}
    if one.handler == WHOLE_SERVICE:
        return change | {"brief": f"{change['trend']} as a whole", "address": scope.link(tab="releases")}
    line = f"{one.cause.site.file}:{one.cause.site.line}" if one.cause and one.cause.site.file else None
    show = "failed" if one.signs.get(Measure.FAILURES, 0) > 0 else ""
    brief = "new" if one.is_new else ", ".join(islice(_differences(one), _MAX_DIFFERENCES))
    return change | {"brief": brief, "address": scope.endpoint(one.handler, line=line, show=show)}


def _differences(change: HandlerChange) -> Iterator[str]:
    for measure in _DIFFERENCES:
        if measure in change.signs:
            added = change.right.mean(measure) - change.left.mean(measure)
            yield f"{sign_of(added)}{shown_measure(measure, abs(added))}{MEASURE_TABLE[measure].suffix}"
