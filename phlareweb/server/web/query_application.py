"""A fast path for PromQL and Connect queries, which dashboards send many times per second.

The fast path bypasses Django's sessions, messages, static files, URL resolution and request signals, which together
cost as much as serving a query from the results cache.
"""

from collections.abc import Callable, Iterable
from typing import Any

from django.conf import settings
from django.core.handlers.exception import convert_exception_to_response
from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpRequest, HttpResponse
from django.middleware.security import SecurityMiddleware
from django.urls import resolve

from ingest.adapters.db.database import release_connection
from ingest.api.access.middleware import AccessMiddleware
from ingest.api.connect import querier
from phlareweb.server.web.base_path import Application
from phlareweb.server.web.request_ids import RequestIdMiddleware

PROMQL_PATHS = ("/prometheus/api/v1/query", "/prometheus/api/v1/query_range")
CONNECT_PATHS = tuple(f"/{rpc.path}" for rpc in querier.RPCS)


class QueryApplication:
    """A WSGI application that serves queries directly, and passes all other requests to ``site``."""

    def __init__(self, site: Application) -> None:
        self._site = site
        self._matches = {path: resolve(path) for path in (*PROMQL_PATHS, *CONNECT_PATHS)}
        self._access = AccessMiddleware(self._view)
        self._handler = SecurityMiddleware(RequestIdMiddleware(convert_exception_to_response(self._access)))

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        """Handle a request."""
        if environ.get("PATH_INFO") not in self._matches or _needs_site(environ):
            return self._site(environ, start_response)
        try:
            response = self._handler(WSGIRequest(environ))
        finally:
            release_connection()  # as Django does after each request; catalogue reads rely on it
        content = response.content
        response["Content-Length"] = str(len(content))
        start_response(f"{response.status_code} {response.reason_phrase}", list(response.items()))
        return [content]

    def _view(self, request: HttpRequest) -> HttpResponse:
        request.get_host()  # rejects hosts that are not in ALLOWED_HOSTS
        request.resolver_match = match = self._matches[request.path_info]
        return self._access.process_view(request, match.func, (), {}) or match.func(request)


def _needs_site(environ: dict[str, Any]) -> bool:
    """Return whether a request needs the full middleware stack.

    That is the case if the request has user credentials, or if its method is neither GET nor POST.
    """
    has_password = environ.get("HTTP_AUTHORIZATION", "")[:5].lower() == "basic"
    has_session = bool(environ.get("HTTP_COOKIE") or environ.get(settings.SSO.user_key))
    return has_password or has_session or environ["REQUEST_METHOD"] not in ("GET", "POST")
