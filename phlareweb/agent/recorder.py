"""The interface between the profiler's life cycle and its two implementations, with and without the C extension."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from types import FrameType
from typing import Any, Protocol

from phlareweb.agent.calls import Call
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.labels import ActiveLabels, current
from phlareweb.agent.queries import Operation


class QueryCounter(Protocol):
    """Counts a query that began at ``start_ns`` and has just ended, for the stack that called the caller.

    ``operation`` says what it was. If the query runs in a greenlet, ``suspended`` is the innermost frame of the
    greenlet that awaits its result. ``outcome`` is its frame in ``DESTINATION_OUTCOMES``.
    """

    def __call__(
        self,
        start_ns: int,
        operation: Operation = None,
        suspended: FrameType | None = None,
        outcome: str | None = None,
        /,
    ) -> None: ...


class Recorder(ABC):
    """Records one process and hands the result to the uploader. After a fork, :meth:`start` resets its state."""

    #: The number of threads that it runs.
    own_threads: int
    # The following are valid once `start` has returned. They run for every request or query.
    #: Begins a call in the current context. In a fork that does not record yet, it starts the profiler first.
    begin_call: Callable[[LabelPairs], Call]
    count_query: QueryCounter
    #: Returns the stack that called the caller, as a value for ``queries.awaiting``.
    call_site: Callable[[], object]
    #: Returns a link to the stack that called the caller, or None outside calls and runs. See ``stack_links.py``.
    capture_link: Callable[[], object]
    #: Takes a link, a function and its arguments. While the function runs, the thread's stacks continue in the link.
    run_linked: Callable[..., Any]

    #: Returns whether the running code is outside calls, and works for a program that may be a run.
    is_in_run: Callable[[], bool] = staticmethod(lambda: False)

    #: ``_native.send_exit_status``, if it works in this process.
    send_exit_status: Callable[[int, int], None] | None = None

    @abstractmethod
    def start(self) -> None:
        """Start recording. Raises OSError."""

    @abstractmethod
    def flush(self) -> None:
        """Make everything that was recorded so far available to the uploader."""

    @abstractmethod
    def stop(self) -> None:
        """Flush, stop recording and end the recorder's threads."""

    @abstractmethod
    def add_thread(self, name: str) -> None:
        """Register the calling thread, which has just started. Does nothing for a greenlet that emulates a thread."""

    @abstractmethod
    def add_imports(self, modules: Iterable[str], /) -> None:
        """Report the names of imported modules to the uploader."""

    @abstractmethod
    def ensure_thread(self) -> bool:
        """Register the calling thread, however it was started. Return whether this process is being recorded."""

    @abstractmethod
    def prepare_hard_exit(self) -> None:
        """Keep SIGTERM from ending a process that has called ``os._exit``, and would otherwise be gone already."""

    def set_labels(self, labels: ActiveLabels, /) -> object:
        """Set the labels of the current context."""
        return current.set(labels)
