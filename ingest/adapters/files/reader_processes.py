"""A pool of subprocesses that parse files, because parsing a large file holds the GIL for seconds.

Subprocesses start on demand and exit after an idle timeout, so an idle web server has no such subprocesses.

Files of 512 KiB or more are parsed in separate processes, because one could hold the GIL for a second.
"""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from ingest.adapters.files.reader_messages import decode_response, encode, receive, send
from ingest.profiles.reasons import Reason, Rejection

_BUSY = Rejection(Reason.DEADLINE, "The server is busy parsing other large files. Try again later.")


@dataclass(frozen=True, slots=True)
class ReaderLimits:
    """Resource limits of the file reader pool."""

    processes: int = 2
    file_seconds: int = 60  #: CPU time per file
    wait_seconds: float = 300.0  #: how long to wait for a free process
    callers: int = 16  #: maximum number of running and waiting calls, each of which blocks a request thread
    idle_seconds: float = 30.0  #: an idle process exits after this long
    memory_bytes: int = 1 << 30  #: per process
    advice: str = "upload a shorter recording"  #: shown when a file exceeds a limit


class ReaderProcesses:
    """Calls functions in a bounded pool of subprocesses."""

    def __init__(self, folder: Path, limits: ReaderLimits, program: str = "ingest.adapters.files.file_reader") -> None:
        """Create the pool. ``folder`` is the working directory of the subprocesses, which run the module
        ``program``.
        """
        self._folder = folder
        self._program = program
        self._limits = limits
        self._free = threading.BoundedSemaphore(limits.processes)
        self._callers = threading.BoundedSemaphore(limits.callers)
        self._lock = threading.Lock()
        self._idle: dict[subprocess.Popen[bytes], threading.Timer] = {}

    def call[T](self, function: Callable[..., T | Rejection], data: bytes, *arguments: Any) -> T | Rejection:
        """Call ``function(data, *arguments)`` in a subprocess and return its result.

        Returns a Rejection if the pool is busy or the call exceeds its CPU or memory limit. Raises RuntimeError if the
        function raised an exception; the traceback is logged.
        """
        if not self._callers.acquire(blocking=False):
            return _BUSY
        try:
            if not self._free.acquire(timeout=self._limits.wait_seconds):
                return _BUSY
            try:
                return self._call(function, data, arguments)
            finally:
                self._free.release()
        finally:
            self._callers.release()

    def _call(self, function: Callable[..., Any], data: bytes, arguments: tuple[Any, ...]) -> Any:
        process = self._acquire()
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            send(process.stdin, function.__name__.encode(), encode(arguments), data)
            rejection, result = receive(process.stdout), receive(process.stdout)
        except OSError, EOFError:
            return self._why_it_ended(process)
        self._release(process)
        return msgspec.msgpack.decode(rejection, type=Rejection | None) or decode_response(function, result)

    def _acquire(self) -> subprocess.Popen[bytes]:
        with self._lock:
            if self._idle:
                process, timer = self._idle.popitem()
                timer.cancel()
                return process
        limits = [str(self._limits.file_seconds), str(self._limits.memory_bytes)]
        command = [sys.executable, "-m", self._program, *limits]
        # OpenBLAS reserves memory for a thread per core, which on a large host would use up the memory limit.
        environment = {**os.environ, "OPENBLAS_NUM_THREADS": "1"}
        return subprocess.Popen(
            command, cwd=self._folder, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def _release(self, process: subprocess.Popen[bytes]) -> None:
        timer = threading.Timer(self._limits.idle_seconds, self._end_idle, (process,))
        timer.daemon = True
        with self._lock:
            self._idle[process] = timer
        timer.start()

    def _end_idle(self, process: subprocess.Popen[bytes]) -> None:
        with self._lock:
            is_idle = self._idle.pop(process, None) is not None
        if is_idle:
            _end(process)

    def _why_it_ended(self, process: subprocess.Popen[bytes]) -> Rejection:
        code = _end(process)
        if code == -signal.SIGPROF:
            why = f"reading the file takes more than {self._limits.file_seconds} s of CPU time"
        elif code < 0:
            why = f"reading the file takes more than {self._limits.memory_bytes >> 20} MiB of memory"
        else:
            raise RuntimeError(f"the process that reads files ended with status {code}")
        return Rejection(Reason.PROFILE_SIZE_LIMIT, f"{why}; {self._limits.advice}")


def _end(process: subprocess.Popen[bytes]) -> int:
    """Stop a process by closing its pipes, and return its exit status."""
    for stream in (process.stdin, process.stdout):
        try:
            if stream is not None:
                stream.close()
        except OSError:
            pass  # already exited, so the buffer cannot be flushed
    try:
        return process.wait(5)
    except subprocess.TimeoutExpired:
        process.kill()
        return process.wait()
