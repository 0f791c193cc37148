"""A line of code, and whether it is the application's own. ``phlare run`` uses this without the server's packages."""

from __future__ import annotations

import re
from collections.abc import Container
from functools import lru_cache
from itertools import takewhile
from typing import Final, NamedTuple

from phlareweb.common.profiles.source_links import GO_PACKAGES

#: Files of standard libraries, of installed packages and of the profiler, in Python, Node.js, Go, Ruby and Rust.
#: cloudpickle gives the file ``<dynamic-code>`` to the functions of a script that joblib, Dask or Ray send to a worker.
#: ``<stdin>`` is a script on standard input.
_LIBRARY_FILE: Final = re.compile(
    r"^<(?!dynamic-code>|stdin>)|^node:|(?:^|/)(?:(?:site|dist)-packages|python\d[\d.]*t?|Lib|phlareweb/agent"
    r"|node_modules|pkg/mod|(?:local|lib)/go(?:-[\d.]+)?/src|rustc|\.cargo)/|(?:^|/)(?:gems|vendor)/.*\.(?:go|rb|php)$"
    rf"|(?:^(?:{GO_PACKAGES})/|@v\d).*\.(?:go|s)$"
)
INSTALLED_PACKAGE: Final = re.compile(r"(?:.*/)?(?:site|dist)-packages/([^/.]+)")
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
#: How the files of Python's import machinery begin.
IMPORTER_FILES: Final = ("<frozen importlib._bootstrap", "<frozen zipimport")
#: The last parts of the name of a Python function that is only an expression in another one.
_EXPRESSION: Final = re.compile(r"(?:^|\.<locals>\.|\.)<(?:lambda|genexpr|listcomp|setcomp|dictcomp)>.*")
_IMPORT_ROOT: Final = re.compile(r".*/(?:(?:site|dist)-packages|python\d[\d.]*t?)/")
#: The part of a path that differs between environments.
_INSTALLATION: Final = re.compile(r"^.*/(?:(?:site|dist)-packages|python\d[\d.]*t?|node_modules)/")

#: A function's name, and its file relative to the installation.
FunctionKey = tuple[str, str]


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
    def qualified_name(self) -> str:
        """A Python function with its module, as in ``httpx.Client.get``. Private modules are left out."""
        if not (self.file.endswith(".py") or self.file.startswith("<frozen ")):
            return self.function
        if self.function == MODULE:
            return f"import {self.module}"
        package, *modules = self.module.split(".")
        return ".".join([package, *takewhile(lambda name: not name.startswith("_"), modules), self.function])

    @property
    def statement(self) -> CallSite:
        """The same line in the enclosing function, if this is a comprehension or a lambda."""
        if not self.function.endswith(">") or self.function == MODULE:
            return self
        return self._replace(function=_EXPRESSION.sub("", self.function) or MODULE)

    @property
    def is_in_profiler(self) -> bool:
        """Whether this is the profiler's own code."""
        return "/phlareweb/agent/" in self.file


NO_SITE: Final = CallSite("", "", 0)


def is_own_file(file: str, packages: Container[str] = ()) -> bool:
    """Return whether a file is the application's own code or template, as opposed to a library or a launcher.

    ``packages`` is the result of ``site_nodes.own_packages``.
    """
    if packages and (installed := INSTALLED_PACKAGE.match(file)):
        return installed[1] in packages
    return bool(file) and not _is_library_or_launcher(file.replace("\\", "/"))


@lru_cache(maxsize=1024)  # the profiles of one page have mostly the same files
def _is_library_or_launcher(file: str) -> bool:
    return bool(_LIBRARY_FILE.search(file) or _LAUNCHER_FILE.search(file))


@lru_cache(maxsize=4096)  # the profiles of one page have mostly the same functions
def is_dispatcher(file: str, function: str) -> bool:
    """Return whether a library function hands out work that its callers have nothing to do with."""
    return _DISPATCHER.search(f"/{file} {function}") is not None


def function_key(name: str, file: str) -> FunctionKey:
    """Return a function's name and its path without the installation prefix."""
    return name, _relative_path(file)


@lru_cache(maxsize=1024)
def _relative_path(file: str) -> str:
    return _INSTALLATION.sub("", file)
