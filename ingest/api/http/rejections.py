"""Error responses of the REST API: ``{"code", "reason", "message"}``, where ``code`` is a Connect error code.

DRF's ``{"detail": ...}`` format is never used: Connect clients treat it as a server error and retry up to ten times.
"""

import logging
from typing import Any

from django.conf import settings
from django.core.exceptions import RequestDataTooBig, TooManyFieldsSent, TooManyFilesSent
from django.http import Http404, HttpRequest, HttpResponse
from rest_framework import exceptions

from ingest.api.cost_limits import reject_allocation
from ingest.api.http.json_responses import json_response
from ingest.profiles.budget import too_many_items
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason, Rejection, http_status
from ingest.querier.types import QueryRejectedError, UnavailableError

logger = logging.getLogger(__name__)

#: Overrides of the Connect status mapping, where HTTP has a more specific status.
_HTTP_STATUS = {Reason.BODY_TOO_LARGE: 413}

#: Default value of the ``Retry-After`` header.
RETRY_AFTER_SECONDS = 2


class RequestRejectedError(Exception):
    """Raised by a view to respond with a rejection."""

    def __init__(self, rejection: Rejection) -> None:
        super().__init__(rejection.message)
        self.rejection = rejection


def raise_if_rejected[T](result: T | Rejection) -> T:
    """Return the result of a step of a view. Raises RequestRejectedError if it is a rejection."""
    if isinstance(result, Rejection):
        raise RequestRejectedError(result)
    return result


def rejection_response(rejection: Rejection, **extra: Any) -> HttpResponse:
    """Return the error response for ``rejection``."""
    status = _HTTP_STATUS.get(rejection.reason) or http_status(rejection.reason)
    return _error(status, CONNECT_CODE[rejection.reason], rejection.reason, rejection.message, **extra)


def handle(error: Exception, request: HttpRequest | None) -> HttpResponse:
    """Convert an exception from a view into a response. Unexpected errors are logged and become a generic 500."""
    match error:
        case RequestRejectedError() | QueryRejectedError():
            return rejection_response(error.rejection)
        case MemoryError():
            return rejection_response(reject_allocation(error))
        case UnavailableError():
            return _error(503, ConnectCode.UNAVAILABLE, Reason.INGESTER_UNAVAILABLE, str(error))
        case exceptions.ValidationError():
            reason = _reason_in(error.get_codes()) or Reason.BAD_REQUEST
            return _error(http_status(reason), CONNECT_CODE[reason], reason, flatten_errors(error.detail))
        case TooManyFieldsSent():
            return rejection_response(too_many_items("parameters", settings.DATA_UPLOAD_MAX_NUMBER_FIELDS))
        case TooManyFilesSent():
            return rejection_response(too_many_items("files", settings.DATA_UPLOAD_MAX_NUMBER_FILES))
        case RequestDataTooBig():
            message = f"The form is larger than {settings.DATA_UPLOAD_MAX_MEMORY_SIZE} bytes."
            return rejection_response(Rejection(Reason.BODY_TOO_LARGE, message))
        case exceptions.MethodNotAllowed():
            return _error(405, ConnectCode.UNIMPLEMENTED, Reason.BAD_REQUEST, str(error.detail))
        case exceptions.NotFound() | Http404():
            return _error(404, ConnectCode.NOT_FOUND, Reason.NOT_FOUND, "Not found.")
        case exceptions.APIException() if error.status_code < 500:
            return _error(error.status_code, ConnectCode.INVALID_ARGUMENT, Reason.BAD_REQUEST, str(error.detail))
        case _:
            logger.error("request failed path=%s", getattr(request, "path", ""), exc_info=error)
            return _error(500, ConnectCode.INTERNAL, Reason.INTERNAL, "Internal server error; see the server's log.")


def _error(status: int, code: ConnectCode, reason: Reason, message: str, **extra: Any) -> HttpResponse:
    clean = message.encode("utf-8", "replace").decode()
    response = json_response({"code": code.value, "reason": reason.value, "message": clean, **extra}, status=status)
    if status == 503 or "retry_after_seconds" in extra:
        response["Retry-After"] = str(extra.get("retry_after_seconds") or RETRY_AFTER_SECONDS)
    if status == 401:
        # Basic is accepted too, but advertising it would make browsers show their own password dialog.
        response["WWW-Authenticate"] = 'Bearer realm="phlareweb"'
    return response


def _reason_in(codes: Any) -> Reason | None:
    """Return the first ``Reason`` among DRF's nested validation error codes, or None."""
    if isinstance(codes, dict | list):
        parts = codes.values() if isinstance(codes, dict) else codes
        return next((reason for part in parts if (reason := _reason_in(part)) is not None), None)
    return Reason(codes) if codes in set(Reason) else None


def flatten_errors(detail: Any) -> str:
    """Flatten DRF's nested validation errors into one string of ``field: message`` sentences."""
    if isinstance(detail, dict):
        return " ".join(
            text if name == "non_field_errors" else f"{name}: {text}"
            for name, text in ((name, flatten_errors(part)) for name, part in detail.items())
        )
    if isinstance(detail, list):
        return " ".join(flatten_errors(part) for part in detail)
    return str(detail)
