"""REST endpoints of the push inbox, which records the outcomes of a tenant's recent pushes."""

from dataclasses import asdict
from typing import Any

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.rest import inbox_serializers as shapes
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.application.senders import noted_senders
from ingest.clock import unix_ms
from ingest.inbox.documents import LIMIT_OF, words_of
from ingest.inbox.senders import findings_of
from ingest.inbox.types import Row
from ingest.wiring.inbox import get_inbox
from phlareweb.common.time_units import MS_PER_HOUR


class InboxView(ApiView):
    """Results of recent pushes."""

    counts_for_health = False

    @extend_schema(
        operation_id="inbox",
        parameters=[shapes.InboxQuery],
        responses={200: shapes.InboxResponse, 400: ErrorResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the outcomes of the tenant's pushes, most recent first.

        Profiles with the same source and outcome share one row, with a `count`. To poll for changes, pass the `cursor`
        of the previous response as `after`. A row appears within a second of its push.
        """
        query = self.read_query(shapes.InboxQuery)
        rows = get_inbox().rows(self.tenant())
        chosen = [row for row in rows if row.sequence > query["after"] and _is_wanted(row.document, query)]
        document = {
            "rows": [_row_document(row) for row in chosen[: query["limit"]]],
            "cursor": max((row.sequence for row in rows), default=query["after"]),
            "enabled": settings.INGEST.inbox_rows > 0,
        }
        return self.json_response(document)


class InboxHoursView(ApiView):
    """Results of the last day's pushes by hour."""

    counts_for_health = False

    @extend_schema(
        operation_id="inboxHours", responses={200: shapes.HoursResponse, 400: ErrorResponse, 503: ErrorResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Count the tenant's profiles by verdict and reason, for the last 24 hours and the current hour."""
        now_ms = unix_ms()
        hours = get_inbox().hours(self.tenant(), now_ms)
        counts = [{**asdict(hour), "limit": LIMIT_OF.get(hour.reason, "")} for hour in hours]
        since_ms = get_inbox().counted_since_ms(self.tenant()) or now_ms
        if hours and hours[0].hour_ms + MS_PER_HOUR <= since_ms:  # counted by a release that did not record the start
            since_ms = hours[0].hour_ms
        is_enabled = settings.INGEST.inbox_rows > 0
        return json_response({"now_ms": now_ms, "since_ms": since_ms, "counts": counts, "enabled": is_enabled})


class FindingsView(ApiView):
    """Possible problems with accepted pushes."""

    counts_for_health = False

    @extend_schema(
        operation_id="inboxFindings",
        responses={200: shapes.InboxFindingsResponse, 400: ErrorResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List services whose pushes are accepted but whose data may be incomplete, grouped by the recommended fix.

        This covers known bugs in the agent's version, services that stopped pushing, idle profiles and missing release
        labels.
        """
        findings = [
            {
                "topic": finding.topic,
                "title": finding.title,
                "advice": finding.advice,
                "services": [
                    {
                        "service_name": sender.service_name,
                        "client": sender.client,
                        "version": sender.version,
                        "last_ms": sender.last_ms,
                        "text": text,
                    }
                    for sender, text in finding.notes
                ],
            }
            for finding in findings_of(noted_senders(self.tenant(), unix_ms()))
        ]
        return json_response({"findings": findings, "enabled": settings.INGEST.inbox_rows > 0})


def _is_wanted(document: dict[str, Any], query: dict[str, Any]) -> bool:
    if query["verdict"] and document["verdict"] not in query["verdict"]:
        return False
    if query["trouble"] and document["verdict"] == "accepted" and not document["suspects"]:
        return False
    reasons = {document["reason"], *document["suspects"]}
    wanted = ((query["service_name"], {document["service_name"]}), (query["client"], {document["client"]}))
    return all(not value or value in found for value, found in (*wanted, (query["reason"], reasons)))


def _row_document(row: Row) -> dict[str, Any]:
    document = dict(row.document)
    del document["v"]
    return {
        "sequence": row.sequence,
        "count": row.count,
        "first_ms": row.first_ms,
        "last_ms": document.pop("at_ms"),
        "skew_ms": None,
        **document,
        "words": words_of(row.document),
    }
