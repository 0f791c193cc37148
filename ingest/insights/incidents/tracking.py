"""Follows incidents from check to check: they open, notify, may get worse, end, may reopen, and close."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

import xxhash
from msgspec.structs import replace

from ingest.insights.findings.causes import Wait
from ingest.insights.findings.kinds import Harm, SymptomKind
from ingest.insights.findings.suppression import SuppressionRule, first_rule
from ingest.insights.incidents.failure_reasons import with_other_reasons
from ingest.insights.incidents.grouping import group_symptoms
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import (
    CLOSING_MS,
    CULPRIT_WAIT_MS,
    DEATH_WAIT_MS,
    EXACT_BURST_MS,
    RECURRENCE_MS,
    RECURRING_EPISODES,
)
from phlareweb.common.time_units import MS_PER_MINUTE

#: Per incident. A symptom's key may contain a line, so a long incident could collect any number.
_MAX_PAST_SYMPTOMS: Final = 200
#: Further messages per incident, whose services may break one after another. The outbox has one bit for each.
_MAX_ESCALATIONS: Final = 14
#: After this many, a further message waits for the pause, and names all services that have broken meanwhile.
_PROMPT_ESCALATIONS: Final = 6
_ESCALATION_PAUSE_MS: Final = 10 * MS_PER_MINUTE


def track(
    known: Sequence[Incident], symptoms: Iterable[Symptom], has_recovered: Callable[[Symptom], bool], now_ms: int
) -> list[Incident]:
    """Return the incidents that replace ``known``, which must include those that closed in the last ``RECURRENCE_MS``.

    An incident that has notified is always returned. Any other is dropped if its culprit has joined another incident.
    """
    closed = [incident for incident in known if incident.closed_ms]
    unclosed = [incident for incident in known if not incident.closed_ms]
    unclosed.sort(key=lambda incident: (not incident.fired_ms, incident.found_ms, incident.id))
    assigned = _assign_symptoms(unclosed, closed, _carried_over(unclosed, closed, symptoms, now_ms), now_ms)
    advanced = [_advance_incident(incident, has_recovered, now_ms) for incident in assigned]
    return [*closed, *(replace(incident, elsewhere=_elsewhere(incident, advanced)) for incident in advanced)]


def _carried_over(
    unclosed: Sequence[Incident], closed: Sequence[Incident], symptoms: Iterable[Symptom], now_ms: int
) -> list[Symptom]:
    """Return the current symptoms with their past."""
    earlier = (symptom for incident in unclosed for symptom in incident.symptoms)
    previous = {symptom.key: symptom for symptom in sorted(earlier, key=lambda symptom: not symptom.is_over)}
    # A victim may stay listed after its incident has closed, if it has too few calls to prove its recovery.
    settled = {(symptom.key, symptom.last_ms) for incident in closed for symptom in incident.symptoms}
    current = (symptom for symptom in symptoms if (symptom.key, symptom.last_ms) not in settled)
    return [_carry_over_history(replace(symptom, found_ms=now_ms), previous.get(symptom.key)) for symptom in current]


def _assign_symptoms(
    unclosed: Sequence[Incident], closed: Sequence[Incident], symptoms: Sequence[Symptom], now_ms: int
) -> Iterator[Incident]:
    """Yield the incidents with their current symptoms. A group that continues none opens one."""
    # An incident that has notified keeps its culprit even if another explains it, or it would be reported as over.
    announced = {incident.culprit.key: incident for incident in unclosed if incident.fired_ms}
    recovering = {key: incident for incident in unclosed for key in _recovering_victims(incident, symptoms)}
    incidents, members = list(unclosed), defaultdict[str, list[Symptom]](list)
    for group in group_symptoms(symptoms):
        match = next((incident for incident in unclosed if _is_continued_by(incident, group)), None)
        if match is None:
            incidents.append(match := _open_incident(group, closed, now_ms))
        for symptom in group:
            owner = match if symptom is group[0] else recovering.get(symptom.key, match)
            members[announced.get(symptom.key, owner).id].append(symptom)
    current = {symptom.key for symptom in symptoms}
    for incident in incidents:
        if members[incident.id] or incident.fired_ms or incident.quiet_ms or incident.culprit.key not in current:
            yield _with_symptoms(incident, members[incident.id])


def _carry_over_history(symptom: Symptom, previous: Symptom | None) -> Symptom:
    """Add what a finding forgets: its worst phase, its figure before the recovery, or its episodes."""
    if previous is None:
        return symptom
    symptom = replace(symptom, worst=_worst(symptom, previous))
    if symptom.kind is not SymptomKind.DYING or previous.episodes >= RECURRING_EPISODES:
        symptom = replace(symptom, found_ms=previous.found_ms)
    if previous.cause.wait is Wait.LOOP and symptom.last_ms <= previous.last_ms:  # the loop's finding ends first
        symptom = replace(symptom, cause=previous.cause)
    if symptom.evidence:  # until its end is certain, the mean of a rise includes the minutes after the recovery
        return symptom if symptom.last_ms > previous.last_ms else replace(symptom, change=previous.change)
    is_death = symptom.kind is SymptomKind.DYING  # each is an episode
    has_returned = symptom.last_ms > previous.last_ms if is_death else previous.is_over
    return replace(
        symptom,
        since_ms=min(previous.since_ms, symptom.since_ms),
        episode_ms=symptom.episode_ms if has_returned else previous.episode_ms,
        episodes=previous.episodes + has_returned,
    )


def _worst(symptom: Symptom, previous: Symptom) -> Symptom | None:
    """Return the worst phase that is over, unless the present one is as bad. Only their means are final."""

    def badness(phase: Symptom) -> tuple[Harm, bool, float]:
        return phase.harm, not phase.is_crash_loop, phase.added

    phases = [symptom, previous.worst]
    if symptom.worst:
        was_severe = symptom.is_severe or previous.is_severe
        phases.append(
            replace(symptom.worst, is_severe=was_severe, callee=previous.callee, diagnosis=previous.diagnosis)
        )
    if previous.is_over or badness(previous)[:2] > badness(symptom)[:2]:
        phases.append(replace(previous, worst=None))
    worst = max(filter(None, phases), key=badness)
    return None if worst is symptom else worst


def _recovering_victims(incident: Incident, symptoms: Sequence[Symptom]) -> Iterator[str]:
    """Yield the keys of the victims whose callee has just recovered. Its other trouble must not inherit them."""
    last_ms = {symptom.key: symptom.last_ms for symptom in symptoms}
    recovered = [symptom for symptom in incident.symptoms if symptom.key not in last_ms]
    for victim in incident.symptoms[1:]:
        ends_ms = (cause.last_ms + CULPRIT_WAIT_MS for cause in recovered if cause.service == victim.callee)
        if not victim.is_over and victim.key in last_ms and last_ms[victim.key] < max(ends_ms, default=0):
            yield victim.key


def _is_continued_by(incident: Incident, group: Sequence[Symptom]) -> bool:
    """Return whether a group has the incident's culprit, or is led by a victim that has not recovered yet."""
    leader, culprit = group[0], incident.culprit
    if any(_is_successor(symptom, culprit) for symptom in group):
        return True
    is_victim = any(
        symptom.key == leader.key and (not symptom.is_over or symptom.last_ms >= leader.episode_ms)
        for symptom in incident.symptoms
    )
    # Until the message is sent, better evidence may still split an incident.
    return is_victim and bool(incident.fired_ms or culprit.is_over or leader.callee or leader.waits_for_pool)


