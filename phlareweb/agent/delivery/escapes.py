"""Finds Python processes below ``phlare run`` that did not load the profiler. Runs in the uploader."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator

from phlareweb.agent.delivery.procfs import cpu_seconds, read_file
from phlareweb.agent.delivery.program_name import is_python, isolating_flag

#: Tools such as uv and pip query interpreters in isolated mode. A child is reported only once it has done real work.
_MIN_CPU_SECONDS = 0.5
_MAX_PROCESSES = 1000
_INJECTED = os.fsencode(os.path.join("phlareweb", "agent", "injected"))


def find_escapes(root: int, self_started: Collection[int]) -> Iterator[str]:
    """Yield a notice for each unprofiled Python process among ``root`` and the descendants of its main thread.

    The processes in ``self_started`` have started the profiler from their own code.
    """
    pids = [root]
    for pid in pids:
        if len(pids) < _MAX_PROCESSES:
            pids += map(int, read_file(pid, f"task/{pid}/children").split())
        cause = "" if pid in self_started else _cause(pid, root)
        if cause and (pid == root or cpu_seconds(pid) >= _MIN_CPU_SECONDS):
            yield (
                f"not profiled: {'the program' if pid == root else 'a child process'} runs Python {cause}, so it "
                "does not load the profiler. Call phlareweb.agent.start() in it, or use phlare attach."
            )


def _cause(pid: int, root: int) -> str:
    command = os.fsdecode(read_file(pid, "cmdline")).split("\0")
    if not is_python(command) or any(word.endswith("uploader_main.py") for word in command):  # process 1 adopts these
        return ""
    if flag := isolating_flag(command):
        return f"with {flag} (launchers such as pex add this option)"
    if "run" in command and pid == root:  # `phlare run` has not executed the command yet
        return ""
    environment = read_file(pid, "environ")
    return "without the PYTHONPATH that phlare run sets" if b"=" in environment and _INJECTED not in environment else ""
