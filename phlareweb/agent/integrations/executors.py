"""Keeps work that a call or a run hands to a thread pool inside it."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrap


def _hook_futures(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool that ``run_in_executor``, ``asyncio.to_thread`` and ``sync_to_async`` also use."""

    def linked(executor: Any, fn: Any) -> Any:
        # This subclass pickles the function.
        isolated = getattr(sys.modules.get("concurrent.futures.interpreter"), "InterpreterPoolExecutor", ())
        return fn if isinstance(executor, isolated) else profiler.links.job(fn)

    wrap(module.ThreadPoolExecutor, "submit", before=linked, replaces=(1,))


def _hook_asgiref(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the executor with which ``sync_to_async`` returns to a thread that waits in ``async_to_sync``."""

    def linked(_executor: Any, fn: Any) -> Any:
        return profiler.links.job(fn)

    wrap(module.CurrentThreadExecutor, "submit", before=linked, replaces=(1,))


def _hook_anyio(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool in which Starlette and FastAPI run synchronous endpoints, dependencies and streams."""

    def linked(func: Any) -> Any:
        return profiler.links.job(func)

    wrap(module, "run_sync", before=linked, replaces=(0,))


def _hook_thread_pool(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool of joblib and scikit-learn, for runs. It submits most jobs from a thread of its own."""

    def linked(pool: Any, func: Any) -> Any:
        if (link := profiler.links.link_in_run()) is not None:
            vars(pool)["phlare_link"] = link
        return profiler.links.job_of_run(vars(pool).get("phlare_link"), func)

    for name in ("apply_async", "_map_async", "imap", "imap_unordered"):
        wrap(module.ThreadPool, name, before=linked, replaces=(1,))


HOOKS = {
    "anyio.to_thread": _hook_anyio,
    "asgiref.current_thread_executor": _hook_asgiref,
    "multiprocessing.pool": _hook_thread_pool,
    "concurrent.futures.thread": _hook_futures,
}
