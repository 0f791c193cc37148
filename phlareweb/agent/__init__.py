"""Profiles Python programs: `phlare run` without a change to them, or this.

>>> from phlareweb import agent
>>> agent.start("checkout")
>>> with agent.labelled(step="import"):  # or @agent.labelled(step="import")
...     ...

Django projects have ``"phlareweb.agent"`` in INSTALLED_APPS in place of :func:`start`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import wraps
from inspect import iscoroutinefunction
from types import TracebackType
from typing import Any, TypeVar

from phlareweb.agent import installed
from phlareweb.agent.process import profile_program

Function = TypeVar("Function", bound=Callable[..., Any])


def start(application: str = "", url: str = "") -> bool:
    """Profile this program and its forks from now on; returns whether it is.

    ``url`` is the address of the server, by default that of ``PHLARE_AGENT_URL`` or of the server of this machine.
    """
    return profile_program(application, url)


class labelled:
    """Gives samples labels for as long as a block or each call of a function lasts. Does nothing without a profiler."""

    def __init__(self, **labels: str) -> None:
        self._labels = labels
        self._entered: AbstractContextManager[None] | None = None

    def __enter__(self) -> None:
        if (profiler := installed.sampler()) is not None:
            self._entered = profiler.labelled(self._labels)
            self._entered.__enter__()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._entered is not None:
            self._entered.__exit__(kind, error, trace)

    def __call__(self, function: Function) -> Function:
        """Label each call of ``function``."""
        if iscoroutinefunction(function):

            @wraps(function)
            async def call(*arguments: Any, **named: Any) -> Any:
                with labelled(**self._labels):
                    return await function(*arguments, **named)

        else:

            @wraps(function)
            def call(*arguments: Any, **named: Any) -> Any:
                with labelled(**self._labels):
                    return function(*arguments, **named)

        return call  # type: ignore[return-value]
