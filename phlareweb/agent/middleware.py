"""Labels the samples of a request with its view and route."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from asgiref.sync import iscoroutinefunction, markcoroutinefunction
from django.http import HttpRequest, HttpResponseBase

from phlareweb.agent.installed import sampler

#: Attribute of a request: the function that ends its labels.
_KEY = "_phlare_agent_end"

GetResponse = Callable[[HttpRequest], HttpResponseBase | Awaitable[HttpResponseBase]]


class AgentMiddleware:
    """The first middleware of a profiled project; ``phlareweb.agent`` puts it there by itself."""

    sync_capable = True
    async_capable = True

    def __init__(self, get_response: GetResponse) -> None:
        self._get_response = get_response
        self._profiler = sampler()
        #: What labels the requests of a route and view; as many as the project has.
        self._begins: dict[tuple[str | None, str], Callable[[], Callable[[], object]]] = {}
        self._is_async = iscoroutinefunction(get_response)
        if self._is_async:
            markcoroutinefunction(self)
            # Django would call the other one on a thread, and not in the task of the request.
            setattr(self, "process_view", self._process_view_in_task)  # noqa: B010  a method for mypy

    def __call__(self, request: HttpRequest) -> HttpResponseBase | Awaitable[HttpResponseBase]:
        """Answer a request, and take its labels from the thread that answered it."""
        if (profiler := self._profiler or sampler()) is not None:  # a fork may get one later
            self._profiler = profiler
            profiler.ensure_started()
        if self._is_async:
            return self._answer(request)
        try:
            return self._get_response(request)
        finally:
            if (end := getattr(request, _KEY, None)) is not None:
                end()

    async def _answer(self, request: HttpRequest) -> HttpResponseBase:
        try:
            response: HttpResponseBase = await self._get_response(request)
            return response
        finally:
            if (end := getattr(request, _KEY, None)) is not None:
                end()

    async def _process_view_in_task(self, request: HttpRequest, view: Callable[..., Any], *_arguments: Any) -> None:
        AgentMiddleware.process_view(self, request, view)

    def process_view(self, request: HttpRequest, view: Callable[..., Any], *_arguments: Any) -> None:
        """Label the thread or task: the route is known from here on."""
        match = request.resolver_match
        key = (match.route, match.view_name) if match is not None else (None, _name_of(view))
        if (begin := self._begins.get(key)) is None:
            if self._profiler is None or (self._is_async and not self._profiler.knows_tasks):
                return
            labels = {"view": key[1] or _name_of(view), "route": "" if match is None else f"/{match.route}"}
            begin = self._begins[key] = self._profiler.prepared(labels)
        setattr(request, _KEY, begin())


def _name_of(view: Callable[..., Any]) -> str:
    shown = getattr(view, "view_class", view)
    return f"{getattr(shown, '__module__', '')}.{getattr(shown, '__qualname__', type(shown).__qualname__)}"
