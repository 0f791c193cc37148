"""Turns a context manager into a decorator for functions, coroutines and both kinds of generators."""

from __future__ import annotations

import inspect
import sys
import types
from collections.abc import AsyncGenerator, Callable, Generator
from functools import wraps
from typing import Any, Protocol


class Scope(Protocol):
    """A context manager that can be left while a generator is suspended, because its consumer runs then."""

    def __enter__(self) -> object: ...

    def __exit__(self, *error: Any) -> None: ...

    def _suspend(self) -> None: ...

    def _resume(self) -> None: ...


def scoped(function: Callable[..., Any], new_scope: Callable[..., Scope]) -> Callable[..., Any]:
    """Return a function of the same kind that runs each call of ``function`` in a new scope.

    ``new_scope`` receives the positional arguments of the call.
    """

    def call(*arguments: Any, **keywords: Any) -> Any:
        with new_scope(*arguments):
            return function(*arguments, **keywords)

    async def call_async(*arguments: Any, **keywords: Any) -> Any:
        with new_scope(*arguments):
            return await function(*arguments, **keywords)

    def generate(*arguments: Any, **keywords: Any) -> Generator[Any, Any, Any]:
        with (scope := new_scope(*arguments)):
            generator = function(*arguments, **keywords)
            step, argument = generator.send, None
            while True:
                try:
                    items = [step(argument)]
                except StopIteration as end:
                    return end.value
                finally:
                    argument = None
                scope._suspend()
                try:
                    step, argument = generator.send, (yield items.pop())  # this frame must not keep the item alive
                except BaseException as error:
                    step, argument = generator.throw, error
                scope._resume()

    async def generate_async(*arguments: Any, **keywords: Any) -> AsyncGenerator[Any, Any]:
        with (scope := new_scope(*arguments)):
            generator = function(*arguments, **keywords)
            step = _first_step(generator)
            while True:
                try:
                    items = [await step]
                except StopAsyncIteration:
                    return
                finally:
                    step = None
                scope._suspend()
                try:
                    step = generator.asend((yield items.pop()))
                except BaseException as error:
                    step = generator.athrow(error)
                scope._resume()

    if inspect.isasyncgenfunction(function):
        return wraps(function)(generate_async)
    if inspect.isgeneratorfunction(function):
        is_awaitable = hasattr(function, "__code__") and function.__code__.co_flags & inspect.CO_ITERABLE_COROUTINE
        return wraps(function)(types.coroutine(generate) if is_awaitable else generate)
    return wraps(function)(call_async if inspect.iscoroutinefunction(function) else call)


def _first_step(generator: AsyncGenerator[Any, Any]) -> Any:
    """Hide a generator from the event loop, which would otherwise close it and its wrapper at the same time."""
    hooks = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(firstiter=None, finalizer=lambda _: None)
    try:
        return generator.asend(None)
    finally:
        sys.set_asyncgen_hooks(*hooks)
