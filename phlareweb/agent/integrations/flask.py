"""Supplies the routes and exceptions of Flask requests, and the prefixes of Werkzeug's mounts."""

from __future__ import annotations

import operator
from functools import partial
from typing import Any

from phlareweb.agent.integrations.jobs import Job, job_labels
from phlareweb.agent.integrations.requests import note_errors_of_responses, note_handled_error, running_request
from phlareweb.agent.integrations.wsgi import wsgi_boundary
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrap, wrapper


def _hook_flask(profiler: ProcessProfiler, module: Any) -> None:
    flask, current_request = module.Flask, module.request._get_current_object

    def name_request() -> None:
        if (running := running_request()) and not running.is_routed and (rule := current_request().url_rule):
            running.set_route(rule.rule)

    def note_body(response: Any) -> None:
        # A view may dispatch further requests itself. Its own response comes last.
        if running := running_request():
            is_error_page = running.is_buffered and running.handled_error is not None
            running.is_buffered = is_error_page or getattr(response, "is_sequence", False)

    wrap(flask, "full_dispatch_request", before=name_request, after=note_body)
    wrap(flask, "handle_user_exception", before=_note_error)
    wrap(flask, "handle_exception", before=_note_error)
    flask.__call__ = wsgi_boundary(profiler, flask.__call__)
    flask.wsgi_app = wsgi_boundary(profiler, flask.wsgi_app)  # middleware may call it directly


def _note_error() -> None:
    note_handled_error()
    if running := running_request():
        running.is_buffered = True  # Werkzeug's error pages are complete, but look like streams


def _hook_signals(_profiler: ProcessProfiler, signals: Any) -> None:
    """Flask-RESTful and Flask-RESTX replace the application's exception handlers, but send this signal."""
    if vars(signals).get("signals_available", True):  # optional before Flask 2.3, in which `getattr` would warn
        signals.got_request_exception.connect(note_handled_error, weak=False)  # a weak one needs cleanup at exit


def _hook_dispatcher(profiler: ProcessProfiler, module: Any) -> None:
    # SCRIPT_NAME is no substitute: it can come from a header, or contain a customer's name.
    def enter_mount(dispatcher: Any, environ: Any) -> None:
        if running := running_request():
            path = environ.get("PATH_INFO", "") + "/"
            running.enter_mount(max((mount for mount in dispatcher.mounts if path.startswith(f"{mount}/")), default=""))

    dispatch = wrapper(module.DispatcherMiddleware.__call__, before=enter_mount)
    module.DispatcherMiddleware.__call__ = wsgi_boundary(profiler, dispatch)


def _hook_response(profiler: ProcessProfiler, module: Any) -> None:
    run_job = wrapper(operator.call, around=lambda function: Job(profiler, job_labels(function)))

    def count_as_task(function: Any, response: Any) -> None:
        if running_request() and getattr(function, "__name__", "") != "close" and response._on_close[-1] is function:
            response._on_close[-1] = partial(run_job, function)

    wrap(module.Response, "call_on_close", after=count_as_task)
    note_errors_of_responses(module.Response)


HOOKS = {
    "flask.app": _hook_flask,
    "flask.signals": _hook_signals,
    "werkzeug.middleware.dispatcher": _hook_dispatcher,
    "werkzeug.wrappers.response": _hook_response,
}
