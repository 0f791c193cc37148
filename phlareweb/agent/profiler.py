"""The life cycle of profiling in one process: start, flush, fork and exit.

Errors never propagate to the profiled program. The first error is reported, and the program continues unprofiled.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import atexit
import os
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from types import FrameType
from typing import Any

from phlareweb.agent.calls import Call, current_call, failure_stack
from phlareweb.agent.config import AgentConfig
from phlareweb.agent.constants import Caller
from phlareweb.agent.delivery.channel import Channel, report_once
from phlareweb.agent.delivery.profiles import LabelPairs, Samples, Stack
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.extension import IS_FREE_THREADED, check_extension
from phlareweb.agent.fallback.calls import CallCounter, PythonCall
from phlareweb.agent.fork_warning import add_fork_filter, remove_fork_filter
from phlareweb.agent.greenlets import Greenlets
from phlareweb.agent.import_hooks import ImportHooks
from phlareweb.agent.labels import ActiveLabels, current
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.names import constant_name, hook_thread_pools, hook_threads, thread_label
from phlareweb.agent.recorder import QueryCounter, Recorder
from phlareweb.agent.redaction import PLACEHOLDER, policy, verbatim, without_secrets
from phlareweb.agent.stack_links import StackLinks
from phlareweb.agent.tasks import TaskNames
from phlareweb.agent.unpatched import unpatched
from phlareweb.agent.wrapping import wrap


class ProcessProfiler:
    """Profiles this process and its forks. Thread-safe."""

    def __init__(self, config: AgentConfig) -> None:
        """Create the profiler without starting it."""
        self.config = config
        self._channel = Channel(config)
        self.import_hooks = ImportHooks()
        self._loops = RunningLoops()
        self._tasks = TaskNames(self._loops)
        self._greenlets = Greenlets()
        self.links = StackLinks()
        self._recorder: Recorder | None = None
        self._uncounted = CallCounter(is_counting=False)
        # These three become the attributes of the `Recorder`, so callers look them up at each use.
        self.begin_call: Callable[[LabelPairs], Call] = self._begin_first_call
        self.count_query: QueryCounter = self._uncounted.count_query
        self.call_site: Callable[[], object] = self._uncounted.call_site
        self._pending: list[Callable[[], None]] = []
        self._locks: dict[int, Any] = {}
        self._fatal_errors: dict[int, Stack] = {}  #: by pid
        self._attempted_pid = 0  #: the process in which a start was last attempted
        self._has_started = False
        self.is_enabled = True  #: False after :meth:`stop`, so that no request or fork starts the profiler again
        atexit.register(self._exit)  # early, so that it runs last
        policy.has_free_text, policy.packages, policy.hosts = config.free_text, config.packages, config.hosts
        hook_threads()
        self.import_hooks.register("concurrent.futures.thread", hook_thread_pools)
        self.import_hooks.register("asyncio", self._hook_asyncio)
        self.import_hooks.register("uvloop", lambda uvloop: self.links.hook_loop(uvloop.Loop))
        self.import_hooks.register("gevent", self._greenlets.hook_gevent)
        self.import_hooks.register("eventlet.greenthread", self._greenlets.hook_eventlet)
        self.import_hooks.register("eventlet.hubs.hub", lambda module: self._greenlets.hook_hub(module.BaseHub))

    @property
    def is_running(self) -> bool:
        """Whether this process is being profiled."""
        return self._has_started and self._attempted_pid == os.getpid()

    @property
    def _lock(self) -> Any:
        """The lock for starting, flushing and stopping.

        A forked child gets a new lock, because an inherited lock that was held at the fork would never be released.
        """
        pid = os.getpid()
        return self._locks.get(pid) or self._locks.setdefault(pid, unpatched("_thread", "allocate_lock")())

    def ensure_started(self) -> None:
        """Start profiling this process and its future forks. Each process attempts to start only once."""
        if (pid := os.getpid()) == self._attempted_pid or not self.is_enabled:
            return
        with self._lock:
            if pid == self._attempted_pid:
                return
            self._attempted_pid, self._has_started = pid, False
            try:
                self._start()
            except Exception as error:
                if not is_own_error(error):
                    raise
                report_once(f"not profiled: {type(error).__name__}: {error}")

    def when_running(self, function: Callable[[], None]) -> None:
        """Call a function once: now, or else when profiling starts."""
        if self.is_running:
            function()
        else:
            self._pending.append(function)

    def enter_labels(self, pairs: LabelPairs) -> ActiveLabels:
        """Add labels to the current context, starting the profiler if necessary. Return the labels to restore."""
        if self._recorder is None or not self._recorder.ensure_thread():
            self.ensure_started()
        pairs = tuple([(name, verbatim(value) if self.config.free_text else PLACEHOLDER) for name, value in pairs])
        return self.swap_labels(current.get().extended(pairs))

    def begin_task(self, name: str, author: Caller) -> Call:
        """Begin a call that the program has named itself, in the function ``author``."""
        name = without_secrets(name) if self.config.free_text else constant_name(name, author)
        return self.begin_call((("task", name),))

    def swap_labels(self, labels: ActiveLabels) -> ActiveLabels:
        """Set the labels of the current context, and return the previous ones.

        No token is used, because a block may end in another context than it began in.
        """
        previous = current.get()
        if self._recorder is not None:
            self._recorder.set_labels(labels)
        return previous

    def flush(self) -> bool:
        """Upload the samples so far. Return whether the server has stored them."""
        if self._recorder is None or not self.is_running:
            return False
        self._recorder.flush()
        return self._channel.flush()

    def stop(self) -> bool:
        """Stop profiling, and upload the last samples. Return whether the server has stored them."""
        was_running, self.is_enabled = self.is_running, False
        self.pause()
        return was_running and self._channel.flush(is_stopped=True)

    def report_pool(self, name: str, workers: int) -> None:
        """See :meth:`Channel.report_pool`. Starts the profiler, because idle workers count too."""
        self.ensure_started()
        if self.is_running:
            self._channel.report_pool(name, workers)

    def report_cell(self, path: str, text: str) -> None:
        """See :meth:`Channel.report_cell`."""
        if self.is_running:
            self._channel.report_cell(path, text)

    def report_tests(self, times: Samples) -> None:
        """See :meth:`Channel.report_tests`."""
        if self.is_running:
            self._channel.report_tests(times)

    def begin_table(self, cells: Sequence[tuple[str, str, str]]) -> None:
        """See :meth:`Channel.begin_table`. The samples so far are not in the table."""
        if self._recorder is not None and self.is_running:
            self._recorder.flush()
            self._channel.begin_table(cells)

    def end_table(self) -> str:
        """See :meth:`Channel.end_table`."""
        if self._recorder is None or not self.is_running:
            return ""
        self._recorder.flush()
        return self._channel.end_table()

    def report_stopping(self, waits: bool) -> None:
        """See :meth:`Channel.report_stopping`. Without ``waits``, this is safe in a signal handler."""
        if self._recorder is not None and self.is_running:
            if waits:
                self._recorder.flush()
            self._channel.report_stopping(waits)

    def report_timeout(self, pid: int) -> None:
        """See :meth:`Channel.report_timeout`."""
        if self.is_running:
            self._channel.report_timeout(pid)

    def note_server_error(self, error: BaseException) -> None:
        """Note an exception that a server is about to catch, log and turn into an exit status."""
        self._channel.server_pid = os.getpid()
        self.note_fatal_error(error)

    def note_fatal_error(self, error: BaseException) -> None:
        """Note an exception that ends this process, although a library catches it."""
        self._fatal_errors.setdefault(os.getpid(), _exception_stack(error))

    def _exit(self, status: int | None = None) -> None:
        """Send the last samples and, if it can be known, the exit status to the uploader.

        A master process that was never sampled still waits for the upload of its workers' samples.
        """
        with suppress(KeyboardInterrupt):
            send_later = self._recorder.send_exit_status if self._recorder and self.is_running else None
            self._stop_recorder()
            self._channel.has_unjoined_threads = status is None and _has_unjoined_threads()
            exception = self._fatal_errors.get(os.getpid(), ())
            if status is None and (error := _uncaught_exception()) is not None:
                status = -_signal.SIGINT if isinstance(error, KeyboardInterrupt) else 1
                exception = exception or _exception_stack(error)
            if status is None and send_later is not None:
                self._channel.close_later(send_later, exception)
            else:
                self._channel.close(status, exception)

    def pause(self) -> None:
        """Stop sampling and end the profiler's threads, until the next call of :meth:`ensure_started`."""
        self._stop_recorder()
        self._attempted_pid = 0

    def _stop_recorder(self) -> None:
        if self._recorder is not None and self.is_running:
            self._has_started = False
            self._recorder.stop()

    def _begin_first_call(self, pairs: LabelPairs) -> Call:
        self.ensure_started()
        return self.begin_call(pairs) if self.is_running else PythonCall(pairs, self._uncounted)

    def _hook_asyncio(self, asyncio: Any) -> None:
        self._loops.hook_asyncio(asyncio)
        self._tasks.hook_asyncio(asyncio)
        self.links.hook_loop(asyncio.BaseEventLoop)

    def _start(self) -> None:
        if (recorder := self._recorder) is None:
            recorder = self._recorder = self._start_best_recorder()
            self._install_hooks(recorder)
        else:
            recorder.start()
        self.begin_call, self.count_query = recorder.begin_call, recorder.count_query
        self.links.capture_link, self.links.run_linked = recorder.capture_link, recorder.run_linked
        self.links.is_in_run = recorder.is_in_run
        self.call_site, self._has_started = recorder.call_site, True
        while self._pending:
            self._pending.pop()()

    def _start_best_recorder(self) -> Recorder:
        """Start the native recorder, or else the fallback. Each is imported only if it is needed."""
        try:
            check_extension()
            from phlareweb.agent.native_recorder import NativeRecorder

            recorder: Recorder = NativeRecorder(
                self.config, self._channel, self.import_hooks, self._loops, self._greenlets, self.ensure_started
            )
            recorder.start()
            return recorder
        except ImportError:
            cause = "is missing (install a wheel of phlareweb, or reinstall it with a C compiler and Python's headers)"
            if IS_FREE_THREADED:
                cause = "is missing (install phlareweb with this free-threaded Python and a C compiler)"
        except OSError as error:
            if not is_own_error(error):
                raise
            cause = f"cannot be used ({error})"
        from phlareweb.agent.fallback import recorder as fallback

        recorder = fallback.FallbackRecorder(
            self.config, self._channel, self._loops, self._greenlets, self.ensure_started
        )
        recorder.start()
        report_once(f"the profiler's compiled part {cause}: {fallback.LIMITS}")
        return recorder

    def _install_hooks(self, recorder: Recorder) -> None:
        self.import_hooks.on_import = recorder.add_imports
        recorder.add_imports(list(sys.modules))
        os.register_at_fork(after_in_child=self._after_fork)
        if sys.version_info >= (3, 12):
            os.register_at_fork(
                before=lambda: add_fork_filter(recorder.own_threads) if self.is_running else None,
                after_in_child=remove_fork_filter,
            )

        def before_hard_exit(status: object) -> None:
            # Without the profiler the process would be gone, so no exception may keep it alive.
            with suppress(BaseException):
                if self.is_running and isinstance(status, int):
                    recorder.prepare_hard_exit()
                    self._channel.note_exit_call(status)
                    self._exit(status & 0xFF)

        def add_thread(_result: None, thread: threading.Thread) -> None:
            if self._has_started:
                recorder.add_thread(thread_label(thread))

        # The children of multiprocessing, Celery and RQ end this way, without running `atexit`.
        wrap(os, "_exit", before=before_hard_exit)
        os._exit.__module__ = "os"  # pickle looks the function up there; `posix` still has the original
        # Every new thread calls this first. Unlike a wrapper around `run`, it leaves no frame in the thread's stack.
        wrap(threading.Thread, "_set_ident", after=add_thread)
        # A new thread then copies its parent's context, so a pool's thread would be in the call even while idle.
        if getattr(sys.flags, "thread_inherit_context", False):
            wrap(threading.Thread, "start", assigns=(current_call, lambda: None))

    def _after_fork(self) -> None:
        if self._has_started and not _precedes_exec(sys._getframe().f_back):
            self.ensure_started()


