"""Decides whether stalls are an incident: an event loop that serves requests is blocked far more than before."""

import dataclasses
from collections import Counter
from typing import Final

import numpy as np
from msgspec.structs import replace

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.change_points import strongest_suffix
from ingest.insights.findings.findings import Condition, Finding, endpoint
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.findings.scope import CheckScope
from ingest.insights.findings.thresholds import MAX_RISE_MS, SEVERE_TIME, STALL_MINUTES
from ingest.insights.service_stats.stalls import stall_cause
from ingest.profiles.calls import CALL_LABELS, LABEL_ROUTE, Handler, handler_of
from ingest.profiles.labels.selector import Matcher
from ingest.querier.observations import PROCESS_LABELS
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CALLS, STALL_TIME, STALLS
from phlareweb.common.text.units import quantity
from phlareweb.common.time_units import MS_PER_MINUTE, NS_PER_MS

#: Fractions of the time. From the first, stalls can explain slower routes; from the second, they notify on their own.
_MIN_BLOCKED, _NOTABLE_BLOCKED = 0.03, 0.1
#: Compared with the minutes before. A loop that has always been blocked is a finding, but no incident.
_MIN_FACTOR: Final = 3
#: A baseline has this many minutes, and a burst has fewer.
_MIN_MINUTES: Final = 5
_RECENT_MINUTES: Final = 3
#: A call waits for the loop at each ``await``, and so for several stalls.
_STALLS_PER_CALL: Final = 5


def with_blocked_loop(scope: CheckScope, finding: Finding, known: Condition | None) -> Finding:
    """Return a finding about stalls with its condition, if they are an incident. ``known`` is the last condition."""
    sel = scope.reader.bounded(scope.latest(STALL_MINUTES * MS_PER_MINUTE - 1))
    blocked = _read_blocked(scope, sel)
    if (level := blocked[-_RECENT_MINUTES:].mean()) < _MIN_BLOCKED:
        return finding
    first, _ = strongest_suffix(np.minimum(blocked, level) - level / 2)
    since_ms = known.since_ms if known else sel.start_ms + first * MS_PER_MINUTE
    if sel.end_ms - since_ms > MAX_RISE_MS or not (known or _is_new(scope, sel, blocked, first)):
        return finding
    high = (first + np.flatnonzero(blocked[first:] >= level / 2))[-_MIN_MINUTES:]
    start_ms, last_ms = (sel.start_ms + int(minute) * MS_PER_MINUTE for minute in (high[0], high[-1] + 1))
    latest = dataclasses.replace(sel, start_ms=start_ms)
    counts, times = scope.reader.rows(latest, (STALLS, STALL_TIME), CALL_LABELS, MAX_RISE_MS, by_leaf=False)
    handlers: Counter[Handler | None] = Counter()
    for row in times:
        handlers[handler_of(dict(row.labels), counted=())] += row.total
    text, handler, site = stall_cause(lambda part: scope.reader.profile(part, STALL_TIME), latest, handlers)
    # The first and the last minute may be blocked only in part.
    inner = blocked[high[0] + 1 : high[-1]]
    fraction = min(1.0, float((inner if len(inner) else blocked[high]).mean()))
    stall_ns = handlers.total() / max(1, sum(row.total for row in counts))
    wait_ns = stall_ns / max(1 - fraction, 0.1)  # stalls follow each other more often as the loop fills
    is_lasting = fraction >= _NOTABLE_BLOCKED and len(high) >= _MIN_MINUTES
    return replace(
        finding,
        title=f"Event loop, in {handler.title}" if handler else "Event loop",
        change=f"blocked {100 * fraction:.0f} % of the time, {quantity(round(stall_ns), 'nanoseconds')} per stall",
        cause=brief_site(site) or text,
        path=endpoint(scope.service, handler, site, since_ms) if handler else finding.path,
        handlers=(handler,) if handler else (),
        condition=Condition(
            kind=SymptomKind.BLOCKED,
            cause=Cause(site=site),
            since_ms=since_ms,
            last_ms=min(last_ms, sel.end_ms),
            is_severe=fraction >= 1 / 2 and wait_ns >= SEVERE_TIME.added,
            is_lasting=is_lasting,
            is_minor=not is_lasting and (known is None or known.is_minor),
            max_delay_ns=_STALLS_PER_CALL * wait_ns,
        ),
    )


def _read_blocked(scope: CheckScope, sel: Selection) -> F64:
    """Return the fraction of each minute for which the worst process was blocked."""
    _, [stalled] = scope.reader.totals(sel, (STALL_TIME,), PROCESS_LABELS, MS_PER_MINUTE, by_leaf=False)
    blocked = np.zeros((sel.end_ms - sel.start_ms) // MS_PER_MINUTE + 1)
    np.maximum.at(blocked, stalled.step, stalled.total / (MS_PER_MINUTE * NS_PER_MS))
    return blocked


def _is_new(scope: CheckScope, sel: Selection, blocked: F64, first: int) -> bool:
    """Return whether the loop served requests before a minute, and was blocked far less meanwhile."""
    routes = dataclasses.replace(sel, matchers=(*sel.matchers, Matcher(LABEL_ROUTE, "!=", "")))
    _, [requests] = scope.reader.totals(routes, (CALLS,), (), MS_PER_MINUTE, by_leaf=False)
    usual = blocked[requests.step[requests.step < first]]
    return len(usual) >= _MIN_MINUTES and bool(_MIN_FACTOR * usual.mean() <= blocked[first:].mean())
