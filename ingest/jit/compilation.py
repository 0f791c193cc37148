"""Which kernels a first start waits for, and whether a process compiles them now. Loads no compiler.

``manage.py compile_kernels`` holds a lock on the cache while it works. Other processes then leave the work to it: each
would take minutes for the same, on the same cores. Without it a process compiles what it needs, when it needs it.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import NamedTuple

from ingest.jit import kernel_cache

#: Makes the same records as the other kernels together, sooner; takes a fifth of the time to compile all.
DIRECT_KERNELS = "ingest.profiles.fast_path_kernels"
#: Core kernels without which a profile can be pushed and shown.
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
    """How many of the first kernel modules are compiled."""

    done: int
    total: int


@cache
def first_kernel_modules() -> tuple[str, ...]:
    """Return the kernel modules that take a profile from its push to a flame graph."""
    return tuple(name for name in kernel_cache.core_kernel_modules() if name not in _CAN_WAIT)


@contextmanager
def announced() -> Iterator[None]:
    """Tell other processes that this one compiles. Several may; the lock ends with its process, however that ends."""
    with ExitStack() as stack:
        with suppress(OSError):  # a file system without locks: everybody compiles for themselves
            _lock(stack, fcntl.LOCK_SH)
        yield


def is_under_way() -> bool:
    """Return whether a process compiles into the cache of this one."""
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
    """Return how far another process is with the first kernels; None when there is nothing to wait for."""
    first = first_kernel_modules()
    missing = kernel_cache.missing(first)
    return CompilationProgress(len(first) - len(missing), len(first)) if missing and is_under_way() else None


class OptionalKernels:
    """A kernel module that its user can do without."""

    def __init__(self, module: str) -> None:
        self._module = module
        self._is_awaited = True

    def __bool__(self) -> bool:
        """Return whether another process is about to compile it. Once that is not so, the cache is not asked again."""
        if self._is_awaited:
            self._is_awaited = bool(kernel_cache.missing([self._module])) and is_under_way()
        return self._is_awaited
