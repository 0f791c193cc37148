"""Follows incidents from check to check: they open, notify, end, may reopen, and close."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec
import xxhash
from msgspec.structs import replace

from ingest.alerting.rules.alerts import INCIDENT_LABEL, NEVER_NOTIFY
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.incidents.grouping import group_symptoms
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import (
    CLOSING_MS,
    CULPRIT_WAIT_MS,
    EXACT_BURST_MS,
    RECURRENCE_MS,
    RECURRING_EPISODES,
)
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME

ALERT_NAME: Final = "Incident"
#: Per incident. A symptom's key may contain a line, so a long incident could collect any number.
_MAX_PAST_SYMPTOMS: Final = 200


class Incident(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """The symptoms of one cause. Times are Unix milliseconds, or 0 if the event has not happened."""

    id: str
    symptoms: tuple[Symptom, ...]  #: the culprit first; includes those that are over
    since_ms: int
    found_ms: int
    fired_ms: int = 0  #: when the opening message became due
    #: Identify its alert, and so stay as they were at ``fired_ms``.
    fired_labels: tuple[tuple[str, str], ...] = ()
    quiet_ms: int = 0  #: when its last finding disappeared
    closed_ms: int = 0  #: from then on it cannot reopen, and the closing message is due

    @property
    def culprit(self) -> Symptom:
        """The symptom that explains the others."""
        return self.symptoms[0]

    @property
    def ended_ms(self) -> int:
        """When its last symptom was last observed, or 0 while it goes on."""
        return max(self.since_ms, *(symptom.last_ms for symptom in self.symptoms)) if self.quiet_ms else 0

    @property
    def is_severe(self) -> bool:
        """Whether any symptom is or was severe."""
        return any(symptom.is_severe for symptom in self.symptoms)

    @property
    def services(self) -> list[str]:
        """The culprit's service, and then the affected ones."""
        return list(dict.fromkeys(symptom.service for symptom in self.symptoms))

    @property
    def labels(self) -> tuple[tuple[str, str], ...]:
        """The sorted labels of its alert, which silences and Alertmanager's routes match."""
        return self.fired_labels or (
            ("alertname", ALERT_NAME),
            (INCIDENT_LABEL, self.id),
            (LABEL_SERVICE_NAME, self.culprit.service),
            ("severity", "critical" if self.is_severe else "warning"),
        )

    @property
    def is_muted(self) -> bool:
        """Whether the culprit's profiles ask for no notifications, as those of the demo do."""
        return self.culprit.is_muted or NEVER_NOTIFY in self.culprit.diagnosis.labels.items()


def track(known: Sequence[Incident], symptoms: Iterable[Symptom], now_ms: int) -> list[Incident]:
    """Return the incidents that replace ``known``, which must include those that closed in the last ``RECURRENCE_MS``.

    An incident that has notified is always returned. Any other is dropped if its culprit has joined another incident.
    """
    closed = [incident for incident in known if incident.closed_ms]
    unclosed = [incident for incident in known if not incident.closed_ms]
    unclosed.sort(key=lambda incident: (not incident.fired_ms, incident.found_ms, incident.id))
    assigned = _assigned(unclosed, closed, _carried_over(unclosed, closed, symptoms), now_ms)
    return [*closed, *(_advanced(incident, now_ms) for incident in assigned)]


def _carried_over(
    unclosed: Sequence[Incident], closed: Sequence[Incident], symptoms: Iterable[Symptom]
) -> list[Symptom]:
    """Return the current symptoms with their past."""
    earlier = (symptom for incident in unclosed for symptom in incident.symptoms)
    previous = {symptom.key: symptom for symptom in sorted(earlier, key=lambda symptom: not symptom.is_over)}
    # A victim may stay listed after its incident has closed, if it has too few calls to prove its recovery.
    settled = {(symptom.key, symptom.last_ms) for incident in closed for symptom in incident.symptoms}
    current = (symptom for symptom in symptoms if (symptom.key, symptom.last_ms) not in settled)
    return [_continued(symptom, previous.get(symptom.key)) for symptom in current]


