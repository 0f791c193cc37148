"""Decides whether a CPU timer may signal the thread that it times. ``native/timers.c`` has the reasons."""

from __future__ import annotations

import os

#: The first version of Linux in which an architecture has ``CONFIG_POSIX_CPU_TIMERS_TASK_WORK``, which no build omits.
_FIRST_VERSIONS = {"x86_64": (5, 10), "aarch64": (5, 17)}


def has_deferred_timers(machine: str = os.uname().machine, release: str = os.uname().release) -> bool:
    """Return whether the kernel raises a CPU timer's signal only when the thread returns to user space.

    Other kernels raise it in the tick's interrupt, so it can interrupt a system call that is about to block.
    """
    version = tuple(int(part) for part in release.partition("-")[0].split(".")[:2] if part.isdigit())
    return machine in _FIRST_VERSIONS and version >= _FIRST_VERSIONS[machine] and "gvisor" not in release
