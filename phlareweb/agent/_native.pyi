"""The compiled part of the profiler. Its sources are in the folder ``native``."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from phlareweb.agent.labels import ActiveLabels
from phlareweb.agent.layout import Layout

def open(layout: Layout, labels: ContextVar[Any], span: ContextVar[bytes], /) -> None:
    """Allocate the log and the tables. Raises OSError if the process may not read its own memory."""

def probe() -> bytes:
    """Return a log with the caller's stack as a wall sample. Its detail is 1 if the thread state is plausible."""

def start(cpu_period_ns: int, wall_period_ns: int, /) -> None:
    """Start recording in this process. Raises OSError. A fork does not record until it calls this itself."""

def stop() -> None:
    """Delete the timers, end the sampling threads and wake :func:`wait`."""

def drain() -> bytes:
    """Return the events since the last call, followed by each thread's CPU time. One thread at a time may call it."""

def register_thread() -> bool:
    """Start the calling thread's timer and record its CPU time when it ends. Return whether this process records."""

def enter_call(labels: ActiveLabels, /) -> object:
    """Set the current labels, and measure the calling thread's CPU time for them. No sample falls between the steps."""

def leave_call(labels: ActiveLabels, /) -> object:
    """Set the current labels, and stop the measurement. No sample falls between the steps."""

def run_metered(labels: ActiveLabels, function: Callable[[], Any], /) -> Any:
    """Call a function and measure its CPU time for these labels. Unlike a Python wrapper, this adds no frame."""

def stack_fingerprint() -> int | None:
    """Return a hash of the instruction addresses in the caller's stack, or None if this process does not record."""

def watch_loop(period_ns: int, is_in_callback: bool, /) -> bool:
    """Poll the calling thread's event loop for long callbacks; return whether the watchdog thread is running."""

def unwatch_loop(thread: int, /) -> None:
    """Stop polling a thread."""

def wait(seconds: float, /) -> bool:
    """Wait until the next flush is due; return whether SIGTERM is waiting for it. The caller is never sampled."""

def terminate() -> None:
    """End the process by SIGTERM."""

def set_exiting() -> None:
    """Ignore a SIGTERM that has the default action, because the process is about to exit."""

def yield_signal(number: int, /) -> None:
    """Move the timers to another signal if they use this one."""

def hook_sigterm() -> None:
    """Flush before SIGTERM ends the process, if the signal has its default action."""

def hook_locks(lock: type, rlock: type, ignored_globals: tuple[dict[str, Any], ...], /) -> bool:
    """Time these lock types, except for calls from the given module namespaces; return whether that works."""

def hook_allocators() -> bool:
    """Sample Python's allocators; return whether that works."""

def hook_numpy(api_capsule: object, /) -> bool:
    """Sample NumPy's default allocator; return whether that works."""

def on_collection(phase: str, details: dict[str, int], /) -> None:
    """The callback for ``gc.callbacks``."""

def on_raise(code: object, offset: int, exception: BaseException, /) -> None:
    """The callback for the event ``RAISE`` of ``sys.monitoring``."""
