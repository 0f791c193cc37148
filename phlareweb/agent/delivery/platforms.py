"""Recognizes the servers whose heartbeats can end without a stop although nothing is wrong."""

from __future__ import annotations

import os
from contextlib import suppress

from phlareweb.agent.delivery.procfs import handles_sigterm, read_file, start_time

#: Cloud Run, with its functions, and Lambda give an instance CPU time only during requests.
_SERVERLESS_VARIABLES = ("K_SERVICE", "AWS_LAMBDA_FUNCTION_NAME")
#: The kernel's constant for the PID namespace of the host.
_HOST_NAMESPACE = "pid:[4026531836]"
#: A process that starts later than this after its container is not the container's main process.
_MAX_START_SECONDS = 60


def may_fall_silent(pid: int, has_own_init: bool) -> bool:
    """Return whether a platform freezes the process when idle, or a stop would end its container at once.

    Without a handler, SIGTERM ends a process immediately. An init such as tini then exits, and the kernel kills the
    uploader. A handler of the profiler's would let the other threads run on after the signal.
    """
    if any(os.environ.get(name) for name in _SERVERLESS_VARIABLES):
        return True
    if has_own_init or pid == 1 or not _is_main_process_of_container(pid):
        return False
    return handles_sigterm(pid) is False


def _is_main_process_of_container(pid: int) -> bool:
    with suppress(OSError):
        if os.readlink("/proc/self/ns/pid") != _HOST_NAMESPACE and read_file(1, "comm") != b"systemd\n":
            own, first = start_time(pid), start_time(1)
            return own is not None and first is not None and own - first < _MAX_START_SECONDS * os.sysconf("SC_CLK_TCK")
    return False
