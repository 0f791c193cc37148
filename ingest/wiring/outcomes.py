"""Counts this process's requests and acks for the health status."""

import time
from http import HTTPStatus

from django.conf import settings

from ingest.access.types import Scope
from ingest.distributor.batcher import AckObserver
from ingest.operations.outcomes import PUSHES, QUERIES, FailureReason, OutcomeRecorder

#: It has no thread and no connection, so it can be created before a fork.
RECORDER = OutcomeRecorder(time.monotonic)


def record_request(scope: Scope | None, status: int, seconds: float) -> None:
    """Count a push or a query, unless the status is the client's doing: its mistake, its limit or its own timeout."""
    if scope is Scope.PUSH:
        subject, deadline_seconds = PUSHES, settings.INGEST.push_deadline_seconds
    elif scope is Scope.QUERY:
        subject, deadline_seconds = QUERIES, settings.INGEST.query_deadline_seconds
    else:
        return
    if status < HTTPStatus.BAD_REQUEST:
        RECORDER.record(subject, seconds)
    elif status == HTTPStatus.INTERNAL_SERVER_ERROR:
        RECORDER.record(subject, seconds, FailureReason.INTERNAL)
    elif status == HTTPStatus.SERVICE_UNAVAILABLE:
        is_late = seconds >= deadline_seconds
        RECORDER.record(subject, seconds, FailureReason.DEADLINE if is_late else FailureReason.UNAVAILABLE)


def record_shed_push(seconds: float) -> None:
    RECORDER.record(PUSHES, seconds, FailureReason.OVERLOAD)


class AckRecorder(AckObserver):
    """Counts the acks of ingesters against the deadline of pushes."""

    @property
    def deadline_seconds(self) -> float:
        return float(settings.INGEST.push_deadline_seconds)

    def ack_arrived(self, instance: str, seconds: float) -> None:
        RECORDER.record(instance, seconds, FailureReason.DEADLINE if seconds > self.deadline_seconds else None)

    def ack_missing(self, instance: str, seconds: float) -> None:
        RECORDER.record_missing(instance, seconds)
