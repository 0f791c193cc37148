"""The Releases tab of a service, and the verdicts in its table of endpoints."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import parse_qsl

from ingest.attention.findings import difference
from ingest.profiles.calls import Handler
from ingest.releases.analysis.call_changes import HandlerChange
from ingest.releases.analysis.call_summary import describe_handler
from ingest.releases.analysis.comparison import ComparisonVerdict
from ingest.releases.analysis.summary import caveat, sentence
from ingest.releases.notification import SMALLEST_CHANGE
from ingest.ui.figures import as_datetime, call_figures, shown_share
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


def releases_tab(scope: ServiceScope) -> dict[str, Any]:
    """Return the verdict on the release, as ``phlare compare`` gives it, and the list of the range's releases."""
    page, service = scope.page, scope.service
    context: dict[str, Any] = {
        "has_calls": bool(service.stats("").calls),
        "history": [
            {
                **call_figures(service.stats(one.name)),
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
        "summary": "" if found.handlers else sentence(found, service.main_type, SMALLEST_CHANGE),
        "caveat": found.why_unsure or caveat(found),
        "changes": [_change(scope, one) for one in found.handlers or ()],
        "functions": [
            {
                "name": one.function,
                "before": shown_share(one.left_share),
                "now": shown_share(one.right_share),
                "address": page.link("/diff", {**sides, "fn": one.function}),
            }
            for one in found.findings
            if one.is_cause
        ],
        "diff_address": page.link("/diff", sides),
        "export_address": page.link("/report/diff", {**sides, "type": None, "profile_type": service.main_type.id}),
    }


def handler_verdicts(scope: ServiceScope) -> dict[Handler, dict[str, Any]]:
    """Return the routes and tasks that changed significantly since the baseline."""
    if scope.before is None:
        return {}
    found = scope.page.reader.log.value(get_comparer().compare(scope.before, scope.now, SMALLEST_CHANGE))
    return {one.handler: _change(scope, one) for one in found.handlers or ()}


def _change(scope: ServiceScope, one: HandlerChange) -> dict[str, Any]:
    trend = "worse" if one.is_worse else "better"
    return {
        "trend": trend,
        "brief": trend,
        "text": describe_handler(one),
        "address": scope.endpoint(one.handler) if one.handler.name else scope.link(),
    }
