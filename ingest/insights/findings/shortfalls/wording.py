"""Turns shortfalls and overdue jobs into findings, which say what was expected and why."""

from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Finding, endpoint, service_page
from ingest.insights.findings.kinds import SYMPTOM_TRAITS, FindingKind, SymptomKind
from ingest.insights.findings.shortfalls.expectations import Basis
from ingest.insights.findings.shortfalls.jobs import WatchedJob
from ingest.insights.findings.shortfalls.shortfall import Shortfall
from ingest.insights.findings.shortfalls.thresholds import STOPPED_SHARE
from ingest.insights.findings.suppression import SuppressedChange, SuppressionRule
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.outcomes import StatusClass, blames_server, class_of
from phlareweb.common.text.process_state_lines import every
from phlareweb.common.text.units import counted, elapsed, shown_ns
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_SECOND, NS_PER_MS

Note = tuple[Piece, ...]


def shortfall_finding(shortfall: Shortfall) -> Finding:
    """Return the finding of a shortfall."""
    work, status = shortfall.work, shortfall.status
    missing, expected = shortfall.expected - shortfall.succeeded, shortfall.expected
    title = work.handler.title if work.handler else "all tasks" if work.is_of_tasks else "all routes"
    cause = Cause(reason=status, queue=work.queue, release=shortfall.release)
    if server := work.server:
        kind, title = SymptomKind.UNAVAILABLE, f"calls to {server.title}"
        change = f"{missing} of {expected} {'failed' if class_of(status) is StatusClass.FAILED else 'rejected'}"
        blamed = server if blames_server(status) and not shortfall.serves_others else None
        cause = Cause(reason=status, server=blamed, destination=server.destination, release=shortfall.release)
        note = _of_server(shortfall)
    elif work.basis is Basis.STATUSES:
        is_rejection = class_of(status) is StatusClass.REJECTED
        kind = SymptomKind.REJECTING if is_rejection else SymptomKind.DIVERTED
        change = f"{missing} of {expected} {'rejected' if is_rejection else 'without the usual status'}"
        note = _note(f"Until then, {round(100 * (1 - shortfall.usual_share))} % had the usual status.")
    elif work.basis is Basis.SENT:
        kind, title = (
            SymptomKind.UNCONSUMED,
            f"{title} in the queue {work.queue}" if work.handler else f"queue {work.queue}",
        )
        change, note = f"{shortfall.succeeded} of {counted(expected, 'task')} ran", _of_queue(shortfall)
    else:
        kind, note = SymptomKind.IDLE, _of_rate(shortfall)
        change = f"{counted(shortfall.succeeded, 'call')} instead of about {float(f'{expected:.2g}'):.0f}"
    if shortfall.counted_ms > shortfall.since_ms:
        change += f" in the last {elapsed((shortfall.last_ms - shortfall.counted_ms) // MS_PER_SECOND)}"
    from_ms = shortfall.since_ms - MS_PER_HOUR // 2
    path = service_page(work.service, from_ms, **({"tab": "dependencies"} if server else {}))
    condition = Condition(
        kind=kind,
        cause=cause,
        last_ms=shortfall.last_ms,
        is_severe=shortfall.is_severe,
        is_lasting=True,
        note=note,
        shortfall=shortfall,
    )
    if work.handler and work.basis is Basis.STATUSES:
        path = endpoint(work.service, work.handler, None, from_ms)
    return _finding(condition, work.key, work.service, work.handler, (title, change), path, shortfall.since_ms)


def suppressed_change(finding: Finding, rule: SuppressionRule) -> SuppressedChange:
    """Return the entry that replaces a finding that a rule suppresses."""
    text = ", ".join(filter(None, (finding.title, finding.change, finding.cause)))
    return SuppressedChange(
        service=finding.service, subject=finding.subject, text=text, rules=(rule.name,), since_ms=finding.since_ms
    )


def job_finding(job: WatchedJob) -> Finding:
    """Return the finding of an overdue job."""
    note = f"It ran {every(job.interval_ms)}, and the last run that finished began at {_time(job.started_ms)}."
    condition = Condition(kind=SymptomKind.OVERDUE, is_lasting=True, note=_note(note))
    path = service_page(
        job.service, job.started_ms - 10 * job.interval_ms, **({"tab": "runs"} if job.is_script else {})
    )
    handler, row = Handler(LABEL_TASK, job.name), (job.name, "two or more runs missing")
    return _finding(
        condition,
        f"job\0{job.service}\0{job.name}",
        job.service,
        handler,
        row,
        path,
        job.missed_ms or job.unconfirmed_ms,
    )


def _finding(
    condition: Condition,
    subject: str,
    service: str,
    handler: Handler | None,
    row: tuple[str, str],
    path: str,
    since_ms: int,
) -> Finding:
    predicate, note = SYMPTOM_TRAITS[condition.kind].present, "".join(piece.text for piece in condition.note)
    figures = ", ".join(filter(None, (*row, condition.cause.brief)))
    return Finding(
        kind=FindingKind.SHORTFALL,
        subject=subject,
        service=service,
        title=row[0],
        change=row[1],
        cause=condition.cause.brief,
        text=f"{service} {predicate} since {_time(since_ms)}: {figures}. {note}".rstrip(),
        path=path,
        since_ms=since_ms,
        # A loss that was accepted in part is reported again if it becomes complete.
        size=1.0 if condition.shortfall and condition.shortfall.share < STOPPED_SHARE else 2.0,
        handlers=(handler,) if handler else (),
        condition=condition,
    )


def _note(words: str, *names: str) -> Note:
    """Put names from profiles, which chat messages escape, in the place of each ``{}``."""
    first, *rest = (Piece(part, True) for part in words.split("{}"))
    return first, *(piece for name, part in zip(names, rest, strict=True) for piece in (Piece(name, False), part))


def _senders(shortfall: Shortfall) -> str:
    return ", ".join(name for name, sent in shortfall.senders.items() if sent)


def _of_server(shortfall: Shortfall) -> Note:
    former, more = shortfall.work.former_server, shortfall.unnamed_callers
    sentences = {"The calls went to {} before.": former.title} if former else {}
    if shortfall.callers:
        ending = f" and {more} more." if more else "."
        sentences["The errors occur in {}" + ending] = ", ".join(shortfall.callers)
    return _note(" ".join(sentences), *sentences.values()) if sentences else ()


def _of_queue(shortfall: Shortfall) -> Note:
    if shortfall.work.is_unknown_task:
        senders = _note(" They were sent by {}.", _senders(shortfall)) if _senders(shortfall) else ()
        return *_note("The workers know no task of this name, and discard its messages."), *senders
    if shortfall.is_idle:
        workers = "are alive and idle"
    elif shortfall.is_running:
        workers = "are alive"
    else:
        workers = "report nothing"
    former = _note(", and went to {} before", shortfall.work.former_queue) if shortfall.work.former_queue else ()
    return *_note("They were sent by {}", _senders(shortfall)), *former, *_note(f". The workers {workers}.")


def _of_rate(shortfall: Shortfall) -> Note:
    if shortfall.is_unrouted:
        return _note(f"Meanwhile, about {shortfall.unrouted} more requests than usual have matched no route.")
    if shortfall.is_undelivered:
        return _note(f"It is running, and {sum(shortfall.senders.values())} were sent by {{}}.", _senders(shortfall))
    days = "was busy at this time on earlier days" if shortfall.is_unusual else "has no earlier day to compare with"
    return _note(f"Only its rate is known: it is running, and {days}.")


def _time(time_ms: int) -> str:
    return f"{shown_ns(time_ms * NS_PER_MS)[:-3]} UTC"
