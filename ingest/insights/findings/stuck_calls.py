"""Findings about calls that have run far longer than their route or task ever needs."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import astuple

from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Finding, Link, endpoint, service_page
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.process_state.call_notes import CallNotes
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader, of_service
from ingest.insights.process_state.running import MAX_SNAPSHOTS_READ, RunningCalls, read_running, with_lines
from ingest.insights.process_state.snapshots import MAX_SNAPSHOT_AGE_MS
from ingest.insights.process_state.stacks import CodeStack
from ingest.insights.process_state.thresholds import MIN_STUCK_SECONDS
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite
from phlareweb.common.profiles.process_state import RUNNING_CALLS, age_seconds
from phlareweb.common.text.process_state_lines import lock_pieces
from phlareweb.common.text.units import counted, elapsed, quantity
from phlareweb.common.time_units import MS_PER_HOUR


def check_stuck_calls(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding for each line of a service at which the oldest stuck call of a handler is.

    This takes one query unless a call is old enough to be stuck.
    """
    # Ages are rounded, so the start of a stuck call would move, and a dismissed finding would return.
    return last.followed_by(_findings(scope.reader, scope.sources.durations, scope.latest(MAX_SNAPSHOT_AGE_MS)))


def _findings(reader: ProcessStateReader, history: DurationHistory, recent: Selection) -> Iterator[Finding]:
    [rows] = reader.rows(recent, (RUNNING_CALLS,), (LABEL_SERVICE_NAME,), MAX_SNAPSHOT_AGE_MS + 1)
    old = (row for row in rows if (age_seconds(row.leaf) or 0) >= MIN_STUCK_SECONDS)
    for service in sorted({label_value(row.labels, LABEL_SERVICE_NAME) for row in old}):
        sel = of_service(recent, service)
        stuck = [calls for calls in read_running(reader, history, sel) if calls.stuck]
        by_line: dict[CallSite, list[RunningCalls]] = defaultdict(list)
        for calls in with_lines(reader, sel, stuck, MIN_STUCK_SECONDS)[:MAX_SNAPSHOTS_READ]:
            by_line[_stack_of(calls).site].append(calls)
        if unread := stuck[MAX_SNAPSHOTS_READ:]:
            by_line[NO_SITE] += unread
        yield from map(_finding, by_line.values())


def _stack_of(calls: RunningCalls) -> CodeStack:
    return calls.lines[0].stack if calls.lines else CodeStack()


def _note(notes: CallNotes) -> tuple[Piece, ...]:
    """Return the sentences of an incident's message with the oldest call's pid and lock holder."""
    pieces = [] if notes.pid is None else [(f"The oldest call has pid {notes.pid}.", True)]
    if notes.lock is not None:
        pieces += [*[(" ", True)] * bool(pieces), *lock_pieces(*astuple(notes.lock))]
    return tuple(map(Piece._make, pieces))


def _finding(handlers: Sequence[RunningCalls]) -> Finding:
    first, count = min(handlers, key=lambda calls: calls.since_ms), sum(calls.stuck for calls in handlers)
    others = len(handlers) - 1
    subject = first.handler.title + (f" and {counted(others, 'other endpoint')}" if others else "")
    line = f" in {stack.title}" if (stack := _stack_of(first)).title else ""
    age = elapsed(first.oldest.age_seconds)
    state = f"is stuck{line} for {age}" if count == 1 else f"are stuck, the oldest{line} for {age}"
    if first.limit.usual_ns is None:
        usual = "No call of this route has finished in the last days."
    else:
        usual = f"Its calls usually end within {quantity(round(first.limit.usual_ns), 'nanoseconds')}."
    notes = first.lines[0].notes if first.lines else CallNotes()
    pid = "" if notes.pid is None else f" (pid {notes.pid})"
    lock = "" if notes.lock is None else f" {notes.lock.sentence}"
    from_ms = first.since_ms - MS_PER_HOUR // 2
    return Finding(
        kind=FindingKind.STUCK,
        service=first.service,
        title=subject,
        change=f"{counted(count, 'call')}, up to {age}",
        cause=stack.title,
        # The subject names the oldest call, which changes.
        condition=Condition(kind=SymptomKind.STUCK, cause=Cause(site=stack.site), key=stack.title, note=_note(notes)),
        subject=f"{first.service}\0{first.handler.title}",
        text=f"{counted(count, 'call')} of {subject} in {first.service} {state}{pid}.{lock} {usual}",
        path=endpoint(first.service, first.handler, None, from_ms),
        more=(Link("All running calls", service_page(first.service, from_ms)),),
        since_ms=first.since_ms,
        size=count,
        handlers=tuple(calls.handler for calls in handlers),
    )
