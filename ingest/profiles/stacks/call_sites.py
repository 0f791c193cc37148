"""Attributes each stack to its innermost line of application code, because developers can change that line."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container
from functools import lru_cache
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.source_links import GO_PACKAGES
from ingest.profiles.stacks.columns import I64, StackProfile, Symbols

#: Files of standard libraries, of installed packages and of the profiler, in Python, Node.js, Go, Ruby and Rust.
#: cloudpickle gives the file ``<dynamic-code>`` to the functions of a script that joblib, Dask or Ray send to a worker.
_LIBRARY_FILE: Final = re.compile(
    r"^<(?!dynamic-code>)|^node:|(?:^|/)(?:(?:site|dist)-packages|python\d[\d.]*t?|Lib|phlareweb/agent"
    r"|node_modules|pkg/mod|(?:local|lib)/go(?:-[\d.]+)?/src|rustc|\.cargo)/|(?:^|/)(?:gems|vendor)/.*\.(?:go|rb|php)$"
    rf"|(?:^(?:{GO_PACKAGES})/|@v\d).*\.(?:go|s)$"
)
_INSTALLED_PACKAGE: Final = re.compile(r"(?:.*/)?(?:site|dist)-packages/([^/.]+)")
#: The mapping in which the Python profiler sends the locations of an application that is itself installed.
_APPLICATION_MAPPING: Final = "[application]"
#: Scripts that only start a program: the console scripts of servers and tools, and Django's ``manage.py``.
_LAUNCHER_FILE: Final = re.compile(r"(?:^|/)(?:(?:bin|Scripts)/[^/.]+(?:\.exe/__main__\.py)?|manage\.py)$")
#: Library code that dispatches work, as ``file function``. Its callers started a server or passed a request on, and
#: have nothing to do with what it runs.
_DISPATCHER: Final = re.compile(
    r"/(?:asyncio/(?:events|runners)|socketserver|wsgiref/handlers|gunicorn/workers/\w+"
    r"|django/core/handlers/(?:base|exception)|celery/app/trace|dramatiq/worker|aiohttp/web_middlewares)\.py "
    r"|/(?:django/core/handlers|starlette|fastapi)/\S+ (?:\S+\.)?(?:__call__|call_next)$"
    r"|/asyncio/base_events\.py (?:\S+\.)?(?:run_forever|run_until_complete|_run_once|<module>)$"
    r"|/flask/app\.py (?:\S+\.)?wsgi_app$"
)
#: The function of a Python module's top-level code.
MODULE: Final = "<module>"
#: That, and the functions of importlib that lead to it. Their names do not say which module is meant.
IMPORT_FUNCTIONS: Final = frozenset({
    MODULE, "_find_and_load", "_find_and_load_unlocked", "_handle_fromlist", "_load_unlocked", "_gcd_import",
    "_call_with_frames_removed", "_LoaderBasics.exec_module",
})  # fmt: skip
_IMPORT_ROOT: Final = re.compile(r".*/(?:(?:site|dist)-packages|python\d[\d.]*t?)/")


class CallSite(NamedTuple):
    """A line of a function."""

    function: str
    file: str  #: as recorded in the profile; empty if unknown
    line: int  #: 0 = unknown

    @property
    def position(self) -> str:
        """The file's base name and the line, as in ``cart.py:88``. Empty if the file is unknown."""
        name = self.file.replace("\\", "/").rpartition("/")[2]
        return f"{name}:{self.line}" if name and self.line else name

    @property
    def module(self) -> str:
        """The name of the Python module; with its packages only if it is installed."""
        path = self.file.removeprefix("<frozen ").removesuffix(">").removesuffix(".py").removesuffix("/__init__")
        return path[root.end() :].replace("/", ".") if (root := _IMPORT_ROOT.match(path)) else path.rpartition("/")[2]

    @property
    def name(self) -> str:
        """The function or, for top-level code, the module, as in ``module yaml.reader``."""
        return f"module {self.module}" if self.function == MODULE and self.file else self.function

    @property
    def is_in_profiler(self) -> bool:
        """Whether this is the profiler's own code."""
        return "/phlareweb/agent/" in self.file


NO_SITE: Final = CallSite("", "", 0)


def own_packages(symbols: Symbols) -> frozenset[str]:
    """Return the installed packages that the profiler marked as the application."""
    is_marked = np.array(
        [symbols.string(filename) == _APPLICATION_MAPPING for filename in symbols.mapping_filename], np.bool_
    )
    if not is_marked.any():
        return frozenset()
    lines = np.repeat(is_marked[symbols.location_mapping], np.diff(symbols.location_line_offsets))
    files = map(symbols.string, np.unique(symbols.function_filename[symbols.line_function[lines]]))
    return frozenset(found[1] for file in files if (found := _INSTALLED_PACKAGE.match(file)))


