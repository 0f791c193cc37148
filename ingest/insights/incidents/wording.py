"""The sentences and links of an incident, for chat messages, pages, ``phlare`` and MCP."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.findings import endpoint, service_page
from ingest.insights.findings.kinds import SYMPTOM_TRAITS, SymptomKind
from ingest.insights.findings.thresholds import DEATH_HOURS
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import ONSET_MS
from ingest.insights.incidents.tracking import Incident
from ingest.insights.service_stats.baselines import BEFORE, period_name
from ingest.insights.service_stats.destinations import is_address
from ingest.profiles.calls import Handler
from ingest.text.statements import short_statement
from ingest.text.units import counted, elapsed
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

_MAX_NAMED_SERVICES: Final = 5
_MAX_STATEMENT_CHARS: Final = 120


def plain(pieces: Iterable[Piece]) -> str:
    """Join pieces without escaping the names in them."""
    return "".join(piece.text for piece in pieces)


def headline(incident: Incident) -> Iterator[Piece]:
    """Yield who is in which trouble. A destination that several services wait for is the culprit itself."""
    culprit = incident.culprit
    waiting = {
        symptom.service for symptom in incident.symptoms if symptom.cause.destination == culprit.cause.destination
    }
    is_shared = culprit.evidence is not None and is_address(culprit.cause.destination) and len(waiting) > 1
    present, past = SYMPTOM_TRAITS[culprit.kind][:2]
    if culprit.is_crash_loop:
        present, past = "keeps crashing", "kept crashing"
    elif culprit.kind is SymptomKind.DYING and culprit.episodes == 1:
        present = past = "had a crash"
    yield _name((culprit.callee or culprit.cause.destination) if is_shared else culprit.service)
    yield _words(f" {past if incident.quiet_ms else present}")


def effects(incident: Incident) -> Iterator[Piece]:
    """Yield the sentence about the other routes and services, if there are any."""
    culprit, is_past = incident.culprit, bool(incident.quiet_ms)
    victims = [
        symptom
        for symptom in incident.symptoms
        if (is_past or not symptom.is_over)
        and (symptom.service != culprit.service or symptom.handler not in (None, culprit.handler))
    ]
    by_service: dict[str, dict[Handler | None, Symptom]] = defaultdict(dict)
    for symptom in victims:
        by_service[symptom.service][symptom.handler] = symptom
    if not by_service:
        return
    verb = "affect" if any(symptom.kind is SymptomKind.FAILING for symptom in victims) else "slow"
    yield _words(f"It also {verb}{'ed' if is_past else 's'} ")
    for position, (service, own) in enumerate(list(by_service.items())[:_MAX_NAMED_SERVICES]):
        other = "other " if service == culprit.service and culprit.handler else ""
        tasks = sum(symptom.is_of_task for symptom in own.values())
        counts = ((len(own) - tasks, "route"), (tasks, "task"))
        yield _words("" if not position else " and " if position == len(by_service) - 1 else ", ")
        yield _name(service)
        yield _words(f" ({', '.join(counted(count, other + noun) for count, noun in counts if count)})")
    unnamed = len(by_service) - _MAX_NAMED_SERVICES
    yield _words(f" and {counted(unnamed, 'more service')}." if unnamed > 0 else ".")


def cause(symptom: Symptom) -> Iterator[Piece]:
    """Yield the line of a symptom, what it calls or raises, and the host or release to which it is confined."""
    own = symptom.cause
    line, detail = brief_site(own.site), short_statement(own.statement, _MAX_STATEMENT_CHARS) or own.operation
    if symptom.kind in (SymptomKind.DOWN, SymptomKind.DYING):
        line, detail = own.brief_ending, ""
    elif symptom.kind is not SymptomKind.FAILING and (own.wait or own.destination):
        detail = ""
    parts = (
        ("", "", line),
        (": ", "", detail),
        (", ", "calling ", symptom.callee or own.destination),
        (", ", "waiting for ", own.wait or ""),
        (", ", "on ", own.outlier),
        (", ", "since release ", own.release),
    )
    for position, (separator, words, name) in enumerate(part for part in parts if part[2]):
        yield _words((separator if position else "") + words)
        yield _name(name)


def summary(incident: Incident) -> Iterator[Piece]:
    """Yield the whole message, without its link."""
    culprit = incident.culprit
    subject, predicate = headline(incident)
    yield from (subject, predicate, _words(f" {_period(incident)}: "))
    if subject.text != culprit.service:
        yield from (_name(culprit.service), _words(" "))
    yield from _figures(culprit)
    if where := list(cause(culprit)):
        is_site = culprit.cause.site and culprit.kind not in (SymptomKind.DOWN, SymptomKind.DYING)
        yield from (_words(", in " if is_site else ", "), *where)
    yield _words(".")
    for symptom in incident.symptoms[1:]:
        is_same_handler = culprit.handler and (symptom.service, symptom.handler) == (culprit.service, culprit.handler)
        if is_same_handler and not symptom.is_over:
            yield from (_words(" "), *_figures(symptom), _words("."))
    if not culprit.waits_for_pool and any(
        symptom.waits_for_pool and symptom.service == culprit.service and not symptom.is_over
        for symptom in incident.symptoms
    ):
        yield _words(" Other calls wait for a database connection.")
    if others := list(effects(incident)):
        yield from (_words(" "), *others)


def as_alert(incident: Incident) -> Alert:
    """Return the alert of an incident whose opening message is or was due."""
    pieces = tuple(summary(incident))
    if incident.closed_ms:
        # Findings expire, so after that long the end of an incident proves no recovery.
        is_expired = incident.quiet_ms - incident.since_ms >= (DEATH_HOURS - 1) * MS_PER_HOUR
        pieces = (_words("No longer reported: " if is_expired else "Resolved: "), *pieces)
    return Alert(
        labels=incident.labels,
        annotations=(("summary", plain(pieces)),),
        value=1.0,
        active_ms=incident.since_ms,
        state=AlertState.RESOLVED if incident.closed_ms else AlertState.FIRING,
        fired_ms=incident.fired_ms,
        resolved_ms=incident.closed_ms,
        summary=pieces,
    )


def symptom_path(incident: Incident, symptom: Symptom) -> str:
    """Return the URL path of a symptom's page. Once it is over, the range and the baseline are fixed."""
    evidence, is_over = symptom.evidence, symptom.is_over or bool(incident.quiet_ms)
    if evidence is None or symptom.path:
        return symptom.path + (f"&until={symptom.last_ms + MS_PER_MINUTE}" if is_over else "")
    # After a relapse, a symptom is older than its incident.
    since_ms = symptom.since_ms if symptom.since_ms >= incident.since_ms - ONSET_MS else incident.since_ms
    start_ms, end_ms = evidence.baseline_ms
    # "The time before" also charts the onset, but must not reach back into an earlier incident.
    is_adjacent = since_ms - end_ms <= MS_PER_MINUTE and since_ms - start_ms >= symptom.last_ms - since_ms
    compared = {"baseline": BEFORE if is_adjacent or not end_ms else period_name(start_ms, end_ms)}
    if symptom.cause.release:
        compared = {"release": symptom.cause.release}
        since_ms -= MS_PER_HOUR
    if is_over:
        compared["until"] = str(symptom.last_ms)
    if symptom.handler is None:
        return service_page(symptom.service, since_ms, **compared)
    show = "failed" if symptom.kind is SymptomKind.FAILING else ""
    return endpoint(symptom.service, symptom.handler, symptom.cause.site, since_ms, **compared, show=show)


