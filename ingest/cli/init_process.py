"""``phlare run --init``: a minimal init that stays the parent of the program, as ``tini`` does.

The kernel kills all processes of a container when its process 1 ends. This one ends only after the last upload.
"""

from __future__ import annotations

import _socket
import os
import signal
from contextlib import suppress
from typing import NoReturn

#: The uploader waits two seconds for the server. Docker kills a container ten seconds after SIGTERM.
_MAX_UPLOAD_SECONDS = 5.0
#: ``si_code`` of a signal from the terminal, which has also sent it to the program.
_SI_KERNEL = 0x80
#: Job control must stop the init together with the program, and its own faults are not the program's.
_NOT_FORWARDED = {signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGSEGV, signal.SIGBUS, signal.SIGILL}


def fork_program() -> _socket.socket:
    """Fork, and return in the child only. The parent exits with the child's status, or with 128 plus its signal.

    If the child connects the returned socket to its uploader, the parent also waits until the uploader has exited.
    """
    uploader, forwarded = _socket.socket(_socket.AF_UNIX), signal.valid_signals() - _NOT_FORWARDED
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, forwarded)
    on_child = signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the kernel discards the status
    if program := os.fork():
        _serve(program, forwarded, uploader)
    signal.signal(signal.SIGCHLD, on_child)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return uploader


def _serve(program: int, forwarded: set[signal.Signals], uploader: _socket.socket) -> NoReturn:
    while not _reap_orphans(program):
        received = signal.sigwaitinfo(forwarded)
        if received.si_signo != signal.SIGCHLD and received.si_code != _SI_KERNEL:
            os.kill(program, received.si_signo)
    # The program stays a zombie meanwhile, so the uploader can read its status on any kernel.
    with suppress(OSError):
        uploader.settimeout(_MAX_UPLOAD_SECONDS)
        uploader.recv(1)
    status = os.waitstatus_to_exitcode(os.waitpid(program, 0)[1])
    os._exit(status if status >= 0 else 128 - status)


def _reap_orphans(program: int) -> bool:
    """Collect the adopted processes that have exited. Return whether the program has exited."""
    while (child := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and child.si_pid != program:
        os.waitpid(child.si_pid, 0)
    return child is not None
