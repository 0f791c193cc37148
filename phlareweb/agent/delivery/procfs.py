"""Reads the state of a process from ``/proc``."""

from __future__ import annotations

import os
import re
import signal
import time
from contextlib import suppress
from typing import NamedTuple

from phlareweb.host.listeners import tcp_listeners

#: The kernel's flag for a process that was forked and has not called exec since.
_FORKED_WITHOUT_EXEC = 0x40


class ProcessState(NamedTuple):
    """What one cheap read tells about a running process."""

    start_time: int
    stack_address: int  #: changes at exec; 0 while the process is exiting, or if it may not be inspected
    resident_bytes: int
    faulted_bytes: int  #: the pages of all its page faults so far, including copies of shared pages
    group: int  #: its process group


def read_file(pid: int, name: str) -> bytes:
    """Return the content of ``/proc/<pid>/<name>``. It is empty if the process has exited or access is denied."""
    try:
        with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
            return file.read()
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return b""


def cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process; 0 if it has ended."""
    return sum(map(int, _stat(pid)[11:13])) / os.sysconf("SC_CLK_TCK")


def children_cpu_ns(pid: int) -> int:
    """Return the CPU time of the descendants that a process has waited for; 0 if its parent has collected it."""
    return sum(map(int, _stat(pid)[13:15])) * 10**9 // os.sysconf("SC_CLK_TCK")


def start_time(pid: int) -> int | None:
    """Return the start time of a process, or None if it has exited. The start time reveals when a pid has
    been reused.
    """
    state = process_state(pid)
    return None if state is None else state.start_time


def zombie_status(pid: int, began: int | None) -> int | None:
    """Return the wait status of a process that has exited but that its parent has not collected yet, or else None.

    ``began`` is its :func:`start_time`, if that is known.
    """
    fields = _stat(pid)
    if len(fields) < 50 or fields[0] != b"Z" or began not in (None, int(fields[19])):
        return None
    # A reader that may not inspect the process is shown 0 for the status, and for the flag in the field `wchan`.
    return int(fields[49]) if int(fields[49]) or int(fields[32]) else None


def process_state(pid: int) -> ProcessState | None:
    """Return the state of a process, or None if it has exited."""
    fields = _stat(pid)
    if not fields or fields[0] in (b"Z", b"X"):
        return None
    page, faults = os.sysconf("SC_PAGE_SIZE"), int(fields[7]) + int(fields[9])
    return ProcessState(int(fields[19]), int(fields[25]), int(fields[21]) * page, faults * page, int(fields[2]))


def is_stopped(pid: int) -> bool:
    """Return whether a signal or a debugger has stopped a process."""
    return _stat(pid)[:1] in ([b"T"], [b"t"])


def listens_on_tcp(pid: int) -> bool:
    """Return whether a process has a listening TCP socket."""
    targets = set()
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                targets.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    if not any(target.startswith("socket:") for target in targets):
        return False
    return any(f"socket:[{listener.inode}]" in targets for listener in tcp_listeners(pid))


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


def handles_sigterm(pid: int) -> bool | None:
    """Return whether a process catches, blocks or ignores SIGTERM, or None if that is unknown."""
    masks = re.findall(rb"^Sig(?:Blk|Ign|Cgt):\s*([0-9a-f]+)$", read_file(pid, "status"), re.MULTILINE)
    return any(int(mask, 16) >> (signal.SIGTERM - 1) & 1 for mask in masks) if masks else None
