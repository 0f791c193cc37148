"""Findings about services that crash again and again, or have stopped serving."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

import msgspec

from ingest.insights.calls.kinds import CallKind
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.deaths import read_death_cause
from ingest.insights.findings.findings import Condition, Finding, service_page
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.thresholds import DEATH_HOURS
from ingest.insights.process_state.availability import (
    MAX_RESTART_MS,
    OUTAGE_MS,
    Crash,
    Outage,
    OutageKind,
    Program,
    ServiceActivity,
    find_crash_loop,
    find_interruption,
    was_busy,
)
from ingest.insights.process_state.deaths import read_deaths, read_last_stack
from ingest.insights.process_state.reader import ProcessStateReader, of_service, upload_at
from ingest.insights.process_state.thresholds import LOOP_CRASHES
from ingest.profiles.call_types import CALLS, FAILURES
from ingest.profiles.calls import LABEL_CALL_KIND
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.process_state import (
    DEATHS,
    ENDED_PREFIX,
    HEARTBEATS,
    RESIDENT,
    SERVING,
    TIMED_OUT,
)
from ingest.profiles.processes import host_of
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from ingest.text.units import counted, shown_ns
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: Covers the slowest crash loop.
_LOOK_BACK_MS: Final = LOOP_CRASHES * MAX_RESTART_MS
_IS_RUN: Final = Matcher(LABEL_CALL_KIND, "=", CallKind.RUN.value)
_IS_NO_RUN: Final = Matcher(LABEL_CALL_KIND, "!=", CallKind.RUN.value)


def check_down(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding for each service that is down.

    This takes one query, unless a process has just died or a busy service has just had its last call.
    """
    return CheckResult(tuple(_findings(scope, last.by_subject)))


def _findings(scope: CheckScope, known: Mapping[str, Finding]) -> Iterator[Finding]:
    reader, recent = scope.reader, scope.latest(2 * MAX_RESTART_MS)
    now_ms, has_resumed = recent.end_ms, scope.now_ms - scope.resumed_ms < OUTAGE_MS
    for service in sorted({*known, *_suspects(reader, recent)}):
        since_ms = known[service].since_ms if service in known else now_ms
        start_ms = max(since_ms - _LOOK_BACK_MS, now_ms - DEATH_HOURS * MS_PER_HOUR)
        sel = replace(of_service(recent, service), start_ms=start_ms)
        activity = _read_activity(reader, sel)
        if (outage := find_crash_loop(activity, now_ms)) is None:
            outage = find_interruption(activity, now_ms)
            if outage is not None and service not in known and (has_resumed or scope.sources.may_be_delayed(service)):
                outage = find_interruption(activity, _last_upload_ms(reader, sel))
        if outage is not None:
            yield _finding(reader, sel, service, outage, since_ms if service in known else outage.since_ms)


def _suspects(reader: ProcessStateReader, sel: Selection) -> Iterator[str]:
    deaths, heartbeats = reader.rows(sel, (DEATHS, HEARTBEATS), (LABEL_SERVICE_NAME,), MS_PER_MINUTE)
    yield from (label_value(row.labels, LABEL_SERVICE_NAME) for row in deaths)
    serving_ms: dict[str, list[int]] = defaultdict(list)
    for row in heartbeats:
        if row.leaf == SERVING:
            serving_ms[label_value(row.labels, LABEL_SERVICE_NAME)].append(row.time_ms)
    for service, times_ms in serving_ms.items():
        if sel.end_ms - max(times_ms) > OUTAGE_MS and was_busy(times_ms):
            yield service


def _read_activity(reader: ProcessStateReader, sel: Selection) -> ServiceActivity:
    names = reader.process_labels(sel)
    deaths, heartbeats = reader.rows(sel, (DEATHS, HEARTBEATS), names)
    [failed_runs] = reader.rows(_with(sel, _IS_RUN), (FAILURES,), names)
    start_ms, [calls] = reader.totals(_with(sel, _IS_NO_RUN), (CALLS,), (), MS_PER_SECOND)
    by_program: dict[Labels, list[tuple[int, str]]] = defaultdict(list)
    for row in heartbeats:
        by_program[row.labels].append((row.time_ms, row.leaf))
    # A timeout is the symptom of a slow call, and a script that is killed at each run is not restarted.
    runs = {(row.time_ms, row.labels) for row in failed_runs}
    crashes = runs | {(row.time_ms, row.labels) for row in deaths if row.leaf != TIMED_OUT}
    return ServiceActivity(
        calls_ms=[start_ms + step * MS_PER_SECOND for step in sorted(set(calls.step.tolist()))],
        crashes=[Crash(*crash, is_run=crash in runs) for crash in sorted(crashes)],
        programs=[Program.of(own, host_of(labels)) for labels, own in by_program.items()],
        last_upload_ms=_last_upload_ms(reader, sel) if crashes else 0,
    )


def _last_upload_ms(reader: ProcessStateReader, sel: Selection) -> int:
    """Return the time, by the service's own clock, up to which its uploads have arrived."""
    [rows] = reader.rows(sel, (RESIDENT,), (), MS_PER_SECOND)
    return max((row.time_ms for row in rows), default=0)


def _with(sel: Selection, matcher: Matcher) -> Selection:
    return replace(sel, matchers=(*sel.matchers, matcher))


def _cause(reader: ProcessStateReader, sel: Selection, crash: Crash) -> Cause:
    upload = upload_at(sel, crash.process, crash.time_ms)
    for death in () if crash.is_run else read_deaths(reader, upload):
        return read_death_cause(reader, sel, replace(death, process=crash.process), read_last_stack(reader, sel, death))
    for failure in reader.stacks(upload, FAILURES):
        cause = Cause.of_failure(failure.stack.site, failure.leaf.removeprefix(ENDED_PREFIX))
        return msgspec.structs.replace(cause, host=host_of(crash.process))
    return Cause()


def _finding(reader: ProcessStateReader, sel: Selection, service: str, outage: Outage, since_ms: int) -> Finding:
    since, cause = f"{shown_ns(outage.since_ms * NS_PER_MS)} UTC", Cause()
    is_down = outage.kind is not OutageKind.CRASH_LOOP
    path = service_page(service, since_ms - MS_PER_HOUR // 2)
    if outage.crashes:
        last = outage.crashes[-1]
        change, cause = counted(len(outage.crashes), "death"), _cause(reader, sel, last)
        release, *others = {label_value(crash.process, "release") for crash in outage.crashes}
        if release and not others:
            change += f" in release {release}"
        predicate = "is down" if is_down else "keeps crashing"
        text = f"{service} {predicate}: {change} since {since}. The last: {cause.brief_ending}."
        path = service_page(service, since_ms - MS_PER_HOUR // 2, tab="runs" if last.is_run else "deaths")
    else:
        change, cause = "stopped without a shutdown", Cause(host=outage.host)
        text = (
            f"{service} has reported no call since {since}, and was not shut down. "
            "Its processes were killed or are frozen, or cannot reach this server."
        )
    return Finding(
        kind=FindingKind.DOWN,
        subject=service,
        service=service,
        title="Down" if is_down else "Crash loop",
        change=change,
        cause=cause.brief_ending,
        condition=Condition(
            kind=SymptomKind.DOWN,
            cause=cause,
            is_severe=True,
            is_lasting=True,
            is_partial=outage.is_serving,
            last_ms=outage.crashes[-1].time_ms if outage.is_serving else 0,
        ),
        text=text,
        path=path,
        since_ms=since_ms,
        size=2.0 if is_down else 1.0,
        is_failing=is_down,
    )
