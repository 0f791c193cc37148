"""Labels the samples of a request with its view and route."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.http import HttpRequest
from django.utils.decorators import sync_and_async_middleware

from phlareweb.agent.installed import sampler

#: Begins labels, and returns the function that ends them.
Begin = Callable[[], Callable[[], object]]


@sync_and_async_middleware
def AgentMiddleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """The first middleware of a profiled project; ``phlareweb.agent`` puts it there by itself.

    Plain functions, since each call of a method would cost a small application a third of a per cent.
    """
    is_async = iscoroutinefunction(get_response)
    begins: dict[tuple[str | None, str], Begin] = {}  # by route and view: as many as the project has

    def process_view(request: Any, view: Callable[..., Any], _arguments: Any, _named: Any) -> None:
        """Label the thread or task: the route is known from here on."""
        match = request.resolver_match
        key = (match.route, match.view_name) if match is not None else (None, _name_of(view))
        if (begin := begins.get(key)) is None:
            if (begin := _prepared(key[0], key[1] or _name_of(view), is_async)) is None:
                return
            begins[key] = begin
        request._phlare_agent_end = begin()

    def answer(request: Any) -> Any:
        request._phlare_agent_end = None
        try:
            return get_response(request)
        finally:
            if request._phlare_agent_end is not None:
                request._phlare_agent_end()

    async def process_view_in_task(*arguments: Any) -> None:
        """Django would call the other one on a thread, and not in the task of the request."""
        process_view(*arguments)

    async def answer_in_task(request: Any) -> Any:
        request._phlare_agent_end = None
        try:
            return await get_response(request)
        finally:
            if request._phlare_agent_end is not None:
                request._phlare_agent_end()

    middleware: Any = answer_in_task if is_async else answer
    middleware.process_view = process_view_in_task if is_async else process_view
    return middleware


def _prepared(route: str | None, view: str, is_async: bool) -> Begin | None:
    """Start the profiler; returns what labels the requests of a route, or None where they cannot have labels."""
    if (profiler := sampler()) is None:  # a fork may get one later
        return None
    profiler.ensure_started()
    if is_async and not profiler.knows_tasks:
        return None
    return profiler.prepared({"view": view, "route": "" if route is None else f"/{route}"})


def _name_of(view: Callable[..., Any]) -> str:
    shown = getattr(view, "view_class", view)
    return f"{getattr(shown, '__module__', '')}.{getattr(shown, '__qualname__', type(shown).__qualname__)}"