def _is_successor(symptom: Symptom, culprit: Symptom) -> bool:
    """Memory that runs out shows as a forecast and as a death in turn, and a crash loop begins with single deaths."""
    if symptom.is_unconfirmed != culprit.is_unconfirmed:
        return False
    is_alike = (symptom.cause.is_memory and culprit.cause.is_memory) or (symptom.is_death and culprit.is_death)
    # The tasks that were left in a queue have waited long when they run at last.
    is_alike |= (symptom.kind, culprit.kind) == (SymptomKind.QUEUED, SymptomKind.UNCONSUMED)
    return symptom.key == culprit.key or (
        is_alike and (symptom.service, symptom.is_muted) == (culprit.service, culprit.is_muted)
    )


def _open_incident(group: Sequence[Symptom], closed: Sequence[Incident], now_ms: int) -> Incident:
    culprit = group[0]
    is_relapse = any(symptom.key == culprit.key for incident in closed for symptom in incident.symptoms)
    return Incident(
        id=xxhash.xxh3_64_hexdigest(f"{culprit.key}\0{now_ms}".encode(errors="replace")),
        symptoms=(culprit,),
        since_ms=culprit.episode_ms if is_relapse else culprit.since_ms,
        found_ms=now_ms,
    )


def _with_symptoms(incident: Incident, current: Sequence[Symptom]) -> Incident:
    """Return the incident with its current symptoms, and with its other symptoms marked as over.

    A culprit that recovers before its victims stays the culprit.
    """
    keys, culprit = {symptom.key for symptom in current}, incident.culprit
    past = [replace(symptom, is_over=True) for symptom in incident.symptoms if symptom.key not in keys]
    symptoms = [*current, *past[:_MAX_PAST_SYMPTOMS]]
    groups = (group for group in group_symptoms(current) if any(_is_successor(own, culprit) for own in group))
    leader = next(groups, [culprit])[0]
    if (leader.kind, culprit.kind) == (SymptomKind.DYING, SymptomKind.DOWN) and leader.last_ms <= culprit.last_ms:
        leader = culprit  # the deaths of an outage stay listed after it
    if (leader.kind, culprit.kind) == (SymptomKind.QUEUED, SymptomKind.UNCONSUMED):
        leader = culprit
    symptoms.sort(key=lambda symptom: (symptom.key != leader.key, symptom.service != leader.service))
    since_ms = incident.since_ms
    if leader.key != culprit.key and not incident.fired_ms:
        since_ms = min(since_ms, leader.episode_ms)
    return replace(incident, symptoms=tuple(symptoms), since_ms=since_ms)


