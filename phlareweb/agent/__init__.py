"""Profiles Python programs.

``phlare run`` profiles a program without code changes. Use this module to control the profiler from code:

>>> from phlareweb import agent
>>> agent.start("checkout")
>>> with agent.labelled(step="import"):  # or @agent.labelled(step="import")
...     ...

Django projects list ``"phlareweb.agent"`` in INSTALLED_APPS instead of calling :func:`start`.
"""

# `phlare run` imports this package, so whatever is slow to import is imported where it is used.
from __future__ import annotations

import sys
from importlib import import_module

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from phlareweb.agent.labels import ActiveLabels

    Function = TypeVar("Function", bound=Callable[..., Any])


def start(application: str = "", url: str = "") -> bool:
    """Profile this program and the processes that it forks from now on. Return whether the profiler is running.

    ``url`` is the server's URL. It defaults to ``PHLARE_AGENT_URL``, or else to the URL of the server on this machine.
    """
    return import_module("phlareweb.agent.process").profile_program(application, url)


class labelled:
    """A context manager and decorator that adds labels to the samples taken inside it. Does nothing without
    a profiler.
    """

    def __init__(self, **labels: str) -> None:
        self._labels = labels
        self._outer: list[ActiveLabels | None] = []

    def __enter__(self) -> None:
        process = sys.modules.get("phlareweb.agent.process")
        profiler = process.installed_profiler() if process else None
        pairs = tuple([(name, str(value)) for name, value in self._labels.items() if not name.startswith("__")])
        self._outer.append(profiler.enter_labels(pairs) if profiler else None)

    def __exit__(self, *_error: object) -> None:
        if (outer := self._outer.pop()) is not None:
            # Not by a token: a block may end in another context than it began in.
            sys.modules["phlareweb.agent.labels"].current.set(outer)

    def __call__(self, function: Function) -> Function:
        """Label each call of ``function``."""
        from functools import wraps
        from inspect import iscoroutinefunction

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
