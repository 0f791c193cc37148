"""Starts a command that the kernel kills when its parent exits, for whatever reason.

This script is run as ``python -I -S launch.py <parent pid> <command> ...``, and takes a few milliseconds before it
executes the command. A ``preexec_fn`` could do the same, but is not safe in a process with threads. This module only
imports the standard library.
"""

import ctypes
import os
import signal
import sys

_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36


def launcher() -> list[str]:
    """Return a command prefix that makes a child process die with the calling process."""
    return [sys.executable, "-I", "-S", __file__, str(os.getpid())]


def die_with_parent(parent: int) -> None:
    """Make the kernel kill this process when ``parent`` exits. Linux only; the setting survives ``exec``.

    The signal is SIGKILL. A graceful shutdown would be impossible anyway, because the embedded Redis dies at the same
    time. Ingesters recover their data from the WAL.
    """
    if sys.platform != "linux":
        return
    _prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))
    if os.getppid() != parent:  # the parent exited before prctl took effect
        os.kill(os.getpid(), signal.SIGKILL)


def adopt_orphans() -> None:
    """Make this process a child subreaper, so that it adopts orphaned descendants. Linux only."""
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)


def _prctl(option: int, value: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(option, value, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), f"prctl({option})")


if __name__ == "__main__":
    die_with_parent(int(sys.argv[1]))
    os.execvp(sys.argv[2], sys.argv[2:])
