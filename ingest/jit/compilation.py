"""Tracks the compilation of the kernels that are required at server startup. Does not import numba.

``manage.py compile_kernels`` holds a lock on the cache while it runs. Other processes then wait for that command,
instead of spending minutes compiling the same kernels. If the lock is free, a process compiles kernels on demand.

The first start compiles kernels in the order of need. They cannot run as plain Python, whose integers do not overflow.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import NamedTuple

from ingest.jit import kernel_cache

#: The fast path. It produces the same records as the other kernels, and takes a fifth of the total compile time.
DIRECT_KERNELS = "ingest.profiles.fast_path_kernels"
#: Core kernels that are not needed to push and display a profile.
_CAN_WAIT = frozenset(
    {
        DIRECT_KERNELS,
        "ingest.profiles.exports.stack_kernels",
        "ingest.profiles.flamegraph.tree_encoding_kernels",
        "ingest.profiles.pprof.go_kernels",
        "ingest.profiles.stacks.level_kernels",
        "ingest.profiles.stacks.line_kernels",
        "ingest.profiles.stacks.pgo_kernels",
        "ingest.storage.block.block_kernels",
        "ingest.storage.metrics.union_kernels",
        "ingest.storage.parts.function_kernels",
    }
)


class CompilationProgress(NamedTuple):
    """Compilation progress of the kernel modules that are required at startup."""

    done: int
    total: int


@cache
def first_kernel_modules() -> tuple[str, ...]:
    """Return the kernel modules that are needed to push a profile and show its flame graph."""
    return tuple(name for name in kernel_cache.core_kernel_modules() if name not in _CAN_WAIT)


@contextmanager
def announced() -> Iterator[None]:
    """Hold a shared lock to signal that this process is compiling kernels. The lock is released if the process dies."""
    with ExitStack() as stack:
        with suppress(OSError):  # without file locks, each process compiles for itself
            _lock(stack, fcntl.LOCK_SH)
        yield


def is_under_way() -> bool:
    """Return whether any process is compiling into this process's kernel cache."""
    try:
        with ExitStack() as stack:
            _lock(stack, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _lock(until: ExitStack, how: int) -> None:
    if (root := kernel_cache.root()) is not None:
        folder = os.open(root, os.O_RDONLY)
        until.callback(os.close, folder)
        fcntl.flock(folder, how)


def progress() -> CompilationProgress | None:
    """Return another process's progress in compiling the startup kernels.

    Returns None if those kernels are already compiled or no process is compiling them.
    """
    first = first_kernel_modules()
    missing = kernel_cache.missing(first)
    return CompilationProgress(len(first) - len(missing), len(first)) if missing and is_under_way() else None


class OptionalKernels:
    """Tracks whether an optional kernel module is available. Callers use a slower path until the module is compiled.

    The object is truthy while another process has yet to compile the module.
    """

    def __init__(self, module: str) -> None:
        self._module = module
        self._is_awaited = True

    def __bool__(self) -> bool:
        """Return whether another process is about to compile the module. A result of False is cached."""
        if self._is_awaited:
            self._is_awaited = bool(kernel_cache.missing([self._module])) and is_under_way()
        return self._is_awaited
