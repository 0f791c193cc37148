"""Interrupts the main thread while it uses the CPU. Python runs signal handlers in no other thread.

Each signal also writes a byte to the program's wake-up descriptor (``signal.set_wakeup_fd``), and a full descriptor
loses the program's own signals. The timer therefore fires once each time that it is armed, and is armed only while the
descriptor has free space and belongs to a library that ignores unknown signals.

As in ``native/timers.c``, the handler has no ``SA_RESTART``, and the timer is off while the thread blocks its signal.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import ctypes
import struct
import sys
import time
from _thread import get_native_id
from collections.abc import Callable
from types import FrameType
from typing import Any

from phlareweb.agent.timer_signals import has_deferred_timers
from phlareweb.agent.wrapping import wrap, wrapper

_SIGEV_THREAD_ID = _POLLOUT = 4
_TOLERANT_PACKAGES = ("asyncio", "gunicorn", "uvicorn", "uvloop")
_Timespecs = ctypes.c_long * 4  #: struct itimerspec


class MainThreadTimer:
    """A POSIX timer on the main thread's CPU clock. Unlike a ``setitimer`` timer, it does not survive ``exec``."""

    def __init__(self, period_ns: int, on_sample: Callable[[FrameType], None]) -> None:
        """Raises ValueError outside the main thread, and OSError without a C library or a suitable kernel."""
        if not has_deferred_timers():
            raise OSError("the timer's signal could interrupt a system call")
        self._libc = ctypes.PyDLL(None)  # its calls hold the GIL
        self._rt = self._libc if hasattr(self._libc, "timer_create") else ctypes.PyDLL("librt.so.1")
        self._period, self._on_sample, self._handler = (
            _Timespecs(0, 0, *divmod(period_ns, 10**9)),
            on_sample,
            self._fire,
        )
        self._id, self._thread = ctypes.c_void_p(), 0
        self._is_started = self._is_armed = self._is_blocked = False
        if (descriptor := _signal.set_wakeup_fd(-1)) >= 0:  # there is no getter
            _signal.set_wakeup_fd(descriptor)
        self._wakeup, self._is_tolerated = descriptor, "gunicorn.workers" in sys.modules or "uvicorn" in sys.modules
        self._hook_wakeup_descriptor()
        self._hook_signal_mask()

    def start(self) -> None:
        """Start the timer, also in a fork. Raises OSError, or ValueError outside the main thread."""
        self._is_started = self._is_armed = False
        if _signal.getsignal(_signal.SIGURG) not in (_signal.SIG_DFL, self._handler):
            raise OSError("the program handles SIGURG")
        _signal.signal(_signal.SIGURG, self._handler)
        self._is_blocked = _signal.SIGURG in self._set_mask(_signal.SIG_BLOCK, ())
        if self._thread != get_native_id():
            event = struct.pack("Piii64x", 0, _signal.SIGURG, _SIGEV_THREAD_ID, get_native_id())  # struct sigevent
            if self._rt.timer_create(time.CLOCK_THREAD_CPUTIME_ID, event, ctypes.byref(self._id)) != 0:
                raise OSError("cannot create a CPU timer")
            self._thread = get_native_id()
        self._is_started = True
        self.update()

    def stop(self) -> None:
        """Disarm the timer until the next :meth:`start`."""
        self._is_started = False
        self.update()

    def update(self) -> bool:
        """Arm the timer if its signal would be harmless, and disarm it otherwise. Return whether it is armed."""
        is_safe = self._is_started and not self._is_blocked and _signal.getsignal(_signal.SIGURG) is self._handler
        if is_safe and self._wakeup >= 0:
            request = ctypes.create_string_buffer(struct.pack("ihh", self._wakeup, _POLLOUT, 0))  # struct pollfd
            is_safe = self._is_tolerated and self._libc.poll(request, 1, 0) == 1  # false well before it is full
        if is_safe != self._is_armed:
            self._is_armed = is_safe
            self._rt.timer_settime(self._id, 0, self._period if is_safe else _Timespecs(), None)
        return is_safe

    def _fire(self, _number: int, frame: FrameType | None) -> None:
        self._is_armed = False
        try:
            if sys.gettrace() or sys.getprofile():  # a debugger would step into this handler
                self._is_started = False
            elif frame is not None:
                self._on_sample(frame)
            self.update()
        except (RecursionError, ctypes.ArgumentError):  # any other error comes from a signal handler of the program
            pass

    def _disarm(self) -> None:
        """Keep the timer from firing before a change is noted. If it is armed again, a whole period begins."""
        if self._is_armed:
            self._is_armed = False
            self._rt.timer_settime(self._id, 0, _Timespecs(), None)

    def _hook_signal_mask(self) -> None:
        def assume_blocked() -> None:
            if get_native_id() == self._thread:
                self._is_blocked = True  # so that the sampler thread does not arm it meanwhile
                self._disarm()

        def note_mask(_previous: object) -> None:
            if get_native_id() == self._thread:
                self._is_blocked = _signal.SIGURG in self._set_mask(_signal.SIG_BLOCK, ())
                self.update()

        self._set_mask = _signal.pthread_sigmask
        wrap(_signal, "pthread_sigmask", before=assume_blocked, after=note_mask)

    def _hook_wakeup_descriptor(self) -> None:
        def note_descriptor(_previous: int, descriptor: Any) -> None:
            caller = sys._getframe(1).f_back
            package = str(caller and caller.f_globals.get("__name__")).partition(".")[0]
            self._wakeup, self._is_tolerated = int(descriptor), package in _TOLERANT_PACKAGES
            self.update()

        set_wakeup_fd = wrapper(_signal.set_wakeup_fd, before=self._disarm, after=note_descriptor)
        for module in filter(None, (_signal, sys.modules.get("signal"))):
            module.set_wakeup_fd = set_wakeup_fd  # type: ignore[union-attr]
