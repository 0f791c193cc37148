"""Finds the other process that a thread waits for: at the other end of a pipe, as its child, or with a file lock."""

from __future__ import annotations

import os
from contextlib import suppress
from functools import cached_property

from phlareweb.agent.delivery.procfs import is_stopped, parent_pid, read_file
from phlareweb.attach.processes import all_pids, is_running
from phlareweb.cli.dump_view.system_calls import KernelWait, SystemCall

_MAX_NAMED_PROCESSES = 3


class Peers:
    """Reads ``/proc``, so it is only for processes that are still running."""

    def describe(self, pid: int, call: SystemCall | None, waits_for_child: bool) -> str:
        """Describe a thread's wait for another process. Return an empty string for any other activity."""
        if waits_for_child or (call is not None and call.kind is KernelWait.CHILD):
            has_target = call is not None and call.kind is KernelWait.CHILD and call.target > 0
            return self._child_wait(pid, [call.target] if call and has_target else self._children(pid))
        if call is None:
            return ""
        if call.kind is KernelWait.FILE_LOCK and (holders := _file_lock_holders(pid)):
            return f"waiting for a file lock that is held by {_named(holders)}"
        if call.kind in (KernelWait.READ, KernelWait.WRITE):
            return self._pipe_wait(pid, call)
        return ""

    @cached_property
    def _parents(self) -> dict[int, int | None]:
        return {pid: parent_pid(pid) for pid in all_pids()}

    def _children(self, pid: int) -> list[int]:
        return [child for child, parent in self._parents.items() if parent == pid and is_running(child)]

    def _child_wait(self, pid: int, children: list[int]) -> str:
        for child in children:
            if b"pipe_write" in read_file(child, "wchan"):
                unread = " that this process has not read" * bool(_pipes(child, True) & _pipes(pid, False))
                return f"waiting for child {_named([child])}, which is blocked on a full pipe{unread}"
            if is_stopped(child):
                return f"waiting for child {_named([child])}, which is stopped"
        return f"waiting for child {_named(children)}" if children else ""

    def _pipe_wait(self, pid: int, call: SystemCall) -> str:
        pipe, is_write = _link(pid, str(call.target)), call.kind is KernelWait.WRITE
        if pipe.startswith("socket:"):
            return "writing to a socket whose buffer is full" if is_write else "reading from a socket"
        if not pipe.startswith("pipe:"):
            return ""
        parent = self._parents.get(pid) or 0
        # Forked workers inherit both ends of their pool's pipes, so the nearest relatives come first.
        for relatives in (self._children(pid), [parent], self._children(parent) if parent > 1 else []):
            if others := [other for other in relatives if other != pid and pipe in _pipes(other, not is_write)]:
                if is_write:
                    return f"writing to a full pipe, which is not being read by {_named(others)}"
                return f"reading from an empty pipe, which is held open by {_named(others)}"
        return "writing to a full pipe" if is_write else "reading from an empty pipe"


def _named(pids: list[int]) -> str:
    names = [f"{pid} ({os.fsdecode(read_file(pid, 'comm')).strip()})" for pid in pids[:_MAX_NAMED_PROCESSES]]
    more = f" and {len(pids) - len(names)} more" * (len(pids) > len(names))
    return f"process{'es' * (len(pids) > 1)} {', '.join(names)}{more}"


def _link(pid: int, descriptor: str) -> str:
    with suppress(OSError):
        return os.readlink(f"/proc/{pid}/fd/{descriptor}")
    return ""


def _pipes(pid: int, is_writing_end: bool) -> set[str]:
    """Return the pipes of which a process has that end. The mode of a descriptor's link is that of its access."""
    found, mode = set(), 0o200 if is_writing_end else 0o400
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                if (link := _link(pid, descriptor)).startswith("pipe:") and (
                    os.lstat(f"/proc/{pid}/fd/{descriptor}").st_mode & mode
                ):
                    found.add(link)
    return found


def _file_lock_holders(pid: int) -> list[int]:
    """``/proc/locks`` lists each waiter after the lock that blocks it, with the same number and an arrow."""
    with suppress(OSError, ValueError, IndexError), open("/proc/locks", encoding="ascii") as file:
        rows = [line.split() for line in file]
        awaited = {row[0] for row in rows if row[1] == "->" and int(row[5]) == pid}
        holders = {int(row[4]) for row in rows if row[1] != "->" and row[0] in awaited}
        # Of several awaited locks, it is unknown which one this thread waits for.
        return [holder for holder in holders if holder > 0 and is_running(holder)] if len(awaited) == 1 else []
    return []
