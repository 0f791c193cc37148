"""REST endpoints of the ring.

While access control is on, only staff users may read these endpoints. Actions always require an administrator.
"""

from dataclasses import asdict
from typing import Any

import redis
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.access.administrators import administrator_of
from ingest.api.access.middleware import Audience, audience
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, raise_if_rejected
from ingest.api.rest import ring_serializers as shapes
from ingest.api.rest.health_serializers import ForecastResponse
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.api.ring_document import ring_document
from ingest.application.health_status import forecast
from ingest.application.ring import get_ring_actions, ring_history
from ingest.models import AuditEntry
from ingest.operations.types import ActionOutcome, ActionResult, Actor, QueueAction, RingAction
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import UnavailableError

_REASONS = {
    ActionOutcome.NOT_FOUND: Reason.NOT_FOUND,
    ActionOutcome.CONFLICT: Reason.INSTANCE_ALIVE,
    ActionOutcome.NO_ANSWER: Reason.NO_ANSWER,
    ActionOutcome.FAILED: Reason.NOT_FINISHED,
    ActionOutcome.UNAVAILABLE: Reason.INGESTER_UNAVAILABLE,
}
_ERRORS = {401: ErrorResponse, 403: ErrorResponse, 404: ErrorResponse, 503: ErrorResponse, 504: ErrorResponse}
_AUDIT_FIELDS = ("at", "actor", "action", "instance", "outcome", "detail", "source")


def _action(name: str, response: type = shapes.ActionResponse, query: type | None = None, **more: Any) -> Any:
    """Describe an action for the OpenAPI document."""
    return extend_schema(
        operation_id=name,
        request=None,
        parameters=[query] if query is not None else [],
        responses={200: response, **_ERRORS, **more},
    )


def rejection_of(result: ActionResult) -> Rejection | None:
    """Return the rejection for a failed action, or None if it succeeded."""
    return None if result.is_good else Rejection(_REASONS[result.outcome], result.message)


@audience(Audience.STAFF)
class RingView(ApiView):
    """The ring."""

    scope = None

    @extend_schema(operation_id="ring", parameters=[shapes.RingQuery], responses={200: shapes.RingResponse})
    def get(self, request: Request) -> HttpResponse:
        """Return every instance with its ingester's status, and any problems of the ring."""
        return json_response(ring_document(self.read_query(shapes.RingQuery)["tokens"]))


