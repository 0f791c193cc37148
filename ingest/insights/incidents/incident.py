"""An incident: the symptoms of one cause, and what has been announced of them."""

from collections.abc import Iterable
from typing import Final

import msgspec

from ingest.alerting.rules.alerts import ESCALATION_LABEL, INCIDENT_LABEL, NEVER_NOTIFY
from ingest.insights.findings.kinds import Harm, SymptomKind
from ingest.insights.incidents.symptoms import Symptom
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME

ALERT_NAME: Final = "Incident"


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
    escalations_ms: tuple[int, ...] = ()  #: when further messages became due
    announced_harm: Harm | None = None  #: the greatest in any message; None if the stored incident lacks it
    announced_deaths: tuple[str, ...] = ()  #: the services whose deaths a message has reported
    #: The greatest harm of each service that a message has named. Empty if the stored incident lacks it.
    announced_services: dict[str, Harm] = {}
    newly_broken: tuple[str, ...] = ()  #: the services because of which the latest further message became due
    #: The keys of the broken symptoms that a message has covered. None if the stored incident lacks them.
    announced_failures: tuple[str, ...] | None = None
    is_unobserved: bool = False  #: it closed without proof of a recovery
    is_intended: bool = False  #: a user has closed it, because the work was retired or changed on purpose
    #: What other incidents have announced of its services, and still goes on. No message may seem to revoke that.
    elsewhere: tuple[tuple[str, str], ...] = ()

    @property
    def culprit(self) -> Symptom:
        """The symptom that explains the others."""
        return self.symptoms[0]

    @property
    def described(self) -> list[Symptom]:
        """The symptoms as they are, or at their worst once it has ended. The culprit's worst symptom is first."""
        symptoms = [symptom.worst or symptom if self.quiet_ms else symptom for symptom in self.symptoms]
        lead = max(
            (symptom for symptom in symptoms if symptom.service == self.culprit.service),
            key=lambda symptom: (
                bool(self.quiet_ms) or not symptom.is_over,
                symptom.harm,
                symptom.kind is SymptomKind.DYING and self.culprit.kind is SymptomKind.LIMIT,
            ),
        )
        return sorted(symptoms, key=lambda symptom: symptom is not lead)

    @property
    def ended_ms(self) -> int:
        """When its last symptom was last observed, or 0 while it goes on."""
        return max(self.since_ms, *(symptom.last_ms for symptom in self.symptoms)) if self.quiet_ms else 0

    @property
    def is_severe(self) -> bool:
        """Whether any symptom is or was severe."""
        return any((symptom.worst or symptom).is_severe for symptom in self.symptoms)

    @property
    def services(self) -> list[str]:
        """The culprit's service, and then the affected ones."""
        return list(dict.fromkeys(symptom.service for symptom in self.symptoms))

    @property
    def labels(self) -> tuple[tuple[str, str], ...]:
        """The sorted labels of its latest alert, which silences and Alertmanager's routes match."""
        return self.labels_of(len(self.escalations_ms))

    def labels_of(self, escalation: int) -> tuple[tuple[str, str], ...]:
        """Return the sorted labels of the opening alert for 0, or else those of a further one."""
        is_severe = any(symptom.is_severe and not symptom.is_over for symptom in self.symptoms)
        labels = dict(self.fired_labels) or {
            "alertname": ALERT_NAME,
            INCIDENT_LABEL: self.id,
            LABEL_SERVICE_NAME: self.culprit.service,
            "severity": "critical" if is_severe else "warning",
        }
        if escalation:
            labels |= {ESCALATION_LABEL: str(escalation), "severity": "critical"}
        return tuple(sorted(labels.items()))

    @property
    def is_muted(self) -> bool:
        """Whether the culprit's profiles ask for no notifications, as those of the demo do."""
        return self.culprit.is_muted or NEVER_NOTIFY in self.culprit.diagnosis.labels.items()


def worst_first(incidents: Iterable[Incident]) -> list[Incident]:
    """Sort incidents for display: the ongoing ones by severity, and then those that have ended, the latest first."""

    def rank(incident: Incident) -> tuple[bool, int, int, bool, float, str]:
        # A process that died has been replaced, unless its service is down.
        kind_rank = {SymptomKind.DOWN: 0, SymptomKind.DYING: 2}.get(incident.culprit.kind, 1)
        ended_ms = incident.ended_ms
        return bool(ended_ms), -ended_ms, kind_rank, not incident.is_severe, -incident.culprit.growth, incident.id

    return sorted(incidents, key=rank)