def is_own_file(file: str, packages: Container[str] = ()) -> bool:
    """Return whether a file is the application's own code or template, as opposed to a library or a launcher.

    ``packages`` is the result of :func:`own_packages`.
    """
    if packages and (installed := _INSTALLED_PACKAGE.match(file)):
        return installed[1] in packages
    return bool(file) and not _is_library_or_launcher(file.replace("\\", "/"))


@lru_cache(maxsize=1024)  # the profiles of one page have mostly the same files
def _is_library_or_launcher(file: str) -> bool:
    return bool(_LIBRARY_FILE.search(file) or _LAUNCHER_FILE.search(file))


def nearest_own(symbols: Symbols, more_packages: frozenset[str] = frozenset()) -> I64:
    """Return, for each node, the innermost node of its stack that is application code, or 0 if there is none.

    The search ends at a dispatcher, so middleware is charged for its own work but not for the request that it passes
    on. ``symbols`` must still have locations; they must not be merged by function name. ``more_packages`` count as
    application code although this profile does not mark them.
    """
    return nearest_boundaries(symbols, more_packages)[0]


def nearest_boundaries(symbols: Symbols, more_packages: frozenset[str] = frozenset()) -> tuple[I64, I64]:
    """Return :func:`nearest_own`, and for each node the application code, dispatcher or root that ended its search."""
    strings, packages = symbols.strings(), own_packages(symbols) | more_packages
    files = {at: strings[at].replace("\\", "/") for at in set(symbols.function_filename.tolist())}
    own_files = [at for at, file in files.items() if is_own_file(file, packages)]
    pairs = zip(symbols.function_filename.tolist(), symbols.function_name.tolist(), strict=True)
    dispatches = np.array([_is_dispatcher(files[file], strings[name]) for file, name in pairs], bool)
    nodes = np.flatnonzero(np.diff(symbols.location_line_offsets)[symbols.node_location[1:]]) + 1
    functions = symbols.line_function[symbols.location_line_offsets[symbols.node_location[nodes]]]
    own = nodes[np.isin(symbols.function_filename, own_files)[functions]]
    target = symbols.node_parent.astype(np.int64)
    dispatchers = nodes[dispatches[functions]]
    target[own], target[dispatchers], target[0] = own, dispatchers, 0
    boundaries, own_node = _roots(target), np.zeros_like(target)
    own_node[own], own_node[dispatchers] = own, 0
    return own_node[boundaries], boundaries


@lru_cache(maxsize=4096)  # the profiles of one page have mostly the same functions
def _is_dispatcher(file: str, function: str) -> bool:
    return _DISPATCHER.search(f"/{file} {function}") is not None


def node_sites(symbols: Symbols, nodes: I64) -> list[CallSite]:
    """Return the innermost line of each node, or :data:`NO_SITE` for the root and for frames without symbols."""
    offsets = symbols.location_line_offsets
    node_locations = np.where(nodes > 0, symbols.node_location[nodes].astype(np.int64), -1)
    locations = np.unique(node_locations[nodes > 0])
    locations = locations[offsets[locations] < offsets[locations + 1]]
    lines = offsets[locations]
    functions = symbols.line_function[lines]
    names = symbols.strings_at(symbols.function_name[functions])
    files = symbols.strings_at(symbols.function_filename[functions])
    rows = zip(names, files, np.maximum(symbols.line_number[lines], 0).tolist(), strict=True)
    sites = dict(zip(locations.tolist(), map(CallSite._make, rows), strict=True))
    return [sites.get(location, NO_SITE) for location in node_locations.tolist()]


def call_sites(profile: StackProfile) -> Counter[CallSite]:
    """Return the total value of each call site. A stack without application code is attributed to its leaf."""
    leaves = np.flatnonzero(profile.node_self)
    own = nearest_own(profile.symbols)[leaves]
    found: Counter[CallSite] = Counter()
    sites = node_sites(profile.symbols, np.where(own > 0, own, leaves))
    for site, value in zip(sites, profile.node_self[leaves].tolist(), strict=True):
        found[site] += value
    del found[NO_SITE]
    return found


def _roots(target: I64) -> I64:
    """Return, for each node, the node at the end of its chain of ``target`` pointers.

    That final node points to itself.
    """
    while not np.array_equal(further := target[target], target):
        target = further
    return target
