"""The decorators that compile the project's kernels, with their cache and warm-up.

A kernel is a function over numpy arrays that numba compiles once, for one signature. Kernel modules are named
``*kernels.py`` and define ``warm_up()``, which calls each public kernel once with its production dtypes. Kernels never
raise: they return a status, which Python code turns into a :class:`~ingest.profiles.reasons.Rejection` or an exception.

numba's own cache is invalidated when a kernel's file changes, but not when an imported function or constant changes, so
numba could run stale code. :mod:`ingest.jit.kernel_cache` therefore chooses the cache directory for each file.
"""

import importlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numba
from numba.core.codegen import JITCPUCodegen
from numba.extending import overload
from numba.np import arrayobj

from ingest.jit import kernel_cache
from ingest.jit.kernel_cache import core_kernel_modules

_config: Any = numba.config
_njit: Any = numba.njit
_types: Any = numba.types

# Setting numba.config would not last: numba reloads it whenever the environment changes.
_codegen: Any = JITCPUCodegen
_CPU_NAME, _CPU_FEATURES = kernel_cache.processor()
_codegen._get_host_cpu_name = lambda _self: _CPU_NAME
_codegen._get_host_cpu_features = lambda _self: _CPU_FEATURES


def kernel[Kernel: Callable[..., Any]](function: Kernel) -> Kernel:
    """Compile ``function`` on its first call. It is cached on disk, releases the GIL and has no bounds checks.

    Use this only for trusted arrays that the project built itself. Division follows numpy and never raises
    ZeroDivisionError.
    """
    return _compiled(function, boundscheck=False)


def checked_kernel[Kernel: Callable[..., Any]](function: Kernel) -> Kernel:
    """Like :func:`kernel`, but with bounds checks. Use this for kernels that read untrusted bytes or indexes.

    The checks are a second line of defence: the kernel must still validate its input and return a status.
    """
    return _compiled(function, boundscheck=True)


def inlined_kernel[Kernel: Callable[..., Any]](function: Kernel) -> Kernel:
    """Like :func:`kernel`, but the function is inlined into each calling kernel and uses the caller's bounds-check
    setting.

    Use this for small steps in hot loops. A call between kernels atomically increments and decrements the reference
    count of each array, which costs about ten times as much as reading a varint. Inlining avoids that.
    """
    return _compiled(function, boundscheck=False, inline="always")


def warm_up_core() -> None:
    """Import and warm up the kernel modules that every push and query needs, so that no request waits for the compiler.

    With a filled cache this takes well under a second. Format-specific kernels are loaded from the cache on first use.
    """
    for name in core_kernel_modules():
        warm_up_module(name)
    kernel_cache.remove_unused_caches()


def warm_up_module(name: str) -> str:
    """Import one kernel module, run its ``warm_up()`` and return its name. Safe to call from several
    processes at once.
    """
    warm_up = getattr(importlib.import_module(name), "warm_up", None)
    if warm_up is not None:
        warm_up()
    kernel_cache.mark_compiled(name)
    return name


def _compiled[Kernel: Callable[..., Any]](function: Kernel, *, boundscheck: bool, inline: str = "never") -> Kernel:
    """Apply ``numba.njit``, using the cache directory for the file of ``function``."""
    configured = _config.CACHE_LOCATOR_CLASSES
    _config.CACHE_LOCATOR_CLASSES = f"{__name__}.{KernelLocator.__name__}"
    try:
        is_cached = kernel_cache.root() is not None
        options = {"boundscheck": boundscheck, "inline": inline, "nogil": True, "error_model": "numpy"}
        # Kernels are never called from C.
        compiled: Kernel = _njit(cache=is_cached, no_cfunc_wrapper=True, **options)(function)
        return _for_any_number(compiled)
    finally:
        _config.CACHE_LOCATOR_CLASSES = configured


def _for_any_number[Kernel: Callable[..., Any]](compiled: Kernel) -> Kernel:
    """Prevent numba from specializing a kernel for literal arguments.

    By default, numba recompiles the kernel for each constant argument, even for a loop variable's initial value. Where
    a constant matters, LLVM inlines the kernel and propagates the constant anyway.
    """
    dispatcher: Any = compiled
    template = dispatcher.get_call_template

    def template_for_numbers(args: Any, keywords: dict[str, Any]) -> Any:
        return template(
            [_types.unliteral(argument) for argument in args],
            {name: _types.unliteral(argument) for name, argument in keywords.items()},
        )

    dispatcher.get_call_template = template_for_numbers
    return compiled


def _reject_size(source: Any, target: Any) -> Any:
    """Return a function that raises ValueError.

    The function is called when a kernel assigns an array to a slice of a different size.
    """

    def reject(source: Any, target: Any) -> None:
        raise ValueError("an array was copied over a part of another size")

    return reject


def _unequal_sizes(source: Any, target: Any) -> None:
    """Placeholder that numba replaces with the implementation from :func:`_reject_size`."""


# numba's own error formats both shapes, and that formatting code takes longer to compile than most kernels.
overload(_unequal_sizes)(_reject_size)
arrayobj.raise_with_shape_context = _unequal_sizes


class KernelLocator:
    """A numba cache locator that uses the content-addressed directory from :mod:`kernel_cache`.

    numba's own locators derive the directory from the source path, so two checkouts could not share a cache.
    """

    def __init__(self, function: Any, folder: Path) -> None:
        self._folder = folder
        self._lineno = function.__code__.co_firstlineno
        self._py_file = function.__code__.co_filename  # used in numba's warnings

    @classmethod
    def from_function(cls, function: Any, file: str) -> KernelLocator | None:
        """Return the locator for a kernel, or None if there is no cache directory."""
        folder = kernel_cache.folder(Path(file).resolve())
        return None if folder is None else cls(function, folder)

    def get_cache_path(self) -> str:
        return str(self._folder)

    def ensure_cache_path(self) -> None:
        """Create the directory. numba calls this before it writes."""
        self._folder.mkdir(parents=True, exist_ok=True)

    def get_source_stamp(self) -> str:
        """Return the directory name, which is a content hash and so changes with the source."""
        return self._folder.name

    def get_disambiguator(self) -> str:
        """Return the part of a cache file's name that distinguishes kernels with the same name."""
        return str(self._lineno)
