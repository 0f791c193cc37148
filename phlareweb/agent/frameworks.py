"""Counts requests and tasks and labels their samples, once the program imports a supported framework."""

from __future__ import annotations

from functools import partial, wraps
from importlib import import_module
from typing import Any

from phlareweb.agent.calls import Call, running_call
from phlareweb.agent.profiler import ProcessProfiler

MIDDLEWARE = "phlareweb.agent.middleware.AgentMiddleware"


def label_frameworks(profiler: ProcessProfiler) -> None:
    """Register the hooks of all frameworks."""
    for module, hook in {
        "flask.app": _hook_flask,
        "starlette.routing": _hook_starlette,
        "fastapi.routing": _hook_fastapi,
        "django.core.handlers.base": _hook_django,
        "celery.signals": _hook_celery,
        "rq.job": _hook_rq,
    }.items():
        profiler.import_hooks.register(module, partial(hook, profiler))


def add_middleware(settings: Any) -> None:
    """Put the middleware first in Django's settings."""
    if MIDDLEWARE not in settings.MIDDLEWARE:
        settings.MIDDLEWARE = [MIDDLEWARE, *settings.MIDDLEWARE]


def _hook_flask(profiler: ProcessProfiler, module: Any) -> None:
    original, request = module.Flask.dispatch_request, module.request

    @wraps(original)
    def dispatch_request(*arguments: Any, **keywords: Any) -> Any:
        if (route := getattr(getattr(request, "url_rule", None), "rule", None)) is None:
            return original(*arguments, **keywords)
        call = profiler.begin_call((("route", str(route)),))
        try:
            return original(*arguments, **keywords)
        finally:
            call.end()

    module.Flask.dispatch_request = dispatch_request


def _hook_thread_pool(module: Any) -> None:
    """Measure the CPU time of synchronous endpoints, which FastAPI and Starlette run in a thread pool."""
    if (original := vars(module).get("run_in_threadpool")) is None:
        return

    @wraps(original)
    def run_in_threadpool(func: Any, *arguments: Any, **keywords: Any) -> Any:
        call = running_call()
        return original(partial(call.run, func) if call else func, *arguments, **keywords)

    module.run_in_threadpool = run_in_threadpool


def _hook_starlette(profiler: ProcessProfiler, module: Any) -> None:
    _hook_thread_pool(module)
    original = module.Route.handle

    @wraps(original)
    async def handle(route: Any, scope: Any, receive: Any, send: Any) -> None:
        call = profiler.begin_call((("route", str(getattr(route, "path", ""))),))
        try:
            await original(route, scope, receive, send)
        finally:
            call.end()

    module.Route.handle = handle


def _hook_fastapi(profiler: ProcessProfiler, module: Any) -> None:
    _hook_thread_pool(module)
    if (original := vars(module.APIRoute).get("handle")) is None:  # older versions inherit Starlette's
        return

    async def handle_included(pattern: object, *arguments: Any) -> None:
        call = profiler.begin_call((("route", str(pattern)),))
        try:
            await original(*arguments)
        finally:
            call.end()

    @wraps(original)
    def handle(route: Any, scope: Any, receive: Any, send: Any) -> Any:
        # A route of an included router has its full pattern here. The others go on to Starlette's method.
        details = scope.get("fastapi")
        included = details.get("effective_route_context") if type(details) is dict else None
        if included is None or getattr(included, "original_route", None) is not route:
            return original(route, scope, receive, send)
        return handle_included(getattr(included, "path_format", ""), route, scope, receive, send)

    module.APIRoute.handle = handle


def _hook_django(_profiler: ProcessProfiler, module: Any) -> None:
    # This fails with asgiref before 3.6. Here the error is reported; in `load_middleware` it would stop the program.
    import_module(MIDDLEWARE.rpartition(".")[0])
    original, settings = module.BaseHandler.load_middleware, module.settings

    @wraps(original)
    def load_middleware(*arguments: Any, **keywords: Any) -> Any:
        add_middleware(settings)
        return original(*arguments, **keywords)

    module.BaseHandler.load_middleware = load_middleware


def _hook_celery(profiler: ProcessProfiler, signals: Any) -> None:
    running: dict[int, Call] = {}  # by the address of the task's request; a retry has the same task id

    def on_worker_start(**_keywords: Any) -> None:
        profiler.ensure_started()

    def on_task_start(task: Any = None, **_keywords: Any) -> None:
        request = getattr(task, "request", None)
        delivery = getattr(request, "delivery_info", None) or {}
        labels = (("task", str(getattr(task, "name", ""))), ("queue", str(delivery.get("routing_key") or "")))
        running[id(request)] = profiler.begin_call(labels)

    def on_task_end(task: Any = None, **_keywords: Any) -> None:
        if (call := running.pop(id(getattr(task, "request", None)), None)) is not None:
            call.end()

    signals.worker_process_init.connect(on_worker_start, weak=False)
    signals.task_prerun.connect(on_task_start, weak=False)
    signals.task_postrun.connect(on_task_end, weak=False)


def _hook_rq(profiler: ProcessProfiler, module: Any) -> None:
    original = module.Job.perform

    @wraps(original)
    def perform(job: Any, *arguments: Any, **keywords: Any) -> Any:
        try:
            labels = (("task", str(job.func_name)), ("queue", str(job.origin)))
        except Exception:  # the job cannot be deserialized, which RQ reports itself
            labels = (("task", ""), ("queue", ""))
        call = profiler.begin_call(labels)
        try:
            return original(job, *arguments, **keywords)
        finally:
            call.end()

    module.Job.perform = perform
