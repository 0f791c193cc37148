"""Speeds up imports for ``up`` and its processes. It runs before the other imports and loads nothing large.

Python normally caches bytecode next to each module. If the folder is read-only or ``PYTHONDONTWRITEBYTECODE`` is set,
each of eight processes would compile 1600 modules at every start. In that case this module redirects the bytecode cache
to the data directory, or else to the user's cache folder.
"""

import atexit
import gc
import importlib.util
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path

from phlareweb.host.lazy_imports import defer_imports
from phlareweb.host.user_folders import create_private_folder, user_cache_folder

#: The garbage collector's allocation threshold. Imports create hundreds of thousands of long-lived objects, and with
#: the default of 700, collections take a sixth of the import time. The higher threshold costs a few megabytes.
LOADING_THRESHOLD = 50_000
#: A sample of libraries. The state of their bytecode is taken as representative of all installed packages.
_LIBRARIES = ("django", "celery", "numba", "pyarrow")
#: The commands that an operator waits for. They use models and Redis, but no forms, templates, views or kernels.
_SHORT_COMMANDS = frozenset({"ring", "tenant", "tokens"})
_LAZY_IMPORTERS = (
    "ingest.adapters", "ingest.management", "ingest.operations", "ingest.profiles", "ingest.text", "ring",
    "phlareweb.agent", "phlareweb.cli", "phlareweb.host", "phlareweb.server.config", "phlareweb.server.up",
    "django.conf", "django.contrib.admin", "django.contrib.auth", "django.core.management",
    "django.db.backends", "django.db.models.fields", "django.forms", "django.http", "django.template", "django.urls",
    "django.utils", "django.views", "asgiref", "redis", "structlog", "unfold",
)  # fmt: skip


def rarely_collect() -> None:
    """Raise the garbage collector's threshold to speed up imports."""
    gc.set_threshold(LOADING_THRESHOLD)


def prepare(arguments: Sequence[str]) -> None:
    """Configure fast imports for a command, and for the child processes of ``up``."""
    rarely_collect()
    atexit.register(gc.freeze)  # the collections at exit would visit every imported object
    if not _SHORT_COMMANDS.isdisjoint(arguments[:1]):
        defer_imports(_LAZY_IMPORTERS)
    if arguments[:1] != ["up"]:
        return
    if data_dir := _option(arguments, "--data-dir"):
        # The settings are read before the command parses its options, so pass the directory in the environment.
        os.environ["PHLARE_DATA_DIR"] = str(Path(data_dir).expanduser().absolute())
    sources = [*_project_files(), *_library_files()]
    if not sys.dont_write_bytecode and all(os.access(path.parent, os.W_OK) for path in sources):
        return
    if all(map(is_compiled, sources)):
        return
    folder = next(filter(_is_writable, _own_folders()), None)
    if folder is not None:
        sys.pycache_prefix, sys.dont_write_bytecode = str(folder), False
        os.environ["PYTHONPYCACHEPREFIX"] = str(folder)
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)


def is_compiled(source: Path) -> bool:
    """Return whether a module has up-to-date cached bytecode."""
    try:
        with open(importlib.util.cache_from_source(source), "rb") as file:
            header = file.read(16)
        found = source.stat()
    except OSError:
        return False
    if header[:4] != importlib.util.MAGIC_NUMBER or len(header) < 16:
        return False
    # Non-zero flags mark hash-based bytecode, which is assumed to be current.
    times = [int(found.st_mtime) & 0xFFFFFFFF, found.st_size & 0xFFFFFFFF]
    return any(header[4:8]) or times == [int.from_bytes(header[at : at + 4], "little") for at in (8, 12)]


def _option(arguments: Sequence[str], name: str) -> str:
    """Return the value of ``--name value`` or ``--name=value``. Abbreviations are left to the command's parser."""
    for argument, following in pairwise([*arguments, ""]):
        if argument == name:
            return following
        if argument.startswith(f"{name}="):
            return argument.partition("=")[2]
    return ""


def _project_files() -> Iterator[Path]:
    for package in ("phlareweb", "ingest", "ring"):
        yield from (Path(__file__).resolve().parents[3] / package).rglob("*.py")


def _library_files() -> Iterable[Path]:
    specs = map(importlib.util.find_spec, _LIBRARIES)
    return [Path(spec.origin) for spec in specs if spec is not None and spec.origin]


def _own_folders() -> Iterator[Path]:
    if data_dir := os.environ.get("PHLARE_DATA_DIR"):
        yield Path(data_dir, "run", "bytecode")
    yield user_cache_folder() / "bytecode"


def _is_writable(folder: Path) -> bool:
    try:
        create_private_folder(folder)
    except OSError:
        return False
    return os.access(folder, os.W_OK | os.X_OK)
