"""Profiles this process and its forks with the sampler of the package ddtrace, from which only the samples are taken.

It reads stacks from a thread of its own, outside the interpreter's lock, and the processor time of each thread from the
kernel. Forks go on being profiled by themselves. Everything else of the package is off: it neither traces nor sends.
"""

from __future__ import annotations

import logging
import os
import signal
import sys
import threading
import time
from asyncio import AbstractEventLoop, current_task, events
from asyncio import _get_running_loop as _running_loop
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import SourceFileLoader
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

from phlareweb.agent.config import DEFAULT_SAMPLE_RATE_HZ, AgentConfig
from phlareweb.agent.labels import NO_LABELS, Labels, LabelSet, LabelSets, current, entered
from phlareweb.agent.sender import TIMEOUT_SECONDS, Profile, Sender
from phlareweb.agent.short_threads import ShortThreads

_SETTINGS = {
    # Its tracer asks an agent for its state, even when it is off. A socket that cannot exist is asked here.
    "DD_TRACE_AGENT_URL": "unix:///dev/null/none",
    "DD_INSTRUMENTATION_TELEMETRY_ENABLED": "false",
    "DD_REMOTE_CONFIGURATION_ENABLED": "false",
    "DD_CRASHTRACKING_ENABLED": "false",
    "DD_PROFILING_ENABLE_CODE_PROVENANCE": "false",
    # A time for each sample, which nobody reads here, would leave no two samples equal.
    "DD_PROFILING_TIMELINE_ENABLED": "false",
    # By default 25 threads and 64 frames, beyond which work is missing or has no callers.
    "DD_PROFILING_STACK_MAX_THREADS": "0",
    "DD_PROFILING_MAX_FRAMES": "256",
}
#: Modules that take locks of their own several times for each request: watching those would cost more than all else.
_BUSY_LOCKS = frozenset({"asgiref", "django", "queue"})
#: The sampler writes files, which here are in memory where that is possible.
_MEMORY = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None


