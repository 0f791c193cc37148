"""Reads the state of a process from ``/proc``."""

from __future__ import annotations

import os
import time

#: The kernel's flag for a process that was forked and has not called exec since.
_FORKED_WITHOUT_EXEC = 0x40


def read_file(pid: int, name: str) -> bytes:
    """Return the content of ``/proc/<pid>/<name>``. It is empty if the process has exited or access is denied."""
    try:
        with open(f"/proc/{pid}/{name}", "rb") as file:
            return file.read()
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return b""


def cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process; 0 if it has ended."""
    return sum(map(int, _stat(pid)[11:13])) / os.sysconf("SC_CLK_TCK")


def start_time(pid: int) -> int | None:
    """Return the start time of a process, or None if it has exited. The start time reveals when a pid has
    been reused.
    """
    fields = _stat(pid)
    return None if not fields or fields[0] in (b"Z", b"X") else int(fields[19])


def parent_pid(pid: int) -> int | None:
    """Return the pid of the parent; None if the process has ended."""
    fields = _stat(pid)
    return int(fields[1]) if fields else None


def program_start_ns(pid: int) -> int:
    """Return the Unix time at which a process's program started, or 0 if the time is unknown.

    None of the process's code was loaded before that time. A forked process inherits its parent's modules, so the
    result for a fork is the start time of the original process.
    """
    try:
        fields = _stat(pid)
        while int(fields[6]) & _FORKED_WITHOUT_EXEC and _runs_same_program(pid, parent := int(fields[1])):
            pid, fields = parent, _stat(parent)
        # Rounded up to the next clock tick. An interpreter takes longer than one tick to start.
        since_boot_ns = (int(fields[19]) + 1) * 10**9 // os.sysconf("SC_CLK_TCK")
    except (OSError, IndexError):
        return 0
    return time.clock_gettime_ns(time.CLOCK_REALTIME) - time.clock_gettime_ns(time.CLOCK_BOOTTIME) + since_boot_ns


def _runs_same_program(pid: int, other: int) -> bool:
    try:
        return os.readlink(f"/proc/{pid}/exe") == os.readlink(f"/proc/{other}/exe")
    except PermissionError:  # a worker that has dropped its master's privileges
        return True


def _stat(pid: int) -> list[bytes]:
    """Return the fields of ``/proc/<pid>/stat`` that follow the process name. The name may contain spaces and
    parentheses.
    """
    return read_file(pid, "stat").rpartition(b")")[2].split()
