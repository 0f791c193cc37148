"""Assigns an ID to every request, so that an error that a user sees can be found in the log.

The ID appears in the ``X-Request-ID`` response header, on error pages, and in every line logged during the request. An
ID set by a proxy is reused.
"""

import re
import secrets
from collections.abc import Callable

import structlog
from django.http import HttpRequest, HttpResponse

HEADER = "X-Request-ID"
#: The accepted format of an incoming ID. It is written to logs, so it must be short and plain.
_ACCEPTED = re.compile(r"[A-Za-z0-9._-]{1,64}", re.ASCII)


class RequestIdMiddleware:
    """Assigns the request ID. It must come before any middleware that logs."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Handle the request with its ID bound to the log context."""
        given = request.META.get("HTTP_X_REQUEST_ID", "")
        request_id = given if _ACCEPTED.fullmatch(given) else secrets.token_hex(8)
        with structlog.contextvars.bound_contextvars(request_id=request_id):
            response = self._get_response(request)
        response[HEADER] = request_id
        return response
