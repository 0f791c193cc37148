"""Finds the strings that are written in the program's code, which tells them from its users' data.

Only code objects and the namespaces of modules and classes are read, never a frame's variables: before Python 3.13,
that would keep their values alive.

Of a thread's name or a public host, only constants of the code are sent. Patterns of what to remove cannot recognize a
customer's name or a password.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from functools import lru_cache
from types import CodeType, FrameType, FunctionType
from typing import Any, NamedTuple

from phlareweb.agent.delivery.packages import installed_package
from phlareweb.agent.errors import is_own_frame
from phlareweb.agent.redaction import policy

_STANDARD_LIBRARY = (os.path.dirname(os.__file__) + "/", "<frozen ")

#: A function's code, and the name of its module.
Caller = tuple[CodeType, str]


class ModuleStrings(NamedTuple):
    """The one-line strings of a module."""

    literals: frozenset[str]  #: the constants of its functions and methods, and the names of its functions and classes
    #: Its upper-case variables, its classes' attributes and its functions' defaults, which it may have computed.
    values: frozenset[str]


def callers(limit: int) -> list[Caller]:
    """Return at most ``limit`` frames outside the profiler, innermost first."""
    outside: list[Caller] = []
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and len(outside) < limit:
        if not is_own_frame(frame):
            outside.append((frame.f_code, str(frame.f_globals.get("__name__"))))
        frame = frame.f_back
    return outside


def is_application_file(file: str) -> bool:
    """Return whether a file belongs neither to Python nor to a dependency."""
    package = installed_package(file)
    return package in policy.packages if package else not file.startswith(_STANDARD_LIBRARY)


def module_namespace(name: str) -> dict[str, Any]:
    """Return a copy of the variables of a loaded module, or nothing."""
    return dict(getattr(sys.modules.get(name), "__dict__", {}))


@lru_cache(maxsize=256)
def code_strings(code: CodeType) -> frozenset[str]:
    """Return the one-line constants of a function, and of the functions inside it."""
    return _strings(code.co_consts)


@lru_cache(maxsize=256)
def module_strings(name: str) -> ModuleStrings:
    """Return the strings of a loaded module, as of the first call."""
    members = module_namespace(name)
    classes = [value for value in members.values() if issubclass(type(value), type)]
    literals: list[object] = [kind.__name__ for kind in classes]
    values: list[object] = []
    for namespace in (members, *[dict(vars(kind)) for kind in classes if kind.__module__ == name]):
        for key, value in namespace.items():
            if type(value) is FunctionType:
                literals += value.__code__, value.__code__.co_name
                values.append(value.__defaults__)
            elif type(value) is str and (namespace is not members or key.isupper()):
                values.append(value)
    return ModuleStrings(_strings(literals), _strings(values))


def _strings(constants: Iterable[object]) -> frozenset[str]:
    strings: set[str] = set()
    for constant in constants:
        if type(constant) is str and "\n" not in constant:
            strings.add(constant)
        elif type(constant) is tuple or type(constant) is frozenset:
            strings |= _strings(constant)
        elif type(constant) is CodeType:
            strings |= _strings(constant.co_consts)
    return frozenset(strings)
