"""Tells apart the reasons for which the routes and tasks of one incident fail.

Grouping also joins failures on weak evidence, such as the class of their exceptions. A message about one of them says
nothing about the others, so each reason must be named.
"""

from collections.abc import Collection, Iterable

from ingest.insights.incidents.symptoms import Symptom
from phlareweb.common.profiles.process_state import is_killed


def with_other_reasons(symptoms: Collection[Symptom], named: Iterable[Symptom]) -> list[Symptom]:
    """Return the broken routes and tasks whose reason none of the ``named`` symptoms of their service has."""
    services = {symptom.service for symptom in symptoms}
    known = {_reason(symptom, services) for symptom in named}
    dying = {symptom.service for symptom in symptoms if symptom.is_death}

    def is_own_failure(symptom: Symptom) -> bool:
        died_with_process = symptom.service in dying and is_killed(symptom.cause.ending)
        return symptom.is_broken and not died_with_process

    return [symptom for symptom in symptoms if is_own_failure(symptom) and _reason(symptom, services) not in known]


def _reason(symptom: Symptom, services: Collection[str]) -> tuple[object, ...]:
    """Return a value that is equal for the symptoms of one service that fail, or wait, for the same reason.

    The line counts only if nothing below it is known, because one broken server makes many lines fail.
    """
    service, cause = symptom.service, symptom.cause
    if cause.wait:
        return service, cause.wait
    if symptom.callee and symptom.callee in services:  # the callee's own symptoms say why
        return service, symptom.callee
    if cause.server or cause.destination or cause.reason:
        return service, cause.server or cause.destination, cause.reason
    return service, cause.site, cause.operation
