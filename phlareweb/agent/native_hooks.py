"""Connects the C extension to signals, locks, wake-ups, exceptions, greenlets, asgiref and memory management."""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _thread
import gc
import sys
import threading
from contextlib import suppress
from typing import Any

from phlareweb.agent import _native
from phlareweb.agent.calls import now_ns
from phlareweb.agent.config import AgentConfig
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.import_hooks import ImportHooks
from phlareweb.agent.wrapping import Scope, wrap

#: Of the two ids of ``sys.monitoring`` that are not reserved for a kind of tool, the one that is tried last.
_MONITORING_TOOL = 4


def install_hooks(config: AgentConfig, import_hooks: ImportHooks) -> None:
    """Install all hooks. They stay installed, also in forks, and do nothing while the extension is not recording."""
    _hook_signals()
    _hook_locks()
    _hook_exceptions()
    import_hooks.register("sqlalchemy.ext.asyncio", _hook_sqlalchemy_greenlets)
    import_hooks.register("asgiref.current_thread_executor", _hook_async_to_sync)
    import_hooks.register("asyncio", lambda asyncio: _hook_wakeups(asyncio.BaseEventLoop))
    import_hooks.register("uvloop", lambda uvloop: _hook_wakeups(uvloop.Loop))
    import_hooks.register("concurrent.futures.thread", _hook_pool_shutdown)
    gc.callbacks.append(_native.on_collection)
    if config.memory:
        _hook_allocators(config, import_hooks)


def _hook_signals() -> None:
    """Keep the timers out of the way of the program's handlers and signal masks, see ``native/timers.c``."""

    def yield_signal(number: Any, handler: Any) -> None:
        # SIGURG may be reset: it is then ignored until the sampler claims it again.
        if type(number) is int and 0 < number < _signal.NSIG and (number, handler) != (_signal.SIGURG, _signal.SIG_DFL):
            _native.yield_signal(number)

    def note_handler(_previous: object, number: Any) -> None:
        if type(number) is int:
            _native.note_python_handler(number)

    wrap(_signal, "signal", before=yield_signal, after=note_handler)
    wrap(_signal, "pthread_sigmask", after=lambda _previous: _native.follow_signal_mask())
    for number in range(1, _signal.NSIG):
        if callable(_signal.getsignal(number)):
            _native.note_python_handler(number)


def _hook_locks() -> None:
    # Conditions, events and queues wait on locks by design, and imports are not the program's contention.
    ignored = (vars(threading), vars(sys.modules["_frozen_importlib"]))
    if not _native.hook_locks(_thread.LockType, _thread.RLock, ignored):
        report_once("locks are not profiled: this build of Python does not allow it")
    elif IS_FREE_THREADED:
        report_once("on free-threaded Python, the waits and holds of locks have no profiles of their own")


def _hook_wakeups(loop_class: Any) -> None:
    """Let the extension see which task wakes which, see ``native/paths.c``."""

    def wake_thread() -> None:
        _native.wake_loop_thread()

    for name in ("call_soon", "call_soon_threadsafe"):
        if hasattr(type(method := getattr(loop_class, name)), "__get__"):  # a mock does not expect `self`
            setattr(loop_class, name, _native.observe_wakeups(method, name))
    wrap(loop_class, "stop", before=wake_thread)


class _PoolShutdown(Scope):
    """The wait for a pool's threads, as at the end of its ``with`` block. No lock's release ends that wait."""

    def __init__(self, pool: Any) -> None:
        self._pool, self._since_ns = pool, now_ns()

    def leave(self, result: Any, error: BaseException | None) -> None:
        for thread in tuple(vars(self._pool).get("_threads", ())):
            self._since_ns = _native.join_worker(vars(thread).get("_native_id") or 0, self._since_ns)


def _hook_pool_shutdown(module: Any) -> None:
    def begin_wait(pool: Any, wait: object) -> Scope | None:
        return _PoolShutdown(pool) if wait is True else None

    wrap(module.ThreadPoolExecutor, "shutdown", around=begin_wait)


def _hook_exceptions() -> None:
    if sys.version_info >= (3, 12):
        with suppress(ValueError):  # another tool has the id
            sys.monitoring.use_tool_id(_MONITORING_TOOL, "phlare")
            sys.monitoring.register_callback(_MONITORING_TOOL, sys.monitoring.events.RAISE, _native.on_raise)
            sys.monitoring.set_events(_MONITORING_TOOL, sys.monitoring.events.RAISE)


class _GreenletLink(Scope):
    def enter(self) -> None:
        _native.link_stacks(True)

    def abort(self, error: BaseException | None) -> None:
        _native.link_stacks(False)


def _hook_sqlalchemy_greenlets(_module: Any) -> None:
    """Asynchronous SQLAlchemy works in greenlets, whose own stacks lack the coroutines that await them.

    The sampler cannot follow the parent's frames: some are on a part of the C stack that the greenlet may overwrite.
    """
    if (module := sys.modules.get("greenlet")) is not None:
        for kind in module.greenlet.__subclasses__():
            if kind.__module__.startswith("sqlalchemy."):
                wrap(kind, "switch", around=_GreenletLink)
                wrap(kind, "throw", around=_GreenletLink)


class _TaskWait(Scope):
    _outer: object = (0, 0, 0)  # no wait

    def enter(self) -> None:
        self._outer = _native.begin_task_wait()

    def abort(self, error: BaseException | None) -> None:
        _native.end_task_wait(self._outer)


def _hook_async_to_sync(module: Any) -> None:
    """A thread waits here for an asynchronous view. What it runs for the view meanwhile has another context."""
    wrap(module.CurrentThreadExecutor, "run_until_future", around=_TaskWait)


def _hook_allocators(config: AgentConfig, import_hooks: ImportHooks) -> None:
    def hook_numpy(numpy: Any) -> None:
        core = sys.modules.get("numpy._core._multiarray_umath") or sys.modules["numpy.core._multiarray_umath"]
        # The table of the C API has the allocator since 1.22, and a new major version may rearrange it.
        version = tuple(map(int, numpy.__version__.split(".")[:2]))
        if not (1, 22) <= version < (3, 0) or not _native.hook_numpy(core._ARRAY_API):
            report_once(f"the arrays of NumPy {numpy.__version__} are shown as resident memory without a stack")

    if not _native.hook_allocators():
        report_once("allocations are not profiled: Python's allocators cannot be hooked")
        return
    if not _native.disable_free_lists():
        report_once(
            "the lines of leaked dicts, lists, tuples and numbers are uncertain: this Python reuses them unseen"
        )
    import_hooks.register("numpy", hook_numpy)
    if config.native_memory:
        _hook_c_allocator()


def _hook_c_allocator() -> None:
    try:
        _native.hook_c_allocator()
    except OSError as error:
        if not is_own_error(error):
            raise
        report_once(f"native memory is shown without stacks: malloc cannot be hooked ({error.strerror})")
