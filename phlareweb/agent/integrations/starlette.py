"""Supplies the routes of Starlette and FastAPI requests, and counts their background tasks."""

from __future__ import annotations

from typing import Any

from phlareweb.agent.integrations.asgi import asgi_boundary, asgi_requests
from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.integrations.jobs import job_labels
from phlareweb.agent.integrations.requests import note_errors_of_responses, note_handled_error, running_request
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import Scope, wrap


def _hook_application(profiler: ProcessProfiler, module: Any) -> None:
    module.Starlette.__call__ = asgi_boundary(profiler, module.Starlette.__call__)


def _hook_routing(profiler: ProcessProfiler, module: Any) -> None:
    def enter_mount(mount: Any) -> None:
        if running := running_request():
            running.enter_mount(getattr(mount, "path", ""))

    wrap(module.Mount, "handle", before=enter_mount)
    _hook_route(profiler, module.Route)
    _hook_route(profiler, module.WebSocketRoute)


def _hook_route(profiler: ProcessProfiler, route_class: Any) -> None:
    new_request = asgi_requests(profiler)

    def name_request(route: Any, scope: Any, receive: Any, send: Any) -> Scope | None:
        if running := running_request():
            running.set_route(_pattern_of(route, scope))
            return None
        if request := new_request(route, scope, receive, send):  # a router can be used without an application
            request.begin_with_route(_pattern_of(route, scope))
        return request

    wrap(route_class, "handle", around=name_request, replaces=(2, 3), is_async=True)


def _pattern_of(route: Any, scope: Any) -> object:
    """Return the pattern of a route, with the prefixes of the FastAPI routers that include it."""
    details = scope.get("fastapi")
    included = details.get("effective_route_context") if type(details) is dict else None
    if included is not None and getattr(included, "original_route", None) is route:
        return getattr(included, "path_format", "")
    return getattr(route, "path", "")


def _hook_fastapi_application(profiler: ProcessProfiler, module: Any) -> None:
    """Give FastAPI's extension of Starlette's method a boundary, which is cheaper than one around the application."""
    if "__call__" in vars(module.FastAPI):
        module.FastAPI.__call__ = asgi_boundary(profiler, module.FastAPI.__call__)


def _hook_fastapi(profiler: ProcessProfiler, module: Any) -> None:
    # Depending on its version, FastAPI inherits Starlette's method, extends it or replaces it.
    for route in (module.APIRoute, module.APIWebSocketRoute):
        if "handle" in vars(route):
            _hook_route(profiler, route)


def _hook_exception_handler(_profiler: ProcessProfiler, module: Any) -> None:
    """Note each exception of an endpoint, because a middleware may send the error response from another task."""
    wrap(module, "_lookup_exception_handler", before=note_handled_error)


def _hook_response(_profiler: ProcessProfiler, module: Any) -> None:
    note_errors_of_responses(module.Response)


class _BackgroundTask(CallScope):
    """Is not a part of its request, whose response a middleware's task may still be sending."""

    __slots__ = ("_request",)

    def __init__(self, profiler: ProcessProfiler, task: Any) -> None:
        super().__init__(profiler, job_labels(getattr(task, "func", task)))
        self._request = running_request()

    def enter(self) -> None:
        if self._request:
            self._request.call.suspend()
        super().enter()

    def leave(self, result: Any, error: BaseException | None) -> None:
        super().leave(result, error if isinstance(error, Exception) else None)
        if self._request:
            self._request.call.resume()

    def abort(self, error: BaseException | None) -> None:
        super().abort(error)
        if self._request:
            self._request.call.resume()


def _hook_background(profiler: ProcessProfiler, module: Any) -> None:
    wrap(module.BackgroundTask, "__call__", around=lambda task: _BackgroundTask(profiler, task), is_async=True)


HOOKS = {
    "fastapi.applications": _hook_fastapi_application,
    "fastapi.routing": _hook_fastapi,
    "starlette._exception_handler": _hook_exception_handler,
    "starlette.applications": _hook_application,
    "starlette.background": _hook_background,
    "starlette.responses": _hook_response,
    "starlette.routing": _hook_routing,
}