def _goes_on(symptom: Symptom, culprit: Symptom, now_ms: int) -> bool:
    """Return whether a symptom keeps its incident open. Deaths and mild rises stay listed after their end."""
    if symptom.is_over or symptom is culprit:
        return not symptom.is_over
    has_ended_too = culprit.is_over and symptom.last_ms < min(
        culprit.last_ms + CULPRIT_WAIT_MS, now_ms - CULPRIT_WAIT_MS
    )
    return symptom.kind is not SymptomKind.DYING and not has_ended_too


def _ongoing(incident: Incident, now_ms: int) -> list[Symptom]:
    return [symptom for symptom in incident.symptoms if _goes_on(symptom, incident.culprit, now_ms)]


def _advance_incident(incident: Incident, has_recovered: Callable[[Symptom], bool], now_ms: int) -> Incident:
    current = _ongoing(incident, now_ms)
    if not current:
        return _ending(replace(incident, quiet_ms=incident.quiet_ms or now_ms), has_recovered, now_ms)
    incident = replace(incident, quiet_ms=0)
    if not incident.fired_ms:
        if first_rule(_opening_rules(incident, current, now_ms)) is not None:
            return incident
        return _record_announcement(replace(incident, fired_ms=now_ms, fired_labels=incident.labels))
    if incident.announced_harm is None and ("severity", "critical") in incident.fired_labels:
        return _record_announcement(incident)
    if not incident.announced_services:  # it was stored without this field
        incident = replace(incident, announced_services=_named_services(incident))
    if incident.announced_failures is None:  # likewise
        incident = replace(incident, announced_failures=_named_failures(incident))
    worse = [symptom for symptom in current if _is_news(symptom, incident)]
    news = sorted({symptom.service for symptom in (*worse, *_new_failures(incident, current))})
    if news and _may_escalate(incident, now_ms):
        return _record_announcement(
            replace(incident, escalations_ms=(*incident.escalations_ms, now_ms), newly_broken=tuple(news))
        )
    return incident


