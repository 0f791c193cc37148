"""The sampler that uses the C extension. It covers all threads, locks, allocations and exceptions."""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _thread
import gc
import sys
import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from typing import Any

from phlareweb.agent import _native, events, schemas
from phlareweb.agent.attribution import CallerFinder, CpuAttribution, PossibleCaller
from phlareweb.agent.config import AgentConfig
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.profiles import LabelPairs, Samples
from phlareweb.agent.events import EventDecoder, SamplerEvent
from phlareweb.agent.import_hooks import ImportHooks
from phlareweb.agent.labels import NO_LABELS, current, with_defaults
from phlareweb.agent.layout import LAYOUTS
from phlareweb.agent.sampler import StackSampler
from phlareweb.agent.schemas import SampleKey, SamplesBySchema, add_sample
from phlareweb.agent.spans import current_span, span_labels
from phlareweb.agent.stacks import stack_of
from phlareweb.agent.stalls import POLLS_PER_THRESHOLD, StallDetector

#: Of the two ids of ``sys.monitoring`` that are not reserved for a kind of tool, the one that is tried last.
_MONITORING_TOOL = 4
_UNNAMED_TASK = (("task", "Task-_"),)


class NativeSampler(StackSampler):
    """Converts the C extension's events into samples."""

    def __init__(self, config: AgentConfig, import_hooks: ImportHooks) -> None:
        """Raises OSError if the C extension does not support this interpreter."""
        super().__init__(config)
        if (layout := LAYOUTS.get(sys.version_info[:2])) is None:
            raise OSError("this version of Python is not supported yet")
        _native.open(layout, current, current_span)
        if not _reads_stacks_correctly():
            raise OSError("this build of Python has an unknown memory layout")
        self._decoder, self._callers, self._cpu = EventDecoder(), CallerFinder(), CpuAttribution()
        self._import_hooks, self._samples_memory = import_hooks, config.memory
        self._stall_ns = config.stall_ms * 10**6
        self._stalls = StallDetector(self._stall_ns)
        self._has_hooks = False

    def start(self) -> None:
        super().start()
        self._decoder, self._callers, self._cpu = EventDecoder(), CallerFinder(), CpuAttribution()
        self._stalls, self.own_threads = StallDetector(self._stall_ns), 1
        _native.start(self._cpu_period_ns, self._wall_period_ns)
        if not self._has_hooks:
            self._has_hooks = True
            _hook_signals()
            _hook_locks()
            _hook_exceptions()
            gc.callbacks.append(_native.on_collection)
            if self._samples_memory:
                _hook_allocators(self._import_hooks)

    ensure_thread = staticmethod(_native.register_thread)
    enter_call = staticmethod(_native.enter_call)
    leave_call = staticmethod(_native.leave_call)
    unwatch_loop = staticmethod(_native.unwatch_loop)
    prepare_hard_exit = staticmethod(_native.set_exiting)

    def watch_loop(self, is_in_callback: bool) -> None:
        self.own_threads = 1 + _native.watch_loop(self._stall_ns // POLLS_PER_THRESHOLD, is_in_callback)

    def wait(self, seconds: float, finish: Callable[[], None]) -> None:
        if _native.wait(seconds):
            try:
                finish()
            finally:
                _native.terminate()

    def collect(self, is_last: bool) -> SamplesBySchema:
        log = _native.drain()
        if is_last:
            _native.stop()
        collected: SamplesBySchema = defaultdict(dict)
        candidates: list[PossibleCaller] = []
        ended: list[int] = []
        for event in self._decoder.decode(log):
            if event.kind == events.CPU:
                self._add_cpu_sample(event)
            elif event.kind == events.CALLER:
                candidates.append(PossibleCaller(self._key_with_span(event), event.detail, event.value))
            elif event.kind == events.NATIVE:
                keys = self._callers.stacks(candidates[len(candidates) - event.value :])
                self._cpu.add_native_sample(event.thread, keys, event.weight)
            elif event.kind == events.CPU_TIME:
                self._cpu.add_time(event.thread, event.value, bool(event.detail), _meter_at(event.labels))
                ended += [event.thread] if event.detail else []
            elif event.kind == events.STALL:
                self._add_stall_sample(event)
            elif event.kind == events.FREE:
                self.heap.free(event.detail)
            else:
                self._add_weighted_sample(event, collected)
        collected[schemas.CPU] = self._cpu.take(self._thread_names, is_last)
        for thread in ended:
            self._thread_names.pop(thread, None)
            self._stalls.end_thread(thread)
        collected[schemas.STALLS] = self._stalls.take()
        return collected

    def _add_cpu_sample(self, event: SamplerEvent) -> None:
        if not event.weight:
            return
        stack, labels = self._key_with_span(event)
        if event.detail:
            stack = (schemas.GARBAGE_COLLECTION, *event.stack)
        self._cpu.add_sample(event.thread, (stack, labels), event.weight, _meter_at(event.value))

    def _add_stall_sample(self, event: SamplerEvent) -> None:
        if event.value:
            self._stalls.add_sample(event.thread, event.weight, self._key_with_span(event), event.detail, event.value)

    def _add_weighted_sample(self, event: SamplerEvent, collected: SamplesBySchema) -> None:
        if event.kind == events.WALL:
            add_sample(collected[schemas.WALL], self._key_with_span(event), event.value, event.weight)
        elif event.kind == events.ALLOCATION:
            key = self._key(event)
            add_sample(collected[schemas.ALLOCATIONS], key, event.value, event.weight)
            if event.detail:
                self.heap.allocate(event.detail, key, event.value, event.weight)
        elif event.kind == events.EXCEPTION:
            raised: Samples = collected[schemas.EXCEPTIONS]
            raised.setdefault(self._key(event, (("exception", event.exception_type),)), [0])[0] += event.weight
        elif event.stack:
            _, file, line = event.stack[0]
            key = self._key(event, (("lock", f"{file.rpartition('/')[2]}:{line}"),))
            schema = schemas.LOCK_WAITS if event.kind == events.LOCK_WAIT else schemas.LOCK_HOLDS
            add_sample(collected[schema], key, event.value, event.weight)

    def _key_with_span(self, event: SamplerEvent) -> SampleKey:
        return self._key(event, span_labels(event.span))

    def _key(self, event: SamplerEvent, more: LabelPairs = ()) -> SampleKey:
        labels = NO_LABELS.at_address(event.labels).pairs or (_UNNAMED_TASK if event.is_in_coroutine else ())
        thread = ("thread", self._thread_names.get(event.thread, "unnamed"))
        return event.stack or (schemas.NO_PYTHON_FRAME,), with_defaults(labels, (thread, *more))


def _meter_at(address: int) -> LabelPairs:
    return NO_LABELS.at_address(address).pairs


def _reads_stacks_correctly() -> bool:
    """Return whether the C extension reads the same stack as Python itself reports."""
    expected_labels = NO_LABELS.extended((("probe", ""),))
    token = current.set(expected_labels)
    log, expected_stack = _native.probe(), stack_of(sys._getframe())
    current.reset(token)
    seen = [(event.stack, event.labels, event.detail) for event in EventDecoder().decode(log)]
    return seen == [(expected_stack, id(expected_labels), 1)]


def _hook_signals() -> None:
    """Wrap ``signal.signal`` to detect changes to the program's signal handlers.

    If the program installs a handler for the sampler's timer signal, the sampler stops using that signal. If the
    program resets SIGTERM to its default, the sampler installs its SIGTERM hook again.
    """
    set_handler = _signal.signal

    @wraps(set_handler)
    def signal(number: Any, handler: Any, /) -> Any:
        # SIGURG may be reset: it is then ignored until the sampler claims it again.
        if type(number) is int and 0 < number < _signal.NSIG and (number, handler) != (_signal.SIGURG, _signal.SIG_DFL):
            _native.yield_signal(number)
        previous = set_handler(number, handler)
        _native.hook_sigterm()
        return previous

    _signal.signal = signal


def _hook_locks() -> None:
    # Conditions, events and queues wait on locks by design, and imports are not the program's contention.
    ignored = (vars(threading), vars(sys.modules["_frozen_importlib"]))
    if not _native.hook_locks(_thread.LockType, _thread.RLock, ignored):
        report_once("locks are not profiled: this build of Python does not allow it")


def _hook_exceptions() -> None:
    if sys.version_info >= (3, 12):
        with suppress(ValueError):  # another tool has the id
            sys.monitoring.use_tool_id(_MONITORING_TOOL, "phlare")
            sys.monitoring.register_callback(_MONITORING_TOOL, sys.monitoring.events.RAISE, _native.on_raise)
            sys.monitoring.set_events(_MONITORING_TOOL, sys.monitoring.events.RAISE)


def _hook_allocators(import_hooks: ImportHooks) -> None:
    def hook_numpy(numpy: Any) -> None:
        core = sys.modules.get("numpy._core._multiarray_umath") or sys.modules["numpy.core._multiarray_umath"]
        # The table of the C API has the allocator since 1.22, and a new major version may rearrange it.
        version = tuple(map(int, numpy.__version__.split(".")[:2]))
        if not (1, 22) <= version < (3, 0) or not _native.hook_numpy(core._ARRAY_API):
            report_once(f"the arrays of NumPy {numpy.__version__} are shown as resident memory without a stack")

    if _native.hook_allocators():
        import_hooks.register("numpy", hook_numpy)
    else:
        report_once("allocations are not profiled: Python's allocators cannot be hooked")
