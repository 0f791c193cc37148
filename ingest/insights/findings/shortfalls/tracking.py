"""Finds the shortfalls of all services, and follows each one until its work succeeds again or is no longer observed."""

from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Final

import msgspec
from msgspec.structs import replace

from ingest.insights.findings.shortfalls.comparison import find_discard_onset, find_onset
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.earlier_days import HistoryReader, Precedent
from ingest.insights.findings.shortfalls.expectations import (
    Basis,
    Work,
    list_work,
    observed_minutes,
    series_of,
)
from ingest.insights.findings.shortfalls.screening import (
    PastFall,
    PrecedentCache,
    Screening,
    ScreeningContext,
    UploadRules,
)
from ingest.insights.findings.shortfalls.shortfall import Shortfall, succeeds_again, with_latest_figures
from ingest.insights.findings.shortfalls.thresholds import (
    MAX_LOWER_RATE_MS,
    MAX_SHORTFALL_MS,
    UNOBSERVED_MS,
)
from ingest.insights.findings.suppression import SuppressionRule, first_rule
from ingest.insights.findings.thresholds import MIN_BAD_CALLS
from phlareweb.common.time_units import MS_PER_MINUTE

#: With more handlers in one shortfall, that of the whole service stands for them.
_MAX_HANDLERS: Final = 3
#: Single handlers explain the shortfall of their service if they have this part of it.
_EXPLAINED_PART: Final = 0.7
#: After its end, a shortfall must be observed for this long to begin again.
_RELAPSE_MS: Final = 2 * MS_PER_MINUTE


class ShortfallState(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one check passes to the next. The keys are those of the work."""

    shortfalls: tuple[Shortfall, ...] = ()
    falls: dict[str, PastFall] = {}
    #: When the last shortfall of a work, and of a service, ended. Only what happens later can begin another one.
    ended_ms: dict[str, int] = {}


def track_shortfalls(
    last: ShortfallState,
    counts: WorkCounts,
    history: HistoryReader,
    links: Mapping[str, str],
    upload_rules: UploadRules,
) -> tuple[ShortfallState, list[tuple[Shortfall, SuppressionRule]]]:
    """Return the next state, and the new shortfalls that a rule suppresses.

    ``counts`` has steps of a minute, and ``links`` the service behind each address.
    """
    falls = {key: fall for key, fall in last.falls.items() if fall.since_ms >= counts.start_ms}
    ended_ms = {key: time_ms for key, time_ms in last.ended_ms.items() if time_ms >= counts.start_ms}
    shortfalls, suppressed = [], []
    for known in last.shortfalls:
        shortfall = with_latest_figures(known, counts, links)
        if succeeds_again(counts, known) or _has_expired(shortfall, counts.end_ms):
            ended_ms[known.work.key] = ended_ms[known.work.service] = counts.end_ms
        else:
            shortfalls.append(shortfall)
    context = ScreeningContext(counts, links, upload_rules, PrecedentCache(history, falls, counts.end_ms), ended_ms)
    for service in sorted(counts.services):
        for _, family in groupby(list_work(counts, service), lambda work: work.family):
            found = []
            for work in family:
                screening = _find_candidate(context, work, shortfalls)
                if screening is None:
                    continue
                rule = first_rule(screening.rules())
                if rule is None:
                    found.append(replace(screening.shortfall, is_unusual=screening.precedent is Precedent.UNUSUAL))
                else:
                    suppressed.append((screening.shortfall, rule))
            shortfalls += _whole_or_parts(found, shortfalls)
    return ShortfallState(tuple(shortfalls), falls, ended_ms), suppressed


def _has_expired(shortfall: Shortfall, now_ms: int) -> bool:
    is_lower_rate = shortfall.work.basis is Basis.RATE and not shortfall.has_stopped
    # Rare work is observed rarely.
    unobserved_ms = max(UNOBSERVED_MS, MIN_BAD_CALLS * MS_PER_MINUTE / shortfall.usual_rate)
    longest_ms = MAX_LOWER_RATE_MS if is_lower_rate else MAX_SHORTFALL_MS
    is_usual = now_ms - shortfall.since_ms > longest_ms and not shortfall.is_severe
    return is_usual or now_ms - shortfall.last_ms > unobserved_ms


def _is_covered(work: Work, shortfalls: Sequence[Shortfall]) -> bool:
    """Return whether a known shortfall includes a work."""
    return any(known.work.family == work.family and known.work.handler in (None, work.handler) for known in shortfalls)


def _find_candidate(context: ScreeningContext, work: Work, reported: Sequence[Shortfall]) -> Screening | None:
    """Return the screening of a work's shortfall, or None unless it has a new one that still goes on."""
    if _is_covered(work, reported):
        return None
    counts, series = context.counts, series_of(context.counts, work)
    find = find_discard_onset if work.is_unknown_task else find_onset
    onset = find(series, observed_minutes(counts, work))
    if onset is None:
        return None
    step = onset.step
    if series.succeeded[step] and not series.succeeded[step + 1 :].any():
        step += 1  # "No success since 13:17" must be true, although the trouble began during the minute before
    since_ms = counts.start_ms + step * MS_PER_MINUTE
    shortfall = Shortfall(
        work=work,
        since_ms=since_ms,
        last_ms=since_ms,
        usual_rate=onset.usual_rate,
        usual_share=onset.usual_share,
        release=counts.release_at(work.service, step),
    )
    shortfall = with_latest_figures(shortfall, counts, context.links)
    is_new = shortfall.last_ms >= context.ended_ms.get(work.key, 0) + _RELAPSE_MS
    if (
        not is_new
        or not shortfall.expected
        or _has_expired(shortfall, counts.end_ms)
        or succeeds_again(counts, shortfall)
    ):
        return None
    return Screening(context, shortfall, series, onset, reported)


def _whole_or_parts(found: list[Shortfall], reported: Sequence[Shortfall]) -> list[Shortfall]:
    """Choose which of a family's new shortfalls to report.

    That is the shortfall of all handlers together if there is one, and otherwise those of single handlers.
    """
    if not found or found[0].work.handler is not None:
        return found
    whole, *new_parts = found
    if whole.work.basis is not Basis.STATUSES and whole.has_stopped:
        return [whole]
    parts = [other for other in (*reported, *new_parts) if other.work.family == whole.work.family]
    is_explained = (
        sum(part.usual_rate * part.share for part in parts) >= _EXPLAINED_PART * whole.usual_rate * whole.share
    )
    return new_parts if is_explained and len(new_parts) <= _MAX_HANDLERS else [whole]
