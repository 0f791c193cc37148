"""Finds the environment variables that are meant for the user's own application, but that our libraries would obey.

docs/reference/configuration.md lists them. When a pin in requirements.txt changes, search the library for ``environ``.

Other applications' variables are removed from the environment. Celery prefers them to any setting, and refusing to
start would break a shell that the team needs for its own work.
"""

import pkgutil
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import resolve_name
from typing import Final

_SETTINGS_MODULE: Final = "phlareweb.settings"
_OUR_SETTINGS: Final = re.compile(r"phlareweb\.settings|from phlareweb import .*\bsettings\b")
_STAR_IMPORT: Final = re.compile(r"\bfrom +([\w.]+) +import +\*")

_IGNORED: Final = (
    # Celery prefers these to any setting, and every option of its commands has one, such as CELERY_WORKER_QUEUES.
    "CELERY_.*",
    # The command `celery` copies these into CELERY_*.
    "BROKER_URL|RESULT_BACKEND|LOADER|CONFIG_MODULE",
    # SIGTERM would start Celery's cold shutdown, which abandons the running tasks.
    "REMAP_SIGTERM",
    # Kernels cannot run uncompiled, and their cache is not keyed by the compiler's options.
    "NUMBA_.*",
    # These select an implementation that is not installed, or a much slower one.
    "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION|PSYCOPG_IMPL",
    # These change the format of the messages between our processes.
    "ARROW_PRE_0_15_IPC_FORMAT|ARROW_PRE_1_0_METADATA_VERSION",
    # We use only the upper-case name, so our metrics would be added to the application's.
    "prometheus_multiproc_dir",
)
_HONOURED: Final = (
    # We and Celery set these for child processes.
    "CELERY_SKIP_CHECKS|CELERY_LOG_(FILE|LEVEL|REDIRECT|REDIRECT_LEVEL)",
    # The kernel cache takes these into account.
    "NUMBA_CACHE_DIR|NUMBA_CPU_NAME|NUMBA_CPU_FEATURES",
)


def foreign_variables(environment: Mapping[str, str], import_path: Sequence[str]) -> list[str]:
    """Return the sorted names of the variables that a server process must ignore."""
    ignored, honoured = re.compile("|".join(_IGNORED)), re.compile("|".join(_HONOURED))
    names = [name for name in environment if ignored.fullmatch(name) and not honoured.fullmatch(name)]
    settings_module = environment.get("DJANGO_SETTINGS_MODULE", _SETTINGS_MODULE)
    if settings_module != _SETTINGS_MODULE and not _extends_our_settings(settings_module, import_path):
        names.append("DJANGO_SETTINGS_MODULE")
    return sorted(names)


def _extends_our_settings(module: str, import_path: Sequence[str]) -> bool:
    """Return whether a module names our settings, itself or through a chain of ``import *``.

    The sources are only read, because importing them would run the other application's code.
    """
    pending, seen = [module], set()
    while pending:
        name = pending.pop()
        if name in seen:
            continue
        seen.add(name)
        source, package = _source_and_package(name, import_path)
        if name == _SETTINGS_MODULE or _OUR_SETTINGS.search(source):
            return True
        with suppress(ImportError):  # a relative import beyond the top-level package
            pending += [resolve_name(imported, package) for imported in _STAR_IMPORT.findall(source)]
    return False


def is_settings_module_missing(environment: Mapping[str, str], import_path: Sequence[str]) -> bool:
    """Return whether ``DJANGO_SETTINGS_MODULE`` names a module that does not exist, which may be a mistake."""
    module = environment.get("DJANGO_SETTINGS_MODULE") or _SETTINGS_MODULE
    return module != _SETTINGS_MODULE and _find_spec(module, import_path) is None


def _source_and_package(module: str, import_path: Sequence[str]) -> tuple[str, str]:
    """Both are empty if the module or its source is not found."""
    spec = _find_spec(module, import_path)
    with suppress(ImportError, OSError, SyntaxError, UnicodeDecodeError):
        if spec is not None and (get_source := getattr(spec.loader, "get_source", None)):
            return get_source(module) or "", spec.parent or ""
    return "", ""


def _find_spec(module: str, import_path: Sequence[str]) -> ModuleSpec | None:
    """Find a module as ``import`` would, also in an archive or an editable installation, but run none of its code."""
    top, *parts = module.split(".")
    hooks = (finder.find_spec(top, None) for finder in sys.meta_path if finder is not PathFinder)
    spec = PathFinder.find_spec(top, list(import_path)) or next(filter(None, hooks), None)
    locations = list(spec.submodule_search_locations or ()) if spec else []
    for depth in range(1, len(parts) + 1):
        name = ".".join([top, *parts[:depth]])
        finders = filter(None, map(pkgutil.get_importer, locations))
        found = list(filter(None, (finder.find_spec(name) for finder in finders)))
        # A folder without __init__.py has no loader, and is a part of a namespace package.
        spec = next((spec for spec in found if spec.loader), next(iter(found), None))
        locations = [folder for spec in found for folder in spec.submodule_search_locations or ()]
    return spec