class Profiler:
    """The profiler of this process. Safe from any thread, and over forks."""

    knows_tasks = True

    def __init__(self, config: AgentConfig) -> None:
        """Load the sampler, which takes half a second of a processor. Raises ImportError."""
        self._sender = Sender(config)
        self._rate_hz = config.sample_rate_hz
        self.sets = LabelSets()
        self._short_threads = ShortThreads()
        self._thread = _Thread()
        self._lock = threading.Lock()
        self._is_running = False
        self._since = 0.0
        with _settings({**_SETTINGS, "DD_PROFILING_UPLOAD_INTERVAL": str(config.upload_seconds)}):
            logging.getLogger("ddtrace").setLevel(logging.CRITICAL)
            self._stack: Any = import_module("ddtrace.internal.datadog.profiling.stack")
            self._exporter: Any = import_module("ddtrace.internal.datadog.profiling.ddup")
            self._modules: Any = import_module("ddtrace.internal.module").ModuleWatchdog
            settings: Any = import_module("ddtrace.internal.settings.profiling").config
            settings.lock.exclude_modules |= _BUSY_LOCKS
            self._locks: Any = import_module("ddtrace.profiling.collector.threading")
            self._sampler: Any = import_module("ddtrace.profiling.profiler").Profiler(
                service=config.application, _memory_collector_enabled=config.memory, _lock_collector_enabled=False
            )
        scheduler = self._sampler._scheduler
        self._before_flush = scheduler.before_flush
        scheduler.flush = self._flush
        self._follow_event_loops()
        os.register_at_fork(after_in_child=self._is_child)

    @property
    def is_running(self) -> bool:
        """Whether this process is profiled."""
        return self._is_running

    def ensure_started(self) -> None:
        """Profile this process and its forks from now on."""
        if self._is_running:
            return
        with self._lock:
            if self.is_running:  # by another thread since
                return
            self._since = time.time()
            keep_code_of_modules()
            self._sampler.start()
            # In a fork Python has the kernel's id of the parent's thread, whose time the sampler would take.
            main = threading.main_thread()
            self._stack.register_thread(main.ident, os.getpid(), main.name)
            if self._rate_hz != DEFAULT_SAMPLE_RATE_HZ:
                self._stack.set_adaptive_sampling(False)
                self._stack.set_interval(1 / self._rate_hz)
            self._watch_locks()
            self._short_threads.watch()
            self._is_running = True
            _stop_before_hard_exits(self.stop)

    def stop(self) -> None:
        """Send what was sampled and end."""
        self._is_running = False
        self._sampler.stop()

    def labelled(self, labels: Labels) -> AbstractContextManager[None]:
        """Give samples of this thread, or of the running asyncio task or greenlet, these labels beside those it has."""
        if not self._is_running:
            self.ensure_started()
        return _Labelled(self, labels)

    def prepared(self, labels: Labels) -> Callable[[], Callable[[], object]]:
        """Return a function that does what entering :meth:`labelled` does, and returns the function that ends it.

        For the labels of requests: on a thread that has no others, all is worked out beforehand.
        """
        own = self.sets.of(labels)
        number, link, clear, modules = own.number, self._stack.link_span, self._stack.clear_span, sys.modules
        thread = self._thread

        def end() -> None:
            clear()
            thread.number = 0
            current.set(NO_LABELS)

        def begin() -> Callable[[], object]:
            if current.get() is not NO_LABELS or not number or _running_loop() is not None or "gevent" in modules:
                return entered(self.labelled(labels))
            current.set(own)
            thread.number = number
            link(number, number, None)
            return end

        return begin

    def when_imported(self, module: str, hook: Callable[[Any], None]) -> None:
        """Call ``hook`` with a module as soon as the program has imported it."""
        self._modules.register_module_hook(module, hook)

    def mark(self, labels: LabelSet) -> Callable[[], None]:
        """Have the sampler note ``labels`` with all samples of what runs here; returns what puts the former ones back.

        It knows the names of tasks and greenlets, and one number for each thread.
        """
        text = labels.text
        if (loop := _running_loop()) is not None:
            if (task := current_task(loop)) is None:  # a callback
                return _nothing
            name = task.get_name()
            task.set_name(text or name)
            return partial(task.set_name, name)
        if (gevent := sys.modules.get("gevent")) is not None and hasattr(greenlet := gevent.getcurrent(), "name"):
            track = partial(self._stack.track_greenlet, gevent.thread.get_ident(greenlet))
            track(text or greenlet.name, None)  # None for a frame: it runs
            return partial(track, greenlet.name, None)
        former = self._thread.number
        self._link(labels.number)
        return partial(self._link, former)

    def _watch_locks(self) -> None:
        """Watch those of ``threading.Lock`` and ``RLock``.

        What the sampler puts in place of them is no class. So its semaphores and conditions are left out, of which
        programs have subclasses, and Lock, which is a class since Python 3.13, becomes one again.
        """
        lock, rlock = threading.Lock, threading.RLock
        self._locks.ThreadingLockCollector().start()
        self._locks.ThreadingRLockCollector().start()
        spare_conditions(rlock)
        if isinstance(lock, type):
            kinds = (lock, self._locks._ProfiledThreadingLock)
            setattr(threading, "Lock", class_of_locks(threading.Lock, kinds))  # noqa: B010  a type for mypy

    def _follow_event_loops(self) -> None:
        """Tell the sampler of all loops that run: it misses those of a ``loop_factory``."""
        set_running_loop = events._set_running_loop

        def follow(loop: AbstractEventLoop | None) -> None:
            self._stack.track_asyncio_loop(threading.get_ident(), loop)
            set_running_loop(loop)

        events._set_running_loop = follow

    def _link(self, number: int) -> None:
        self._thread.number = number
        if number:
            self._stack.link_span(number, number, None)
        else:
            self._stack.clear_span()

    def _flush(self) -> None:
        """Send what was sampled since the last time. The sampler calls this on a thread of its own, and at the end."""
        self._before_flush()
        start, self._since = self._since, time.time()
        threads = self._short_threads.take()
        with TemporaryDirectory(prefix="phlare-", dir=_MEMORY) as folder:
            self._exporter.config(output_filename=f"{folder}/profile")
            self._exporter.upload(_Numbers(self.sets.all()), False)
            for file in Path(folder).glob("*.pprof"):
                texts = {one.text: one.labels for one in self.sets.all()}
                self._sender.send(Profile(start, self._since, file.read_bytes(), texts, threads))

    def _is_child(self) -> None:
        """In a fork: what the parent has not sent yet is the parent's."""
        self._lock = threading.Lock()
        self._since = time.time()
        self._sender.forget()
        self._short_threads.take()


