"""Reduces the name that a library gives a thread or task to its constant part.

A library may put anything into a name, such as a workflow's id or a client's address. The *author* of a name is the
innermost function on the stack that does not just pass it on. If that is a library's, only the words that are constants
of its code remain. Only code objects are read, never a frame's variables: before Python 3.13, that would keep their
values alive. No generator is left unfinished, because closing it would lose an exception that arrives meanwhile.
"""

from __future__ import annotations

import os
import re
import sys
import threading
from collections.abc import Iterable
from functools import lru_cache
from operator import contains
from types import CodeType, FrameType, FunctionType
from typing import Any

from phlareweb.agent.delivery.packages import installed_package, is_library_file
from phlareweb.agent.errors import is_own_frame
from phlareweb.agent.labels import WORD, without_numbers
from phlareweb.agent.redaction import PLACEHOLDER, policy
from phlareweb.agent.wrapping import wrap, wrapper

_FIELD = r"%(?:\(\w*\))?[-#0-9.]*[a-z]|\{[^{}]*\}"
_STANDARD_LIBRARY = (os.path.dirname(threading.__file__) + "/", "<frozen ")
_CO_VARKEYWORDS = 0x08
#: A name's constants are looked for in this many callers of its author, which may have stored them in an object.
_MAX_CALLERS = 6
_MAX_DEPTH = 16

#: A function's code, and the name of its module.
Caller = tuple[CodeType, str]


def public_name(name: str) -> str:
    """Return the label value for the name that the calling code is giving to a thread or task."""
    return _public_name(without_numbers(name)) if policy.has_free_text else PLACEHOLDER


@lru_cache(maxsize=1024)  # several hooks see each task, and frameworks use the same name in every request
def _public_name(name: str) -> str:
    callers, depth, passed_library = _callers(), 0, False
    for code, _ in callers:
        file, depth = code.co_filename, depth + 1
        if is_library_file(file, policy.packages):
            passed_library = True
        elif installed_package(file) or not file.startswith(_STANDARD_LIBRARY):
            if not passed_library or any(map(_is_name_parameter, _constants(code))):
                return name
            break
        if not _passes_on(code, name):
            break
    return _constant_part(name, callers[: depth + _MAX_CALLERS])


@lru_cache(maxsize=1024)
def constant_name(name: str, author: Caller) -> str:
    """Return the part of a name that is constant in its author, even if that is the application."""
    return _constant_part(without_numbers(name), [author])


def hook_threads() -> None:
    """Note the label of each thread when it gets its name."""

    def note_name(_result: None, thread: threading.Thread) -> None:
        vars(thread)["phlare_name"] = thread.name, public_name(thread.name)

    def note_first_name(_result: None, thread: threading.Thread, *, name: object) -> None:
        label = _label_in_pool(thread) or (public_name(thread.name) if name else thread.name)
        vars(thread)["phlare_name"] = thread.name, label

    wrap(threading.Thread, "__init__", after=note_first_name)
    name_property = vars(threading.Thread)["name"]
    threading.Thread.name = name_property.setter(wrapper(name_property.fset, after=note_name))


def hook_thread_pools(module: Any) -> None:
    """A pool builds the names of its threads from a prefix, long after its author has returned."""

    def note_prefix(_result: None, pool: object, *, thread_name_prefix: object) -> None:
        if thread_name_prefix and type(thread_name_prefix) is str:
            vars(pool)["phlare_name"] = public_name(thread_name_prefix)

    wrap(module.ThreadPoolExecutor, "__init__", after=note_prefix)


def thread_label(thread: threading.Thread) -> str:
    """Return the name under which a thread is sent."""
    if thread.name == "MainThread":
        return thread.name
    if not policy.has_free_text:
        return PLACEHOLDER
    name, label = vars(thread).get("phlare_name", (None, None))
    if name == thread.name:
        return str(label)
    # The thread is older than the profiler or has set `_name`, so its class or its target stands for the author.
    for module in (type(thread).__module__, str(getattr(vars(thread).get("_target"), "__module__", ""))):
        file = str(getattr(sys.modules.get(module), "__file__", ""))
        if is_library_file(file, policy.packages) and not re.fullmatch(r"Thread-\d+( \(\S+\))?", thread.name):
            return _known_words(without_numbers(thread.name), _module_constants(module))
    return thread.name


