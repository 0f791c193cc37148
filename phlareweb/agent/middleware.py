"""Counts Django requests, and labels their samples with the route and the view."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.http import HttpRequest
from django.utils.decorators import sync_and_async_middleware

from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.process import installed_profiler

#: The attribute of a request that passes the running call from ``process_view`` to the end of the request.
_CALL = "_phlare_call"


@sync_and_async_middleware
def AgentMiddleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """Create the profiler's middleware, which ``phlareweb.agent`` inserts at the start of a project's middleware list.

    The middleware uses closures instead of methods, because each method call would slow a small application down by
    about 0.3 %.
    """
    is_async = iscoroutinefunction(get_response)
    labels_by_route: dict[tuple[str | None, str], LabelPairs] = {}
    profiler = None

    def process_view(request: Any, view: Callable[..., Any], _arguments: Any, _keywords: Any) -> None:
        """Start counting and labelling the request. This hook is the earliest point at which Django knows the route."""
        nonlocal profiler
        if profiler is None and (profiler := installed_profiler()) is None:  # a fork may get one later
            return
        if _CALL in request.__dict__:  # another middleware runs the request again
            return
        match = request.resolver_match
        key = (match.route, match.view_name) if match is not None else (None, _name_of(view))
        if (labels := labels_by_route.get(key)) is None:
            route = "" if key[0] is None else f"/{key[0]}"
            labels = labels_by_route[key] = (("route", route), ("view", str(key[1] or _name_of(view))))
        request.__dict__[_CALL] = profiler.begin_call(labels)

    def respond(request: Any) -> Any:
        try:
            return get_response(request)
        finally:
            if call := request.__dict__.pop(_CALL, None):
                call.end()

    async def process_view_async(*arguments: Any) -> None:
        """The asynchronous version of ``process_view``. Django would run the synchronous version in a thread."""
        process_view(*arguments)

    async def respond_async(request: Any) -> Any:
        try:
            return await get_response(request)
        finally:
            if call := request.__dict__.pop(_CALL, None):
                call.end()

    middleware: Any = respond_async if is_async else respond
    middleware.process_view = process_view_async if is_async else process_view
    return middleware


def _name_of(view: Callable[..., Any]) -> str:
    shown = getattr(view, "view_class", view)
    return f"{getattr(shown, '__module__', '')}.{getattr(shown, '__qualname__', type(shown).__qualname__)}"
