"""The REST push endpoint, convenient with curl: one profile per request, with labels in the query string."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope
from ingest.api.http.body import content_length, read_decoded_body
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RETRY_AFTER_SECONDS, RequestRejectedError, raise_if_rejected, rejection_response
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store
from ingest.api.rest import serializers as shapes
from ingest.api.rest.parameter_aliases import labels_beside_pprof, service_name_in
from ingest.api.rest.view import ApiView
from ingest.api.upload_retries import upload_clock
from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.profiles.formats.cumulative import declares_deltas, summable_part
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.pprof_file import describe_pprof
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.wiring import processes
from phlareweb.common.time_units import NS_PER_MS

_NAME = "__name__"


@audience(Audience.SENDER)
class PushView(ApiView):
    """Profiles."""

    scope = Scope.PUSH

    @extend_schema(
        operation_id="push",
        parameters=[
            OpenApiParameter(
                _NAME,
                description="Name of the profile. By default the name is derived from the profile's sample types.",
            ),
            OpenApiParameter(
                "service_name",
                description=(
                    "Name of the profiled service. Default: `unknown_service`. The form `name=shop{region=eu}` "
                    "is also accepted."
                ),
            ),
            OpenApiParameter(
                "labels",
                {"type": "object", "additionalProperties": {"type": "string"}},
                description=(
                    "All other parameters become labels. Names that begin and end with two underscores, such as "
                    "`__name__`, are reserved."
                ),
            ),
        ],
        request={"application/octet-stream": OpenApiTypes.BINARY},
        responses={
            200: shapes.PushResponse,
            400: shapes.ErrorResponse,
            413: shapes.ErrorResponse,
            429: shapes.ErrorResponse,
            503: shapes.ErrorResponse,
        },
    )
    def post(self, request: Request) -> HttpResponse:
        """Store one pprof profile, gzipped or not. The content type is ignored.

        Returns 200 once the profile is durable on a quorum of ingesters. A profile whose samples have labels is split
        into series. If only some of the series are rejected, the status is still 200, and `rejected` lists the rejected
        series.

        A 4xx status means that nothing was stored. Retry only after a 429 or a 503. A profile with a timestamp is never
        stored twice. Nor is one without, if every attempt has the same `Idempotency-Key` header.
        """
        tenant = self.tenant()
        user_agent, service_name = (
            request.META.get("HTTP_USER_AGENT", ""),
            service_name_in(request.query_params.pairs()),
        )
        origin = PushOrigin(
            tenant, Endpoint.REST, user_agent, content_length(request.environ), service_name=service_name
        )
        try:
            series, notes = _read_series(request, tenant, processes.get_limits(tenant))
        except RequestRejectedError as error:
            reject_unread(origin, error.rejection)
            raise
        return push_response(store(origin, [series]), {}, notes)


def _read_series(request: Request, tenant: str, limits: Limits) -> tuple[RawSeries, Sequence[str]]:
    """Return the pushed profile with its labels, and the notes on its conversion. Raises RequestRejectedError."""
    body = read_decoded_body(request.environ, limits.max_profile_size_bytes, limits.max_decompression_ratio)
    if isinstance(body, Rejection) and body.reason is Reason.BODY_TOO_LARGE:
        body = Rejection(body.reason, f"{body.message.removesuffix('.')} (max_profile_size_bytes).")
    raw = raise_if_rejected(body)
    if not raw:
        raise RequestRejectedError(Rejection(Reason.NO_PROFILES, "The body is empty; send a pprof profile."))
    labels = raise_if_rejected(labels_beside_pprof(request.query_params.pairs()))
    described = describe_pprof(raw, limits, lambda: upload_clock(tenant, request.META, raw, labels, limits).now_ns)
    # A malformed profile with a name is still pushed, so that its rejection is recorded with its series' labels.
    if isinstance(described, Rejection) and _NAME in labels:
        return RawSeries(tuple(labels.items()), (raw,)), ()
    profile = raise_if_rejected(described)
    try:
        profile = profile if declares_deltas(labels) else summable_part(profile, limits)
    except ConversionError as error:
        raise RequestRejectedError(error.rejection) from None
    labels.setdefault(_NAME, dict(profile.labels).get(_NAME, ""))
    return RawSeries(tuple(labels.items()), profile.stored), profile.notes


def push_response(result: PushResult, dropped: Mapping[str, int], notes: Sequence[str], **more: str) -> HttpResponse:
    """Return the response for a push of one file.

    A success response includes ``dropped`` and ``notes``, which come from the conversion of the file.
    """
    if result.request_rejection is not None:
        later = {} if result.retry_after_seconds is None else {"retry_after_seconds": result.retry_after_seconds}
        return rejection_response(result.request_rejection, push_id=result.push_id, **later)
    failed = next((item for item in result.items if item.outcome is Outcome.FAILED), None)
    if failed is not None:
        return _failure(failed, result)
    rejected = result.first_rejection
    if rejected is not None and not any(item.profile_ids for item in result.items):
        return rejection_response(_rejection_of(rejected), push_id=result.push_id)
    return json_response(
        {
            "push_id": result.push_id,
            "stored": [_stored_document(item) for item in result.items if item.profile_ids],
            "rejected": [
                {"reason": (item.reason or Reason.UNKNOWN).value, "message": item.message}
                for item in result.items
                if item.outcome is Outcome.REJECTED
            ],
            "empty": all(item.outcome is Outcome.EMPTY for item in result.items),
            "dropped": dict(Counter(dropped) + _dropped_by(result)),
            "notes": list(notes),
            **more,
        }
    )


def _dropped_by(result: PushResult) -> Counter[str]:
    """Return the counts of what the distributor skipped or truncated, by kind.

    Skipped samples whose values are all 0 are not counted, because skipping them changes no query result.
    """
    dropped = sum((Counter(item.dropped) for item in result.items), Counter[str]())
    del dropped["zero_samples"]
    return dropped


def _failure(item: ItemResult, result: PushResult) -> HttpResponse:
    retry_after = result.retry_after_seconds or RETRY_AFTER_SECONDS
    reason = item.reason if item.reason in (Reason.DEADLINE, Reason.INGESTER_UNAVAILABLE) else None
    rejection = Rejection(reason or Reason.INGESTER_UNAVAILABLE, item.message)
    return rejection_response(rejection, push_id=result.push_id, retry_after_seconds=retry_after)


def _rejection_of(item: ItemResult) -> Rejection:
    return Rejection(item.reason or Reason.UNKNOWN, item.message)


def _stored_document(item: ItemResult) -> dict[str, Any]:
    return {
        "profile_ids": list(item.profile_ids),
        "samples": item.samples,
        "series": item.series_count,
        "time_ms": item.time_ns // NS_PER_MS,
    }
