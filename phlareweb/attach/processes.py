"""Reads the parents, command lines and CPU times of processes from ``/proc``."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

_PROC = Path("/proc")
_TICK_NS = 1_000_000_000 // os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class CpuTimes:
    """CPU time of a process since it started, in nanoseconds."""

    total_ns: int = 0  #: including threads that have exited
    threads: Mapping[int, int] = field(default_factory=dict)  #: the live threads, by id


def command_of(pid: int) -> tuple[str, ...]:
    """Return a process's command line, or the process title if the process has set a title.

    The result is empty if the process has exited.
    """
    try:
        text = (_PROC / str(pid) / "cmdline").read_bytes().rstrip(b"\0")
    except OSError:
        return ()
    return tuple(os.fsdecode(word) for word in text.split(b"\0")) if text else ()


def folder_of(pid: int) -> Path:
    """Return the working directory of a process, or the root directory if we lack permission to read it."""
    try:
        return Path(os.readlink(_PROC / str(pid) / "cwd"))
    except OSError:
        return Path("/")


def parent_of(pid: int) -> int:
    """Return the parent's pid, or 0 if the process has exited."""
    fields = _stat(_PROC / str(pid) / "stat")
    return int(fields[1]) if fields else 0


def owner_of(pid: int) -> int | None:
    """Return the user that a process runs as, or None if the process has exited."""
    try:
        return (_PROC / str(pid)).stat().st_uid
    except OSError:
        return None


def all_pids() -> Iterator[int]:
    """Yield the pids of all processes on this machine or in this container. Yield nothing if there is no /proc."""
    return (int(entry) for entry in (os.listdir(_PROC) if _PROC.is_dir() else ()) if entry.isdecimal())


def family_of(pid: int) -> list[int]:
    """Return a process and its descendants."""
    children: dict[int, list[int]] = {}
    for other_pid in all_pids():
        children.setdefault(parent_of(other_pid), []).append(other_pid)
    found = [pid]
    for member in found:
        found += children.get(member, [])
    return found


def running(command: tuple[str, ...], owner: int | None) -> set[int]:
    """Return a user's processes that have the given command line."""
    return {pid for pid in all_pids() if command_of(pid) == command and owner_of(pid) == owner}


def spent_by(pid: int) -> CpuTimes | None:
    """Return the CPU time of a process, or None if the process has exited."""
    total = _stat(_PROC / str(pid) / "stat")
    if not total or total[0] == "Z":
        return None
    threads = {}
    try:
        tasks = os.listdir(_PROC / str(pid) / "task")
    except OSError:
        return None
    for task in tasks:
        if fields := _stat(_PROC / str(pid) / "task" / task / "stat"):
            threads[int(task)] = _time_ns(fields)
    return CpuTimes(_time_ns(total), threads)


def is_running(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    fields = _stat(_PROC / str(pid) / "stat")
    return bool(fields) and fields[0] != "Z"


def children_cpu_ns(pid: int) -> int:
    """Return the CPU time of the exited descendants that a process has reaped."""
    return sum(map(int, _stat(_PROC / str(pid) / "stat")[13:15])) * _TICK_NS


def _time_ns(fields: list[str]) -> int:
    return (int(fields[11]) + int(fields[12])) * _TICK_NS


def _stat(path: Path) -> list[str]:
    """Return the fields of ``/proc/<pid>/stat`` after the process name.

    The name may contain spaces and parentheses. The result is empty if the process has exited.
    """
    try:
        return path.read_text(encoding="utf-8", errors="replace").rpartition(")")[2].split()
    except OSError:
        return []
