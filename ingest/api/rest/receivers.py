"""REST endpoints that list, add, delete and test notification receivers."""

from dataclasses import replace
from typing import Any

from django.conf import settings
from django.core.exceptions import ValidationError
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.access.credentials import actor_in, caller_of
from ingest.api.access.tenancy import Scope
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.application.receivers import (
    add_receiver,
    delete_receiver,
    find_receiver,
    gets_incidents,
    is_operators,
    listed_for,
    send_test,
    subscribe_receiver,
)
from ingest.application.rule_groups import shown_tenant
from ingest.profiles.reasons import Reason, Rejection

_ERRORS = {401: ErrorResponse, 403: ErrorResponse, 503: ErrorResponse}
_INCIDENTS_HELP = "Whether to notify it of incidents. These messages can contain code locations and SQL statements."


class ReceiverResponse(serializers.Serializer):
    """A receiver and its delivery status. Times are Unix milliseconds."""

    name = serializers.CharField()
    kind = serializers.ChoiceField(
        choices=["alertmanager", "webhook", "release-webhook"],
        help_text="Kind of receiver. A `release-webhook` gets release notifications; other kinds get alerts.",
    )
    state = serializers.ChoiceField(choices=["working", "failing", "untested"])
    address = serializers.CharField(help_text="Scheme, host and port of the receiver's URL.")
    is_added = serializers.BooleanField(help_text="Whether a tenant's admin added it, so that it can be deleted.")
    incidents = serializers.BooleanField(help_text="Whether it is notified of incidents.")
    told_at = serializers.IntegerField(allow_null=True, help_text="When the receiver last accepted a message.")
    failing_since = serializers.IntegerField(
        allow_null=True, help_text="When deliveries began to fail; null while they succeed."
    )
    failures = serializers.IntegerField(help_text="Number of failed deliveries since `failing_since`.")
    problem = serializers.CharField(help_text="Why deliveries fail; empty while they succeed.")
    hint = serializers.CharField(help_text="Recommended action.")
    message = serializers.CharField(
        help_text=(
            "Summary of the receiver's state. It also reports if the receiver rejected notifications for "
            "the caller's tenant in the last day."
        )
    )


class ReceiversResponse(serializers.Serializer):
    """All receivers."""

    receivers = ReceiverResponse(many=True)
    is_known = serializers.BooleanField(
        help_text=(
            "Whether the list of receivers is complete. After the server's first start, it has only the added ones "
            "until a worker has reported its receivers."
        )
    )
    may_test = serializers.BooleanField(help_text="Whether the caller may test the receivers.")
    may_add = serializers.BooleanField(help_text="Whether the caller may add receivers.")


class NewReceiver(serializers.Serializer):
    """A webhook to add."""

    name = serializers.CharField()
    url = serializers.CharField(
        max_length=2048,
        help_text=(
            "HTTP or HTTPS URL of a webhook. For another format, prefix it with `teams+`, `googlechat+`, `telegram+`, "
            "`ntfy+` or `pagerduty+`, or write `smtp://user:password@host?from=ADDRESS&to=ADDRESS`. Only its origin "
            "is shown afterwards."
        ),
    )
    incidents = serializers.BooleanField(default=False, help_text=_INCIDENTS_HELP)


class ReceiverChange(serializers.Serializer):
    """A change of an added receiver."""

    incidents = serializers.BooleanField(help_text=_INCIDENTS_HELP)


class TestResponse(serializers.Serializer):
    """Result of a test message."""

    status = serializers.IntegerField(help_text="HTTP status of the response; 0 if there was none.")
    answer = serializers.CharField(
        help_text="Beginning of the receiver's response body; empty if the caller may not read it."
    )
    problem = serializers.CharField(help_text="Why the test failed; empty if it succeeded.")
    hint = serializers.CharField(help_text="Recommended action.")
    message = serializers.CharField(help_text="A human-readable summary.")


