"""uWSGI forks its workers in C, by default without Python's fork hooks.

A Python thread in the master could leave a worker with a GIL that is never released. So the master is not profiled, and
each worker starts from uWSGI's own hook, or else with its first request.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any

from phlareweb.agent.profiler import ProcessProfiler


def defer_to_workers(profiler: ProcessProfiler) -> bool:
    """Return whether this is a uWSGI master that has not forked yet. If it is or later becomes one, profile its
    workers.
    """

    def hook_workers(uwsgi: Any) -> None:
        previous = getattr(uwsgi, "post_fork_hook", None)

        def post_fork_hook() -> None:
            profiler.ensure_started()
            if previous is not None:
                previous()

        uwsgi.post_fork_hook = post_fork_hook

    def on_pyuwsgi(_module: Any) -> None:
        """The distribution pyuwsgi runs the server inside an ordinary Python process."""
        profiler.pause()
        hook_workers(sys.modules["uwsgi"])

    # Its `postfork` decorator replaces the hook.
    profiler.import_hooks.register("uwsgidecorators", lambda module: module.postfork(profiler.ensure_started))
    if "uwsgi" not in sys.builtin_module_names and "pyuwsgi" not in sys.modules:
        profiler.import_hooks.register("pyuwsgi", on_pyuwsgi)
        return False
    uwsgi = import_module("uwsgi")
    if hasattr(uwsgi, "worker_id") and uwsgi.worker_id() > 0:
        return False
    hook_workers(uwsgi)
    return True
