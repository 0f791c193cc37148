"""Supplies the routes, views and exceptions of Django requests, and the page types of Wagtail."""

from __future__ import annotations

import sys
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
from phlareweb.agent.wrapping import Scope, wrap


def _hook_wsgi(profiler: ProcessProfiler, module: Any) -> None:
    module.WSGIHandler.__call__ = wsgi_boundary(profiler, module.WSGIHandler.__call__)


def _hook_asgi(profiler: ProcessProfiler, module: Any) -> None:
    module.ASGIHandler.__call__ = asgi_boundary(profiler, module.ASGIHandler.__call__)


def _hook_base_handler(profiler: ProcessProfiler, module: Any) -> None:
    """Name requests, and measure those that pass neither WSGI nor ASGI, such as the test client's."""

    def name_request(match: Any) -> None:
        if running := running_request():
            running.set_route(f"/{getattr(match, 'route', '')}", (("view", str(getattr(match, "view_name", ""))),))

    def new_request(_handler: Any, request: Any) -> Scope | None:
        if (running := running_request()) and not running.is_routed:
            return None
        return _DirectRequest(profiler, request.method)

    def note_body(response: Any) -> None:
        if running := running_request():  # after a sub-request, the outer response comes last
            running.is_buffered = not getattr(response, "streaming", True)

    wrap(module.BaseHandler, "resolve_request", after=name_request)
    wrap(module.BaseHandler, "get_response", around=new_request, after=note_body)
    wrap(module.BaseHandler, "get_response_async", around=new_request, is_async=True)


class _DirectRequest(RunningRequest):
    """A request that is passed to Django's handler as an object."""

    __slots__ = ()

    def leave(self, result: Any, error: BaseException | None) -> None:
        """End the request, or leave that to its stream."""
        self.set_status(getattr(result, "status_code", 500))
        is_stream = getattr(result, "streaming", False) and getattr(result, "file_to_stream", None) is None
        self.has_status = True
        if is_stream and is_event_stream(list(result.items())):
            self.mark_as_stream()
        if is_stream and not getattr(result, "is_async", False):
            result.streaming_content = StreamedBody(self, result.streaming_content)
        else:
            self.end()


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
