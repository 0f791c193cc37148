"""Lets ``phlare run`` stay the program's parent, where its exit must wait for the uploader of a killed program.

The kernel kills all processes of a container when its process 1 ends. So as process 1, or with ``--init``, this is a
minimal init like ``tini``, which ends only after the last upload. The same is needed below a container's entry script,
and if the caller expects files.

The parent and the program are in different process groups. So each signal reaches either of them, and the parent
forwards all that it receives.
"""

from __future__ import annotations

import _socket
import os
import signal
from contextlib import suppress
from typing import NoReturn

from phlareweb.agent.delivery.procfs import parent_pid, read_file

#: The uploader waits two seconds for the server. Docker kills a container ten seconds after SIGTERM.
_MAX_UPLOAD_SECONDS = 5.0
#: The report of a large run takes a while.
_MAX_REPORT_SECONDS = 60.0
#: The programs that a container's entry point usually consists of. Each exits as soon as its command does.
_SHELLS = ("sh", "bash", "dash", "ash", "ksh", "zsh")
_LAUNCHERS = ("tini", "tini-static", "docker-init", "podman-init", "catatonit", "dumb-init", "uv", "uvx", "timeout")
_PR_SET_PDEATHSIG = 1
#: The init's own faults are not the program's.
_NOT_FORWARDED = {signal.SIGSEGV, signal.SIGBUS, signal.SIGILL}
_JOB_CONTROL_STOPS = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)


def is_below_entry_script() -> bool:
    """Return whether all ancestors, up to process 1, are scripts and launchers that exit with this command."""
    pid: int | None = os.getppid()
    while pid:
        program, *arguments = os.fsdecode(read_file(pid, "cmdline")).rstrip("\0").split("\0")
        is_interactive = all(argument.startswith("-") for argument in arguments)
        if (name := os.path.basename(program)) not in _LAUNCHERS and (name not in _SHELLS or is_interactive):
            return False
        if pid == 1:
            return True
        pid = parent_pid(pid)
    return False


def fork_program() -> _socket.socket:
    """Fork, and return in the child only. The parent exits with the child's status, or with 128 plus its signal.

    The child gets its own process group, which owns the terminal. If it connects the returned socket to its uploader,
    the parent also waits until the uploader has closed the connection.
    """
    return _fork(_MAX_UPLOAD_SECONDS, keeps_group=False, imitates_program=False)


def fork_unobtrusively(is_in_container: bool) -> _socket.socket | None:
    """Like :func:`fork_program`, for a caller that has not asked for an init, and must notice as little as possible.

    The program stays in the caller's process group, a signal that kills it also kills the parent, and vice versa. The
    leader of a group cannot leave it. Outside a container and a shell's foreground, it then returns None without a
    fork, because signals for the group would miss the program's children.
    """
    is_leader = os.getpgrp() == os.getpid()
    if is_leader and not is_in_container and not _has_terminal():
        return None
    parent, seconds = os.getpid(), _MAX_UPLOAD_SECONDS if is_in_container else _MAX_REPORT_SECONDS
    uploader = _fork(seconds, keeps_group=not is_leader, imitates_program=True)
    with suppress(ImportError, OSError, AttributeError):  # Python may be built without ctypes
        import ctypes

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    if os.getppid() != parent:
        signal.raise_signal(signal.SIGKILL)
    return uploader


def _fork(wait_seconds: float, keeps_group: bool, imitates_program: bool) -> _socket.socket:
    uploader, forwarded = _socket.socket(_socket.AF_UNIX), signal.valid_signals() - _NOT_FORWARDED
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, forwarded)
    on_child = signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the kernel discards the status
    if program := os.fork():
        if keeps_group:
            # With a parent in another group of its session, the program's exit could orphan the caller's group. If a
            # member of that is stopped, the kernel then sends SIGHUP to all.
            os.setsid()
        if imitates_program:  # the other end of a pipe must notice when the program closes it
            os.closerange(0, uploader.fileno())
            os.closerange(uploader.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
        _forward_signals(program, forwarded, follows_job_control=not keeps_group)
        # The program stays a zombie meanwhile, so the uploader can read its status on any kernel.
        with suppress(OSError):
            uploader.settimeout(wait_seconds)
            uploader.recv(1)
        _exit_like(os.waitstatus_to_exitcode(os.waitpid(program, 0)[1]), imitates_program)
    if not keeps_group:
        init_group = os.getpgrp()
        os.setpgid(0, 0)
        _pass_terminal(init_group, os.getpid())
    signal.signal(signal.SIGCHLD, on_child)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return uploader


def _forward_signals(program: int, forwarded: set[signal.Signals], follows_job_control: bool) -> None:
    """Return when the program has exited."""
    while not _reap_orphans(program):
        number = signal.sigwaitinfo(forwarded).si_signo
        if number == signal.SIGCHLD:
            if follows_job_control:
                _follow_stop(program)
        elif number == signal.SIGCONT and follows_job_control and os.getpgid(program) == program:
            _pass_terminal(os.getpgrp(), program)
            os.killpg(program, number)  # the terminal stops the whole group
        else:
            os.kill(program, number)
    if follows_job_control:
        _pass_terminal(program, os.getpgrp())


def _exit_like(status: int, repeats_signal: bool) -> NoReturn:
    """Exit with the program's status, or for its negated signal."""
    if status < 0 and repeats_signal:
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a second dump could replace the program's
        with suppress(OSError):  # SIGKILL has no handler
            signal.signal(-status, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [-status])
        signal.raise_signal(-status)
    os._exit(status if status >= 0 else 128 - status)


def _has_terminal() -> bool:
    """Return whether this process group is in the foreground of a terminal."""
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False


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
