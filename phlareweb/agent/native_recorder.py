"""Records a process with the C extension, which writes an event log that the uploader reads."""

from __future__ import annotations

import posix
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextvars import Context
from os import close, fsencode  # bound early, so that the program's mock is not called
from os.path import dirname
from typing import Any

from phlareweb.agent import _native, spans
from phlareweb.agent.calls import current_call, failure_stack
from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.decoding.events import EventDecoder
from phlareweb.agent.decoding.ring import RingReader
from phlareweb.agent.decoding.symbols import is_profiler_frame
from phlareweb.agent.delivery import protocol
from phlareweb.agent.delivery.channel import Channel, report_once
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.greenlets import Greenlets
from phlareweb.agent.import_hooks import ImportHooks
from phlareweb.agent.imports import import_sample
from phlareweb.agent.labels import MAX_CALL_LABEL_SETS, NO_LABELS, ActiveLabels, current, with_defaults
from phlareweb.agent.layout import FREE_THREADED_LAYOUTS, LAYOUTS, MIN_FREE_THREADED_VERSION
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.names import thread_label
from phlareweb.agent.native_hooks import install_hooks
from phlareweb.agent.native_ids import DefinitionIds, describe_labels, describe_templates, serialized
from phlareweb.agent.queries import awaiting
from phlareweb.agent.recorder import Recorder
from phlareweb.agent.schemas import POLLS_PER_THRESHOLD
from phlareweb.agent.spans import current_span
from phlareweb.agent.stack_links import task_link
from phlareweb.agent.stacks import stack_of
from phlareweb.agent.tasks import follow_rename
from phlareweb.agent.timer_signals import has_deferred_timers
from phlareweb.agent.trio_runs import TrioRuns
from phlareweb.agent.wrapping import wrap

_MAX_STATEMENTS = 10_000
#: Suspended tasks are sampled once in this many wall-clock periods, because that needs the GIL.
_TASK_PERIODS = 3
_JIT_NOTICE = (
    "the time in code that Python's JIT has compiled is shown by function, without a line; set PYTHON_JIT=0 for lines"
)


class _CallLabelIds(DefinitionIds):
    def __init__(self, loops: RunningLoops) -> None:
        super().__init__(MAX_CALL_LABEL_SETS, "there are more than {} routes and tasks: further ones are not counted")
        self._loops = loops

    def __missing__(self, value: Any) -> int:
        self._loops.discover()  # a first request may be the only sign of a loop that started unnoticed
        return super().__missing__(value)


