"""Runs ``python`` in a process with preloaded code. This is the client of :mod:`tests.support.cluster.preloader`.

Imports take most of the time of starting a cluster, and nearly all the time of other commands. A test run has about a
hundred of each, and all pytest-xdist workers share one preloader.
"""

from __future__ import annotations

import atexit
import errno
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

ROOT = Path(__file__).resolve().parents[3]
#: The profiler's tests also run on a Python that is too old for the server.
SERVER_PYTHON = sys.executable if sys.version_info >= (3, 15) else str(ROOT / ".venv" / "bin" / "python")
_PRINT_VARIABLES = "import json; from phlareweb.server.up import forks; print(json.dumps(forks.WHILE_LOADING))"
#: The first launch waits for the imports, possibly on a busy machine.
_PATIENCE_SECONDS = 240.0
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
        self.pid = self._next_number(_PATIENCE_SECONDS)

    def poll(self) -> int | None:
        """Return the exit code, the negated signal number if the process was killed, or None while it runs."""
        if self.returncode is None and select.select([self._report], [], [], 0)[0]:
            self.wait()
        return self.returncode

    def wait(self, timeout: float = _PATIENCE_SECONDS) -> int:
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
    return LaunchedProcess(open(reader, "rb", buffering=0))


@cache
def _loaded() -> socket.socket:
    """Return a connection to the preloader. Programs started through the connection end when this process ends."""
    run = os.getppid() if "PYTEST_XDIST_WORKER" in os.environ else os.getpid()
    address = f"\0phlareweb-tests-{run}"
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    while connection.connect_ex(address) == errno.ECONNREFUSED:
        _load(address, run)
    atexit.register(connection.close)
    return connection


def _load(address: str, run: int) -> None:
    """Start the preloader, unless another worker just has. The preloader exits when process ``run`` exits."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        try:
            listener.bind(address)
        except OSError:
            return
        listener.listen()
        listener.set_inheritable(True)
        # Not a Popen, which must be waited for: the preloader outlives the worker that starts it.
        while_loading = json.loads(subprocess.check_output([SERVER_PYTHON, "-c", _PRINT_VARIABLES], cwd=ROOT))
        preloader = [SERVER_PYTHON, "-m", "tests.support.cluster.preloader", str(listener.fileno()), str(run)]
        os.posix_spawnp(
            "env",
            ["env", f"--chdir={ROOT}", *preloader],
            {**clean_environment(), **while_loading},
            file_actions=[(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)],
        )
