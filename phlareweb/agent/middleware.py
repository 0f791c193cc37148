"""Labels the samples of a Django request with its view and route."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.http import HttpRequest
from django.utils.decorators import sync_and_async_middleware

from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.labels import current
from phlareweb.agent.process import installed_profiler


@sync_and_async_middleware
def AgentMiddleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """The first middleware of a profiled project. ``phlareweb.agent`` adds it to the settings.

    It uses closures instead of methods, because each method call would slow a small application down by about 0.3 %.
    """
    is_async = iscoroutinefunction(get_response)
    labels_by_route: dict[tuple[str | None, str], LabelPairs] = {}

    def process_view(request: Any, view: Callable[..., Any], _arguments: Any, _keywords: Any) -> None:
        """Set the view and route labels. This is the earliest point at which Django knows the route."""
        if (profiler := installed_profiler()) is None:  # a fork may get one later
            return
        match = request.resolver_match
        key = (match.route, match.view_name) if match is not None else (None, _name_of(view))
        if (labels := labels_by_route.get(key)) is None:
            route = "" if key[0] is None else f"/{key[0]}"
            labels = labels_by_route[key] = (("view", str(key[1] or _name_of(view))), ("route", route))
        profiler.enter_labels(labels)
        if is_async:
            profiler.tasks.note_running_loop()

    def respond(request: Any) -> Any:
        outer = current.get()
        try:
            return get_response(request)
        finally:
            current.set(outer)

    async def process_view_async(*arguments: Any) -> None:
        """The asynchronous ``process_view``. Without it, Django would run the synchronous version in a thread."""
        process_view(*arguments)

    async def respond_async(request: Any) -> Any:
        outer = current.get()
        try:
            return await get_response(request)
        finally:
            current.set(outer)

    middleware: Any = respond_async if is_async else respond
    middleware.process_view = process_view_async if is_async else process_view
    return middleware


def _name_of(view: Callable[..., Any]) -> str:
    shown = getattr(view, "view_class", view)
    return f"{getattr(shown, '__module__', '')}.{getattr(shown, '__qualname__', type(shown).__qualname__)}"