def _may_escalate(incident: Incident, now_ms: int) -> bool:
    sent = len(incident.escalations_ms)
    if sent < _PROMPT_ESCALATIONS:
        return True
    return sent < _MAX_ESCALATIONS and now_ms - incident.escalations_ms[-1] >= _ESCALATION_PAUSE_MS


def _record_announcement(incident: Incident) -> Incident:
    """Record what the message that is now due says."""
    current = [symptom for symptom in incident.symptoms if not symptom.is_over]
    harm = max(incident.announced_harm or Harm.MILD, *(symptom.harm for symptom in current))
    if harm is Harm.SEVERE and any(symptom.has_many_failures for symptom in current):
        harm = Harm.BROKEN
    dead = (symptom.service for symptom in current if symptom.is_death and not symptom.is_unconfirmed)
    deaths = tuple(sorted({*incident.announced_deaths, *dead}))
    return replace(
        incident,
        announced_harm=harm,
        announced_deaths=deaths,
        announced_services=_named_services(incident),
        announced_failures=_named_failures(incident),
    )


def _named_failures(incident: Incident) -> tuple[str, ...]:
    earlier = incident.announced_failures or ()
    current = (symptom for symptom in incident.symptoms if not symptom.is_over)
    shown = {symptom.key for symptom in current if symptom.is_broken or symptom.harm is Harm.BROKEN}
    return tuple(symptom.key for symptom in incident.symptoms if symptom.key in earlier or symptom.key in shown)


def _new_failures(incident: Incident, current: Sequence[Symptom]) -> list[Symptom]:
    """Return the routes and tasks that have broken since the last message, for a reason that no message has given."""
    announced = [symptom for symptom in incident.symptoms if symptom.key in (incident.announced_failures or ())]
    outages = [symptom for symptom in incident.symptoms if symptom.kind is SymptomKind.DOWN]

    def is_new(failure: Symptom) -> bool:
        was_down = any(outage.service == failure.service and outage.last_ms >= failure.episode_ms for outage in outages)
        return failure in current and _is_lastingly_severe(failure) and not was_down

    return list(filter(is_new, with_other_reasons(incident.symptoms, announced)))


def _named_services(incident: Incident) -> dict[str, Harm]:
    harms = dict(incident.announced_services)
    for symptom in incident.symptoms:
        if not symptom.is_over:
            harm = Harm.BROKEN if symptom.has_many_failures else symptom.harm
            harms[symptom.service] = max(harm, harms.get(symptom.service, Harm.MILD))
    return harms


def _is_news(symptom: Symptom, incident: Incident) -> bool:
    """Return whether a symptom is worse than what was announced of the incident, or of its own service."""
    if symptom.is_unconfirmed:  # services that fall silent together are one message
        return False
    if symptom.kind is SymptomKind.DOWN and symptom.service not in incident.announced_deaths:
        return True
    if not _is_lastingly_severe(symptom):
        return False
    is_worst_so_far = symptom.harm > (incident.announced_harm or Harm.MILD)
    if symptom.is_death and symptom.service in incident.announced_deaths:
        return is_worst_so_far
    announced = incident.announced_services.get(symptom.service)
    return is_worst_so_far or announced is None or announced < Harm.BROKEN <= symptom.harm


def _is_lastingly_severe(symptom: Symptom) -> bool:
    is_burst = symptom.evidence is not None and symptom.last_ms - symptom.evidence.severe_ms <= EXACT_BURST_MS
    return symptom.is_severe and not is_burst and _persists(symptom)