def duration(incident: Incident) -> str:
    """Return how long an incident that has ended lasted, or an empty string for a single event."""
    seconds = (incident.ended_ms - incident.since_ms) // MS_PER_SECOND
    return elapsed(seconds) if seconds > 0 else ""


def _figures(symptom: Symptom) -> Iterator[Piece]:
    if symptom.evidence:
        yield from (_name(symptom.title), _words(f" {symptom.change}"))
    elif symptom.kind is SymptomKind.DOWN:
        yield _name(symptom.change)
    else:
        yield from (_name(symptom.title), _words(", "), _name(symptom.change))


def _period(incident: Incident) -> str:
    start, last = (
        datetime.fromtimestamp(time_ms / MS_PER_SECOND, UTC)
        for time_ms in (incident.since_ms, incident.culprit.last_ms)
    )
    since = f"{start:%H:%M} UTC" if start.date() == last.date() else f"{start:%Y-%m-%d %H:%M} UTC"
    if lasted := duration(incident):
        return f"for {lasted} from {since}"
    return f"{'at' if incident.quiet_ms or start == last else 'since'} {since}"


def _words(text: str) -> Piece:
    return Piece(text, True)


def _name(text: str) -> Piece:
    """Mark text from a profile, which chat messages escape."""
    return Piece(text, False)
