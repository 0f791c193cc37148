"""The base class and helpers of the two samplers."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable

from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.heap import SampledHeap
from phlareweb.agent.labels import ActiveLabels, current, without_numbers
from phlareweb.agent.schemas import SamplesBySchema


class StackSampler(ABC):
    """Samples the threads of one process. After a fork, :meth:`start` resets its state."""

    #: Threads that it runs besides the one that calls :meth:`wait`.
    own_threads = 0

    def __init__(self, config: AgentConfig) -> None:
        self._cpu_period_ns = 10**9 // config.sample_rate_hz
        # Unless it is the main profile, wall time gets a fifth of the rate.
        self._wall_period_ns = self._cpu_period_ns * (1 if config.clock is Clock.WALL else 5)
        self._thread_names: dict[int, str] = {}
        self.heap = SampledHeap()

    def start(self) -> None:
        """Start sampling. Raises OSError."""
        self.heap = SampledHeap()
        self._thread_names = {one.native_id or 0: without_numbers(one.name) for one in threading.enumerate()}
        self._thread_names.pop(0, None)
        # In a fork, `threading` may still have the id of the parent's thread.
        self._thread_names.setdefault(threading.get_native_id(), "MainThread")

    def add_thread(self, name: str) -> None:
        """Register the calling thread, which has just started. Does nothing for a greenlet that emulates a thread."""
        self._thread_names.setdefault(threading.get_native_id(), without_numbers(name))
        self.ensure_thread()

    @abstractmethod
    def ensure_thread(self) -> bool:
        """Register the calling thread, however it was started. This is cheap enough to call for every request.

        Return whether this process is being sampled. A forked process is not sampled until it calls :meth:`start`.
        """

    def enter_call(self, labels: ActiveLabels, /) -> object:
        """Set the labels of a request or task.

        If the sampler supports it, also start measuring the calling thread's CPU time for these labels.
        """
        return current.set(labels)

    def leave_call(self, labels: ActiveLabels, /) -> object:
        """Restore the labels that were active before :meth:`enter_call`, and stop the measurement."""
        return current.set(labels)

    def watch_loop(self, is_in_callback: bool) -> None:  # noqa: B027
        """Start sampling the stalls of the calling thread's event loop, if this sampler supports stalls.

        ``is_in_callback`` is true if the caller is one of the loop's callbacks, and false if the loop is about to
        start.
        """

    def unwatch_loop(self, thread: int, /) -> None:  # noqa: B027
        """Stop sampling the stalls of a thread whose event loop has stopped."""

    @abstractmethod
    def wait(self, seconds: float, finish: Callable[[], None]) -> None:
        """Block the flush thread between flushes. If a signal is about to terminate the process, call
        ``finish`` first.
        """

    @abstractmethod
    def collect(self, is_last: bool) -> SamplesBySchema:
        """Return the samples taken since the last call, and update :attr:`heap`. If ``is_last`` is true, also stop
        sampling.
        """

    @abstractmethod
    def prepare_hard_exit(self) -> None:
        """Called when the program calls ``os._exit``. Prevents signals from killing the process before the
        last flush.
        """
