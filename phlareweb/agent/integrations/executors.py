"""Keeps work that a call hands to a thread pool inside that call."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.calls import running_call
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrap


def _hook_futures(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool that ``run_in_executor``, ``asyncio.to_thread`` and ``sync_to_async`` also use."""

    def linked(executor: Any, fn: Any) -> Any:
        if (call := running_call()) is None:
            return fn
        # This subclass pickles the function.
        isolated = getattr(sys.modules.get("concurrent.futures.interpreter"), "InterpreterPoolExecutor", ())
        return fn if isinstance(executor, isolated) else profiler.links.job(call, fn)

    wrap(module.ThreadPoolExecutor, "submit", before=linked, replaces=(1,))


def _hook_anyio(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool in which Starlette and FastAPI run synchronous endpoints, dependencies and streams."""

    def linked(func: Any) -> Any:
        return func if (call := running_call()) is None else profiler.links.job(call, func)

    wrap(module, "run_sync", before=linked, replaces=(0,))


HOOKS = {"anyio.to_thread": _hook_anyio, "concurrent.futures.thread": _hook_futures}
