"""Finds local processes that are not profiled because they were forked after their agent had started.

A forked child inherits its parent's memory but not its threads, so it has the agent's library but no sampler.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from phlareweb.agent.delivery.program_name import program_name
from phlareweb.attach import processes

#: The agents that do not restart after a fork. Each entry has the agent's library path, and the name prefix of a thread
#: that the agent always runs.
_AGENTS = ((re.compile(r"/pyroscope(?:_io)?/[^/\n]*\.so"), "reqwest-interna"),)
#: Children with less CPU time are ignored, because some agents only start sampling on the first request.
_MIN_NS = 1_000_000_000


@dataclass(frozen=True, slots=True)
class ProfiledProcess:
    """A process that has loaded an agent's library."""

    pid: int
    parent: int
    has_sampler: bool
    cpu_ns: int


@dataclass(frozen=True, slots=True)
class UnprofiledForks:
    """The forked children of one process that are not being profiled."""

    program: str
    parent: int
    count: int
    cpu_ns: int


def profiled_processes() -> Iterator[ProfiledProcess]:
    """Yield the processes that have loaded a profiling agent. Processes that we cannot inspect are skipped."""
    for pid in processes.all_pids():
        folder = Path("/proc", str(pid))
        try:
            files = (folder / "maps").read_text(encoding="utf-8", errors="replace")
            thread = next((thread for file, thread in _AGENTS if file.search(files)), None)
            spent = processes.spent_by(pid)
            if thread is None or spent is None:
                continue
            names = [(folder / "task" / str(task) / "comm").read_text(errors="replace") for task in spent.threads]
        except OSError:  # owned by another user, or exited
            continue
        has_sampler = any(name.startswith(thread) for name in names)
        yield ProfiledProcess(pid, processes.parent_of(pid), has_sampler, spent.total_ns)


def without_sampler(found: Iterable[ProfiledProcess]) -> list[UnprofiledForks]:
    """Return the busy child processes that have no sampler thread although their parent has one.

    The result is grouped by parent.
    """
    by_pid = {process.pid: process for process in found}
    forks: dict[int, list[ProfiledProcess]] = {}
    for process in by_pid.values():
        parent = by_pid.get(process.parent)
        if parent is not None and parent.has_sampler and not process.has_sampler and process.cpu_ns >= _MIN_NS:
            forks.setdefault(process.parent, []).append(process)
    return [
        UnprofiledForks(
            program_name(processes.command_of(parent), processes.folder_of(parent)),
            parent,
            len(children),
            sum(process.cpu_ns for process in children),
        )
        for parent, children in forks.items()
    ]