@audience(Audience.STAFF)
class RingHistoryView(ApiView):
    """Changes of the ring."""

    scope = None

    @extend_schema(
        operation_id="ringHistory",
        parameters=[shapes.LinesQuery],
        responses={200: shapes.RingHistoryResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the latest ring changes with their reasons, newest first. The last 1,000 changes are retained."""
        try:
            changes = ring_history(self.read_query(shapes.LinesQuery)["limit"])
        except redis.RedisError as error:
            raise UnavailableError(f"The ring cannot be read: {error}") from error
        return json_response({"changes": [asdict(change) for change in changes]})


@audience(Audience.STAFF)
class ForecastView(ApiView):
    """Effect of an action on pushes and queries."""

    scope = None

    @extend_schema(operation_id="ringForecast", parameters=[shapes.ForecastQuery], responses={200: ForecastResponse})
    def get(self, request: Request, instance: str) -> HttpResponse:
        """Predict which pushes and queries would fail if this ingester became read-only, left or was forgotten."""
        action = RingAction(self.read_query(shapes.ForecastQuery)["action"])
        return json_response(forecast(instance, action))


@audience(Audience.STAFF)
class AdministrationView(ApiView):
    """Base view for routes that require a site administrator."""

    always_authenticates = True
    actor: Actor

    def initial(self, request: Request, *args: object, **kwargs: object) -> None:
        """Reject the request unless it comes from an administrator."""
        self.actor = raise_if_rejected(administrator_of(request._request))

    def report(self, instance: str, result: ActionResult) -> HttpResponse:
        """Return the response for an action's result. Raises RequestRejectedError if the action failed."""
        rejection = rejection_of(result)
        if rejection is not None:
            raise RequestRejectedError(rejection)
        document = {"instance": instance, "outcome": result.outcome.value, "message": result.message, **result.details}
        return json_response(document, status=202 if result.outcome is ActionOutcome.ACCEPTED else 200)


class AuditView(AdministrationView):
    """The audit log."""

    @extend_schema(
        operation_id="ringAudit",
        parameters=[shapes.LinesQuery],
        responses={200: shapes.AuditResponse, 401: ErrorResponse, 403: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List operators' actions, newest first. Restricted to administrators, because entries contain IP addresses."""
        limit = self.read_query(shapes.LinesQuery)["limit"]
        lines = [
            {**line, "at": line["at"].isoformat()}
            for line in AuditEntry.objects.exclude(instance="").values(*_AUDIT_FIELDS)[:limit]
        ]
        return json_response({"entries": lines})


class ReadOnlyView(AdministrationView):
    """Read-only instances."""

    @_action("getReadOnly", shapes.ReadOnlyResponse)
    def get(self, request: Request, instance: str) -> HttpResponse:
        """Return whether an instance is read-only, and since when."""
        return self.report(instance, get_ring_actions().read_only(instance))

    @_action("setReadOnly", shapes.ReadOnlyResponse)
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Make an instance read-only: it serves queries but gets no pushes. Repeating this does not update the
        timestamp.
        """
        return self.report(instance, get_ring_actions().set_read_only(self.actor, instance, True))

    @_action("unsetReadOnly", shapes.ReadOnlyResponse)
    def delete(self, request: Request, instance: str) -> HttpResponse:
        """Make an instance writable again."""
        return self.report(instance, get_ring_actions().set_read_only(self.actor, instance, False))


class FlushView(AdministrationView):
    """Flushes an ingester."""

    @_action("flush", query=shapes.FlushQuery, **{"202": shapes.ActionResponse})
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Make an ingester write its in-memory data to blocks and upload them.

        Returns 202 immediately. With `wait`, returns 200 when the upload has finished.
        """
        wait = self.read_query(shapes.FlushQuery)["wait"]
        return self.report(instance, get_ring_actions().flush(self.actor, instance, wait))


class PrepareShutdownView(AdministrationView):
    """Prepares an ingester for permanent shutdown."""

    @_action("getPreparedShutdown", shapes.PreparedResponse)
    def get(self, request: Request, instance: str) -> HttpResponse:
        """Return whether the ingester will upload all its data the next time it stops."""
        return self.report(instance, get_ring_actions().shutdown_preparation(instance))

    @_action("prepareShutdown", shapes.PreparedResponse)
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Prepare an ingester for permanent shutdown.

        The next time the ingester stops, it uploads all its data, unregisters and deletes its ring tokens, regardless
        of the settings. The preparation survives restarts until such a shutdown has completed.
        """
        return self.report(instance, get_ring_actions().prepare_shutdown(self.actor, instance))

    @_action("cancelPreparedShutdown", shapes.PreparedResponse)
    def delete(self, request: Request, instance: str) -> HttpResponse:
        """Cancel a prepared shutdown, so that the next stop follows the settings."""
        return self.report(instance, get_ring_actions().cancel_shutdown(self.actor, instance))


class UnregisterView(AdministrationView):
    """Whether an ingester leaves the ring when it stops."""

    @_action("getUnregisterOnShutdown", shapes.UnregisterResponse)
    def get(self, request: Request, instance: str) -> HttpResponse:
        """Return whether an ingester will leave the ring when it stops."""
        return self.report(instance, get_ring_actions().unregister_on_shutdown(instance))

    @_action("setUnregisterOnShutdown", shapes.UnregisterResponse, shapes.UnregisterQuery)
    def put(self, request: Request, instance: str) -> HttpResponse:
        """Override whether the ingester leaves the ring when it stops. The override lasts until its process exits."""
        value = self.read_query(shapes.UnregisterQuery)["value"]
        return self.report(instance, get_ring_actions().set_unregister_on_shutdown(self.actor, instance, value))

    @_action("resetUnregisterOnShutdown", shapes.UnregisterResponse)
    def delete(self, request: Request, instance: str) -> HttpResponse:
        """Remove the override, so that the setting applies again."""
        return self.report(instance, get_ring_actions().set_unregister_on_shutdown(self.actor, instance, None))


class ShutdownView(AdministrationView):
    """Shuts an ingester down."""

    @_action("shutdown")
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Make an ingester upload everything and leave the ring. Returns when it has finished.

        The process continues to run, but accepts no pushes and is not ready.
        """
        return self.report(instance, get_ring_actions().shutdown(self.actor, instance))


class RestartView(AdministrationView):
    """Restarts an ingester that was shut down."""

    @_action("restart", **{"202": shapes.ActionResponse})
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Restart an ingester that was shut down.

        The idle process exits, and its supervisor starts a new process that rejoins the ring. This has no effect on an
        ingester that was not shut down.
        """
        return self.report(instance, get_ring_actions().restart(self.actor, instance))


class ForgetView(AdministrationView):
    """Removes an instance from the ring."""

    @_action("forget", query=shapes.ForgetQuery, **{"409": ErrorResponse})
    def post(self, request: Request, instance: str) -> HttpResponse:
        """Remove an instance that is permanently gone, and handle its queued pushes as `queue` specifies.

        Without `force`, returns 409 if the instance still sends heartbeats or may have the last copy of some data.
        """
        query = self.read_query(shapes.ForgetQuery)
        queue_action = QueueAction(query["queue"])
        result = get_ring_actions().forget(self.actor, instance, query["force"], queue_action, query["accepted_loss"])
        return self.report(instance, result)
