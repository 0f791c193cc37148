"""Runs ``python`` in a process that has loaded our code: the tests' side of :mod:`tests.support.cluster.preloader`.

Loading the code is most of the work of starting a cluster, and nearly all of other commands. A run of the tests has a
hundred of each, and one such process, whoever of pytest-xdist's workers asks.
"""

from __future__ import annotations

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

from phlareweb.up.forks import WHILE_LOADING

ROOT = Path(__file__).resolve().parents[3]
#: The first has to wait until the code is loaded, on a machine that may be busy.
_PATIENCE_SECONDS = 240.0
#: Settings of whoever runs the tests, and what tells a process that it runs them for pytest-xdist.
_OF_THE_RUN = ("PHLARE_", "DJANGO_", "PYTEST_XDIST_")


def clean_environment() -> dict[str, str]:
    """The environment without settings of whoever runs the tests."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(_OF_THE_RUN)}
    return {**kept, "PYTHONWARNINGS": "", "PHLARE_LOG_FORMAT": "json"}


class LaunchedProcess:
    """A running command: what a test needs of ``subprocess.Popen``."""

    def __init__(self, report: IO[bytes]) -> None:
        """``report`` has a line with the process id, and at the end one with the exit code."""
        self._report = report
        self.returncode: int | None = None
        self.pid = self._next_number(_PATIENCE_SECONDS)

    def poll(self) -> int | None:
        """Return the exit code, minus the signal's number for one that was killed, or None while it runs."""
        if self.returncode is None and select.select([self._report], [], [], 0)[0]:
            self.wait()
        return self.returncode

    def wait(self, timeout: float = _PATIENCE_SECONDS) -> int:
        """Wait for the end, and return the exit code."""
        if self.returncode is None:
            self.returncode = self._next_number(timeout)
            self._report.close()
        return self.returncode

    def send_signal(self, number: int) -> None:
        """Send a signal, unless it has ended."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """kill -9, unless it has ended."""
        self.send_signal(signal.SIGKILL)

    def _next_number(self, timeout: float) -> int:
        if not select.select([self._report], [], [], timeout)[0]:
            raise subprocess.TimeoutExpired("manage.py", timeout)
        return int(self._report.readline())


def manage(arguments: Sequence[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """Run a command of ``manage.py`` to its end."""
    return run(["manage.py", *arguments], environment)


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """Run ``python`` with these arguments to its end, as ``subprocess.run`` does."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        code = launch(arguments, environment, output, errors).wait()
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess(arguments, code, output.read().decode(), errors.read().decode())


def launch(
    arguments: Sequence[str], environment: Mapping[str, str], output: IO[bytes], errors: IO[bytes] | None = None
) -> LaunchedProcess:
    """Run ``python`` with these arguments and variables: ``manage.py``, ``-m MODULE`` or ``-c CODE``, and what follows.

    ``errors`` go to ``output`` unless there is a file.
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
    """Return a connection to the process that has loaded the code. What is started over it ends with this process."""
    run = os.getppid() if "PYTEST_XDIST_WORKER" in os.environ else os.getpid()
    address = f"\0phlareweb-tests-{run}"
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    while connection.connect_ex(address) == errno.ECONNREFUSED:
        _load(address, run)
    return connection


#: Python warns of a process that runs while nobody knows it any more.
_started: list[subprocess.Popen[bytes]] = []


def _load(address: str, run: int) -> None:
    """Start the process that loads the code, unless another has just done so; it ends with process ``run``."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        try:
            listener.bind(address)
        except OSError:
            return
        listener.listen()
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.cluster.preloader", str(listener.fileno()), str(run)],
            cwd=ROOT,
            env={**clean_environment(), **WHILE_LOADING},
            stdin=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
        )
    _started.append(process)
