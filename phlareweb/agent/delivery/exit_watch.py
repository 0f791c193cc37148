"""Learns with which status a process exits, although the uploader is not its parent."""

from __future__ import annotations

import fcntl
import os
import struct
from contextlib import suppress

from phlareweb.agent.delivery.procfs import zombie_status

#: ``struct pidfd_info`` of Linux 6.15: the mask of valid fields, and the wait status.
_PIDFD_INFO = struct.Struct("=Q52xi")
_PIDFD_GET_INFO, _PIDFD_INFO_EXIT = 0xC040FF0B, 1 << 3
_SYS_PIDFD_OPEN = 434


def open_pidfd(pid: int) -> int:
    """Like ``os.pidfd_open``, which Pythons that were built for old kernels lack, such as conda's. Raises OSError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    try:
        import ctypes
    except ImportError as error:
        raise OSError("pidfd_open is not available") from error
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, 0)))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), "pidfd_open failed")
    return descriptor


class ExitWatch:
    """Refers to one process, even after its pid has been reused."""

    def __init__(self, pid: int, start_time: int | None) -> None:
        self._pid, self._start_time = pid, start_time
        self._pidfd: int | None = None  #: None before Linux 5.3, and if the process is already gone
        with suppress(OSError):
            self._pidfd = open_pidfd(pid)

    def status(self) -> int | None:
        """Return the exit status or the negated signal of a process that has ended, or None if that is unknown.

        Before Linux 6.15, the status is lost as soon as the parent has collected it.
        """
        if (status := zombie_status(self._pid, self._start_time)) is None:
            status = self._collected_status()
        return None if status is None else os.waitstatus_to_exitcode(status)

    def close(self) -> None:
        """Release the descriptor."""
        if self._pidfd is not None:
            os.close(self._pidfd)
        self._pidfd = None

    def _collected_status(self) -> int | None:
        if self._pidfd is not None:
            with suppress(OSError):
                request = _PIDFD_INFO.pack(_PIDFD_INFO_EXIT, 0)
                fields, status = _PIDFD_INFO.unpack(fcntl.ioctl(self._pidfd, _PIDFD_GET_INFO, request))
                return status if fields & _PIDFD_INFO_EXIT else None
        return None
