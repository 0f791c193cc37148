"""The changes of a comparison as JSON objects, for the API and for notifications."""

from dataclasses import asdict
from typing import Any, Final

from ingest.insights.releases.analysis.call_changes import Cause, HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_undecided
from ingest.insights.releases.analysis.comparison import MAX_FINDINGS, ChangeKind, Comparison, FunctionChange
from ingest.insights.releases.analysis.growth import SiteGrowth
from ingest.insights.releases.analysis.memory import MemoryChange
from ingest.insights.releases.analysis.summary import blamed_upgrades, caveat, functions_named, sentence, summary_lines
from ingest.insights.releases.analysis.upgrades import Upgrade, describe_upgrades
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.profile_type import ProfileType

_CHANGES: Final = {1: ChangeKind.GREW, 0: None, -1: ChangeKind.SHRANK}


def comparison_document(found: Comparison, profile_type: ProfileType, smallest_change: float) -> dict[str, Any]:
    """Return a whole comparison as a JSON object."""
    return {
        "sentence": sentence(found, profile_type, smallest_change),
        "lines": summary_lines(found, profile_type, smallest_change),
        "named": functions_named(found),
        "verdict": found.verdict,
        "why_unsure": found.why_unsure,
        "may_be_worse": found.may_be_worse,
        "caveat": caveat(found),
        "per_call": found.handlers is not None,
        "why_not_per_call": found.why_not_per_call,
        "handlers": [handler_document(change) for change in (found.handlers or ())[:MAX_FINDINGS]],
        "not_compared": [{**handler._asdict(), "reason": reason} for handler, reason in found.not_compared],
        "discounted": [{**increase.handler._asdict(), "reason": increase.reason} for increase in found.discounted],
        "undecided": [
            {**change.handler._asdict(), "reason": "".join(describe_undecided([change], str))}
            for change in found.undecided
        ],
        "scripts": [
            {**handler._asdict(), "left": _side_document(left), "right": _side_document(right)}
            for handler, left, right in found.scripts[:MAX_FINDINGS]
        ],
        "left": asdict(found.left),
        "right": asdict(found.right),
        "findings": [function_document(finding) for finding in found.findings],
        "memory": found.memory and _memory_document(found.memory),
        "crashes": found.crashes and asdict(found.crashes),
        "upgrades": [
            {**_upgrade_document(upgrade), "is_cause": upgrade in blamed_upgrades(found)} for upgrade in found.upgrades
        ],
        "upgrade_sentence": describe_upgrades(found.upgrades),
    }


def function_document(change: FunctionChange) -> dict[str, Any]:
    """Return a function's change as a JSON object."""
    fields = {name: value for name, value in asdict(change).items() if name not in ("is_relocated", "cost", "module")}
    return fields | {"points": change.points}


def handler_document(change: HandlerChange) -> dict[str, Any]:
    """Return a handler's change as a JSON object."""
    of_queries = change.causes.get(Measure.QUERIES)
    return {
        **change.handler._asdict(),
        "left": _side_document(change.left),
        "right": _side_document(change.right),
        **{info.change_json_name: _CHANGES[change.signs.get(measure, 0)] for measure, info in MEASURE_TABLE.items()},
        "is_new": change.is_new,
        "cause": change.cause and _cause_document(change.cause),
        "query_source": of_queries.site.position if of_queries else "",
        "points": change.points,
    }


def _side_document(summary: CallSummary) -> dict[str, float | None]:
    means = {
        info.json_name: summary.mean_or_none(measure) if info.is_nullable else summary.mean(measure)
        for measure, info in MEASURE_TABLE.items()
    }
    quantiles = {"median_ns": summary.median_ns, "p95_ns": summary.p95_ns}
    return {"calls": summary.calls, "warm_up_calls": summary.warm_up_calls, **means, **quantiles}


def _cause_document(cause: Cause) -> dict[str, Any]:
    growth = cause.growth
    return {
        **cause.site._asdict(),
        "detail": cause.detail,
        "caller": cause.caller and cause.caller._asdict(),
        "origin": growth and _growth_document(growth.origin),
        "deepest": growth and _growth_document(growth.deepest),
        "upgrade": growth and growth.upgrade and _upgrade_document(growth.upgrade),
    }


def _growth_document(growth: SiteGrowth) -> dict[str, Any]:
    return {"function": growth.site.function, "file": growth.site.file, "left": growth.before, "right": growth.after}


def _upgrade_document(upgrade: Upgrade) -> dict[str, Any]:
    return {"package": upgrade.package, "left": upgrade.before, "right": upgrade.after}


def _memory_document(change: MemoryChange) -> dict[str, Any]:
    return {name: getattr(change, name) for name in ("process", "left_bytes", "right_bytes", "points")}
