"""Puts the boundary of a request around whatever application a server runs, including its outer middleware.

The master reports a timeout, and waits up to a second until the uploader has read the worker's stack. The worker
cannot: it may be stuck in C, and gunicorn's exits with status 0.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from phlareweb.agent.import_hooks import report_unsupported
from phlareweb.agent.integrations.asgi import asgi_boundary
from phlareweb.agent.integrations.wsgi import wsgi_boundary
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.stand_ins import CallableStandIn
from phlareweb.agent.wrapping import WRAPPER_FILE, wrap

Boundary = Callable[[ProcessProfiler, Callable[..., Any]], Callable[..., Any]]


async def _call_asgi(application: Any, scope: Any, receive: Any, send: Any) -> Any:
    return await application(scope, receive, send)


def _call_wsgi(application: Any, environ: Any, start_response: Any) -> Any:
    return application(environ, start_response)


def _serving(profiler: ProcessProfiler, boundary: Boundary) -> Callable[..., Any]:
    """Return a function that calls its first argument, an application, inside the boundary."""
    return boundary(profiler, _call_asgi if boundary is asgi_boundary else _call_wsgi)


def _wrap_application(serve: Any, application: Any) -> Any:
    """Return the application inside the boundary ``serve``, unless its framework already provides that boundary."""
    if not callable(application) or type(application) is CallableStandIn:
        return application
    if getattr(getattr(type(application).__call__, "__code__", None), "co_filename", None) == WRAPPER_FILE:
        return application
    if getattr(application, "__module__", None) == "prometheus_client.exposition":  # would make workers web services
        return application
    return CallableStandIn(application, partial(serve, application))


def _hook_argument(boundary: Boundary, path: str, profiler: ProcessProfiler, module: Any) -> None:
    """Hook a function or a ``Class.method`` whose first argument is the application."""
    class_name, _, name = path.rpartition(".")
    serve = _serving(profiler, boundary)
    if class_name:
        wrap(getattr(module, class_name), name, before=lambda _self, app: _wrap_application(serve, app), replaces=(1,))
    else:
        wrap(module, name, before=lambda app: _wrap_application(serve, app), replaces=(0,))


def _hook_attribute(boundary: Boundary, path: str, attribute: str, profiler: ProcessProfiler, module: Any) -> None:
    """Hook the ``Class.method`` that starts a server, which has the application in ``attribute``."""
    class_name, name = path.split(".")
    serve = _serving(profiler, boundary)

    def measure(server: Any) -> None:
        if hasattr(server, attribute):
            setattr(server, attribute, _wrap_application(serve, getattr(server, attribute)))
        else:
            report_unsupported(module.__name__, f"{class_name} has no attribute {attribute!r}")

    wrap(getattr(module, class_name), name, before=measure)


def _hook_granian(boundary: Boundary, suffix: str, profiler: ProcessProfiler, module: Any) -> None:
    """Granian 3 has a class for each runtime, such as ``TrioASGIApp``. Granian 2 has one function."""
    classes = [name for name in vars(getattr(module, "impl", module)) if name.endswith(suffix)]
    for name in classes:
        _hook_argument(boundary, f"{name}.__init__", profiler, module.impl)
    if not classes:
        _hook_argument(boundary, "_callback_wrapper", profiler, module)


def _hook_hypercorn(profiler: ProcessProfiler, module: Any) -> None:
    _hook_argument(asgi_boundary, "ASGIWrapper.__init__", profiler, module)
    _hook_argument(wsgi_boundary, "WSGIWrapper.__init__", profiler, module)


def _hook_uvicorn(profiler: ProcessProfiler, module: Any) -> None:
    serve = _serving(profiler, asgi_boundary)

    def measure(_result: None, config: Any) -> None:
        # Inside uvicorn's own middleware, most applications need no second boundary.
        if type(config.loaded_app).__name__ == "ProxyHeadersMiddleware":
            config.loaded_app.app = _wrap_application(serve, config.loaded_app.app)
        else:
            config.loaded_app = _wrap_application(serve, config.loaded_app)

    wrap(module.Config, "load", after=measure)


HOOKS = {
    "cheroot.wsgi": partial(_hook_attribute, wsgi_boundary, "Server.prepare", "wsgi_app"),
    "daphne.server": partial(_hook_attribute, asgi_boundary, "Server.run", "application"),
    "gevent.pywsgi": partial(_hook_attribute, wsgi_boundary, "WSGIServer.start", "application"),
    "granian.asgi": partial(_hook_granian, asgi_boundary, "ASGIApp"),
    "granian.wsgi": partial(_hook_granian, wsgi_boundary, "WSGIApp"),
    "gunicorn.workers.gasgi": partial(_hook_attribute, asgi_boundary, "ASGIWorker.run", "asgi"),
    "gunicorn.workers.ggevent": partial(_hook_attribute, wsgi_boundary, "GeventWorker.run", "wsgi"),
    "gunicorn.workers.gthread": partial(_hook_attribute, wsgi_boundary, "ThreadWorker.run", "wsgi"),
    "gunicorn.workers.sync": partial(_hook_attribute, wsgi_boundary, "SyncWorker.run", "wsgi"),
    "hypercorn.app_wrappers": _hook_hypercorn,
    "uvicorn.config": _hook_uvicorn,
    "waitress.server": partial(_hook_argument, wsgi_boundary, "create_server"),
    "werkzeug.serving": partial(_hook_attribute, wsgi_boundary, "BaseWSGIServer.serve_forever", "app"),
    "wsgiref.handlers": partial(_hook_argument, wsgi_boundary, "BaseHandler.run"),
}
