"""Checks the guarantees of ``wrapping.py`` for every hook: ``contract.py URL native|fallback [PACKAGE...]``.

Hooks are found by importing each module that the profiler waits for, and then searching all modules and classes for
its code. With packages, other libraries are left out. The program prints the faults and what it has covered.
"""

import asyncio
import gc
import importlib.util
import inspect
import itertools
import json
import logging
import os
import sys
import traceback
import weakref
from collections import defaultdict
from contextlib import suppress
from contextvars import Context, copy_context
from functools import partial
from types import FunctionType

from interruptions import TimeLimitError, at_every_point, by_timer, from_thread, is_profiler_code
from scenarios import SCENARIOS, finish

from phlareweb import agent
from phlareweb.agent.calls import running_call
from phlareweb.agent.integrations.requests import RunningRequest
from phlareweb.agent.process import installed_profiler

#: The fallback replaces these instead of wrapping them.
REPLACED = ("gc.enable", "gc.disable", "gc.isenabled")
#: Importing these would make the process a uWSGI master.
NOT_IMPORTED = ("pyuwsgi", "uwsgidecorators")
if sys.version_info < (3, 12):
    NOT_IMPORTED += ("django.tasks.signals",)  # new in Django 6, which needs Python 3.12
COMPILED_DEPENDENCIES = {"celery.bin.celery": "wcwidth", "sqlalchemy.ext.asyncio": "greenlet"}
CLASSES = (TimeLimitError, TimeoutError, ValueError, KeyError, RuntimeError, KeyboardInterrupt, TypeError)

visited_by_steps = defaultdict(set)
with_stand_ins = set()


class Opaque:
    """An argument that makes most hooks fail."""


class Pliant:
    """An argument that lets most hooks run to their end."""

    __traceback__ = None

    def __getattr__(self, name):
        if name.startswith("phlare_"):  # only the profiler sets these
            raise AttributeError(name)
        return Pliant()

    def __call__(self, *_arguments, **_keywords):
        return "http"

    def __iter__(self):
        return iter(())

    def __len__(self):
        return 1


class OriginalError(Exception):
    """Raised by the function that a hook wraps."""


def is_wanted(module):
    package = COMPILED_DEPENDENCIES.get(module) or module.partition(".")[0]
    return package in sys.stdlib_module_names or (
        package in packages if packages else importlib.util.find_spec(package)
    )


def find_hooks():
    hooks = {}
    for module_name, module in list(sys.modules.items()):
        if module is None or module_name.startswith(("phlareweb", "__main__", "__mp_main__")):
            continue
        for owner in (module, *(value for value in vars(module).values() if issubclass(type(value), type))):
            prefix = module_name if owner is module else f"{owner.__module__}.{owner.__qualname__}"
            for name, value in vars(owner).items():
                function = value.__func__ if type(value) in (classmethod, staticmethod) else value
                function = value.fset if type(value) is property else function
                if type(function) is FunctionType and is_profiler_code(function.__code__):
                    hooks.setdefault(function, f"{prefix}.{name}")
    return {name: function for function, name in hooks.items() if name not in REPLACED}


def check_appearance(hook):
    original = getattr(hook, "__wrapped__", None)
    views = [inspect.iscoroutinefunction, inspect.isgeneratorfunction, lambda function: function.__doc__]
    if type(original) is FunctionType:
        views += [lambda function: inspect.getargs(function.__code__), lambda function: function.__qualname__]
        views += [lambda function: (function.__defaults__, function.__kwdefaults__)]
    for view in views:
        if view(hook) != view(original):
            yield f"looks different: {view(hook)} instead of {view(original)}"


def with_original(hook, stub):
    """Return a copy of a wrapper, and of the wrappers inside it, that calls ``stub``."""

    async def coroutine(*arguments, **keywords):
        return stub(*arguments, **keywords)

    def generator(*arguments, **keywords):
        yield from ()
        return stub(*arguments, **keywords)

    inner = hook.__globals__["_original_"]
    if type(inner) is FunctionType and is_profiler_code(inner.__code__):
        inner = with_original(inner, stub)
    elif inspect.iscoroutinefunction(hook):
        inner = coroutine
    else:
        inner = generator if inspect.isgeneratorfunction(hook) else stub
    return FunctionType(hook.__code__, {**hook.__globals__, "_original_": inner})


