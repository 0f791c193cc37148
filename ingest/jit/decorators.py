"""Compilation of the project's kernels: three decorators, one cache, one warm-up.

A kernel is a function over numpy arrays that numba compiles once for one signature. Files that hold kernels are named
``*kernels.py`` and offer ``warm_up()``, which calls each of their public kernels once with the dtypes of real use.
Kernels never raise: they return a status, and Python turns it into a :class:`~ingest.profiles.reasons.Rejection` or an
exception.

numba's own cache notices when the file of a kernel changes, but not when a function or a constant changes that the
kernel takes from another file: it would go on calling the old code. So :mod:`ingest.jit.kernel_cache` says where
each file caches.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import numba
from numba.extending import overload
from numba.np import arrayobj

from ingest.jit import kernel_cache
from ingest.jit.kernel_cache import core_kernel_modules

Kernel = TypeVar("Kernel", bound=Callable[..., Any])

_config: Any = numba.config
_njit: Any = numba.njit
_types: Any = numba.types


def kernel(function: Kernel) -> Kernel:
    """Compile ``function`` on first call: cached on disk, runs without the GIL, indices unchecked.

    For arrays the project made itself. Division follows numpy (no ZeroDivisionError), so that nothing raises.
    """
    return _compiled(function, boundscheck=False)


def checked_kernel(function: Kernel) -> Kernel:
    """Like :func:`kernel` with every index checked: for kernels that read bytes or indices from outside.

    The check is the second line of defence: the kernel tests its bounds itself and returns a status.
    """
    return _compiled(function, boundscheck=True)


def inlined_kernel(function: Kernel) -> Kernel:
    """Like :func:`kernel`, but pasted into each kernel that calls it, whose index checks it then has or has not.

    For the small inner steps of hot loops. A kernel that calls another one counts a reference to each of its arrays up
    and down with atomic instructions, which costs some ten times what reading a varint does; a pasted one does not.
    """
    return _compiled(function, boundscheck=False, inline="always")


def warm_up_core() -> None:
    """Import the kernel modules that every push and query needs and run their ``warm_up()``.

    So that no request waits for a compiler. Takes well under a second when the cache is filled; a kernel of a format is
    loaded from there by the first profile that needs it.
    """
    for name in core_kernel_modules():
        warm_up_module(name)
    kernel_cache.remove_forgotten()


def warm_up_module(name: str) -> str:
    """Import one kernel module, run its ``warm_up()`` and return its name. Several processes may do so at once."""
    warm_up = getattr(importlib.import_module(name), "warm_up", None)
    if warm_up is not None:
        warm_up()
    kernel_cache.mark_compiled(name)
    return name


def _compiled(function: Kernel, *, boundscheck: bool, inline: str = "never") -> Kernel:
    """Apply ``numba.njit`` with the cache folder that belongs to the file of ``function``."""
    configured = _config.CACHE_LOCATOR_CLASSES
    _config.CACHE_LOCATOR_CLASSES = f"{__name__}.{KernelLocator.__name__}"
    try:
        is_cached = kernel_cache.root() is not None
        options = {"boundscheck": boundscheck, "inline": inline, "nogil": True, "error_model": "numpy"}
        # Nobody calls kernels from C.
        compiled: Kernel = _njit(cache=is_cached, no_cfunc_wrapper=True, **options)(function)
        return _for_any_number(compiled)
    finally:
        _config.CACHE_LOCATOR_CLASSES = configured


def _for_any_number(compiled: Kernel) -> Kernel:
    """Compile a kernel once for all numbers that others call it with.

    numba would compile it again for each constant, also for one that a variable only has before the first turn of a
    loop. Where a constant matters, LLVM pastes the kernel in and knows it.
    """
    dispatcher: Any = compiled
    template = dispatcher.get_call_template

    def template_for_numbers(args: Any, keywords: dict[str, Any]) -> Any:
        return template(
            [_types.unliteral(one) for one in args], {name: _types.unliteral(one) for name, one in keywords.items()}
        )

    dispatcher.get_call_template = template_for_numbers
    return compiled


def _refuse_size(source: Any, target: Any) -> Any:
    """Return the refusal in a kernel that copies an array over a part of another size."""

    def refuse(source: Any, target: Any) -> None:
        raise ValueError("an array was copied over a part of another size")

    return refuse


def _unequal_sizes(source: Any, target: Any) -> None:
    """Stand for :func:`_refuse_size` in compiled code."""


# numba's own refusal names both shapes: turning numbers into text takes longer to compile than most kernels do.
overload(_unequal_sizes)(_refuse_size)
arrayobj.raise_with_shape_context = _unequal_sizes


class KernelLocator:
    """Sets the folder in which numba keeps the code of a kernel: that of its file, see :mod:`kernel_cache`.

    numba's own locators name the folder by where the source lies, so that no two checkouts share it.
    """

    def __init__(self, function: Any, folder: Path) -> None:
        self._folder = folder
        self._lineno = function.__code__.co_firstlineno
        self._py_file = function.__code__.co_filename  # numba names it in warnings

    @classmethod
    def from_function(cls, function: Any, file: str) -> KernelLocator | None:
        """Return the locator of a kernel."""
        folder = kernel_cache.folder(Path(file).resolve())
        return None if folder is None else cls(function, folder)

    def get_cache_path(self) -> str:
        """Return the folder."""
        return str(self._folder)

    def ensure_cache_path(self) -> None:
        """Make the folder; numba calls this before it writes."""
        self._folder.mkdir(parents=True, exist_ok=True)

    def get_source_stamp(self) -> str:
        """Return a stamp that changes with the source: the folder's name does."""
        return self._folder.name

    def get_disambiguator(self) -> str:
        """Return the part of a cached file's name that tells kernels of one name apart."""
        return str(self._lineno)