def _assigned(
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
            incidents.append(match := _opened(group, closed, now_ms))
        for symptom in group:
            owner = match if symptom is group[0] else recovering.get(symptom.key, match)
            members[announced.get(symptom.key, owner).id].append(symptom)
    current = {symptom.key for symptom in symptoms}
    for incident in incidents:
        if members[incident.id] or incident.fired_ms or incident.quiet_ms or incident.culprit.key not in current:
            yield _with_symptoms(incident, members[incident.id])


def worst_first(incidents: Iterable[Incident]) -> list[Incident]:
    """Sort incidents for display: the ongoing ones by severity, and then those that have ended, the latest first."""

    def rank(incident: Incident) -> tuple[bool, int, int, bool, float, str]:
        # A process that died has been replaced, unless its service is down.
        kind_rank = {SymptomKind.DOWN: 0, SymptomKind.DYING: 2}.get(incident.culprit.kind, 1)
        ended_ms = incident.ended_ms
        return bool(ended_ms), -ended_ms, kind_rank, not incident.is_severe, -incident.culprit.growth, incident.id

    return sorted(incidents, key=rank)


def _continued(symptom: Symptom, previous: Symptom | None) -> Symptom:
    """Add what a finding forgets: its figure before the recovery, or its episodes. Each death is an episode."""
    if previous is None:
        return symptom
    if symptom.evidence:  # until its end is certain, the mean of a rise includes the minutes after the recovery
        return symptom if symptom.last_ms > previous.last_ms else replace(symptom, change=previous.change)
    is_death = symptom.kind is SymptomKind.DYING
    has_returned = symptom.last_ms > previous.last_ms if is_death else previous.is_over
    return replace(
        symptom,
        since_ms=min(previous.since_ms, symptom.since_ms),
        episode_ms=symptom.episode_ms if has_returned else previous.episode_ms,
        episodes=previous.episodes + has_returned,
    )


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
    if leader.key == culprit.key:
        return True
    if any(symptom.key == culprit.key for symptom in group):
        # A service that goes down is news, even if it was known to be slow.
        return not (incident.fired_ms and leader.kind is SymptomKind.DOWN)
    is_victim = any(
        symptom.key == leader.key and (not symptom.is_over or symptom.last_ms >= leader.episode_ms)
        for symptom in incident.symptoms
    )
    # Until the message is sent, better evidence may still split an incident.
    return is_victim and bool(incident.fired_ms or culprit.is_over or leader.callee or leader.waits_for_pool)


def _opened(group: Sequence[Symptom], closed: Sequence[Incident], now_ms: int) -> Incident:
    culprit = group[0]
    is_relapse = any(symptom.key == culprit.key for incident in closed for symptom in incident.symptoms)
    return Incident(
        id=xxhash.xxh3_64_hexdigest(f"{culprit.key}\0{now_ms}".encode(errors="replace")),
        symptoms=(culprit,),
        since_ms=culprit.episode_ms if is_relapse else culprit.since_ms,
        found_ms=now_ms,
    )


def _with_symptoms(incident: Incident, current: Sequence[Symptom]) -> Incident:
    """A culprit that recovers before its victims stays the culprit."""
    keys, culprit = {symptom.key for symptom in current}, incident.culprit
    past = [replace(symptom, is_over=True) for symptom in incident.symptoms if symptom.key not in keys]
    symptoms = [*current, *past[:_MAX_PAST_SYMPTOMS]]
    leader = next((group[0] for group in group_symptoms(current) if culprit.key in {own.key for own in group}), culprit)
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


def _advanced(incident: Incident, now_ms: int) -> Incident:
    current = [symptom for symptom in incident.symptoms if _goes_on(symptom, incident.culprit, now_ms)]
    if current:
        incident = replace(incident, quiet_ms=0)
        if not incident.fired_ms and _is_due(incident, current, now_ms):
            return replace(incident, fired_ms=now_ms, fired_labels=incident.labels)
        return incident
    quiet_ms = incident.quiet_ms or now_ms
    may_recur = not incident.fired_ms or incident.culprit.episodes >= RECURRING_EPISODES
    is_closed = now_ms - quiet_ms >= (RECURRENCE_MS if may_recur else CLOSING_MS)
    return replace(incident, quiet_ms=quiet_ms, closed_ms=now_ms if is_closed else 0)


def _is_due(incident: Incident, current: Sequence[Symptom], now_ms: int) -> bool:
    culprit = incident.culprit
    if incident.is_muted or not culprit.diagnosis.read_ms:
        return False
    if culprit.kind is SymptomKind.DOWN:
        return True
    may_get_better_cause = culprit.callee or culprit.waits_for_pool or culprit.cause.site is None
    may_be_muted = culprit.diagnosis.has_failed and not culprit.diagnosis.labels
    if (
        may_be_muted or (may_get_better_cause and not incident.is_severe)
    ) and now_ms - incident.found_ms < CULPRIT_WAIT_MS:
        return False
    return any(_persists(symptom) for symptom in current if now_ms - symptom.last_ms < RECURRENCE_MS)


def _persists(symptom: Symptom) -> bool:
    if symptom.is_lasting or symptom.episodes >= RECURRING_EPISODES:
        return True
    return not symptom.evidence and symptom.last_ms - symptom.episode_ms > EXACT_BURST_MS
