"""Profiles Python programs.

``phlare run`` profiles a program without code changes. Use this module to control the profiler from code:

>>> from phlareweb import agent
>>> agent.start("checkout")
>>> with agent.labelled(step="import"):  # or @agent.labelled(step="import")
...     ...
>>> with agent.call("import"):  # or @agent.call("import")
...     ...

Django projects list ``"phlareweb.agent"`` in INSTALLED_APPS instead of calling :func:`start`.
"""

# `phlare run` imports this package, so whatever is slow to import is imported where it is used.
from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from phlareweb.agent.calls import Call
    from phlareweb.agent.labels import ActiveLabels
    from phlareweb.agent.profiler import ProcessProfiler

    Function = TypeVar("Function", bound=Callable[..., Any])


def start(application: str = "", url: str = "") -> bool:
    """Profile this program and the processes that it forks from now on. Return whether the profiler is running.

    ``url`` is the server's URL. It defaults to ``PHLARE_AGENT_URL``, or else to the server that this user runs.
    """
    from phlareweb.agent.process import profile_program

    return profile_program(application, url)


def flush() -> bool:
    """Upload the samples taken so far, and wait up to 10 seconds. Return whether the server has stored them.

    Call this before the process is frozen, as at the end of a serverless invocation. Without a running profiler, the
    result is False.
    """
    profiler = _profiler()
    return profiler is not None and profiler.flush()


def stop() -> bool:
    """Stop profiling this process and its future forks, until :func:`start` is called again.

    The last samples are uploaded as by :func:`flush`, which also describes the result.
    """
    profiler = _profiler()
    return profiler is not None and profiler.stop()


class labelled:
    """Adds labels to the samples taken in a ``with`` block or a decorated function. Does nothing without a profiler.

    The labels of a decorated generator apply while it runs, and not while its consumer does.
    """

    def __init__(self, **labels: str) -> None:
        self._labels = labels
        self._outer: list[ActiveLabels | None] = []

    def __enter__(self) -> None:
        profiler = _profiler()
        pairs = tuple([(name, str(value)) for name, value in self._labels.items() if not name.startswith("__")])
        self._outer.append(profiler.enter_labels(pairs) if profiler else None)

    def __exit__(self, *_error: object) -> None:
        _swap_labels(self._outer.pop())

    def __call__(self, function: Function) -> Function:
        """Label each call of ``function``."""
        from phlareweb.agent.scopes import scoped

        return scoped(function, lambda *_: labelled(**self._labels))  # type: ignore[return-value]

    def _suspend(self) -> None:
        self._outer[-1] = _swap_labels(self._outer[-1])

    _resume = _suspend


class call:
    """Counts and times a ``with`` block or a decorated function as the task ``name``. Does nothing without a profiler.

    The call fails if an ``Exception`` leaves it. The name becomes a label value, so it must not contain ids.
    """

    def __init__(self, name: str) -> None:
        if not isinstance(name, str):
            raise TypeError(f'agent.call needs a name, as in @agent.call("import"), but got {name!r}')
        self._name = str.__str__(name)
        caller = sys._getframe(1)
        self._author = caller.f_code, str(caller.f_globals.get("__name__"))
        self._calls: list[Call | None] = []

    def __enter__(self) -> None:
        profiler = _profiler()
        self._calls.append(profiler.begin_task(self._name, self._author) if profiler else None)

    def __exit__(self, *error: object) -> None:
        if running := self._calls.pop():
            if isinstance(error[1], Exception):
                running.fail(error[1])
            running.end()

    def __call__(self, function: Function) -> Function:
        """Count each call of ``function``."""
        from phlareweb.agent.scopes import scoped

        return scoped(function, self._copy)  # type: ignore[return-value]

    def _copy(self, *_arguments: object) -> call:
        copy = call(self._name)
        copy._author = self._author
        return copy

    def _suspend(self) -> None:
        if running := self._calls[-1]:
            running.suspend()

    def _resume(self) -> None:
        if running := self._calls[-1]:
            running.resume()


def _swap_labels(labels: ActiveLabels | None) -> ActiveLabels | None:
    return profiler.swap_labels(labels) if labels is not None and (profiler := _profiler()) else None


def _profiler() -> ProcessProfiler | None:
    process = sys.modules.get("phlareweb.agent.process")
    return process.installed_profiler() if process else None
