"""The rows of a table of lines as JSON documents."""

from __future__ import annotations

from typing import Any, Final

from phlareweb.common.line_costs.costs import DESTINATION_FILE, STATEMENT_FILE, CostKind
from phlareweb.common.line_costs.rows import NAMED_ROWS, LineCosts, LineRow, is_own_work, time_parts

_Document = dict[str, Any]

_MAX_LEAVES: Final = 4


def time_document(row: LineRow) -> _Document:
    """Describe a line's part of a call's duration."""
    leaves = [leaf for leaf in row.leaves() if leaf.shown.site.function and not is_own_work(leaf, row)]
    leaves.sort(key=lambda leaf: -max(map(_time_ns, leaf)))
    return {
        **_sampled_line(row),
        **_times(row),
        "parts": [{"name": name, "mean_ns": mean_ns} for _, name, mean_ns in time_parts(row.now.costs)],
        "queries": row.now.part(CostKind.QUERIES),
        "outgoing_calls": row.now.part(CostKind.OUTGOING_CALLS) or None,
        "callees": [_callee(leaf) for leaf in leaves[:_MAX_LEAVES]],
        "meanwhile": [{"name": name, "mean_ns": mean_ns} for name, mean_ns in row.now.meanwhile().items()],
    }


def inclusive_document(row: LineRow) -> _Document:
    """Describe a line whose costs include all that it calls."""
    return {**_sampled_line(row), **_times(row)}


def size_document(row: LineRow) -> _Document:
    """Describe a line whose costs are bytes."""
    return {**_sampled_line(row), "bytes": row.now.total}


def share_document(row: LineRow) -> _Document:
    """Describe a line whose costs are fractions of a total."""
    share, baseline_share = (side.total if side.costs else None for side in row)
    return {**_sampled_line(row), "share": share, "baseline_share": baseline_share}


def _sampled_line(row: LineRow) -> _Document:
    site = row.shown.site
    return {
        **site._replace(function=NAMED_ROWS.get(site, (site.function,))[0])._asdict(),
        "text": row.shown.text,
        "library_call": row.shown.library_call,
        "has_few_samples": row.now.has_few_samples,
        "baseline_has_few_samples": row.before.has_few_samples,
    }


def _callee(leaf: LineRow) -> _Document:
    count = leaf.now.part(CostKind.OUTGOING_CALLS) or leaf.now.part(CostKind.QUERIES)
    is_operation = leaf.shown.site.file in (DESTINATION_FILE, STATEMENT_FILE)
    figures = {"count": count if is_operation else None, "failure_rate": leaf.now.failure_rate}
    return {"name": leaf.shown.site.function, "title": leaf.shown.site.qualified_name, **_times(leaf), **figures}


def _time_ns(costs: LineCosts) -> float:
    return costs.part(CostKind.OUTGOING_TIME) if costs.site.file == DESTINATION_FILE else costs.total


def _times(row: LineRow) -> _Document:
    now_ns, before_ns = (_time_ns(side) if side.costs else None for side in row)
    return {"mean_ns": now_ns, "baseline_ns": before_ns}
