"""Finds cached and missing kernels. Does not import numba, because that import takes a second.

Each kernel module has a cache directory that is named after a hash. The hash covers the module's source, all project
files that the module imports directly or indirectly, the compiler versions and the target. Stale code is therefore
never loaded. Unrelated changes cause no recompilation, and several checkouts can share the cache. The server's wheel
ships such directories, which are copied into the cache on first use.
"""

import hashlib
import importlib.metadata
import os
import platform
import re
import shutil
import sys
import threading
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path

from phlareweb.host.user_folders import user_cache_folder

_ROOT = Path(__file__).resolve().parents[2]
#: The folder of the shipped cache directories, relative to the folder that has the packages.
SHIPPED = "ingest/jit/prebuilt"
#: The file that marks a cache directory as complete.
_MARK = "compiled"
_PACKAGES = ("ingest", "ring", "phlareweb")
_LATER = ("ingest.promql.", "ingest.metrics.", "ingest.profiles.formats.", "ingest.storage.merge.")
_COMPILER = ("numba", "llvmlite", "numpy")
#: Matches ``from a.b import (c, d)`` and ``import a.b``, also after ``lazy``. Parsing the files instead would cost
#: every process a second.
_IMPORT = re.compile(
    r"^[ \t]*(?:lazy[ \t]+)?(?:from[ \t]+([\w.]+)[ \t]+import[ \t]*(\([^)]*\)|.*)|import[ \t]+(.*))", re.MULTILINE
)
_COMMENT = re.compile(r"#.*")
#: A warm-up deletes cache directories that have not been used for this long.
_FORGET_AFTER_SECONDS = 30 * 24 * 3600


def kernel_modules() -> list[str]:
    """Return the sorted names of all kernel modules in the project."""
    files = (path for package in _PACKAGES for path in (_ROOT / package).rglob("*kernels.py"))
    return sorted(".".join(path.relative_to(_ROOT).with_suffix("").parts) for path in files)


def core_kernel_modules() -> list[str]:
    """Return the kernel modules that every push and query needs.

    The remaining kernel modules parse client-specific formats, compact blocks or evaluate PromQL. They take a third of
    the compile time, and ingesters never run them.
    """
    return [name for name in kernel_modules() if not name.startswith(_LATER)]


def needs(modules: Iterable[str]) -> dict[str, set[str]]:
    """Map each kernel module to its direct and indirect imports. Only imports that are in ``modules`` are listed."""
    names = {source_file(name): name for name in modules}
    return {name: {names[path] for path in _dependencies(file) & names.keys()} - {name} for file, name in names.items()}


def source_file(module: str) -> Path:
    """Return the source path of a project module."""
    return _ROOT.joinpath(*module.split(".")).with_suffix(".py")


@cache
def root() -> Path | None:
    """Return the root directory of the cache, or None if no candidate is writable.

    The candidates are ``NUMBA_CACHE_DIR``, a directory next to this file, and the user's cache directory. A shared
    directory such as /tmp is never used, because cached code is executed.
    """
    own = user_cache_folder() / "kernels"
    configured = os.environ.get("NUMBA_CACHE_DIR")
    wanted = [Path(configured)] if configured else []
    return next(filter(_is_writable, [*wanted, Path(__file__).resolve().parent / "__pycache__" / "kernels", own]), None)


def folder(file: Path) -> Path | None:
    """Return the cache directory for a file's kernels, or None if caching is unavailable."""
    top = root()
    if top is None:
        return None
    _seed(place := top / content_key(file))
    return place


def processor() -> tuple[str, str]:
    """Return LLVM's name and features of the target processor.

    The default runs on every processor of the architecture, so that the code can be shipped. It is as fast as code
    for the host's processor.
    """
    return os.environ.get("NUMBA_CPU_NAME") or "generic", os.environ.get("NUMBA_CPU_FEATURES", "")


def missing(modules: Iterable[str]) -> list[str]:
    """Return the kernel modules that have not been compiled for this interpreter and processor."""
    return [name for name in modules if (mark := _mark(name)) is None or not mark.exists()]


def mark_compiled(module: str) -> None:
    """Record that all kernels of a module are in the cache."""
    if (mark := _mark(module)) is not None:
        mark.parent.mkdir(parents=True, exist_ok=True)
        mark.touch()


def remove_unused_caches() -> None:
    """Mark the current code's cache directories as used, and delete those that have been unused for a month."""
    top = root()
    if top is None:
        return
    in_use = {content_key(source_file(name)) for name in kernel_modules()}
    folders = [path for path in top.glob("?" * 16) if path.is_dir()]
    try:
        for path in folders:
            if path.name in in_use:
                path.touch()
        used = {path: path.stat().st_mtime for path in folders}
    except OSError:
        return  # another process deleted a directory first
    for path, last_use in used.items():
        if last_use < max(used.values()) - _FORGET_AFTER_SECONDS:
            shutil.rmtree(path, ignore_errors=True)


@cache
def content_key(file: Path) -> str:
    """Return a hash of ``file``, the project files that it depends on, the compiler versions and the target."""
    digest = hashlib.sha256(_compiler().encode())
    for path in sorted(_dependencies(file)):
        digest.update(path.relative_to(_ROOT).as_posix().encode() + b"\0" + _source(path) + b"\0")
    return digest.hexdigest()[:16]


def _is_writable(path: Path) -> bool:
    """Create the directory if needed, and return whether it is writable."""
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(path, os.W_OK | os.X_OK)


def _mark(module: str) -> Path | None:
    place = folder(source_file(module))
    return None if place is None else place / _MARK


@cache
def _seed(place: Path) -> None:
    """Add the shipped files that a cache directory lacks. Several processes may do so at once.

    They are copied, because numba also writes to the directory. If that fails, the kernels are compiled instead.
    """
    shipped = _ROOT / SHIPPED / place.name
    with suppress(OSError):
        # An index (.nbi) refers to code (.nbc), and the mark promises both.
        for source in sorted(shipped.iterdir(), key=lambda path: (path.name.startswith(_MARK), path.suffix)):
            if not (place / source.name).exists():
                place.mkdir(parents=True, exist_ok=True)
                draft = place / f"{source.name}.{os.getpid()}.{threading.get_ident()}.tmp"
                shutil.copyfile(source, draft)
                draft.replace(place / source.name)


@cache
def _compiler() -> str:
    versions = [f"{package} {importlib.metadata.version(package)}" for package in _COMPILER]
    return " ".join([*versions, sys.implementation.cache_tag, platform.system(), platform.machine(), *processor()])


def _dependencies(file: Path) -> set[Path]:
    """Return ``file`` and every project file that it imports, directly or indirectly."""
    found: set[Path] = set()
    waiting = [file]
    while waiting:
        path = waiting.pop()
        if path not in found:
            found.add(path)
            waiting.extend(imported_files(path))
    return found


@cache
def _source(file: Path) -> bytes:
    return file.read_bytes()


@cache
def imported_files(file: Path) -> frozenset[Path]:
    """Return the project files that ``file`` imports directly."""
    names: list[str] = []
    for package, imported, modules in _IMPORT.findall(_COMMENT.sub("", _source(file).decode())):
        if package:
            names += [
                package,
                *(f"{package}.{part.split()[0]}" for part in imported.strip("() ").split(",") if part.strip()),
            ]
        else:
            names += [part.split()[0] for part in modules.split(",") if part.strip()]
    paths = (source_file(name) for name in names if name.split(".")[0] in _PACKAGES)
    return frozenset(path for path in paths if path.is_file())
