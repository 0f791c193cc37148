"""Support for uWSGI, which forks its workers in C and by default does not run Python's fork hooks.

If the master had a Python thread, a worker could inherit a GIL that is never released. The master is therefore not
profiled. Each worker starts its profiler in uWSGI's post-fork hook, or else on its first request.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from types import ModuleType
from typing import Any

from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import WEB_POOL


def _is_embedded_in_uwsgi() -> bool:
    """uWSGI sets this variable. Its child processes inherit it, but only an embedded Python has no command line."""
    return "UWSGI_ORIGINAL_PROC_NAME" in os.environ and not sys.orig_argv


def defer_to_workers(profiler: ProcessProfiler) -> bool:
    """Return whether this process is a uWSGI master that has not forked yet.

    Also installs hooks that profile the workers, in case the process is a master now or becomes one later.
    """

    def start_worker() -> None:
        profiler.ensure_started()
        uwsgi = sys.modules["uwsgi"]
        if uwsgi.worker_id() > 0:  # mules and spoolers are forks too
            profiler.report_pool(WEB_POOL, uwsgi.cores)

    def hook_workers(uwsgi: Any) -> None:
        previous = getattr(uwsgi, "post_fork_hook", None)

        def post_fork_hook() -> None:
            start_worker()
            if previous is not None:
                previous()

        uwsgi.post_fork_hook = post_fork_hook

    def on_pyuwsgi(_module: Any) -> None:
        """Handle the import of the pyuwsgi package, which runs the uWSGI server inside an ordinary Python process."""
        profiler.pause()
        hook_workers(sys.modules["uwsgi"])

    # Its `postfork` decorator replaces the hook.
    profiler.import_hooks.register("uwsgidecorators", lambda module: module.postfork(start_worker))
    if "uwsgi" not in sys.builtin_module_names and _is_embedded_in_uwsgi():
        # Before Python 3.12, uWSGI adds its module after the interpreter has started. It fills one that exists.
        sys.modules.setdefault("uwsgi", ModuleType("uwsgi"))
    elif "uwsgi" not in sys.builtin_module_names and "pyuwsgi" not in sys.modules:
        profiler.import_hooks.register("pyuwsgi", on_pyuwsgi)
        return False
    uwsgi = import_module("uwsgi")
    if hasattr(uwsgi, "worker_id") and uwsgi.worker_id() > 0:
        start_worker()  # with `lazy-apps`, the fork is over
        return False
    hook_workers(uwsgi)
    return True
