"""Findings about services that crash again and again, or have stopped serving.

A service is busy if it had calls in each of its last three minutes. A crash loop ends only two to six minutes after the
last death, because supervisors wait longer before each restart.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final

import msgspec

from ingest.alerting.rules.templates import Piece
from ingest.insights.calls.kinds import CallKind
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.deaths import read_death_cause
from ingest.insights.findings.findings import Condition, Finding, service_page
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.suppression import SuppressedChange, SuppressionRule, first_rule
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
from ingest.insights.process_state.reader import ProcessStateReader, TotalRow, of_service, upload_at
from ingest.insights.process_state.thresholds import LOOP_CRASHES
from ingest.insights.process_state.uploads import Silence, Uploader, read_uploaders
from ingest.profiles.calls import LABEL_CALL_KIND
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.processes import host_of
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CALLS, FAILURES
from phlareweb.common.profiles.process_state import (
    DEATHS,
    ENDED_PREFIX,
    HEARTBEATS,
    RESIDENT,
    SERVING,
    STOPPED,
    TIMED_OUT,
    TRANSIENT,
)
from phlareweb.common.text.units import counted, shown_ns
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: Covers the slowest crash loop.
_LOOK_BACK_MS: Final = LOOP_CRASHES * MAX_RESTART_MS
_IS_RUN: Final = Matcher(LABEL_CALL_KIND, "=", CallKind.RUN.value)
_IS_NO_RUN: Final = Matcher(LABEL_CALL_KIND, "!=", CallKind.RUN.value)
_VANISHED: Final = "uploads stopped without a shutdown"


def check_down(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding for each service that is down.

    This takes one query, unless a process has just died or a busy service has just had its last call.
    """
    return _DownCheck(scope, last).run()


class _DownCheck:
    """One run of the check."""

    def __init__(self, scope: CheckScope, last: CheckResult[None]) -> None:
        self._scope = scope
        self._reader = scope.reader
        self._recent = scope.latest(2 * MAX_RESTART_MS)
        self._now_ms = self._recent.end_ms
        self._known = last.by_subject
        # A service that fell silent while uploads were lost stays a suspect, however long that takes.
        self._since_ms = {
            change.service: change.since_ms for change in last.suppressed if change.last_ms >= scope.succeeded_ms
        }
        self._since_ms |= {service: finding.since_ms for service, finding in self._known.items()}

    def run(self) -> CheckResult[None]:
        findings, suppressed = [], []
        deaths, heartbeats = self._reader.rows(self._recent, (DEATHS, HEARTBEATS), (LABEL_SERVICE_NAME,), MS_PER_MINUTE)
        for service in sorted({*self._since_ms, *_suspects(deaths, heartbeats, self._now_ms)}):
            result = self._check(service)
            if isinstance(result, Finding):
                findings.append(result)
            elif result is not None:
                suppressed.append(result)
        # An overloaded server may look healthy again by the time that a silence is long enough for an outage.
        is_unconfirmed = bool(suppressed) or any(finding.is_unconfirmed for finding in findings)
        has_doubts = is_unconfirmed or _is_any_late(heartbeats, self._now_ms)
        return CheckResult(
            tuple(findings), suppressed=tuple(suppressed), lacks_uploads=has_doubts and self._loses_uploads
        )

    def _check(self, service: str) -> Finding | SuppressedChange | None:
        reader, now_ms, known = self._reader, self._now_ms, self._known.get(service)
        start_ms = max(self._since_ms.get(service, now_ms) - _LOOK_BACK_MS, now_ms - DEATH_HOURS * MS_PER_HOUR)
        sel = replace(of_service(self._recent, service), start_ms=start_ms)
        activity = _read_activity(reader, sel)
        loop = find_crash_loop(activity, now_ms)
        outage = loop or find_interruption(activity, now_ms)
        if outage is None:
            return None
        if known is not None and not known.is_unconfirmed:
            return _finding(reader, sel, service, outage, known.since_ms)
        if loop is None and (rule := first_rule(self._upload_rules(service))):
            # Only what has arrived counts.
            if proven := find_interruption(activity, _last_upload_ms(reader, sel)):
                return _finding(reader, sel, service, proven, proven.since_ms)
            text = "no calls were reported, and no shutdown"
            return known or SuppressedChange(
                service=service, subject=service, text=text, rules=(rule.name,), since_ms=outage.since_ms
            )
        if outage.kind is OutageKind.VANISHED and (unconfirmed := self._silence_finding(service, outage)):
            return unconfirmed
        return _finding(reader, sel, service, outage, outage.since_ms)

    def _upload_rules(self, service: str) -> Iterator[SuppressionRule]:
        has_just_resumed = self._scope.now_ms - self._scope.resumed_ms < OUTAGE_MS
        if has_just_resumed or self._loses_uploads:
            yield SuppressionRule.UPLOADS_LOST
        if self._scope.sources.may_be_delayed(service):
            yield SuppressionRule.UPLOADS_DELAYED

    def _silence_finding(self, service: str, outage: Outage) -> Finding | None:
        """Return the finding that a service has stopped uploading, or None if that proves that it is down."""
        around = replace(self._recent, start_ms=outage.silent_ms - OUTAGE_MS, end_ms=outage.silent_ms + OUTAGE_MS)
        silence = Silence.of(service, read_uploaders(self._reader, around), self._current_uploaders)
        # When the network returns, services catch up one after another, and the longer it was cut, the later.
        until_ms = self._now_ms + min(self._now_ms - around.end_ms, OUTAGE_MS)
        known = self._known.get(service)
        if known is None or known.condition is None:
            if silence.proves_outage:
                return None
            return _unconfirmed_finding(service, outage.silent_ms, until_ms, is_severe=not silence.points_to_server)
        if silence.proves_outage:
            return known if self._now_ms < known.condition.unconfirmed_until_ms else None
        return _unconfirmed_finding(service, known.since_ms, until_ms, known.condition.is_severe)

    @cached_property
    def _loses_uploads(self) -> bool:
        return self._scope.sources.loses_uploads()

    @cached_property
    def _current_uploaders(self) -> list[Uploader]:
        return read_uploaders(self._reader, self._scope.latest(OUTAGE_MS))


