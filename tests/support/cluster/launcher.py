"""Runs ``python`` in a process with preloaded code. This is the client of :mod:`tests.support.cluster.preloader`.

Imports take most of the time of starting a cluster, and nearly all the time of other commands. A test run has about a
hundred of each. Each pytest-xdist worker has its own preloader, so that it is charged the CPU time of its clusters.
"""

from __future__ import annotations

import atexit
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import IO

from tests.support.waiting import HANG_SECONDS

ROOT = Path(__file__).resolve().parents[3]
#: Identifies the test file that has started a process; see :mod:`tests.ci.leftovers`.
OWNER_VARIABLE = "OWNING_TESTS"
_PRINT_VARIABLES = "import json; from phlareweb.server.up import forks; print(json.dumps(forks.WHILE_LOADING))"
#: The developer's own settings, and the variables that identify a pytest-xdist worker.
_OF_THE_RUN = ("PHLARE_", "DJANGO_", "PYTEST_XDIST_")


def clean_environment() -> dict[str, str]:
    """Return the environment without the developer's own settings."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(_OF_THE_RUN)}
    return {**kept, "PYTHONWARNINGS": "", "PHLARE_LOG_FORMAT": "json"}


class LaunchedProcess:
    """A running command, with the part of the ``subprocess.Popen`` interface that tests need."""

    def __init__(self, report: IO[bytes]) -> None:
        """``report`` delivers a line with the process id, and later a line with the exit code."""
        self._report = report
        self.returncode: int | None = None
        self.pid = self._next_number(HANG_SECONDS)

    def poll(self) -> int | None:
        """Return the exit code, the negated signal number if the process was killed, or None while it runs."""
        if self.returncode is None and select.select([self._report], [], [], 0)[0]:
            self.wait()
        return self.returncode

    def wait(self, timeout: float = HANG_SECONDS) -> int:
        """Wait for the process to exit, and return the exit code."""
        if self.returncode is None:
            self.returncode = self._next_number(timeout)
            self._report.close()
        return self.returncode

    def send_signal(self, number: int) -> None:
        """Send a signal, unless the process has exited."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """Send SIGKILL, unless the process has exited."""
        self.send_signal(signal.SIGKILL)

    def _next_number(self, timeout: float) -> int:
        if not select.select([self._report], [], [], timeout)[0]:
            raise subprocess.TimeoutExpired("manage.py", timeout)
        return int(self._report.readline())


_launched: list[LaunchedProcess] = []


def manage(arguments: Sequence[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """Run a ``manage.py`` command to completion."""
    return run(["manage.py", *arguments], environment)


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """Run ``python`` with these arguments to completion, as ``subprocess.run`` does."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        code = launch(arguments, environment, output, errors).wait()
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess(arguments, code, output.read().decode(), errors.read().decode())


def launch(
    arguments: Sequence[str], environment: Mapping[str, str], output: IO[bytes], errors: IO[bytes] | None = None
) -> LaunchedProcess:
    """Start ``python`` with these variables and arguments, which begin with ``manage.py``, ``-m MODULE`` or ``-c
    CODE``.

    Standard error goes to ``output`` unless ``errors`` is given.
    """
    reader, writer = os.pipe()
    request = json.dumps({"arguments": arguments, "environment": environment}).encode()
    try:
        socket.send_fds(_loaded(), [request], [output.fileno(), (errors or output).fileno(), writer])
    finally:
        os.close(writer)
    process = LaunchedProcess(os.fdopen(reader, "rb", buffering=0))
    _launched.append(process)
    return process


def running_processes() -> list[LaunchedProcess]:
    """Return the launched processes that have not exited."""
    _launched[:] = [process for process in _launched if process.poll() is None]
    return _launched.copy()


@cache
def _loaded() -> socket.socket:
    """Return a connection to the preloader. Programs started through the connection end when this process ends."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    atexit.register(ours.close)
    with theirs:
        theirs.set_inheritable(True)
        while_loading = json.loads(subprocess.check_output([sys.executable, "-c", _PRINT_VARIABLES], cwd=ROOT))
        preloader = [sys.executable, "-m", "tests.support.cluster.preloader", str(theirs.fileno())]
        # Not a Popen, which must be waited for: the preloader ends only after this process.
        os.posix_spawnp(
            "env",
            ["env", f"--chdir={ROOT}", f"--unset={OWNER_VARIABLE}", *preloader],
            {**clean_environment(), **while_loading},
            file_actions=[(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)],
        )
    return ours
