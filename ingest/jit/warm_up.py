"""Loads the core Numba kernels once per process. Forked child processes inherit the loaded kernels."""

import gc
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


def freeze_loaded_objects() -> None:
    """Freeze all currently loaded objects, so that the garbage collector skips them.

    Modules, models and compiled kernels amount to several hundred thousand objects that live as long as the process.
    Scanning them would pause all threads for 0.1 s and take a tenth of the CPU time of a push. After freezing, a full
    collection costs 0.3 ms plus the time to free the garbage, so full collections can run often. They need to, because
    each REST push leaves a reference cycle (request, view and session), and a cycle that survives a young-generation
    collection is only freed by a full collection.
    """
    gc.collect()
    gc.freeze()
    # CPython defers a full collection until the new objects exceed a quarter of the survivors of the previous full
    # collection. Collect again, so that the count of survivors excludes the frozen objects.
    gc.collect()
    gc.set_threshold(10_000, 10, 5)
