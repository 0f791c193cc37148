"""Samples which programs run below a profiled process without being profiled themselves."""

from __future__ import annotations

import os
from collections.abc import Container, Iterator
from contextlib import suppress

from phlareweb.agent.delivery.procfs import read_file

_MAX_PROCESSES = 100
#: The kernel lists children by the thread that started them.
_MAX_THREADS = 32


def unprofiled_executables(root: int, profiled: Container[int]) -> set[str]:
    """Return the executables of the descendants of ``root`` that are not profiled.

    A process with children of its own, such as a shell, is left out, and so is an idle helper that reads from a pipe.
    Arguments and titles are not used, because they may contain users' data.
    """
    pids, names = [root], set()
    for pid in pids:
        children = [child for child in _children(pid) if child != os.getpid()]  # process 1 adopts the uploader
        if not children and pid not in profiled and b"pipe_read" not in read_file(pid, "wchan"):
            with suppress(OSError):  # it has exited, or runs as another user
                names.add(os.path.basename(os.readlink(f"/proc/{pid}/exe".encode())).decode(errors="replace"))
        pids += children[: _MAX_PROCESSES - len(pids)]
    return names


def _children(pid: int) -> Iterator[int]:
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task")[:_MAX_THREADS]:
            yield from map(int, read_file(pid, f"task/{thread}/children").split())
