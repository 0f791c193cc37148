"""Labels the samples of a request with its view and route."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from asgiref.sync import iscoroutinefunction, markcoroutinefunction
from django.http import HttpRequest, HttpResponseBase

from phlareweb.agent.installed import sampler

_KEY = "_phlare_agent_labels"

GetResponse = Callable[[HttpRequest], HttpResponseBase | Awaitable[HttpResponseBase]]


class AgentMiddleware:
    """The first middleware of a profiled project; ``phlareweb.agent`` puts it there by itself."""

    sync_capable = True
    async_capable = True

    def __init__(self, get_response: GetResponse) -> None:
        self._get_response = get_response
        self._is_async = iscoroutinefunction(get_response)
        if self._is_async:
            markcoroutinefunction(self)
            # Django would call the other one on a thread, and not in the task of the request.
            setattr(self, "process_view", self._process_view_in_task)  # noqa: B010  a method for mypy

    def __call__(self, request: HttpRequest) -> HttpResponseBase | Awaitable[HttpResponseBase]:
        """Answer a request, and take its labels from the thread that answered it."""
        one = sampler()
        if one is not None:
            one.ensure_started()
        if self._is_async:
            return self._answer(request)
        try:
            return self._get_response(request)
        finally:
            _end(request)

    async def _answer(self, request: HttpRequest) -> HttpResponseBase:
        try:
            response: HttpResponseBase = await self._get_response(request)
            return response
        finally:
            _end(request)

    async def _process_view_in_task(self, request: HttpRequest, view: Callable[..., Any], *_arguments: Any) -> None:
        AgentMiddleware.process_view(self, request, view)

    def process_view(self, request: HttpRequest, view: Callable[..., Any], *_arguments: Any) -> None:
        """Label the thread or task: the route is known from here on."""
        one = sampler()
        if one is None or (self._is_async and not one.knows_tasks):
            return
        match = request.resolver_match
        view_name = (match.view_name if match is not None else "") or _name_of(view)
        labels = one.labelled({"view": view_name, "route": f"/{match.route}" if match is not None else ""})
        labels.__enter__()
        setattr(request, _KEY, labels)


def _end(request: HttpRequest) -> None:
    labels = getattr(request, _KEY, None)
    if labels is not None:
        labels.__exit__(None, None, None)


def _name_of(view: Callable[..., Any]) -> str:
    shown = getattr(view, "view_class", view)
    return f"{getattr(shown, '__module__', '')}.{getattr(shown, '__qualname__', type(shown).__qualname__)}"
