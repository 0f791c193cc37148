"""The CPU time of functions, found by their names and measured without a profiler.

A profiler slows down what it measures, loops threefold and small functions fiftyfold. Here a function gets other code
while it is measured: with the same parameters, this starts a clock and runs the usual code, in which nothing changes.
"""

from __future__ import annotations

import gc
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from importlib.machinery import SourceFileLoader
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_GENERATOR, CO_ITERABLE_COROUTINE, CO_VARARGS, CO_VARKEYWORDS
from itertools import islice
from types import CodeType, FunctionType
from typing import Any, Final

#: Stands for the stopwatch in the source of measuring code. No parameter is called so.
_WATCH: Final = "_phlareweb_stopwatch"
#: Functions that call themselves are looked for this many times: a look at all objects takes some milliseconds.
_MOST_RECURSIVE: Final = 20
#: Calls that tell what measuring one costs, and how often they are made: other threads may disturb some.
_SAMPLE: Final = 100
_SAMPLES: Final = 10


class Stopwatch:
    """Runs while at least one of its functions does, in whatever thread.

    It counts the CPU time of the process, and so what a function has other threads do.
    """

    def __init__(self) -> None:
        self.calls = 0  #: without those from within another one
        self.seconds = 0.0
        self._since = 0.0
        self._threads: set[int] = set()
        self._lock = threading.Lock()
        self._measuring: dict[int, CodeType] = {}  #: by the id of the usual code
        self._recursive: list[
            tuple[FunctionType, CodeType, CodeType]
        ] = []  #: with their usual and their measuring code

    def measure(self, usual: CodeType) -> CodeType:
        """Return code for a function whose calls are to be measured."""
        declared, passed = _parameters(usual)
        free = ", ".join(usual.co_freevars)
        is_coroutine, is_generator = usual.co_flags & CO_COROUTINE, usual.co_flags & CO_GENERATOR
        how = "await " if is_coroutine else "yield from " if is_generator else ""
        # On one line, which tracebacks show as that of the function.
        source = (
            f"def outer({free}):\n"
            f" {'async ' if is_coroutine else ''}def measuring({', '.join(declared)}): {_WATCH} = '{_WATCH}'; "
            f"return ({how}{_WATCH}({', '.join(['lambda: (' + free + ')', *passed])}))"
        )
        outer = _code_in(compile(source, usual.co_filename, "exec", dont_inherit=True))
        measuring = _code_in(outer)
        start = self._steps if how else self._call
        constants = {_WATCH: start, _code_in(measuring): usual}
        code = measuring.replace(
            co_name=usual.co_name,
            co_qualname=usual.co_qualname,
            co_firstlineno=usual.co_firstlineno,
            co_flags=measuring.co_flags | usual.co_flags & CO_ITERABLE_COROUTINE,
            co_consts=tuple(constants.get(one, one) for one in measuring.co_consts),
        )
        self._measuring[id(usual)] = code
        return code

    def run(self, action: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Run something that is measured."""
        thread = threading.get_ident()
        if thread in self._threads:
            return action(*args, **kwargs)
        # Other threads may go on at every call here. So the clock starts before functions get their usual code, and
        # stops after that is taken from them.
        with self._lock:
            self.calls += 1
            self._threads.add(thread)
            if len(self._threads) == 1:
                self._since = time.process_time()
            for function, usual, _ in self._recursive:
                function.__code__ = usual
        try:
            return action(*args, **kwargs)
        finally:
            with self._lock:
                self._threads.discard(thread)
                if not self._threads:
                    for function, _, measuring in self._recursive:
                        function.__code__ = measuring
                    self.seconds += time.process_time() - self._since

    def _call(self, function: FunctionType, /, *args: Any, **kwargs: Any) -> Any:
        self._let_recur(function)
        return self.run(function, *args, **kwargs)

    def _steps(self, function: FunctionType, /, *args: Any, **kwargs: Any) -> _Steps:
        self._let_recur(function)
        return _Steps(self, function(*args, **kwargs))

    def _let_recur(self, called: FunctionType) -> None:
        """Give a function that was called from within itself its usual code until the first call ends.

        Measured, each call would take longer and more of the stack.
        """
        if threading.get_ident() not in self._threads or len(self._recursive) >= _MOST_RECURSIVE:
            return
        started = time.thread_time()
        usual = called.__code__
        measuring = self._measuring[id(usual)]
        # Most are found by their name. A look at all objects leaves cold caches, which would count as their time.
        named = called.__globals__.get(usual.co_name)
        is_named = type(named) is FunctionType and (named.__code__ is measuring or named.__code__ is usual)
        functions: list[Any] = [named] if is_named else _functions()
        with self._lock:
            for function in functions:
                if function.__code__ is measuring:
                    function.__code__ = usual
                    self._recursive.append((function, usual, measuring))
            del functions
            self._since += time.thread_time() - started


class _Steps:
    """A generator or a coroutine whose steps are measured, for ``yield from`` and ``await``."""

    def __init__(self, watch: Stopwatch, steps: Any) -> None:
        self._watch = watch
        self._steps = steps

    def __iter__(self) -> _Steps:
        return self

    __await__ = __iter__

    def __next__(self) -> Any:
        return self._watch.run(self._steps.send, None)

    def send(self, value: Any) -> Any:
        return self._watch.run(self._steps.send, value)

    def throw(self, *error: Any) -> Any:
        return self._watch.run(self._steps.throw, *error)

    def close(self) -> None:
        self._watch.run(self._steps.close)


@contextmanager
def measured(names: Collection[str]) -> Iterator[Mapping[str, Stopwatch]]:
    """Measure all functions with these names, also those that are yet to be defined. A method may be ``Class.name``.

    Functions in C and asynchronous generators are not seen.
    """
    watches = {name: Stopwatch() for name in names}
    # By their ids, because codes are equal that have equal content. Functions may share one.
    measuring: dict[int, tuple[CodeType, CodeType]] = {}  #: usual code, and what replaces it
    usual: dict[int, CodeType] = {}  #: by the code that replaces it

    def replaced(code: CodeType) -> CodeType:
        if id(code) in measuring:
            return measuring[id(code)][1]
        result = code
        if any(replaced(one) is not one for one in code.co_consts if type(one) is CodeType):
            constants = (replaced(one) if type(one) is CodeType else one for one in code.co_consts)
            result = code.replace(co_consts=tuple(constants))
        watch = watches.get(code.co_name) or watches.get(code.co_qualname)
        if watch is not None and not code.co_flags & CO_ASYNC_GENERATOR:
            result = watch.measure(result)
        if result is not code:
            measuring[id(code)] = code, result
            usual[id(result)] = code
        return result

    def get_code(loader: Any, module: str) -> CodeType | None:
        code = read(loader, module)
        return code and replaced(code)

    read = SourceFileLoader.get_code
    if watches:
        for function in _functions():
            if (code := replaced(function.__code__)) is not function.__code__:
                function.__code__ = code
        SourceFileLoader.get_code = get_code  # type: ignore[method-assign, assignment]
    try:
        yield watches
    finally:
        if watches:
            SourceFileLoader.get_code = read  # type: ignore[method-assign]
            for function in _functions():
                if id(function.__code__) in usual:
                    function.__code__ = usual[id(function.__code__)]


def cost_of_a_call() -> tuple[float, float]:
    """Return the CPU time in seconds that measuring a call adds to what is measured, and to whoever calls."""
    inside, outside = [], []
    for _ in range(_SAMPLES):
        watch = Stopwatch()
        function = FunctionType(watch.measure(_nothing.__code__), {})
        started = time.thread_time()
        for _ in range(_SAMPLE):
            function()
        outside.append((time.thread_time() - started) / _SAMPLE)
        inside.append(watch.seconds / _SAMPLE)
    return min(inside), min(outside)


def _nothing() -> None: ...


def _functions() -> list[FunctionType]:
    """Return all functions but those of this module."""
    is_frozen = gc.get_freeze_count() > 0
    gc.unfreeze()  # else what is frozen would be missing
    # By their type, because lazy objects would be made for `isinstance`.
    found: list[Any] = [one for one in gc.get_objects() if type(one) is FunctionType]
    if is_frozen:
        gc.freeze()
    return [function for function in found if function.__globals__ is not globals()]


def _code_in(code: CodeType) -> CodeType:
    """Return the code of the function that is defined in some code."""
    return next(one for one in code.co_consts if isinstance(one, CodeType))


def _parameters(code: CodeType) -> tuple[list[str], list[str]]:
    """Return the declarations of a function's parameters, and the arguments that pass them on."""
    names = iter(code.co_varnames)
    positional = list(islice(names, code.co_argcount))
    keywords = list(islice(names, code.co_kwonlyargcount))
    rest = [f"*{next(names)}"] if code.co_flags & CO_VARARGS else []
    more = [f"**{next(names)}"] if code.co_flags & CO_VARKEYWORDS else []
    declared = [*positional, *(rest or ["*"] * bool(keywords)), *keywords, *more]
    if code.co_posonlyargcount:
        declared.insert(code.co_posonlyargcount, "/")
    return declared, [*positional, *rest, *(f"{name}={name}" for name in keywords), *more]
