"""Keeps work that a call hands to a thread pool inside that call."""

from __future__ import annotations

import sys
from functools import wraps
from typing import Any

from phlareweb.agent.calls import running_call
from phlareweb.agent.profiler import ProcessProfiler


def _hook_futures(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool that ``run_in_executor``, ``asyncio.to_thread`` and ``sync_to_async`` also use."""
    original = module.ThreadPoolExecutor.submit

    @wraps(original)
    def submit(executor: Any, fn: Any, /, *arguments: Any, **keywords: Any) -> Any:
        if (call := running_call()) is not None:
            # This subclass pickles the function.
            isolated = getattr(sys.modules.get("concurrent.futures.interpreter"), "InterpreterPoolExecutor", ())
            fn = fn if isinstance(executor, isolated) else profiler.links.job(call, fn)
        return original(executor, fn, *arguments, **keywords)

    module.ThreadPoolExecutor.submit = submit


def _hook_anyio(profiler: ProcessProfiler, module: Any) -> None:
    """Hook the pool in which Starlette and FastAPI run synchronous endpoints, dependencies and streams."""
    original = module.run_sync

    @wraps(original)
    async def run_sync(func: Any, *arguments: Any, **keywords: Any) -> Any:
        call = running_call()
        return await original(func if call is None else profiler.links.job(call, func), *arguments, **keywords)

    module.run_sync = run_sync


HOOKS = {"anyio.to_thread": _hook_anyio, "concurrent.futures.thread": _hook_futures}