def _is_any_late(heartbeats: Sequence[TotalRow], now_ms: int) -> bool:
    """Return whether a running service has no heartbeat in the last minute. The rows have steps of a minute."""
    latest = {row.labels: row for row in sorted(heartbeats)}
    return any(row.time_ms < now_ms - MS_PER_MINUTE and row.leaf not in (STOPPED, TRANSIENT) for row in latest.values())


def _suspects(deaths: Sequence[TotalRow], heartbeats: Sequence[TotalRow], now_ms: int) -> Iterator[str]:
    yield from (label_value(row.labels, LABEL_SERVICE_NAME) for row in deaths)
    serving_ms: dict[str, list[int]] = defaultdict(list)
    for row in heartbeats:
        if row.leaf == SERVING:
            serving_ms[label_value(row.labels, LABEL_SERVICE_NAME)].append(row.time_ms)
    for service, times_ms in serving_ms.items():
        if now_ms - max(times_ms) > OUTAGE_MS and was_busy(times_ms):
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
    if not crash.is_run:
        for death in read_deaths(reader, upload):
            return read_death_cause(
                reader, sel, replace(death, process=crash.process), read_last_stack(reader, sel, death)
            )
    for failure in reader.stacks(upload, FAILURES):
        cause = Cause.of_failure(failure.stack.crash_site, failure.leaf.removeprefix(ENDED_PREFIX))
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
        change, cause = _VANISHED, Cause(host=outage.host)
        text = (
            f"{service} has reported no call since {since}, and was not shut down. "
            "Its processes were killed or are frozen, or cannot reach this server."
        )
    return Finding(
        kind=FindingKind.DOWN,
        subject=service,
        service=service,
        title="No process is serving" if is_down else "Crash loop",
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


def _unconfirmed_finding(service: str, since_ms: int, until_ms: int, is_severe: bool) -> Finding:
    note = "Either the uploads do not reach this server, or the processes were killed or are frozen."
    return Finding(
        kind=FindingKind.DOWN,
        subject=service,
        service=service,
        title="No uploads",
        change=_VANISHED,
        condition=Condition(
            kind=SymptomKind.DOWN,
            key="\0uploads",  # an outage that follows is an incident of its own
            is_severe=is_severe,
            is_lasting=True,
            note=(Piece(note, True),),
            unconfirmed_until_ms=until_ms,
        ),
        text=f"{service} has uploaded nothing since {shown_ns(since_ms * NS_PER_MS)} UTC, without a shutdown. {note}",
        path=service_page(service, since_ms - MS_PER_HOUR // 2),
        since_ms=since_ms,
        is_failing=True,
    )