def call_hook(hook, argument_class, raises, checks_stand_ins=False):
    """Call a hook around a stub, check what passes through it, and return weak references to all of that."""
    code, received, result = hook.__code__, [], argument_class()
    arguments = [argument_class() for _ in range(code.co_argcount + 4 * bool(code.co_flags & inspect.CO_VARARGS))]
    keywords = {name: argument_class() for name in code.co_varnames[code.co_argcount :][: code.co_kwonlyargcount]}

    def stub(*passed, **named):
        received.append((passed, named))
        if raises:
            raise OriginalError
        return result

    with suppress(OriginalError):
        returned = with_original(hook, stub)(*arguments, **keywords)
        assert (
            finish(returned) if inspect.iscoroutine(returned) or inspect.isgenerator(returned) else returned
        ) is result
        assert not raises
    [(passed, named)] = received
    changed = {position for position, pair in enumerate(zip(arguments, passed, strict=True)) if pair[0] is not pair[1]}
    assert changed <= set(hook.__globals__.get("_replaces_", ()))
    assert named == keywords
    # A hook may also replace an attribute of an argument, such as a server's application.
    stored = [value for argument in arguments for value in vars(argument).values() if callable(value)]
    for original, stand_in in [*((arguments[at], passed[at]) for at in changed), *((None, one) for one in stored)]:
        if checks_stand_ins and type(stand_in) is not tuple:  # gRPC's interceptors get one more
            check_stand_in(stand_in, original, argument_class)
            with_stand_ins.add(hook)
    return [weakref.ref(value) for value in (*arguments, *keywords.values(), result)]


def check_stand_in(stand_in, original, argument_class):
    """Every name that the replacement's own class has, or that a method or ``partial`` has, is a possible clash."""
    assert isinstance(stand_in, argument_class)
    assert (stand_in.__doc__, stand_in.__module__) == (argument_class.__doc__, argument_class.__module__)
    for name in {"__self__", "__name__", "func", "args", *dir(type(stand_in))} - {*dir(Pliant)}:
        setattr(stand_in, name, marker := object())
        assert getattr(stand_in, name) is marker is vars(stand_in if original is None else original)[name], name
        delattr(stand_in, name)


def context_state():
    """Return what decides how the next call or query is counted."""
    values = {variable.name: value for variable, value in copy_context().items()}
    timing = getattr(values.get("phlare_timing"), "subject", None)
    return running_call(), timing, values.get("phlare_task_link"), values.get("phlare_awaiting")


def check_behaviour(hook):
    if "_original_" not in hook.__globals__:
        yield "is not made by wrapping.py"
        return
    if hook is os._exit:  # it ignores every exception, because the process must end
        return

    # Wrappers with the same hooks differ only in their own code.
    steps = [hook.__globals__.get(f"_{step}_") for step in ("assigns", "around", "before", "after")]
    visited = visited_by_steps[tuple(getattr(getattr(step, "func", step), "__code__", step) for step in steps)]
    for argument_class, raises, is_in_request in itertools.product((Pliant, Opaque), (False, True), (False, True)):
        action, context = partial(call_hook, hook, argument_class, raises), Context()
        request = context.run(RunningRequest, installed_profiler(), "GET")
        if is_in_request:
            context.run(request.enter)
        before, references = context.run(context_state), context.run(action, checks_stand_ins=True)
        for fault in at_every_point(partial(context.run, action), CLASSES, visited):
            yield fault or (None if context.run(context_state) == before else "has changed the context")
        context.run(request.abort, None)
        asyncio._set_running_loop(None)  # one hook has taken its argument for the running loop
        if "t" in sys.abiflags:  # a free-threaded build frees the copies of the wrapper only in a collection
            gc.collect()
        if any(reference() is not None for reference in references):
            yield "keeps an argument or the result alive"


def check_scenario(scenario):
    """After each attempt, the scenario runs once undisturbed. The test compares the uploaded count."""
    name, run = scenario.__name__, scenario()
    action = partial(run, f"/{name}/interrupted")
    # Libraries in Python need not survive an exception from another thread, which can arrive anywhere.
    threaded = from_thread(action, 20) if name == "sqlite3" else ()
    for fault in itertools.chain(at_every_point(action), by_timer(action, 30), threaded):
        with agent.labelled(after=name):
            run(f"/{name}/next")
        yield fault or (None if running_call() is None else "has left a call running")


def record(name, outcomes):
    try:
        outcomes = list(outcomes)
    except Exception:
        outcomes = [traceback.format_exc(-2)]
    attempts[name] = len(outcomes)
    faults.extend(f"{name}: {fault}" for fault in dict.fromkeys(outcomes) if fault)


if __name__ == "__main__":
    url, recorder, *packages = sys.argv[1:]
    if recorder == "fallback":
        sys.modules["phlareweb.agent._native"] = None
    assert agent.start("contract", url)
    logging.disable()
    gc.disable()  # objects must be freed without it
    importlib.import_module("django.conf").settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
    )
    for hooked in list(installed_profiler().import_hooks._hooks):
        if hooked not in NOT_IMPORTED and is_wanted(hooked):
            importlib.import_module(hooked)

    attempts, faults = {}, []
    for scenario in SCENARIOS:
        Context().run(record, scenario.__name__, check_scenario(scenario))
    hooks = find_hooks()
    gc.freeze()  # makes collections quick
    for name, hook in hooks.items():
        record(name, itertools.chain(check_appearance(hook), check_behaviour(hook)))
    replacing = [name for name, hook in hooks.items() if hook in with_stand_ins]
    print(json.dumps({"attempts": attempts, "replacing": replacing, "faults": faults}, indent=1))
