"""Pauses a thread of another process for a few microseconds, so that its stack can be read consistently."""

from __future__ import annotations

import ctypes
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

_DETACH, _SEIZE, _INTERRUPT = 17, 0x4206, 0x4207
_WAIT_ALL = 0x40000000  # __WALL: also wait for threads
#: How long to busy-wait for a thread to stop. A running thread stops within microseconds. If this process slept
#: instead, it could lose its core, and on a busy machine the thread would stay paused until this process is scheduled
#: again.
_SPIN_SECONDS = 0.0005


@contextmanager
def paused(tid: int) -> Iterator[None]:
    """Pause a thread for the duration of the block. Raises OSError if the thread has ended or a debugger is attached.

    No signal is sent, and the kernel resumes the thread if this process is killed.
    """
    _ptrace(_SEIZE, tid)
    _libc().ptrace(_INTERRUPT, tid, None, None)  # fails only for a thread that has ended, which the wait reports
    deadline = time.monotonic() + _SPIN_SECONDS
    stopped = status = 0
    while not stopped:
        stopped, status = os.waitpid(tid, _WAIT_ALL | (os.WNOHANG if time.monotonic() < deadline else 0))
    if not os.WIFSTOPPED(status):
        raise ProcessLookupError(tid)
    try:
        yield
    finally:
        # If the thread stopped because of a signal rather than the interrupt, that signal must be delivered when the
        # thread resumes.
        try:
            _ptrace(_DETACH, tid, 0 if status >> 16 else os.WSTOPSIG(status))
        except ProcessLookupError:
            # the thread was killed while paused; its parent is notified only after this wait
            os.waitpid(tid, _WAIT_ALL)
            raise


def _ptrace(request: int, tid: int, data: int = 0) -> None:
    if _libc().ptrace(request, tid, None, ctypes.c_void_p(data)) == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)
