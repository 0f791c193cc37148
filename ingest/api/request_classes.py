"""Sorts requests into pushes, probes and reads, each of which has threads of its own in a web process.

A route is a read unless it is listed here, so a new route can never take the threads of pushes.
"""

from enum import StrEnum
from functools import lru_cache
from typing import Final, NamedTuple

from django.conf import settings
from django.urls import Resolver404, ResolverMatch, resolve

from ingest.access.types import Scope
from ingest.api.access.middleware import Audience, audience_of
from ingest.api.connect import debuginfo
from ingest.api.datadog import view as datadog
from ingest.api.push_application import PUSH_PATHS
from ingest.api.services import RPCS

#: The route of static files, and of paths that do not exist.
OTHER_ROUTE: Final = "(other)"

#: These need no I/O.
_PROBES: Final = frozenset({"/ready", "/ready/pages", "/healthz", "/api/v1/health"})
#: Besides the continuous pushes, senders upload files and symbols, and Datadog's libraries call two more routes.
_UPLOADS: Final = frozenset(
    f"/{route}"
    for route in (
        "api/v1/upload",
        debuginfo.UPLOAD_PATH,
        *(rpc.path for rpc in RPCS if rpc.scope is Scope.PUSH),
        "info",
        datadog.UNWANTED,
    )
)
_MAX_CACHED_PATH_CHARS: Final = 200


class RequestClass(StrEnum):
    PUSH = "push"  #: from a continuous sender, which retries
    UPLOAD = "upload"  #: shares the threads of pushes, but is not shed during an overload
    PROBE = "probe"
    READ = "read"  #: everything else, including pages and changes of settings


class Route(NamedTuple):
    """What the path says about a request."""

    request_class: RequestClass
    pattern: str
    is_of_tenant: bool  #: false if it concerns the whole server, like the ring's pages and the admin


def route_of(path: str) -> Route:
    """Return the route of a path, which may begin with ``PHLARE_BASE_PATH``."""
    return _cached_route(path) if len(path) <= _MAX_CACHED_PATH_CHARS else _find_route(path)


def _find_route(path: str) -> Route:
    match = _resolve(path)
    if match is None:
        return Route(RequestClass.READ, OTHER_ROUTE, is_of_tenant=False)
    pattern = f"/{match.route}"
    is_of_tenant = audience_of(match.func) is Audience.KNOWN and not pattern.startswith("/admin/")
    return Route(_class_of(pattern), pattern, is_of_tenant)


_cached_route = lru_cache(1024)(_find_route)


def _class_of(pattern: str) -> RequestClass:
    if pattern in PUSH_PATHS:
        return RequestClass.PUSH
    if pattern in _UPLOADS:
        return RequestClass.UPLOAD
    return RequestClass.PROBE if pattern in _PROBES else RequestClass.READ


def _resolve(path: str) -> ResolverMatch | None:
    """Resolve a path as the application will: without the base path if possible, and without a sender's extra slash."""
    candidates = [path]
    if settings.BASE_PATH and f"{path}/".startswith(f"{settings.BASE_PATH}/"):
        candidates.insert(0, path.removeprefix(settings.BASE_PATH) or "/")
    for candidate in candidates:
        single_slash = "/" + candidate.lstrip("/")
        try:
            return resolve(single_slash if single_slash in PUSH_PATHS else candidate)
        except Resolver404:
            continue
    return None
