"""Reduces the name of a thread or task to its constant part.

A name may contain anything, such as a customer, a connection string or a workflow's id. The *author* of a name is the
innermost function on the stack that does not just pass it on. Only the words that are constants of its code, or of its
nearest callers, remain. No generator is left unfinished, because closing it would lose an exception that arrives
meanwhile.
"""

from __future__ import annotations

import re
import sys
import threading
from collections.abc import Iterable
from functools import lru_cache
from operator import contains
from types import CodeType
from typing import Any

from phlareweb.agent.constants import (
    Caller,
    callers,
    code_strings,
    is_application_file,
    module_namespace,
    module_strings,
)
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.labels import WORD, without_numbers
from phlareweb.agent.redaction import PLACEHOLDER, policy
from phlareweb.agent.wrapping import wrap, wrapper

_FIELD = r"%(?:\(\w*\))?[-#0-9.]*[a-z]|\{[^{}]*\}"
_CO_VARKEYWORDS = 0x08
#: A name's constants are looked for in this many callers of its author, which may have stored them in an object.
_MAX_CALLERS = 6
_MAX_DEPTH = 16
_POOL_MODULE = "concurrent.futures.thread"

_open = open  # bound early, because the program may mock it


def public_name(name: str) -> str:
    """Return the label value for the name that the calling code is giving to a thread or task."""
    return _public_name(without_numbers(name)) if policy.has_free_text else PLACEHOLDER


@lru_cache(maxsize=1024)  # several hooks see each task, and frameworks use the same name in every request
def _public_name(name: str) -> str:
    stack, depth = callers(_MAX_DEPTH), 0
    for code, _ in stack:
        depth += 1
        if not _passes_on(code, name):
            break
    return _constant_part(name, stack[: depth + _MAX_CALLERS])


@lru_cache(maxsize=1024)
def constant_name(name: str, author: Caller) -> str:
    """Return the part of a name that is constant in ``author``."""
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
    if re.fullmatch(r"Thread-\d+( \([\w<>]+\))?", thread.name):  # the default, with the name of the target
        return thread.name
    # The thread is older than the profiler or has set `_name`, so its class and its target stand for the author.
    modules = type(thread).__module__, str(getattr(vars(thread).get("_target"), "__module__", ""))
    return _known_words(
        without_numbers(thread.name), [part for module in modules for part in _module_constants(module)]
    )


def _label_in_pool(thread: threading.Thread) -> str:
    if getattr(vars(thread).get("_target"), "__module__", None) != _POOL_MODULE:
        return ""
    if (prefix := getattr(vars(thread)["_args"][0](), "phlare_name", None)) is not None:
        return f"{prefix}_{PLACEHOLDER}"
    # The pool has the default prefix, or is older than the profiler.
    return _known_words(without_numbers(thread.name), _module_constants(_POOL_MODULE))


def _is_name_parameter(name: str) -> bool:
    return name in ("name", "task_name", "thread_name", "thread_name_prefix")


def _passes_on(code: CodeType, name: str) -> bool:
    """Return whether a function accepts a name, and has no template from which it could have built this one."""
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
    if not (code.co_flags & _CO_VARKEYWORDS or any(map(_is_name_parameter, parameters))):
        return False
    return not [part for part in _constants(code) if part in name and not part.isalpha() and re.search(WORD, part)]


def _constant_part(name: str, stack: list[Caller]) -> str:
    in_modules = [_module_constants(module) for module in {module for _, module in stack}]
    if _is_qualified_name(name) or [constants for constants in in_modules if name in constants]:
        return name
    # A module has too many words to accept them all: some would also occur in data.
    classes = [part for constants in in_modules for part in constants if part.isidentifier() and not part.islower()]
    return _known_words(name, [*classes, *(part for code, _ in stack for part in _constants(code))])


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
    return _template_parts(code_strings(code))


@lru_cache(maxsize=64)
def _module_constants(name: str) -> frozenset[str]:
    """A value of the application counts only if its file spells it out: ``DSN = os.environ["DSN"]`` is no constant."""
    literals, values = module_strings(name)
    file = str(module_namespace(name).get("__file__", ""))
    if values and is_application_file(file):
        source = ""
        with suppress_own(OSError), _open(file, "rb") as opened:
            source = opened.read().decode(errors="replace")
        values = frozenset([value for value in values if value in source])
    return _template_parts(literals | values)


def _template_parts(strings: Iterable[str]) -> frozenset[str]:
    """Return the literal parts of format strings, with numbers replaced as in names."""
    return frozenset([without_numbers(part) for string in strings for part in re.split(_FIELD, string)])
