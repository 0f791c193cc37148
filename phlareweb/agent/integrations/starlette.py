"""Supplies the routes of Starlette and FastAPI requests, and counts their background tasks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial, wraps
from typing import Any

from phlareweb.agent.integrations.asgi import asgi_boundary
from phlareweb.agent.integrations.jobs import job_labels
from phlareweb.agent.integrations.requests import note_errors_of_responses, note_handled_error, running_request
from phlareweb.agent.profiler import ProcessProfiler


def _hook_application(profiler: ProcessProfiler, module: Any) -> None:
    module.Starlette.__call__ = asgi_boundary(profiler, module.Starlette.__call__)


def _hook_routing(profiler: ProcessProfiler, module: Any) -> None:
    original = module.Mount.handle

    @wraps(original)
    def handle(mount: Any, scope: Any, receive: Any, send: Any) -> Any:
        if running := running_request():
            running.enter_mount(getattr(mount, "path", ""))
        return original(mount, scope, receive, send)

    module.Mount.handle = handle
    module.Route.handle = _naming(profiler, module.Route.handle)
    module.WebSocketRoute.handle = _naming(profiler, module.WebSocketRoute.handle)


def _naming(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def handle(route: Any, scope: Any, receive: Any, send: Any, has_boundary: bool = False) -> Any:
        if running := running_request():
            running.set_route(_pattern_of(route, scope))
        elif not has_boundary:  # a router is used without an application
            return serve(route, scope, receive, send)
        return original(route, scope, receive, send)

    serve = asgi_boundary(profiler, partial(handle, has_boundary=True))
    return handle


def _pattern_of(route: Any, scope: Any) -> object:
    """Return the pattern of a route, with the prefixes of the FastAPI routers that include it."""
    details = scope.get("fastapi")
    included = details.get("effective_route_context") if type(details) is dict else None
    if included is not None and getattr(included, "original_route", None) is route:
        return getattr(included, "path_format", "")
    return getattr(route, "path", "")


def _hook_fastapi(profiler: ProcessProfiler, module: Any) -> None:
    # Depending on its version, FastAPI inherits Starlette's method, extends it or replaces it.
    for route in (module.APIRoute, module.APIWebSocketRoute):
        if (original := vars(route).get("handle")) is not None:
            route.handle = _naming(profiler, original)


def _hook_exception_handler(_profiler: ProcessProfiler, module: Any) -> None:
    """Note each exception of an endpoint, because a middleware may send the error response from another task."""
    original = module._lookup_exception_handler

    @wraps(original)
    def look_up(*arguments: Any) -> Any:
        note_handled_error()
        return original(*arguments)

    module._lookup_exception_handler = look_up


def _hook_response(_profiler: ProcessProfiler, module: Any) -> None:
    note_errors_of_responses(module.Response)


def _hook_background(profiler: ProcessProfiler, module: Any) -> None:
    original = module.BackgroundTask.__call__

    @wraps(original)
    async def run_task(task: Any) -> None:
        if running := running_request():  # a middleware's task is still sending the response
            running.call.suspend()
        call = profiler.begin_call(job_labels(getattr(task, "func", task)))
        try:
            await original(task)
        except Exception as error:
            call.fail(error)
            raise
        finally:
            call.end()
            if running:
                running.call.resume()

    module.BackgroundTask.__call__ = run_task


HOOKS = {
    "fastapi.routing": _hook_fastapi,
    "starlette._exception_handler": _hook_exception_handler,
    "starlette.applications": _hook_application,
    "starlette.background": _hook_background,
    "starlette.responses": _hook_response,
    "starlette.routing": _hook_routing,
}
