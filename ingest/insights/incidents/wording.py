"""The sentences and links of an incident, for chat messages, pages, ``phlare`` and MCP."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from ingest.alerting.rules.alerts import Alert, AlertState
from ingest.alerting.rules.templates import Piece
from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.causes import Wait
from ingest.insights.findings.findings import endpoint, service_page
from ingest.insights.findings.kinds import Harm, SymptomKind
from ingest.insights.findings.shortfalls.thresholds import MAX_LOWER_RATE_MS
from ingest.insights.incidents.failure_reasons import with_other_reasons
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import ONSET_MS
from ingest.insights.service_stats.baselines import BEFORE, period_name
from ingest.insights.service_stats.destinations import is_address
from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.outcomes import explain_reason, server_predicates
from ingest.text.statements import short_statement
from phlareweb.common.text.units import counted, elapsed
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

_MAX_NAMED_SERVICES: Final = 5
_MAX_STATEMENT_CHARS: Final = 120
_MAX_DEAD_SERVICES, _MAX_BROKEN_SERVICES = 20, 3
#: Routes and tasks that fail for another reason get figures and a cause. Further ones are only listed.
_MAX_OTHER_FAILURES: Final = 3
_PLURALS: Final = {"is": "are", "was": "were", "keeps": "keep"}
#: Symptoms whose starts and ends differ by less share one period in a message.
_SAME_TIME_MS: Final = 3 * MS_PER_MINUTE


def plain(pieces: Iterable[Piece]) -> str:
    """Join pieces without escaping the names in them."""
    return "".join(piece.text for piece in pieces)


def headline(incident: Incident) -> Iterator[Piece]:
    """Yield who is in which trouble, as the subject and the rest."""
    lead, *others = _symptoms_to_report(incident)
    is_past, dead = bool(incident.quiet_ms), _dead_together(incident)
    if (blaming := _blaming(incident)) and blaming.cause.server:
        yield _name(blaming.callee or blaming.cause.server.title)
        yield _words(f" {server_predicates(blaming.cause.reason)[is_past]}")
        return
    verb, _, rest = lead.predicates[is_past].partition(" ")
    if alike := len({symptom.service for symptom in dead if symptom.predicates == lead.predicates} - {lead.service}):
        yield from (_words(f"{alike + 1} services"), _words(f" {_PLURALS.get(verb, verb)} {rest}"))
        return
    also_fails = any(other.service == lead.service and other.kind is SymptomKind.FAILING for other in others)
    if lead.kind is SymptomKind.SLOW and also_fails:
        rest += " and failing"
    yield from (_name(_subject(incident, lead)), _words(f" {verb} {rest}"))
    victim = max(others, key=lambda symptom: symptom.harm, default=lead)
    if victim.harm > lead.harm and victim.harm >= Harm.BROKEN:
        yield from (_words(" and "), _name(victim.service), _words(f" {victim.predicates[is_past]}"))


def _blaming(incident: Incident) -> Symptom | None:
    """Return the symptom that blames a server for the incident, if there is one."""
    lead, *others = _symptoms_to_report(incident)
    causes = (lead, *(symptom for symptom in others if symptom.key == incident.culprit.key))
    return None if lead.is_death else next((symptom for symptom in causes if symptom.cause.server), None)


def _list_pieces(names: Sequence[str]) -> Iterator[Piece]:
    for position, name in enumerate(names[:_MAX_DEAD_SERVICES]):
        yield from (_separator(position, len(names)), _name(name))
    yield _words(f" and {unnamed} more" if (unnamed := len(names) - _MAX_DEAD_SERVICES) > 0 else "")


def _server_toll(symptoms: Sequence[Symptom], is_past: bool) -> Iterator[Piece]:
    broken = sorted({symptom.service for symptom in symptoms if symptom.harm >= Harm.BROKEN})
    affected = sorted({symptom.service for symptom in symptoms}.difference(broken))
    if broken:
        yield from (_words("It broke " if is_past else "It breaks "), *_list_pieces(broken))
    if affected:
        yield from (_words(f"{', and' if broken else 'It'} affect{'ed' if is_past else 's'} "), *_list_pieces(affected))
    yield _words(".")


def _subject(incident: Incident, lead: Symptom) -> str:
    """Return the name with which a message begins.

    It is the service of ``lead``, unless several services wait for the same destination, which is then the culprit.
    """
    destination = lead.cause.destination
    waiting = {symptom.service for symptom in incident.symptoms if symptom.cause.destination == destination}
    is_shared = lead.evidence is not None and is_address(destination) and len(waiting) > 1
    return (lead.callee or destination) if is_shared else lead.service


def _symptoms_to_report(incident: Incident) -> list[Symptom]:
    """Return the leading symptom and those that go on, or all once the incident has ended."""
    lead, *others = incident.described
    return [lead, *(symptom for symptom in others if incident.quiet_ms or not symptom.is_over)]


def _dead_together(incident: Incident) -> list[Symptom]:
    """Return the symptoms about dead processes if the incident is about those of several services."""
    symptoms = _symptoms_to_report(incident)
    dead = [symptom for symptom in symptoms if symptom.is_death]
    return dead if symptoms[0].is_death and len({symptom.service for symptom in dead}) > 1 else []


def _death_toll(dead: Sequence[Symptom]) -> Iterator[Piece]:
    services, (host, *more_hosts) = (
        sorted({symptom.service for symptom in dead}),
        {symptom.cause.host for symptom in dead},
    )
    yield _words("Uploads stopped together" if dead[0].is_unconfirmed else "Processes were lost together")
    if host and not more_hosts:
        yield from (_words(" on "), _name(host))
    for position, service in enumerate(services[:_MAX_DEAD_SERVICES]):
        yield from (_words(", " if position else ": "), _name(service))
    yield _words(f" and {unnamed} more." if (unnamed := len(services) - _MAX_DEAD_SERVICES) > 0 else ".")


def effects(incident: Incident) -> Iterator[Piece]:
    """Yield the sentences about the other routes and services, if there are any."""
    (culprit, *others), is_past, dead = _symptoms_to_report(incident), bool(incident.quiet_ms), _dead_together(incident)
    if _blaming(incident):
        yield from _server_toll([culprit, *others], is_past)
        return
    named = {(culprit.service, handler) for handler in (None, culprit.handler, incident.culprit.handler)}
    victims = [symptom for symptom in others if (symptom.service, symptom.handler) not in named and symptom not in dead]
    if dead:
        yield from _death_toll(dead)
    if dead and victims:
        yield _words(" ")
    if victims:
        yield from _victim_toll(culprit, victims, is_past)


def _victim_toll(lead: Symptom, victims: Sequence[Symptom], is_past: bool) -> Iterator[Piece]:
    by_service: dict[str, dict[Handler | None, Symptom]] = defaultdict(dict)
    for symptom in victims:
        by_service[symptom.service][symptom.handler] = symptom
    verb = "affect" if any(symptom.traits.harm >= Harm.BROKEN or symptom.is_death for symptom in victims) else "slow"
    yield _words(f"It also {verb}{'ed' if is_past else 's'} ")
    # The lead's own service is first, and then those with severe trouble, all of which should be named.
    severe = {symptom.service for symptom in victims if symptom.is_severe or symptom.service == lead.service}
    services = sorted(by_service, key=lambda service: (service != lead.service, service not in severe))
    named = services[: min(max(_MAX_NAMED_SERVICES, len(severe)), _MAX_DEAD_SERVICES)]
    for position, service in enumerate(named):
        is_own = service == lead.service
        counts = _handler_counts(by_service[service].values(), are_others=is_own and lead.handler is not None)
        yield _separator(position, len(services))
        if is_own:
            yield _words(counts)
        else:
            yield from (_name(service), _words(f" ({counts})" if counts else ""))
    unnamed = len(services) - len(named)
    yield _words(f" and {counted(unnamed, 'more service')}." if unnamed else ".")


def _handler_counts(symptoms: Iterable[Symptom], are_others: bool) -> str:
    """Return a text such as ``2 other routes, 1 other task``, for one symptom per handler."""
    counts = {"route": 0, "task": 0}
    for symptom in symptoms:
        if symptom.is_of_task:
            counts["task"] += 1
        elif symptom.handler or not symptom.traits.is_shortfall:
            counts["route"] += 1
    prefix = "other " if are_others else ""
    return ", ".join(counted(count, prefix + noun) for noun, count in counts.items() if count)


def _separator(position: int, length: int) -> Piece:
    """Return the separator before an item in a list of the form "a, b and c"."""
    if position == 0:
        return _words("")
    return _words(" and " if position == length - 1 else ", ")


def cause(symptom: Symptom) -> Iterator[Piece]:
    """Yield the line of a symptom, what it calls or raises, and the host or release to which it is confined."""
    own = symptom.cause
    if own.wait is Wait.LOOP:
        yield _words(f"waiting for {own.wait}")
        return
    line, detail = brief_site(own.site), short_statement(own.statement, _MAX_STATEMENT_CHARS) or own.operation
    if symptom.is_death:
        line, detail = own.brief_ending, ""
    elif symptom.kind is not SymptomKind.FAILING and (own.wait or own.destination):
        detail = ""
    parts = (
        ("", "", line),
        (": ", "", detail),
        (", ", "", explain_reason(own.reason) if own.reason != detail else ""),
        (", ", "calling ", "" if symptom.kind is SymptomKind.UNAVAILABLE else symptom.callee or own.destination),
        (", ", "waiting for ", own.wait or ""),
        (", ", "on ", own.outlier),
        (", ", "since release ", own.release),
    )
    for position, (separator, words, name) in enumerate(part for part in parts if part[2]):
        yield _words((separator if position else "") + words)
        yield _name(name)


def summary(incident: Incident) -> Iterator[Piece]:
    """Yield the whole message, without its link."""
    lead, is_past = _symptoms_to_report(incident)[0], bool(incident.quiet_ms)
    subject, *predicate = headline(incident)
    yield from (subject, *predicate, _words(f" {_period(incident, lead)}: "))
    if subject.text != lead.service or len(predicate) > 1:
        yield from (_name(lead.service), _words(", " if lead.is_death or lead.traits.is_shortfall else " "))
    yield from _sentence(lead, is_past, has_cause=True)
    yield from _culprit_details(incident)
    if affected := list(effects(incident)):
        yield from (_words(" "), *affected)
    yield from _victim_details(incident)
    if incident.is_unobserved and not incident.is_intended:
        yield _words(" No recovery was seen.")


def _culprit_details(incident: Incident) -> Iterator[Piece]:
    """Yield the sentences about the culprit, unless it leads, and about other symptoms of the leading handler."""
    lead, *others = _symptoms_to_report(incident)
    culprit, is_past = incident.culprit, bool(incident.quiet_ms)
    for symptom in others:
        if symptom.key == culprit.key and not (symptom.is_death and lead.is_death):
            yield from (_words(" "), *_sentence(symptom, is_past, has_cause=not symptom.cause.has_line_of(lead.cause)))
        elif lead.handler and (symptom.service, symptom.handler) == (lead.service, lead.handler):
            yield from (_words(" "), *_sentence(symptom, is_past))
    if not culprit.waits_for_pool and any(
        symptom.waits_for_pool and symptom.service == culprit.service and not symptom.is_over
        for symptom in incident.symptoms
    ):
        yield _words(" Other calls wait for a database connection.")


def _victim_details(incident: Incident) -> Iterator[Piece]:
    """Yield the figures of the worst victim in each service, for a few services. Those that are news are preferred."""
    lead, *others = _symptoms_to_report(incident)
    is_past = bool(incident.quiet_ms)
    victims = [other for other in others if _needs_figures(incident, lead, other)]
    victims.sort(key=lambda victim: (victim.harm, victim.added))
    worst = list({victim.service: victim for victim in victims}.values())
    worst.sort(key=lambda victim: victim.service in incident.newly_broken)
    shown = worst[-_MAX_BROKEN_SERVICES:]
    for victim in shown:
        has_same_server = lead.cause.server is not None and victim.cause.server == lead.cause.server
        has_other_reason = has_same_server and victim.cause.reason != lead.cause.reason
        yield from _victim_sentence(lead, victim, is_past, has_cause=has_other_reason)
    yield from _other_failures(incident, worst, shown)


def _other_failures(incident: Incident, worst: Sequence[Symptom], shown: Sequence[Symptom]) -> Iterator[Piece]:
    """Name the routes and tasks that fail for another reason than the rest of their service, the latest first.

    ``worst`` has the worst victim of each service, and ``shown`` those of them that already have a sentence.
    """
    lead, *others = reported = _symptoms_to_report(incident)
    is_past = bool(incident.quiet_ms)
    of_lead = [
        other
        for other in others
        if other.key == incident.culprit.key or (other.service, other.handler) == (lead.service, lead.handler)
    ]
    failures = with_other_reasons(reported, (lead, *of_lead, *worst))
    # A service with several reasons is not described by its name alone.
    mixed = {failure.service for failure in failures}
    failures += [victim for victim in worst if victim.is_broken and victim.service in mixed and victim not in shown]
    failures.sort(key=lambda failure: -failure.episode_ms)
    for failure in failures[:_MAX_OTHER_FAILURES]:
        yield from _victim_sentence(lead, failure, is_past, has_cause=True)
    if rest := failures[_MAX_OTHER_FAILURES:]:
        titles = [
            failure.title if failure.service == lead.service else f"{failure.service} {failure.title}"
            for failure in rest
        ]
        yield from (_words(f" Also {'failed' if is_past else 'failing'}: "), *_list_pieces(titles), _words("."))


def _victim_sentence(lead: Symptom, victim: Symptom, is_past: bool, has_cause: bool) -> Iterator[Piece]:
    yield _words(" ")
    if victim.service != lead.service:
        yield from (_name(victim.service), _words(f" {victim.predicates[is_past]}: "))
    yield from _sentence(victim, is_past, has_cause)


def _needs_figures(incident: Incident, lead: Symptom, victim: Symptom) -> bool:
    if victim.is_death:
        return False
    if victim.service == lead.service:  # a slow route must not hide the failures of another
        is_described = victim.handler == lead.handler or victim.key == incident.culprit.key
        return lead.kind is SymptomKind.SLOW and victim.kind is SymptomKind.FAILING and not is_described
    is_news = victim.is_severe and victim.service in incident.newly_broken
    return is_news or victim.harm >= Harm.BROKEN or victim.harm > lead.harm


def as_alert(incident: Incident, escalation: int | None = None) -> Alert:
    """Return an alert of an incident that has notified: the opening one for 0, and by default the latest."""
    latest = len(incident.escalations_ms)
    number = latest if escalation is None else escalation
    prefix = "Worse: " if number else ""
    if incident.closed_ms:
        # After this long, a finding may have expired although its trouble can still be observed.
        ending = "reported" if incident.quiet_ms - incident.since_ms >= MAX_LOWER_RATE_MS else "observed"
        prefix = f"No longer {ending}: " if incident.is_unobserved else "Resolved: "
    if incident.is_intended:
        prefix = "Marked as intended: "
    pieces = [_words(prefix), *summary(incident)]
    for service, predicate in incident.elsewhere[:_MAX_NAMED_SERVICES]:
        pieces += _words(" In another incident, "), _name(service), _words(f" {predicate}.")
    return Alert(
        labels=incident.labels_of(number),
        annotations=(("summary", plain(pieces)),),
        value=1.0,
        active_ms=incident.since_ms,
        state=AlertState.RESOLVED if incident.closed_ms else AlertState.FIRING,
        fired_ms=(incident.fired_ms, *incident.escalations_ms)[min(number, latest)],
        resolved_ms=incident.closed_ms,
        summary=tuple(pieces),
    )


def superseded_alert(incident: Incident, escalation: int) -> Alert:
    """Return an alert that a later one follows. A chat that displays its closing should not show all twice."""
    service = dict(incident.labels)[LABEL_SERVICE_NAME]
    short = _words("Closing the earlier alert about "), _name(service), _words(".")
    return replace(as_alert(incident, escalation), summary=short)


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


def period_ms(incident: Incident) -> tuple[int, int]:
    """Return the start and the end of the trouble that the headline describes. The end is 0 while it lasts.

    This period may be only a part of the incident.
    """
    lead = incident.described[0]
    since_ms = lead.since_ms if lead.since_ms > incident.since_ms + _SAME_TIME_MS else incident.since_ms
    return since_ms, lead.last_ms if lead.last_ms < incident.ended_ms - _SAME_TIME_MS else incident.ended_ms


def duration(incident: Incident) -> str:
    """Return the length of that period, or an empty string if it goes on or is a single event."""
    since_ms, ended_ms = period_ms(incident)
    seconds = (ended_ms - since_ms) // MS_PER_SECOND
    if seconds <= 0:
        return ""
    return f"at least {elapsed(seconds)}" if incident.is_unobserved else elapsed(seconds)


def _sentence(symptom: Symptom, is_past: bool, has_cause: bool = False) -> Iterator[Piece]:
    yield from _figures(symptom)
    if symptom.evidence and (phase_ms := symptom.evidence.phase_ms) > symptom.since_ms + MS_PER_MINUTE:
        yield _words(f" {'from' if is_past else 'since'} {_clock(phase_ms, symptom.last_ms)}")
    if has_cause and (where := list(cause(symptom))):
        is_site = symptom.cause.site and not symptom.is_death and symptom.cause.wait is not Wait.LOOP
        yield from (_words(", in " if is_site else ", "), *where)
    yield _words(".")
    if has_cause and not is_past and symptom.condition and symptom.condition.note:
        yield from (_words(" "), *symptom.condition.note)


def _figures(symptom: Symptom) -> Iterator[Piece]:
    if symptom.evidence:
        yield from (_name(symptom.title), _words(f" {symptom.change}"))
    elif symptom.kind is SymptomKind.DOWN:
        yield _name(symptom.change)
    else:
        yield from (_name(symptom.title), _words(", "), _name(symptom.change))


def _period(incident: Incident, lead: Symptom) -> str:
    since_ms, _ = period_ms(incident)
    since = _clock(since_ms, lead.last_ms)
    if lasted := duration(incident):
        return f"for {lasted} from {since}"
    return f"{'at' if incident.quiet_ms or since_ms == lead.last_ms else 'since'} {since}"


def _clock(time_ms: int, last_ms: int) -> str:
    time, last = (datetime.fromtimestamp(at_ms / MS_PER_SECOND, UTC) for at_ms in (time_ms, last_ms))
    return f"{time:%H:%M} UTC" if time.date() == last.date() else f"{time:%Y-%m-%d %H:%M} UTC"


def _words(text: str) -> Piece:
    return Piece(text, True)


def _name(text: str) -> Piece:
    """Mark text from a profile, which chat messages escape."""
    return Piece(text, False)
