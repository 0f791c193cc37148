"""Loads the core Numba kernels once per process. Forked child processes inherit the loaded kernels."""

from __future__ import annotations

import time
from functools import cache

from ingest.jit import compilation, decorators, kernel_cache

_PAUSE_SECONDS = 0.2


@cache  # a repeated warm-up would still take 50 ms, because it calls every kernel
def warm_up_core_once() -> None:
    """Load the core kernels, compiling any that are missing.

    If another process is compiling kernels, wait only for the kernels required at startup. The other kernels are loaded
    on first use.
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
