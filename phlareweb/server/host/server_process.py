"""Importing this module prepares a server process, whether ``up``, a service manager or a shell has started it.

Entry points import it first, before the libraries whose environment variables it sets or removes.
"""

import os
import sys
from importlib import import_module

from phlareweb.host.home import IS_INSTALLED
from phlareweb.host.user_folders import user_cache_folder
from phlareweb.server.host.foreign_variables import foreign_variables, is_settings_module_missing

#: The settings of glibc's malloc, by variable: the parameter of ``mallopt`` and its value.
_MALLOC = {
    # Per-thread malloc arenas would only make idle processes larger.
    "MALLOC_ARENA_MAX": (-8, 2),
    # Head columns are megabytes in size, and mmapped memory returns to the OS as soon as it is freed. By default,
    # malloc raises this threshold after the first free, and later columns fragment the heap.
    "MALLOC_MMAP_THRESHOLD_": (-3, 512 * 1024),
    "MALLOC_TRIM_THRESHOLD_": (-1, 4 * 1024 * 1024),
}
#: Variables that Python and malloc only read at startup. A forked process inherits their effect from its parent.
READ_AT_EXEC = {"PYTHONUNBUFFERED": "1", **{name: str(value) for name, (_, value) in _MALLOC.items()}}
#: Variables that native libraries read when they are imported.
LIBRARY_SETTINGS = {
    # Stop OpenBLAS and Arrow's unused jemalloc from starting threads. These would not survive a fork, and OpenBLAS
    # reserves tens of megabytes per core, which count towards the memory limit of a file reader.
    "OPENBLAS_NUM_THREADS": "1",
    "JE_ARROW_MALLOC_CONF": "background_thread:false",
    # Arrow's own allocator retains freed memory per thread, where numpy and Python cannot reuse it.
    "ARROW_DEFAULT_MEMORY_POOL": os.environ.get("ARROW_DEFAULT_MEMORY_POOL", "system"),
}


def create_files_privately() -> None:
    """Deny other users access to all that this process and its children create, including SQLite's files."""
    os.umask(0o077)


def _tune_malloc() -> None:
    """Apply the settings that are not in the environment, and pass them on to child processes."""
    missing = [name for name in _MALLOC if name not in os.environ]
    if missing and (mallopt := getattr(import_module("ctypes").CDLL(None), "mallopt", None)):  # not on macOS
        for name in missing:
            mallopt(*_MALLOC[name])
            os.environ[name] = READ_AT_EXEC[name]


def _remove_foreign_variables() -> list[str]:
    """Remove the variables of other applications, also for child processes, and return their names."""
    names = foreign_variables(os.environ, sys.path)
    if _is_broker_on_command_line():
        names = [name for name in names if name != "CELERY_BROKER_URL"]
    for name in names:
        del os.environ[name]
    return names


def _is_broker_on_command_line() -> bool:
    """Return whether this is ``celery --broker URL``, which passes its option on as ``CELERY_BROKER_URL``."""
    if "celery.bin.celery" not in sys.modules:
        return False
    import click

    context = click.get_current_context(silent=True)
    return context is not None and context.get_parameter_source("broker") is click.core.ParameterSource.COMMANDLINE


#: These two are logged once logging is configured; see :mod:`phlareweb.server.apps`.
MISSING_SETTINGS = os.environ["DJANGO_SETTINGS_MODULE"] if is_settings_module_missing(os.environ, sys.path) else ""
IGNORED_VARIABLES = _remove_foreign_variables()
if IS_INSTALLED:
    # The package directory may be read-only, and kernels cached there would remain after uninstalling.
    os.environ.setdefault("NUMBA_CACHE_DIR", str(user_cache_folder() / "kernels"))
if os.environ.get("PHLARE_ROLE"):  # commands and tests import the entry points too
    os.environ.update(LIBRARY_SETTINGS)
    _tune_malloc()
    create_files_privately()
