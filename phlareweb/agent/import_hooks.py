"""Calls a hook when the profiled program imports a given module. The profiler never imports such a module itself."""

from __future__ import annotations

import os
import sys
from _thread import get_ident
from collections.abc import Callable, Sequence
from functools import partial
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.errors import is_own_error, suppress_own

Hook = Callable[[Any], None]


class ImportHooks:
    """A ``sys.meta_path`` finder that delegates the search to the other finders."""

    def __init__(self) -> None:
        self._hooks: dict[str, list[Hook]] = {}
        self._searching: set[tuple[int, str]] = set()
        #: Receives the name of each top-level module that is searched for.
        self.on_import: Callable[[list[str]], None] = lambda _names: None

    def register(self, name: str, hook: Hook) -> None:
        """Call ``hook`` with a module once the module has been imported, or immediately if it is already loaded.

        If the hook raises, the error is reported and not propagated.
        """
        if (module := sys.modules.get(name)) is not None:
            _call(hook, module)
            return
        self._hooks.setdefault(name, []).append(hook)
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)

    def expect(self, name: str) -> None:
        """Report if the program imports a library that lacks the submodule ``name``, whose hook would never run."""
        if "." in name:
            self.register(name.partition(".")[0], partial(_check_submodule, name))

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if path is None:
            with suppress_own(Exception):
                self.on_import([name])
        # The import hooks of tracing libraries search again in the same way, and so come back here.
        if name not in self._hooks or (search := (get_ident(), name)) in self._searching:
            return None
        try:
            self._searching.add(search)
            finders = [finder for finder in sys.meta_path if hasattr(finder, "find_spec")]
            spec = next(filter(None, (finder.find_spec(name, path, target) for finder in finders)), None)
        finally:
            self._searching.discard(search)
        if spec is not None and hasattr(spec.loader, "exec_module"):
            spec.loader = _NotifyingLoader(spec.loader, self._hooks[name])  # type: ignore[assignment]
        return spec


class _NotifyingLoader:
    """Wraps a module's real loader, and calls the hooks after the module has been executed."""

    def __init__(self, loader: Any, hooks: list[Hook]) -> None:
        self._loader, self._hooks = loader, hooks

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_loader"), name)

    def exec_module(self, module: ModuleType) -> None:
        spec: Any = module.__spec__
        if spec is not None and spec.loader is self:
            module.__loader__ = spec.loader = self._loader
        self._loader.exec_module(module)
        for hook in self._hooks:
            _call(hook, module)


def _call(hook: Hook, module: ModuleType) -> None:
    try:
        hook(module)
    except Exception as error:
        if not is_own_error(error):
            raise
        report_unsupported(module.__name__, f"{type(error).__name__}: {error}")


def report_unsupported(module: str, reason: str) -> None:
    """Report that a library was found, but that a part of it cannot be hooked."""
    report_once(f"this version of {module} is not fully supported: {reason}")


def _check_submodule(name: str, package: ModuleType) -> None:
    """Look at the files, because a search for the module would import its parents."""
    folders = [folder for folder in vars(package).get("__path__", ()) if os.path.isfile(f"{folder}/__init__.py")]
    paths = [os.path.join(folder, *name.split(".")[1:]) for folder in folders]
    if paths and not any(os.path.exists(path + suffix) for path in paths for suffix in (".py", "")):
        report_unsupported(package.__name__, f"the module {name} is missing")
