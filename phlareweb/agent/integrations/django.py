"""Supplies the routes, views and exceptions of Django requests, and the page types of Wagtail."""

from __future__ import annotations

import sys
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.asgi import asgi_boundary
from phlareweb.agent.integrations.requests import (
    RunningRequest,
    is_event_stream,
    note_errors_of_responses,
    note_handled_error,
    running_request,
)
from phlareweb.agent.integrations.wsgi import StreamedBody, wsgi_boundary
from phlareweb.agent.profiler import ProcessProfiler


def _hook_wsgi(profiler: ProcessProfiler, module: Any) -> None:
    module.WSGIHandler.__call__ = wsgi_boundary(profiler, module.WSGIHandler.__call__)


def _hook_asgi(profiler: ProcessProfiler, module: Any) -> None:
    module.ASGIHandler.__call__ = asgi_boundary(profiler, module.ASGIHandler.__call__)


def _hook_base_handler(profiler: ProcessProfiler, module: Any) -> None:
    """Name requests, and measure those that pass neither WSGI nor ASGI, such as the test client's."""
    base = module.BaseHandler
    resolve, respond, respond_async = base.resolve_request, base.get_response, base.get_response_async

    @wraps(resolve)
    def resolve_request(handler: Any, request: Any) -> Any:
        match = resolve(handler, request)
        if running := running_request():
            running.set_route(f"/{getattr(match, 'route', '')}", (("view", str(getattr(match, "view_name", ""))),))
        return match

    @wraps(respond)
    def get_response(handler: Any, request: Any) -> Any:
        if (running := running_request()) and not running.is_routed:
            response = respond(handler, request)
            running.is_buffered = not getattr(response, "streaming", True)
            return response
        running, response = RunningRequest(profiler, request.method), None
        try:
            response = respond(handler, request)
            return response
        finally:
            _finish(running, response)

    @wraps(respond_async)
    async def get_response_async(handler: Any, request: Any) -> Any:
        if (running := running_request()) and not running.is_routed:
            return await respond_async(handler, request)
        running, response = RunningRequest(profiler, request.method), None
        try:
            response = await respond_async(handler, request)
            return response
        finally:
            _finish(running, response)

    base.resolve_request, base.get_response, base.get_response_async = resolve_request, get_response, get_response_async


def _finish(running: RunningRequest, response: Any) -> None:
    """End a request, or leave that to its stream. ``response`` is None if the handler raised."""
    if (status := getattr(response, "status_code", 500)) >= 500:
        running.fail_with_status(status)
    is_stream = getattr(response, "streaming", False) and getattr(response, "file_to_stream", None) is None
    running.has_status = True
    if is_stream and is_event_stream(list(response.items())):
        running.mark_as_stream()
    if is_stream and not getattr(response, "is_async", False):
        response.streaming_content = StreamedBody(running, response.streaming_content)
    else:
        running.end()


def _hook_signals(_profiler: ProcessProfiler, signals: Any) -> None:
    signals.got_request_exception.connect(note_handled_error, weak=False)


def _hook_response(_profiler: ProcessProfiler, module: Any) -> None:
    note_errors_of_responses(module.HttpResponseBase)


def _hook_wagtail(_profiler: ProcessProfiler, hooks: Any) -> None:
    def add_page_type(page: Any, *_arguments: Any) -> None:
        if running := running_request():
            running.set_variant(type(page).__name__)

    hooks.register("before_serve_page", add_page_type, order=-sys.maxsize)  # first, because a hook may respond itself


HOOKS = {
    "django.core.handlers.asgi": _hook_asgi,
    "django.core.handlers.base": _hook_base_handler,
    "django.core.handlers.wsgi": _hook_wsgi,
    "django.core.signals": _hook_signals,
    "django.http.response": _hook_response,
    "wagtail.hooks": _hook_wagtail,
}