def _ending(incident: Incident, has_recovered: Callable[[Symptom], bool], now_ms: int) -> Incident:
    """Close an incident without findings once its calls succeed, or once they have had enough time to."""
    is_overdue = now_ms - incident.quiet_ms >= RECURRENCE_MS
    may_recur = not incident.fired_ms or incident.culprit.episodes >= RECURRING_EPISODES
    may_recur |= incident.culprit.cause.is_memory  # a restart does not end a leak
    if not is_overdue and (may_recur or now_ms - incident.quiet_ms < CLOSING_MS):
        return incident
    lead = incident.described[0]
    named = (symptom for symptom in incident.symptoms if symptom.key == lead.key or symptom.kind is SymptomKind.DOWN)
    is_resolved = all(map(has_recovered, named))
    return replace(incident, closed_ms=now_ms, is_unobserved=not is_resolved) if is_resolved or is_overdue else incident


def _elsewhere(incident: Incident, incidents: Sequence[Incident]) -> tuple[tuple[str, str], ...]:
    if not incident.fired_ms:
        return ()
    others = (other for other in incidents if other is not incident and other.fired_ms and not other.quiet_ms)
    severe = (symptom for other in others for symptom in other.symptoms if symptom.is_severe and not symptom.is_over)
    worst = {symptom.service: symptom for symptom in sorted(severe, key=lambda symptom: symptom.harm)}
    return tuple((service, worst[service].predicates[0]) for service in incident.services if service in worst)


def withholding_rule(incident: Incident, now_ms: int) -> SuppressionRule | None:
    """Return why an incident has sent no message, or None if one is or was due."""
    if incident.fired_ms:
        return None
    if incident.quiet_ms:
        return SuppressionRule.MUTED if incident.is_muted else SuppressionRule.NOT_PERSISTENT
    return first_rule(_opening_rules(incident, _ongoing(incident, now_ms), now_ms))


def _opening_rules(incident: Incident, current: Sequence[Symptom], now_ms: int) -> Iterator[SuppressionRule]:
    """Yield the rules that hold back the opening message. ``current`` has the symptoms that go on."""
    culprit = incident.culprit
    if incident.is_muted:
        yield SuppressionRule.MUTED
    if _awaits_other_deaths(incident, current, now_ms):
        yield SuppressionRule.AWAITING_DEATHS
    if culprit.kind is not SymptomKind.DOWN:
        recent = (symptom for symptom in current if now_ms - symptom.last_ms < RECURRENCE_MS)
        if not any(map(_persists, recent)):
            yield SuppressionRule.NOT_PERSISTENT
    if _awaits_cause(incident, current, now_ms):
        yield SuppressionRule.AWAITING_CAUSE


def _awaits_other_deaths(incident: Incident, current: Sequence[Symptom], now_ms: int) -> bool:
    culprit = incident.culprit
    if culprit.kind is SymptomKind.DOWN:
        dead_services = {symptom.service for symptom in incident.symptoms if symptom.is_death}
        is_own_fault = culprit.cause.site is not None and len(dead_services) == 1
        found_ms = min(symptom.found_ms for symptom in (culprit, *current) if symptom.kind is SymptomKind.DOWN)
        return not is_own_fault and now_ms - found_ms < DEATH_WAIT_MS
    return culprit.kind is SymptomKind.DYING and now_ms - culprit.found_ms < DEATH_WAIT_MS


def _awaits_cause(incident: Incident, current: Sequence[Symptom], now_ms: int) -> bool:
    culprit = incident.culprit
    if not culprit.diagnosis.read_ms:
        return True
    if culprit.kind is SymptomKind.DOWN or now_ms - incident.found_ms >= CULPRIT_WAIT_MS:
        return False
    may_be_muted = culprit.diagnosis.has_failed and not culprit.diagnosis.labels
    may_get_better_cause = bool(culprit.callee) or culprit.waits_for_pool or culprit.cause.site is None
    is_urgent = incident.is_severe or any(symptom.traits.is_shortfall for symptom in current)
    return may_be_muted or (may_get_better_cause and not is_urgent)


def _persists(symptom: Symptom) -> bool:
    if symptom.is_minor:
        return False
    if symptom.is_lasting or symptom.episodes >= RECURRING_EPISODES:
        return True
    return not symptom.evidence and symptom.last_ms - symptom.episode_ms > EXACT_BURST_MS
