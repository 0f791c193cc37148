"""The kernels that every push and query needs, loaded once for a process and all that it forks."""

from __future__ import annotations

import time
from functools import cache

from ingest.jit import compilation, decorators, kernel_cache

_PAUSE_SECONDS = 0.2


@cache  # to see that they are loaded takes a twentieth of a second too: all of them are called
def warm_up_core_once() -> None:
    """Load the core kernels, and compile those that are missing.

    If another process compiles them, wait for the first ones only. The others are loaded by their first use.
    """
    while compilation.progress() is not None:
        time.sleep(_PAUSE_SECONDS)
    if kernel_cache.missing(kernel_cache.core_kernel_modules()) and compilation.is_under_way():
        warm_up_compiled()
    else:
        decorators.warm_up_core()


def warm_up_compiled() -> None:
    """Load the core kernels that are in the cache."""
    core = kernel_cache.core_kernel_modules()
    missing = kernel_cache.missing(core)
    for name in core:
        if name not in missing:
            decorators.warm_up_module(name)
