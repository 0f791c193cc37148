"""Supplies the routes and exceptions of Flask requests, and the prefixes of Werkzeug's mounts."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial, wraps
from typing import Any

from phlareweb.agent.integrations.jobs import job_labels, run_job
from phlareweb.agent.integrations.requests import note_errors_of_responses, note_handled_error, running_request
from phlareweb.agent.integrations.wsgi import wsgi_boundary
from phlareweb.agent.profiler import ProcessProfiler


def _hook_flask(profiler: ProcessProfiler, module: Any) -> None:
    flask, current_request = module.Flask, module.request._get_current_object
    original = flask.full_dispatch_request

    @wraps(original)
    def full_dispatch_request(*arguments: Any, **keywords: Any) -> Any:
        if not (running := running_request()) or running.is_routed:
            return original(*arguments, **keywords)
        if (rule := current_request().url_rule) is not None:
            running.set_route(rule.rule)
        response = original(*arguments, **keywords)
        if getattr(response, "is_sequence", False):
            running.is_buffered = True
        return response

    flask.full_dispatch_request = full_dispatch_request
    flask.handle_user_exception = _noting_error(flask.handle_user_exception)
    flask.handle_exception = _noting_error(flask.handle_exception)
    flask.__call__ = wsgi_boundary(profiler, flask.__call__)
    flask.wsgi_app = wsgi_boundary(profiler, flask.wsgi_app)  # middleware may call it directly


def _noting_error(original: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def handle_exception(*arguments: Any, **keywords: Any) -> Any:
        note_handled_error()
        if running := running_request():
            running.is_buffered = True  # Werkzeug's error pages are complete, but look like streams
        return original(*arguments, **keywords)

    return handle_exception


def _hook_signals(_profiler: ProcessProfiler, signals: Any) -> None:
    """Flask-RESTful and Flask-RESTX replace the application's exception handlers, but send this signal."""
    if vars(signals).get("signals_available", True):  # optional before Flask 2.3, in which `getattr` would warn
        signals.got_request_exception.connect(note_handled_error, weak=False)  # a weak one needs cleanup at exit


def _hook_dispatcher(profiler: ProcessProfiler, module: Any) -> None:
    original = module.DispatcherMiddleware.__call__

    # SCRIPT_NAME is no substitute: it can come from a header, or contain a customer's name.
    @wraps(original)
    def dispatch(dispatcher: Any, environ: Any, start_response: Any) -> Any:
        if running := running_request():
            path = environ.get("PATH_INFO", "") + "/"
            running.enter_mount(max((one for one in dispatcher.mounts if path.startswith(f"{one}/")), default=""))
        return original(dispatcher, environ, start_response)

    module.DispatcherMiddleware.__call__ = wsgi_boundary(profiler, dispatch)


def _hook_response(profiler: ProcessProfiler, module: Any) -> None:
    original = module.Response.call_on_close

    @wraps(original)
    def call_on_close(response: Any, func: Any) -> Any:
        is_after_response = running_request() and getattr(func, "__name__", "") != "close"
        original(response, partial(run_job, profiler, job_labels(func), func) if is_after_response else func)
        return func

    module.Response.call_on_close = call_on_close
    note_errors_of_responses(module.Response)


HOOKS = {
    "flask.app": _hook_flask,
    "flask.signals": _hook_signals,
    "werkzeug.middleware.dispatcher": _hook_dispatcher,
    "werkzeug.wrappers.response": _hook_response,
}
