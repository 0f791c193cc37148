"""The statuses of calls, the attempts at servers and the tasks of queues over REST."""

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.process_state import ProcessStateQuery, ProcessStateView, TitledLabelsResponse
from ingest.insights.service_stats.outcomes import outcomes_document


class StatusCountResponse(serializers.Serializer):
    """The calls or attempts with one status and reason."""

    status = serializers.CharField(
        help_text="Such as `HTTP 403` or `ok`. With `then`, an attempt is also counted under its first status."
    )
    status_class = serializers.CharField(help_text="`succeeded`, `redirected`, `rejected` or `failed`.")
    reason = serializers.CharField(allow_blank=True, help_text="Of a failed call, such as `ENOSPC`.")
    count = serializers.IntegerField()


class _OutcomeCounts(serializers.Serializer):
    service = serializers.CharField(allow_blank=True)
    count = serializers.IntegerField()
    rejected = serializers.IntegerField(help_text="4xx and its counterparts, such as a duplicate key.")
    failed = serializers.IntegerField()
    statuses = StatusCountResponse(many=True)


class HandlerOutcomesResponse(_OutcomeCounts):
    """The calls of one route, task or script."""

    handler = TitledLabelsResponse()


class ServerOutcomesResponse(_OutcomeCounts):
    """A service's queries, outgoing calls and failed attempts to connect at one server."""

    system = serializers.CharField(help_text="`http`, `grpc`, `redis`, `postgresql`, `mysql` or `amqp`.")
    address = serializers.CharField()


class QueueTasksResponse(serializers.Serializer):
    """The tasks that a service has sent to a queue, and has run from it."""

    service = serializers.CharField(allow_blank=True)
    queue = serializers.CharField()
    sent = serializers.IntegerField()
    delayed = serializers.IntegerField(help_text="The part of `sent` that was not due yet.")
    run = serializers.IntegerField()


class OutcomesResponse(shapes.QueryResponse):
    """Handlers and servers with the most errors are first."""

    handlers = HandlerOutcomesResponse(many=True)
    servers = ServerOutcomesResponse(many=True)
    queues = QueueTasksResponse(many=True)
    is_truncated = serializers.BooleanField(help_text="Whether a list was cut at `limit`.")


class OutcomesView(ProcessStateView):
    """Outcomes."""

    @extend_schema(
        operation_id="outcomes",
        parameters=[ProcessStateQuery],
        responses={200: OutcomesResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Count calls by status and reason, attempts by server and status, and tasks by queue."""
        return self.respond(self.read_query(ProcessStateQuery), outcomes_document)
