"""Measures the CPU time of functions, selected by name, without a profiler.

A tracing profiler slows loops down threefold and small functions fiftyfold. This module instead replaces a function's
code object with a wrapper of the same signature, which starts a clock and runs the unmodified original code.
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

#: The placeholder for the stopwatch in the wrapper's source. It must not clash with a parameter name.
_WATCH: Final = "_phlareweb_stopwatch"
#: Maximum number of recursive functions to unwrap. Each lookup may scan all objects, which takes milliseconds.
_MAX_RECURSIVE: Final = 20
#: Calls per calibration run, and the number of runs. Several runs are needed because other threads add noise.
_SAMPLE: Final = 100
_SAMPLES: Final = 10


class Stopwatch:
    """A clock that runs while at least one of the timed functions is running, in any thread.

    The clock measures process CPU time, so it includes work that a function delegates to other threads.
    """

    def __init__(self) -> None:
        self.calls = 0  #: excluding nested calls
        self.seconds = 0.0
        self._since = 0.0
        self._threads: set[int] = set()
        self._lock = threading.Lock()
        self._measuring: dict[int, CodeType] = {}  #: wrappers, by the id of the original code
        self._recursive: list[tuple[FunctionType, CodeType, CodeType]] = []  #: (function, original code, wrapper code)

    def measure(self, usual: CodeType) -> CodeType:
        """Return a wrapper code object that times calls to the original code object, ``usual``."""
        declared, passed = _parameters(usual)
        free = ", ".join(usual.co_freevars)
        is_coroutine, is_generator = usual.co_flags & CO_COROUTINE, usual.co_flags & CO_GENERATOR
        how = "await " if is_coroutine else "yield from " if is_generator else ""
        # The wrapper is a single line, so that tracebacks point at the function's first line.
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
            co_consts=tuple(constants.get(constant, constant) for constant in measuring.co_consts),
        )
        self._measuring[id(usual)] = code
        return code

    def run(self, action: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Call ``action`` with the clock running."""
        thread = threading.get_ident()
        if thread in self._threads:
            return action(*args, **kwargs)
        # A thread switch can occur at any call here. The clock therefore starts before recursive functions are
        # unwrapped, and stops after they are wrapped again.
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
        """Restore a recursive function's original code until the outermost call returns.

        This prevents the wrapper from adding time and stack depth to every recursive call.
        """
        if threading.get_ident() not in self._threads or len(self._recursive) >= _MAX_RECURSIVE:
            return
        started = time.thread_time()
        usual = called.__code__
        measuring = self._measuring[id(usual)]
        # Try a lookup by name first. Scanning all objects evicts CPU caches, which inflates the measurement.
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
    """Wraps a generator or coroutine and times each step. Supports ``yield from`` and ``await``."""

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
    """Time all functions with these names, including those defined later. A method may be given as ``Class.name``.

    C functions and asynchronous generators are not supported.
    """
    watches = {name: Stopwatch() for name in names}
    # Keyed by id, because code objects compare by value. Several functions may share a code object.
    measuring: dict[int, tuple[CodeType, CodeType]] = {}  #: (original code, replacement)
    usual: dict[int, CodeType] = {}  #: original code, by the id of its replacement

    def replaced(code: CodeType) -> CodeType:
        if id(code) in measuring:
            return measuring[id(code)][1]
        result = code
        if any(replaced(constant) is not constant for constant in code.co_consts if type(constant) is CodeType):
            constants = (replaced(constant) if type(constant) is CodeType else constant for constant in code.co_consts)
            result = code.replace(co_consts=tuple(constants))
        if not code.co_flags & CO_ASYNC_GENERATOR:
            for name in sorted(watches.keys() & {code.co_name, code.co_qualname}):
                result = watches[name].measure(result)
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
    """Return two measurements of the overhead of one timed call, in CPU seconds.

    The first value is the part of the overhead that is included in the function's measured time. The second value is
    the whole overhead, as seen by the function's caller.
    """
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
    """Return all function objects in the process, except those of this module."""
    is_frozen = gc.get_freeze_count() > 0
    gc.unfreeze()  # gc.get_objects() omits frozen objects
    # Compare types directly, because `isinstance` would evaluate lazy objects.
    found: list[Any] = [candidate for candidate in gc.get_objects() if type(candidate) is FunctionType]
    if is_frozen:
        gc.freeze()
    return [function for function in found if function.__globals__ is not globals()]


def _code_in(code: CodeType) -> CodeType:
    """Return the code object of the first function defined in ``code``."""
    return next(constant for constant in code.co_consts if isinstance(constant, CodeType))


def _parameters(code: CodeType) -> tuple[list[str], list[str]]:
    """Return a function's parameter declarations, and the call arguments that forward them."""
    names = iter(code.co_varnames)
    positional = list(islice(names, code.co_argcount))
    keywords = list(islice(names, code.co_kwonlyargcount))
    rest = [f"*{next(names)}"] if code.co_flags & CO_VARARGS else []
    more = [f"**{next(names)}"] if code.co_flags & CO_VARKEYWORDS else []
    declared = [*positional, *(rest or ["*"] * bool(keywords)), *keywords, *more]
    if code.co_posonlyargcount:
        declared.insert(code.co_posonlyargcount, "/")
    return declared, [*positional, *rest, *(f"{name}={name}" for name in keywords), *more]
