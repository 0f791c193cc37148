"""Labels the samples of requests and tasks as soon as a program imports a framework that this knows.

What a framework lacks, because its version is another one, is left as it is.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cache, partial, wraps
from importlib import import_module
from typing import Any

from phlareweb.agent.labels import NO_LABELS, LabelSet, current, named
from phlareweb.agent.profiler import Profiler

MIDDLEWARE = "phlareweb.agent.middleware.AgentMiddleware"


def label_routes(profiler: Profiler) -> None:
    """Have requests labelled with the pattern of their address, never with the address, and tasks with their names."""

    def flask(module: Any) -> None:
        def dispatch(original: Callable[..., Any], app: Any, /, *arguments: Any, **keywords: Any) -> Any:
            rule = module.request.url_rule
            with profiler.labelled({"route": rule.rule} if rule is not None else {}):
                return original(app, *arguments, **keywords)

        _wrap(module.Flask, "dispatch_request", dispatch)

    # What follows is a part of each request, where every call costs a small application a third of a per cent.
    def labelling(original: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
        """Return ``handle`` of a route, which runs below a frame that is named after the labels."""

        @cache
        def of_pattern(pattern: str) -> Callable[..., Awaitable[None]]:
            labels = profiler.sets.of({"route": pattern})

            async def handle(route: Any, scope: Any, receive: Any, send: Any) -> None:
                if current.get() is not NO_LABELS:  # which the task is named after, and names count before frames
                    with profiler.labelled(labels.labels):
                        return await original(route, scope, receive, send)
                before = current.set(labels)
                try:
                    await original(route, scope, receive, send)
                finally:
                    current.reset(before)

            return named(handle, labels.text) if labels.text else handle

        @wraps(original)
        def handle(route: Any, scope: Any, receive: Any, send: Any, pattern: str = "") -> Awaitable[None]:
            return of_pattern(pattern or route.path)(route, scope, receive, send)

        return handle

    def starlette(module: Any) -> None:
        module.Route.handle = labelling(module.Route.handle)

    def fastapi(module: Any) -> None:
        original = vars(module.APIRoute).get("handle")
        if original is None:  # it has that of Starlette
            return
        labelled = labelling(original)

        @wraps(original)
        def handle(route: Any, scope: Any, receive: Any, send: Any) -> Awaitable[None]:
            # A route of an included router has its whole pattern here. Others go on to the method of Starlette.
            whole = scope["fastapi"].get("effective_route_context") if "fastapi" in scope else None
            if whole is None:
                handling: Awaitable[None] = original(route, scope, receive, send)
                return handling
            return labelled(route, scope, receive, send, getattr(whole, "path_format", ""))

        module.APIRoute.handle = handle

    def threads_of_starlette(module: Any) -> None:
        original = module.run_in_threadpool

        @wraps(original)
        async def run_in_threadpool(function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
            return await original(current.get().call, function, arguments, keywords)

        module.run_in_threadpool = run_in_threadpool

    def threads_of_django(module: Any) -> None:
        def in_thread(child: Callable[[], Any]) -> Any:
            """Run in the context of the request. The thread may be one that waits for it, with labels of its own."""
            unmark = profiler.mark(current.get())
            try:
                return child()
            finally:
                unmark()

        def thread_handler(original: Callable[..., Any], call: Any, /, *arguments: Any, **keywords: Any) -> Any:
            *others, child = arguments
            return original(call, *others, partial(in_thread, child), **keywords)

        async def in_task(work: Awaitable[None], labels: LabelSet) -> None:
            """Run an async view that a thread calls, in a task that ends with it."""
            profiler.mark(labels)
            await work

        def main_wrap(original: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
            return in_task(original(*arguments, **keywords), current.get())

        _wrap(module.SyncToAsync, "thread_handler", thread_handler)
        _wrap(module.AsyncToSync, "main_wrap", main_wrap)

    def django(module: Any) -> None:
        def load_middleware(original: Callable[..., Any], handler: Any, /, *arguments: Any, **keywords: Any) -> Any:
            from django.conf import settings

            if MIDDLEWARE not in settings.MIDDLEWARE:
                settings.MIDDLEWARE = [MIDDLEWARE, *settings.MIDDLEWARE]
            return original(handler, *arguments, **keywords)

        _wrap(module.BaseHandler, "load_middleware", load_middleware)

    def celery(_module: Any) -> None:
        import_module("phlareweb.agent.celery_tasks")  # connects its signals

    for name, hook in {
        "flask.app": flask,
        "starlette.concurrency": threads_of_starlette,
        "starlette.routing": starlette,
        "fastapi.routing": fastapi,
        "asgiref.sync": threads_of_django,
        "django.core.handlers.base": django,
        "celery": celery,
    }.items():
        profiler.when_imported(name, partial(_attempt, hook))


def _attempt(hook: Callable[[Any], None], module: Any) -> None:
    with suppress(AttributeError):
        hook(module)


def _wrap(owner: type, name: str, around: Callable[..., Any]) -> None:
    """Have ``around`` called in place of a method, with the method before its arguments."""
    original = getattr(owner, name)

    @wraps(original)
    def method(*arguments: Any, **keywords: Any) -> Any:
        return around(original, *arguments, **keywords)

    setattr(owner, name, method)