class NativeRecorder(Recorder):
    """Covers all threads, suspended tasks, locks, allocations and exceptions."""

    def __init__(
        self,
        config: AgentConfig,
        channel: Channel,
        import_hooks: ImportHooks,
        loops: RunningLoops,
        greenlets: Greenlets,
        ensure_started: Callable[[], None],
    ) -> None:
        """Raises OSError if the C extension does not support this interpreter."""
        if IS_FREE_THREADED and sys.version_info < MIN_FREE_THREADED_VERSION:
            raise OSError("it needs a newer version of free-threaded Python")
        if (layout := (FREE_THREADED_LAYOUTS if IS_FREE_THREADED else LAYOUTS).get(sys.version_info[:2])) is None:
            raise OSError("this version of Python is not supported yet")
        _native.open(layout, current, current_span, current_call, task_link)
        _native.describe_application(
            fsencode(dirname(threading.__file__) + "/"), fsencode(f"/{'/'.join(config.packages)}/")
        )
        _native.hook_calls(
            _CallLabelIds(loops),
            DefinitionIds(_MAX_STATEMENTS, "there are more than {} SQL statements: further ones are not shown"),
            with_defaults,
            lambda cause: serialized(failure_stack(cause)),
            awaiting,
            ensure_started,
            self._reattach,
            is_own_error,
        )
        if not (_measure_layout() and _reads_stacks_correctly()):
            raise OSError("this build of Python has an unknown memory layout")
        self.begin_call, self.count_query, self.call_site = _native.begin_call, _native.count_query, _native.call_site
        self.capture_link, self.run_linked = _native.capture_link, _native.run_linked
        self.is_in_run = _native.is_in_run
        self._config, self._channel, self._import_hooks = config, channel, import_hooks
        self._loops, self._greenlets = loops, greenlets
        self.capture_greenlet_link = _native.capture_greenlet_link
        self._cpu_period_ns = 10**9 // config.sample_rate_hz
        # Unless it is the main profile, wall time gets a fifth of the rate.
        self._wall_period_ns = self._cpu_period_ns * (1 if config.clock is Clock.WALL else 5)
        self._stall_poll_ns = config.stall_ms * 10**6 // POLLS_PER_THRESHOLD
        self._loop_checks: dict[int, object] = {}  #: by thread; the extension borrows them
        self._outer_waits: dict[int, object] = {}  #: by thread, while it runs a loop
        self._has_hooks = self._watches_asyncio = False

    @property
    def own_threads(self) -> int:  # type: ignore[override]
        return _native.count_threads()

    def start(self) -> None:
        try:
            self._attach()
            if self._channel.may_be_run:
                _native.begin_run(self._channel.is_test_suite)
            _native.start(self._cpu_period_ns, self._wall_period_ns, has_deferred_timers())
        except BaseException:
            _native.stop()
            raise
        _native.hook_fatal_signals()  # again in each fork, because uWSGI replaces the handlers before it forks
        if not self._has_hooks:
            self._has_hooks = True
            if _uses_jit():
                report_once(_JIT_NOTICE)
            NO_LABELS.observe(describe_labels)
            describe_templates()
            self._import_hooks.register(spans.MODULE, lambda _module: _native.expect_spans())
            install_hooks(self._config, self._import_hooks)
            self._import_hooks.register("trio._core._run", TrioRuns(self._stall_poll_ns, self._watch_tasks).hook)
            if self._channel.may_be_run:  # a library may switch greenlets without a hub, as Playwright does
                self._import_hooks.register("greenlet", lambda _module: self._greenlets.add_thread())
            _native.hook_kills(posix.kill, posix.killpg, self._channel.report_kill)
            _native.hook_sys_exit(sys.exit, self._channel.note_exit_call)
            self._import_hooks.register("_sitebuiltins", self._hook_quitter)
            if _native.hook_exit():
                self.send_exit_status = _native.send_exit_status
        self._watches_asyncio = False
        self._loops.restart(self)
        self._greenlets.restart(self)

    flush = staticmethod(_native.flush)
    stop = staticmethod(_native.stop)
    ensure_thread = staticmethod(_native.register_thread)
    prepare_hard_exit = staticmethod(_native.ignore_sigterm)

    def add_thread(self, name: str) -> None:
        _native.name_thread(threading.get_native_id(), name)
        _native.register_thread()

    def add_imports(self, modules: Iterable[str], /) -> None:
        if sample := import_sample(modules):
            _native.log_imports(serialized(sample))

    def watch_loop(self, is_in_callback: bool, /) -> None:
        """See :class:`LoopWatcher`."""
        loop = self._loops.asyncio._get_running_loop()
        # A loop that started unnoticed also stops unnoticed. uvloop's own method runs no Python code.
        compiled: Any = getattr(sys.modules.get("uvloop.loop"), "Loop", ())
        is_running = compiled.is_running.__get__(loop) if is_in_callback and isinstance(loop, compiled) else None
        _native.watch_loop(loop, is_running, None, self._stall_poll_ns, is_in_callback)
        self._loop_checks[threading.get_native_id()] = is_running
        if not is_in_callback:
            self._outer_waits[threading.get_native_id()] = _native.begin_task_wait()
        if not self._watches_asyncio:
            self._watches_asyncio = True
            self._watch_tasks()

    def unwatch_loop(self, thread: int, /) -> None:
        """See :class:`LoopWatcher`."""
        _native.unwatch_loop(thread)
        _native.end_loop(sys.exception() is None)
        self._loop_checks.pop(thread, None)
        if (outer := self._outer_waits.pop(thread, None)) is not None:
            _native.end_task_wait(outer)

    def watch_greenlets(self, main_context: Context, /) -> None:
        """See :class:`GreenletWatcher`."""
        _native.note_main_greenlet(main_context)
        self._watch_tasks()

    def _hook_quitter(self, module: Any) -> None:
        """The built-ins ``exit`` and ``quit`` raise ``SystemExit`` themselves."""
        wrap(module.Quitter, "__call__", before=lambda _quitter, status: self._channel.note_exit_call(status))

    def _watch_tasks(self) -> None:
        module = vars(self._loops.asyncio.tasks) if self._loops.asyncio else {}
        # nest_asyncio replaces all of asyncio's own references to the compiled class.
        if (compiled_task := getattr(sys.modules.get("_asyncio"), "Task", None)) is not None:
            _native.hook_task_names(compiled_task, follow_rename)
        tasks = getattr(module.get("_scheduled_tasks", module.get("_all_tasks")), "data", None)
        greenlets = vars(self._greenlets.known)["data"]
        _native.watch_tasks(
            _TASK_PERIODS * self._wall_period_ns, compiled_task, module.get("_PyTask"), tasks, greenlets
        )

    def _attach(self) -> None:
        """Begin a new log, and pass it to the uploader. Raises OSError."""
        descriptor = _native.open_log()
        try:
            self._channel.open({protocol.EVENT_LOG: descriptor})
        finally:
            close(descriptor)
        for thread in threading.enumerate():
            if thread.native_id:
                _native.name_thread(thread.native_id, thread_label(thread))
        # In a fork, `threading` may still have the id of the parent's thread.
        _native.name_thread(threading.get_native_id(), "MainThread")

    def _reattach(self) -> None:
        """Start another uploader if the previous one was killed."""
        try:
            self._attach()
            self.add_imports(list(sys.modules))
        except OSError as error:
            if not is_own_error(error):
                raise
            report_once(f"profiles are being dropped: cannot pass them to the uploader process: {error}")


def _uses_jit() -> bool:
    """Python enables the JIT only after ``sitecustomize`` has started the profiler."""
    jit = getattr(sys, "_jit", None)
    is_requested = posix.environ.get(b"PYTHON_JIT", b"0")[:1] not in (b"", b"0")
    return jit is not None and (jit.is_enabled() or (jit.is_available() and is_requested))


def _measure_layout() -> bool:
    def measure(holder: list[Iterator[bool]]) -> Iterator[bool]:
        yield _native.measure_layout(holder.pop(), holder, sys._getframe())

    generators: list[Iterator[bool]] = []
    generators.append(measure(generators))
    return next(generators[0])


def _reads_stacks_correctly() -> bool:
    """Return whether the C extension reads the same stack and labels as Python itself reports."""
    descriptor, decoder, labels = _native.open_log(), EventDecoder(), ActiveLabels((("probe", ""),))
    describe_labels(labels)
    token = current.set(labels)
    try:
        # The caller may be a notebook's cell, whose new name the extension learns only later.
        _, (leaf, *callers) = _native.probe(), stack_of(sys._getframe(), has_templates=False)
        decoder.decode(RingReader(descriptor).read())
    finally:
        current.reset(token)
        close(descriptor)
    stack = (leaf, *[frame for frame in callers if not is_profiler_frame(frame)])
    seen = [(event.stack, decoder.definitions[event.labels], event.detail) for event in decoder.current.events]
    return seen == [(stack, (labels.pairs, False), 1)]
