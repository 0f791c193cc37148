"""Reports what only a server knows: its number of workers, why one cannot start, which timed out, and that it stops.

Servers with an event loop have no fixed number of workers, so they report none.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import os
import sys
from collections.abc import Iterable
from functools import partial
from typing import Any

from phlareweb.agent.delivery.program_name import is_server
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import WEB_POOL
from phlareweb.agent.wrapping import Scope, wrap

_MAX_POOL_NAME_LENGTH = 100
#: Has the maximum of Celery's ``--autoscale``, if that is used. The parent then reports it as the capacity, and its
#: forks, which inherit this list, only their busy time.
_autoscale_limit: list[int] = []


class _FatalErrorScope(Scope):
    """Surrounds a function whose exception the server logs before it exits."""

    __slots__ = ("_profiler",)

    def __init__(self, profiler: ProcessProfiler) -> None:
        self._profiler = profiler

    def leave(self, result: Any, error: BaseException | None) -> None:
        if isinstance(error, SystemExit) and error.code:
            error = error.__context__
        if isinstance(error, Exception):
            self._profiler.note_server_error(error)


def _hook_fatal_error(name: str, profiler: ProcessProfiler, owner: Any) -> None:
    wrap(owner, name, around=lambda: _FatalErrorScope(profiler))


def _task_pool(queues: Iterable[object]) -> str:
    """Return the name of the pool that consumes some queues, or all queues if there are none."""
    names = ", ".join(sorted(map(str, queues)))
    return f"queue {names}"[:_MAX_POOL_NAME_LENGTH] if names else "tasks"


def _hook_gunicorn_master(profiler: ProcessProfiler, module: Any) -> None:
    def on_kill(_arbiter: object, pid: int, number: int) -> None:
        if number == _signal.SIGABRT:
            profiler.report_timeout(pid)

    wrap(module.Arbiter, "kill_worker", before=on_kill)
    for name in ("handle_term", "handle_int", "handle_quit"):
        wrap(module.Arbiter, name, before=lambda: profiler.report_stopping(waits=False))
    _hook_fatal_error("setup", profiler, module.Arbiter)  # loads the application with --preload


def _hook_gunicorn_worker(profiler: ProcessProfiler, module: Any) -> None:
    _hook_fatal_error("init_process", profiler, module.Worker)


def _hook_sync_worker(profiler: ProcessProfiler, module: Any) -> None:
    wrap(module.SyncWorker, "run", before=lambda: profiler.report_pool(WEB_POOL, 1))


def _hook_thread_worker(profiler: ProcessProfiler, module: Any) -> None:
    wrap(module.ThreadWorker, "run", before=lambda worker: profiler.report_pool(WEB_POOL, int(worker.cfg.threads)))


def _hook_waitress(profiler: ProcessProfiler, module: Any) -> None:
    def on_resize(_dispatcher: object, count: int) -> None:
        profiler.report_pool(WEB_POOL, int(count))

    wrap(module.ThreadedTaskDispatcher, "set_thread_count", before=on_resize)


def _hook_uvicorn_config(profiler: ProcessProfiler, module: Any) -> None:
    _hook_fatal_error("load", profiler, module.Config)


def _hook_uvicorn_server(profiler: ProcessProfiler, module: Any) -> None:
    def on_shutdown(_result: object, server: object) -> None:
        # Since 0.29, uvicorn then raises the signal again. Only process 1 survives that.
        if _signal.SIGTERM in getattr(server, "_captured_signals", ()) and os.getpid() != 1:
            profiler.report_stopping(waits=True)

    wrap(module.Server, "handle_exit", before=lambda: profiler.report_stopping(waits=False))
    wrap(module.Server, "shutdown", after=on_shutdown)


def _hook_uvicorn_supervisor(profiler: ProcessProfiler, module: Any) -> None:
    for name in {"handle_term", "handle_int", "signal_handler"} & vars(module.Multiprocess).keys():
        wrap(module.Multiprocess, name, before=lambda: profiler.report_stopping(waits=False))


def _hook_uvicorn_lifespan(profiler: ProcessProfiler, module: Any) -> None:
    def on_message(_lifespan: object, message: Any) -> None:
        # Frameworks send this message while they handle the exception.
        if message.get("type") == "lifespan.startup.failed" and (error := sys.exception()) is not None:
            profiler.note_server_error(error)

    wrap(module.LifespanOn, "send", before=on_message)


def _hook_celery_command(profiler: ProcessProfiler, module: Any) -> None:
    if is_server(sys.orig_argv):
        _hook_fatal_error("find_app", profiler, module)


def _hook_celery_worker(profiler: ProcessProfiler, module: Any) -> None:
    def on_signal(**_: object) -> None:
        profiler.report_stopping(waits=False)

    module.signals.worker_shutting_down.connect(on_signal, weak=False)


def _report_celery_pool(profiler: ProcessProfiler, app: Any, workers: int) -> None:
    # With `worker_direct`, each host has one more queue of its own.
    queues = [name for name in app.amqp.queues.consume_from if not name.endswith(".dq2")]
    profiler.report_pool(_task_pool(queues), workers)


def _hook_celery_pool(profiler: ProcessProfiler, module: Any) -> None:
    def on_start(_result: object, pool: Any) -> None:
        runs_in_process = type(pool).__module__.rpartition(".")[2] in ("eventlet", "gevent", "solo", "thread")
        if _autoscale_limit:
            _report_celery_pool(profiler, pool.app, *_autoscale_limit)
        elif runs_in_process and pool.app is not None and pool.limit:
            _report_celery_pool(profiler, pool.app, int(pool.limit))

    wrap(module.BasePool, "start", after=on_start)


def _hook_celery_autoscaler(profiler: ProcessProfiler, module: Any) -> None:
    def note_maximum(_result: object, scaler: Any) -> None:
        _autoscale_limit[:] = [int(scaler.max_concurrency)]

    def on_update(result: object, scaler: Any) -> None:
        note_maximum(result, scaler)
        _report_celery_pool(profiler, scaler.pool.app, *_autoscale_limit)

    wrap(module.Autoscaler, "__init__", after=note_maximum)
    wrap(module.Autoscaler, "update", after=on_update)


def _hook_celery_prefork(profiler: ProcessProfiler, module: Any) -> None:
    def on_start(_result: object, app: Any) -> None:
        _report_celery_pool(profiler, app, 0 if _autoscale_limit else 1)

    wrap(module, "process_initializer", after=on_start)


def _hook_billiard(profiler: ProcessProfiler, module: Any) -> None:
    wrap(module.TimeoutHandler, "_trywaitkill", before=lambda _handler, worker: profiler.report_timeout(worker.pid))


def _hook_rq(profiler: ProcessProfiler, module: Any) -> None:
    def report(workers: int, worker: Any) -> None:
        profiler.report_pool(_task_pool(worker.queue_names()), workers)

    # The parent has the capacity, and a fork for each job has the busy time.
    for name, workers in (("work", 1), ("main_work_horse", 0)):
        owner = next(base for base in module.Worker.__mro__ if name in vars(base))
        wrap(owner, name, before=partial(report, workers))


def _hook_dramatiq(profiler: ProcessProfiler, module: Any) -> None:
    def on_start(worker: Any) -> None:
        profiler.report_pool(_task_pool(worker.consumer_whitelist or ()), int(worker.worker_threads))

    wrap(module.Worker, "start", before=on_start)


HOOKS = {
    "billiard.pool": _hook_billiard,
    "celery.apps.worker": _hook_celery_worker,
    "celery.bin.celery": _hook_celery_command,
    "celery.concurrency.base": _hook_celery_pool,
    "celery.concurrency.prefork": _hook_celery_prefork,
    "celery.worker.autoscale": _hook_celery_autoscaler,
    "dramatiq.cli": partial(_hook_fatal_error, "import_broker"),
    "dramatiq.worker": _hook_dramatiq,
    "granian._internal": partial(_hook_fatal_error, "load_target"),
    "gunicorn.arbiter": _hook_gunicorn_master,
    "gunicorn.workers.base": _hook_gunicorn_worker,
    "gunicorn.workers.gthread": _hook_thread_worker,
    "gunicorn.workers.sync": _hook_sync_worker,
    "hypercorn.utils": partial(_hook_fatal_error, "load_application"),
    "rq.worker": _hook_rq,
    "uvicorn.config": _hook_uvicorn_config,
    "uvicorn.lifespan.on": _hook_uvicorn_lifespan,
    "uvicorn.server": _hook_uvicorn_server,
    "uvicorn.supervisors.multiprocess": _hook_uvicorn_supervisor,
    "waitress.task": _hook_waitress,
}