class ReceiversView(ApiView):
    """Receivers of alerts and releases."""

    counts_for_health = False

    def initial(self, request: Request, *args: Any, **kwargs: Any) -> None:
        """Require the admin scope for adding a receiver."""
        self.scope = Scope.ADMIN if request.method == "POST" else Scope.QUERY
        super().initial(request, *args, **kwargs)

    @extend_schema(operation_id="receivers", responses={200: ReceiversResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the receivers of alert and release notifications, with their delivery status."""
        known, tenants = listed_for(self.tenants()), {shown_tenant(tenant) for tenant in self.tenants()}
        documents = [
            _receiver_document(
                named, state if _may_read_responses(request, named) else state.without_responses(), tenants
            )
            for named, state in known.receivers
        ]
        may_test = self._may_test(request)
        may_add = may_test and settings.INGEST.added_receivers_enabled
        return json_response(
            {"receivers": documents, "is_known": known.is_complete, "may_test": may_test, "may_add": may_add}
        )

    @extend_schema(
        operation_id="addReceiver",
        request={"application/json": NewReceiver},
        responses={204: None, 400: ErrorResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Add a webhook that gets a message when one of the tenant's alerts fires or resolves."""
        if not settings.INGEST.added_receivers_enabled:
            message = "Adding receivers is disabled on this server (PHLARE_ADDED_RECEIVERS_ENABLED)."
            raise RequestRejectedError(Rejection(Reason.FORBIDDEN, message))
        new = self.read_json(NewReceiver)
        try:
            add_receiver(
                self.tenant(), new["name"], new["url"], actor_in(request._request), new["incidents"], _site_url(request)
            )
        except ValidationError as error:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, " ".join(error.messages))) from error
        return HttpResponse(status=204)

    def _may_test(self, request: Request) -> bool:
        caller = caller_of(request._request)
        return all(caller.may(tenant, Scope.ADMIN) for tenant in self.tenants())


class ReceiverView(ApiView):
    """A receiver that a tenant's admin added."""

    scope = Scope.ADMIN

    @extend_schema(
        operation_id="changeReceiver",
        request={"application/json": ReceiverChange},
        responses={204: None, 400: ErrorResponse, **_ERRORS, 404: ErrorResponse},
    )
    def post(self, request: Request, name: str) -> HttpResponse:
        """Choose whether an added receiver is notified of incidents."""
        incidents = self.read_json(ReceiverChange)["incidents"]
        if not subscribe_receiver(self.tenant(), name, incidents, _site_url(request), actor_in(request._request)):
            raise RequestRejectedError(Rejection(Reason.NOT_FOUND, f"No receiver named {name!r} was added."))
        return HttpResponse(status=204)

    @extend_schema(operation_id="deleteReceiver", responses={204: None, **_ERRORS, 404: ErrorResponse})
    def delete(self, request: Request, name: str) -> HttpResponse:
        """Delete an added receiver."""
        if not delete_receiver(self.tenant(), name, actor_in(request._request)):
            raise RequestRejectedError(Rejection(Reason.NOT_FOUND, f"No receiver named {name!r} was added."))
        return HttpResponse(status=204)


class ReceiverTestView(ApiView):
    """Tests a receiver. Requires the admin scope, which is also the scope for changing rules."""

    scope = Scope.ADMIN

    @extend_schema(
        operation_id="testReceiver",
        request=None,
        responses={200: TestResponse, **_ERRORS, 404: ErrorResponse},
    )
    def post(self, request: Request, name: str) -> HttpResponse:
        """Send a test message from a worker to the receiver's configured URL, and return the result."""
        tenant = self.tenant()
        receiver = find_receiver(name, tenant)
        if receiver is None:
            raise RequestRejectedError(Rejection(Reason.NOT_FOUND, f"There is no receiver {name!r}."))
        by = caller_of(request._request).name or "somebody"
        result = send_test(receiver, shown_tenant(tenant), by)
        if not _may_read_responses(request, receiver):
            result = replace(result, said="")
        return json_response(
            {
                "status": result.status,
                "answer": result.said,
                "problem": result.problem,
                "hint": result.advice,
                "message": result.of_test(name),
            }
        )


def _site_url(request: Request) -> str:
    return f"{request.scheme}://{request.get_host()}{settings.BASE_PATH}"


def _may_read_responses(request: Request, receiver: Any) -> bool:
    return not is_operators(receiver) or caller_of(request._request).is_operator


def _receiver_document(named: Any, record: Any, tenants: set[str]) -> dict[str, Any]:
    state, message = record.state(tenants)
    return {
        "name": named.name,
        "kind": named.kind.value,
        "state": state,
        "address": named.origin,
        "is_added": named.is_added,
        "incidents": gets_incidents(named),
        "told_at": record.told_ms or None,
        "failing_since": record.failing_ms or None,
        "failures": record.failures,
        "problem": record.problem,
        "hint": record.advice,
        "message": message,
    }