def _label_in_pool(thread: threading.Thread) -> str:
    if getattr(vars(thread).get("_target"), "__module__", None) != "concurrent.futures.thread":
        return ""
    prefix = getattr(vars(thread)["_args"][0](), "phlare_name", None)
    return thread.name if prefix is None else f"{prefix}_{PLACEHOLDER}"


def _callers() -> list[Caller]:
    """Return the frames outside the profiler, innermost first."""
    callers: list[Caller] = []
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and len(callers) < _MAX_DEPTH:
        if not is_own_frame(frame):
            callers.append((frame.f_code, str(frame.f_globals.get("__name__"))))
        frame = frame.f_back
    return callers


def _is_name_parameter(name: str) -> bool:
    return name in ("name", "task_name", "thread_name", "thread_name_prefix")


def _passes_on(code: CodeType, name: str) -> bool:
    """Return whether a function accepts a name, and has no template from which it could have built this one."""
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
    if not (code.co_flags & _CO_VARKEYWORDS or any(map(_is_name_parameter, parameters))):
        return False
    return not [part for part in _constants(code) if part in name and not part.isalpha() and re.search(WORD, part)]


def _constant_part(name: str, callers: list[Caller]) -> str:
    in_modules = [_module_constants(module) for module in {module for _, module in callers}]
    if _is_qualified_name(name) or [constants for constants in in_modules if name in constants]:
        return name
    # A module has too many words to accept them all: some would also occur in data.
    classes = [part for constants in in_modules for part in constants if part.isidentifier() and not part.islower()]
    return _known_words(name, [*classes, *(part for code, _ in callers for part in _constants(code))])


def _known_words(name: str, constants: Iterable[str]) -> str:
    """Replace each run of words that belong to none of the ``constants`` in ``name``."""
    known = {word for part in constants if part in name for word in re.findall(WORD, part)}
    marked = re.sub(WORD, lambda word: word[0] if word[0] in known else "\0", name)
    return re.sub(r"\0(?:[\W_]*\0)?(?:[-.]?_)*", PLACEHOLDER, marked)


def _is_qualified_name(name: str) -> bool:
    """Return whether a name begins with a loaded module and one of its members, like AnyIO's default."""
    parts = name.split(".")
    modules = [getattr(sys.modules.get(".".join(parts[:at])), "__dict__", ()) for at in range(1, len(parts))]
    return any(map(contains, modules, parts[1:])) and bool(re.fullmatch(r"[\w.<>]+", name))


@lru_cache(maxsize=256)
def _constants(code: CodeType) -> frozenset[str]:
    return _template_parts(code.co_consts)


@lru_cache(maxsize=64)
def _module_constants(name: str) -> frozenset[str]:
    """Return the constants of a module's functions and methods, its upper-case strings, and its classes' names."""
    members = dict(getattr(sys.modules.get(name), "__dict__", {}))
    classes = [value for value in members.values() if issubclass(type(value), type)]
    constants: list[object] = [kind.__name__ for kind in classes]
    for namespace in (members, *(dict(vars(kind)) for kind in classes if kind.__module__ == name)):
        for key, value in namespace.items():
            if type(value) is FunctionType:
                constants += value.__code__, value.__defaults__
            elif type(value) is str and (namespace is not members or key.isupper()):
                constants.append(value)
    return _template_parts(constants)


def _template_parts(constants: Iterable[object]) -> frozenset[str]:
    """Return the literal parts of the one-line strings among nested constants, with numbers replaced as in names."""
    parts: set[str] = set()
    for constant in constants:
        if type(constant) is str and "\n" not in constant:
            parts.update(map(without_numbers, re.split(_FIELD, constant)))
        elif type(constant) is tuple:
            parts |= _template_parts(constant)
        elif type(constant) is CodeType:
            parts |= _template_parts(constant.co_consts)
    return frozenset(parts)