def keep_code_of_modules() -> None:
    """Have the code of each module that is imported from now on stay in memory once it has run.

    The sampler remembers frames by the address of their code. A function that came to lie where a module's code had
    been would be called ``<module>`` for as long as the process lives.
    """
    get_code = SourceFileLoader.get_code
    kept: dict[str, object] = {}

    def get_and_keep(loader: SourceFileLoader, fullname: str) -> Any:
        kept[loader.path] = code = get_code(loader, fullname)
        return code

    setattr(SourceFileLoader, "get_code", get_and_keep)  # noqa: B010  a method for mypy


def spare_conditions(plain: Callable[[], Any]) -> None:
    """Have conditions get their own locks from ``plain``, for as long as ``threading.RLock`` is what it is now.

    The sampler does not watch those either, but takes a per cent of a small request to find that out, for each future.
    Libraries of green threads put their own in its place, which conditions have to use.
    """
    watching, set_up = threading.RLock, threading.Condition.__init__

    @wraps(set_up)
    def __init__(condition: threading.Condition, lock: Any = None) -> None:
        set_up(condition, plain() if lock is None and threading.RLock is watching else lock)

    setattr(threading.Condition, "__init__", __init__)  # noqa: B010  a method for mypy


def class_of_locks(make: Callable[[], Any], kinds: tuple[type, ...]) -> type:
    """Return a class whose objects ``make`` makes, and of which all of ``kinds`` are instances.

    ``make`` is an object that is called, not a function, which would be a method here.
    """

    def is_one(_cls: type, one: object) -> bool:
        return isinstance(one, kinds)

    # Python calls `make` itself, not a function here, so that the sampler sees who makes a lock.
    return type("type", (type,), {"__call__": make, "__instancecheck__": is_one})("lock", (), {"__module__": "_thread"})


class _Thread(threading.local):
    """What the sampler was told of each thread."""

    number = 0  #: of its labels


class _Numbers:
    """What the exporter asks a tracer for: which texts the numbers of threads stand for."""

    agent_trace_url = "http://127.0.0.1"  # asked for, and not used where a file is written

    def __init__(self, sets: Sequence[LabelSet]) -> None:
        self._endpoint_call_counter_span_processor = self
        self._sets = sets

    def reset(self) -> tuple[dict[str, int], dict[str, list[int]]]:
        """Return how often each was called, which is not counted, and its numbers."""
        return {}, {one.text: [one.number] for one in self._sets}


class _Labelled:
    """A block whose work has labels. Requests pass through it, so it is written for speed."""

    __slots__ = ("_labels", "_outer", "_profiler", "_unmark")

    def __init__(self, profiler: Profiler, labels: Labels) -> None:
        self._profiler = profiler
        self._labels = labels

    def __enter__(self) -> None:
        self._outer = outer = current.get()
        labels = self._profiler.sets.of({**outer.labels, **self._labels})
        current.set(labels)
        self._unmark = self._profiler.mark(labels)

    def __exit__(self, *_error: object) -> None:
        self._unmark()
        current.set(self._outer)  # not by a token: a request may end in another context than it began in


def _nothing() -> None:
    pass


def _stop_before_hard_exits(stop: Callable[[], None]) -> None:
    """Children of a pool, and others, end by ``os._exit``, which runs nothing that was registered for the end."""
    end_at_once = os._exit

    def end(status: int) -> NoReturn:
        # A pool that ends asks its children first and terminates them at once.
        with suppress(ValueError):
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
        # On a thread, since whoever ends a program like this may do it because something hangs.
        with suppress(RuntimeError):
            last = threading.Thread(target=stop, daemon=True)
            last.start()
            last.join(TIMEOUT_SECONDS)
        end_at_once(status)

    os._exit = end


@contextmanager
def _settings(variables: Mapping[str, str]) -> Iterator[None]:
    """Have these environment variables while the sampler reads them; the program and what it starts do not see them."""
    former = {name: os.environ.get(name) for name in variables}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name, value in former.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value
