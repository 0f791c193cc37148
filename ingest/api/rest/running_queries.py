"""REST endpoints that list the running and queued queries, and cancel one. They require an administrator."""

import uuid
from dataclasses import asdict

import structlog
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.rest.ring import AdministrationView
from ingest.api.rest.serializers import ErrorResponse
from ingest.application.access import note_cancellation
from ingest.application.named_queries import get_cancelled_queries
from ingest.application.running_queries import current_load

log = structlog.get_logger(__name__)

_ERRORS = {401: ErrorResponse, 403: ErrorResponse, 503: ErrorResponse}


class QueueLoadResponse(serializers.Serializer):
    """The queries of one tenant, in all web processes."""

    tenant = serializers.CharField(help_text="A tenant, `[server]` or `[unauthenticated]`.")
    running = serializers.IntegerField()
    queued = serializers.IntegerField()
    longest_wait_seconds = serializers.FloatField(help_text="Of the queries that are queued.")
    has_rejections = serializers.BooleanField(help_text="Whether a queue was full in the last 30 seconds.")


class ListedQueryResponse(serializers.Serializer):
    """One query."""

    id = serializers.UUIDField()
    tenant = serializers.CharField()
    route = serializers.CharField()
    address = serializers.CharField(allow_blank=True, help_text="The client's IP address.")
    user_agent = serializers.CharField(allow_blank=True)
    query = serializers.CharField(
        allow_blank=True, help_text="The PromQL expression or the first selector; empty until it has begun to read."
    )
    is_queued = serializers.BooleanField()
    age_seconds = serializers.FloatField(help_text="Time since its arrival, including its time in the queue.")


class QueryLoadResponse(serializers.Serializer):
    """The queries of all web processes."""

    queues = QueueLoadResponse(many=True)
    queries = ListedQueryResponse(many=True, help_text="All that run, and the 20 oldest queued ones of each process.")


class RunningQueriesView(AdministrationView):
    """Running and queued queries."""

    scope = None

    @extend_schema(operation_id="runningQueries", responses={200: QueryLoadResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the queries that are running or queued. Each web process reports them every two seconds."""
        response = json_response(asdict(current_load()))
        response["Cache-Control"] = "no-store"
        return response


class RunningQueryView(AdministrationView):
    """A running or queued query."""

    scope = None

    @extend_schema(operation_id="cancelQuery", responses={204: None, **_ERRORS})
    def delete(self, request: Request, query: uuid.UUID) -> HttpResponse:
        """Cancel a listed query within a few seconds. Its client gets the status 499."""
        get_cancelled_queries().add(query)
        log.info("query_cancelled", id=str(query), actor=self.actor.name)
        note_cancellation(self.actor, query)
        return HttpResponse(status=204)
