"""Responses of ``/ingest``.

A successful push gets an empty 200, because agents treat no other status as success. An error has a JSON body and a
status that old agents understand. An invalid file is 422 here, whereas the push protocol uses 400. Server failures are
503, as on the other endpoints, so that agents retry.
"""

from collections.abc import Mapping

import msgspec
from django.http import HttpResponse

from ingest.api.rpc.errors import MAX_MESSAGE_CHARS
from ingest.distributor.types import ItemResult, Outcome, PushResult
from ingest.profiles.formats.parameters import BodyFormat
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason, Rejection, http_status

_UNPROCESSABLE = 422
_RETRY_AFTER_SECONDS = 2

#: Formats for which any invalid content gets status 422. For other formats, only an unparsable body gets 422.
_STRICT_FORMATS = frozenset({BodyFormat.FORM, BodyFormat.PPROF, BodyFormat.JFR, BodyFormat.SPEEDSCOPE})

#: Error code in the response body for each HTTP status.
_CODE_OF_STATUS: dict[int, ConnectCode] = {
    400: ConnectCode.INVALID_ARGUMENT,
    401: ConnectCode.UNAUTHENTICATED,
    403: ConnectCode.PERMISSION_DENIED,
    404: ConnectCode.UNIMPLEMENTED,
    412: ConnectCode.FAILED_PRECONDITION,
    413: ConnectCode.INVALID_ARGUMENT,
    429: ConnectCode.RESOURCE_EXHAUSTED,
    502: ConnectCode.UNAVAILABLE,
    503: ConnectCode.UNAVAILABLE,
    504: ConnectCode.DEADLINE_EXCEEDED,
}


def success_response(push_id: str) -> HttpResponse:
    """Return the response to a push that was stored or had nothing to store."""
    return HttpResponse(b"", content_type="text/plain", headers={"Phlare-Push-Id": push_id} if push_id else {})


def rejection_response(rejection: Rejection, status: int, headers: Mapping[str, str] | None = None) -> HttpResponse:
    """Return the error response for ``rejection`` with ``status``."""
    code = _CODE_OF_STATUS.get(status, ConnectCode.UNKNOWN)
    content = msgspec.json.encode({"code": code.value, "message": rejection.message[:MAX_MESSAGE_CHARS]})
    response = HttpResponse(content, status=status, content_type="application/json", headers=dict(headers or {}))
    response["Phlare-Reason"] = rejection.reason.value
    return response


def status_before_the_body(rejection: Rejection) -> int:
    """Return the status for a request that was rejected before its body was parsed."""
    return http_status(rejection.reason)


def status_of_body(rejection: Rejection) -> int:
    """Return the status for a body that could not be read from the connection."""
    return 413 if rejection.reason is Reason.BODY_TOO_LARGE else 408


def status_of_conversion(rejection: Rejection, body_format: BodyFormat) -> int:
    """Return the HTTP status for a body that could not be converted to profiles.

    Some formats take the profile type from a suffix of the application name. If that suffix is unknown, the status is
    400.
    """
    if rejection.reason is Reason.DEADLINE:  # no reader process was free, so the agent should retry
        return http_status(rejection.reason)
    if rejection.reason is Reason.BAD_REQUEST and body_format not in _STRICT_FORMATS:
        return 400
    return 429 if _is_resource_exhausted(rejection.reason) else _UNPROCESSABLE


def status_of_push(reason: Reason, body_format: BodyFormat) -> int:
    """Return the status for a profile that was parsed and then rejected."""
    status = http_status(reason)
    if status >= 500 or _is_resource_exhausted(reason) or body_format not in _STRICT_FORMATS:
        return status
    return _UNPROCESSABLE


def _is_resource_exhausted(reason: Reason) -> bool:
    return CONNECT_CODE[reason] is ConnectCode.RESOURCE_EXHAUSTED


def ingest_response(result: PushResult, body_format: BodyFormat) -> HttpResponse:
    """Return the response for a push result. Server failures take precedence over rejections."""
    headers = {"Phlare-Push-Id": result.push_id}
    if result.ok:
        return success_response(result.push_id)
    if result.retry_after_seconds is not None or result.failed:
        headers["Retry-After"] = str(result.retry_after_seconds or _RETRY_AFTER_SECONDS)
    rejection = result.request_rejection
    if rejection is None:
        rejection = _rejection_of(result)
    return rejection_response(rejection, status_of_push(rejection.reason, body_format), headers)


def _rejection_of(result: PushResult) -> Rejection:
    """Summarize the errors of a push as one rejection.

    The rejection describes the first server failure or, if there is none, the first rejected profile. Its message also
    says how many more profiles had the same outcome.
    """
    failed = [item for item in result.items if item.outcome is Outcome.FAILED]
    bad = failed or [item for item in result.items if item.outcome is Outcome.REJECTED]
    first: ItemResult = bad[0]
    more = f" (and {len(bad) - 1} more profiles)" if len(bad) > 1 else ""
    reason = first.reason or Reason.UNKNOWN
    if failed and http_status(reason) < 500:
        reason = Reason.INGESTER_UNAVAILABLE
    return Rejection(reason, f"{reason.value}: {first.message}{more}")
