"""The supervisor's operating system layer, which manages child processes and their output."""

import contextlib
import os
import selectors
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any

from phlareweb.server.up.forks import ForkedProcess, Forks, bury_strangers, execute

#: Maximum bytes read from one process at a time, so that a noisy process does not starve the others.
_READ_BYTES = 64 * 1024


class Children:
    """Starts, signals and reaps processes by name, and forwards their output. Not thread-safe.

    ``on_output(name, data)`` is called as output arrives, and with empty ``data`` at the end of the stream.
    """

    def __init__(self, work_dir: Path, on_output: Callable[[str, bytes], None], forks: Forks | None = None) -> None:
        """If ``forks`` is given, processes are forked from the fork server where possible."""
        self._work_dir = work_dir
        self._on_output = on_output
        self._forks = forks
        self._running: dict[str, subprocess.Popen[bytes] | ForkedProcess] = {}
        self._selector = selectors.DefaultSelector()

    def start(self, name: str, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start a process."""
        child = (self._forks and self._forks.start(command, environment)) or self._execute(command, environment)
        stream = _stdout(child)
        os.set_blocking(stream.fileno(), False)
        self._selector.register(stream, selectors.EVENT_READ, name)
        self._running[name] = child

    def _execute(self, command: Sequence[str], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
        inherited = self._forks and self._forks.pass_socket(command, environment)
        with inherited or contextlib.nullcontext():
            return execute(command, environment, self._work_dir, inherited or None)

    def terminate(self, name: str) -> None:
        """Send SIGTERM to a process."""
        with contextlib.suppress(KeyError):
            self._running[name].terminate()

    def kill(self, name: str) -> None:
        """Send SIGKILL to a process and its process group."""
        with contextlib.suppress(KeyError, ProcessLookupError):
            os.killpg(self._running[name].pid, signal.SIGKILL)

    def wake_on(self, stream: Any) -> None:
        """Make :meth:`wait` return when ``stream`` is readable. Its content is discarded."""
        self._selector.register(stream, selectors.EVENT_READ, None)

    def wait(self, seconds: float) -> None:
        """Wait up to ``seconds`` for output or a wake-up, and forward the output."""
        for key, _ in self._selector.select(seconds):
            data = b""
            with contextlib.suppress(BlockingIOError):
                data = os.read(key.fd, _READ_BYTES)
            if key.data is not None:
                self._on_output(key.data, data)
            if key.data is not None and not data:
                self._selector.unregister(key.fileobj)

    def reap(self) -> list[tuple[str, int]]:
        """Return the names and exit codes of processes that exited since the last call, and kill their descendants."""
        ended = [(name, code) for name, child in self._running.items() if (code := child.poll()) is not None]
        for name, _ in ended:
            self.kill(name)  # a server may have left workers behind
            self._drain(name, _stdout(self._running.pop(name)))
        if self._forks:
            bury_strangers({child.pid for child in self._running.values()})
        return ended

    def close(self) -> None:
        """Kill all remaining processes."""
        for name, child in list(self._running.items()):
            self.kill(name)
            child.wait()
            self._drain(name, _stdout(child))
        self._running.clear()
        self._selector.close()

    def _drain(self, name: str, stream: IO[bytes]) -> None:
        """Forward the remaining output of a process that has exited."""
        if not stream.closed:
            with contextlib.suppress(KeyError):
                self._selector.unregister(stream)
            with contextlib.suppress(BlockingIOError):
                while data := os.read(stream.fileno(), _READ_BYTES):
                    self._on_output(name, data)
            stream.close()
        self._on_output(name, b"")


def _stdout(child: subprocess.Popen[bytes] | ForkedProcess) -> IO[bytes]:
    if child.stdout is None:
        raise AssertionError("every child is started with a pipe")
    return child.stdout
