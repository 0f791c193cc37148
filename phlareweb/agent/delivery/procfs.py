"""Reads the state of a process from ``/proc``."""

from __future__ import annotations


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


def _stat(pid: int) -> list[bytes]:
    """Return the fields of ``/proc/<pid>/stat`` that follow the process name. The name may contain spaces and
    parentheses.
    """
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return []
