"""``phlare run`` as process 1 or with ``--init``: a minimal init that stays the program's parent, as ``tini`` does.

The kernel kills all processes of a container when its process 1 ends. This one ends only after the last upload.

The program has its own process group, which owns the terminal. So each signal reaches either the init or the program,
and the init forwards all that it receives.
"""

from __future__ import annotations

import _socket
import os
import signal
from contextlib import suppress
from typing import NoReturn

#: The uploader waits two seconds for the server. Docker kills a container ten seconds after SIGTERM.
_MAX_UPLOAD_SECONDS = 5.0
#: The init's own faults are not the program's.
_NOT_FORWARDED = {signal.SIGSEGV, signal.SIGBUS, signal.SIGILL}
_JOB_CONTROL_STOPS = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)


def fork_program() -> _socket.socket:
    """Fork, and return in the child only. The parent exits with the child's status, or with 128 plus its signal.

    If the child connects the returned socket to its uploader, the parent also waits until the uploader has exited.
    """
    uploader, forwarded = _socket.socket(_socket.AF_UNIX), signal.valid_signals() - _NOT_FORWARDED
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, forwarded)
    on_child = signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the kernel discards the status
    if program := os.fork():
        _serve(program, forwarded, uploader)
    init_group = os.getpgrp()
    os.setpgid(0, 0)
    _pass_terminal(init_group, os.getpid())
    signal.signal(signal.SIGCHLD, on_child)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return uploader


def _serve(program: int, forwarded: set[signal.Signals], uploader: _socket.socket) -> NoReturn:
    while not _reap_orphans(program):
        number = signal.sigwaitinfo(forwarded).si_signo
        if number == signal.SIGCHLD:
            _follow_stop(program)
        elif number == signal.SIGCONT and os.getpgid(program) == program:
            _pass_terminal(os.getpgrp(), program)
            os.killpg(program, number)  # the terminal stops the whole group
        else:
            os.kill(program, number)
    _pass_terminal(program, os.getpgrp())
    # The program stays a zombie meanwhile, so the uploader can read its status on any kernel.
    with suppress(OSError):
        uploader.settimeout(_MAX_UPLOAD_SECONDS)
        uploader.recv(1)
    status = os.waitstatus_to_exitcode(os.waitpid(program, 0)[1])
    os._exit(status if status >= 0 else 128 - status)


def _pass_terminal(owner: int, successor: int) -> None:
    """Move the terminal from one process group to another, if the first has it. SIGTTOU must be blocked."""
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) == owner:
            os.tcsetpgrp(terminal.fileno(), successor)


def _follow_stop(program: int) -> None:
    """Stop too if job control has stopped the program, because a shell watches only the init."""
    with suppress(ChildProcessError):  # it has exited
        child = os.waitid(os.P_PID, program, os.WSTOPPED | os.WNOHANG)
        if child is not None and child.si_status in _JOB_CONTROL_STOPS:
            signal.raise_signal(signal.SIGTSTP)
            signal.pthread_sigmask(signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTSTP]))


def _reap_orphans(program: int) -> bool:
    """Collect the adopted processes that have exited. Return whether the program has exited."""
    while (child := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and child.si_pid != program:
        os.waitpid(child.si_pid, 0)
    return child is not None