def _precedes_exec(caller: FrameType | None) -> bool:
    """Return whether a fork is ``subprocess``'s, which runs the hooks for a ``preexec_fn``, or its copy's in gevent."""
    while caller is not None and caller.f_globals.get("__name__") == "gevent.os":
        caller = caller.f_back
    return caller is not None and caller.f_globals.get("__name__") in ("subprocess", "gevent.subprocess")


def _has_unjoined_threads() -> bool:
    """Python joins all threads that are no daemons before it runs the exit handlers, unless Ctrl-C ends that wait."""
    main = threading.main_thread()
    return any(thread is not main and not thread.daemon for thread in threading.enumerate())


def _exception_stack(error: BaseException) -> Stack:
    """Return the class and the traceback as built-in types. The line of a module's syntax error is in no traceback."""
    frames = [(str(name), str(file), line) for name, file, line in failure_stack(error)]
    if isinstance(error, SyntaxError) and str(error.filename).endswith(".py") and type(error.lineno) is int:
        frames.insert(1, ("<module>", str(error.filename), error.lineno))
    return tuple(frames)


def _uncaught_exception() -> BaseException | None:
    """Return the exception that is ending the interpreter. Test runners and prompts also set ``sys.last_value``."""
    error = getattr(sys, "last_value", None)
    if not isinstance(error, BaseException) or hasattr(sys, "ps1"):
        return None
    if error.__traceback__ is None:  # the script itself could not be compiled
        return error if isinstance(error, SyntaxError) else None
    return error if error.__traceback__.tb_frame.f_back is None else None
