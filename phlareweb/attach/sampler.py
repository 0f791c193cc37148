"""Runs py-spy, which samples wall time, native frames, and the Python versions that ``cpu_sampler`` cannot read."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

#: How long py-spy may take to write its output.
_END_SECONDS = 30


class SamplerError(Exception):
    """py-spy wrote no output. The exception carries py-spy's error message."""


@dataclass(frozen=True, slots=True)
class Sampler:
    """The options of py-spy."""

    program: str
    pid: int
    rate_hz: int
    with_children: bool
    with_waiting: bool  #: whether to include idle threads
    with_native: bool = False  #: whether to include C, C++ and Cython frames

    def command(self, seconds: int, output: Path) -> Sequence[str]:
        """Return the command line."""
        options = {"--subprocesses": self.with_children, "--idle": self.with_waiting, "--native": self.with_native}
        return [
            *(self.program, "record", "--pid", str(self.pid), "--rate", str(self.rate_hz), "--duration", str(seconds)),
            *("--format", "speedscope", "--output", str(output), "--threads", "--full-filenames"),
            *(option for option, is_wanted in options.items() if is_wanted),
        ]


def find_program() -> str | None:
    """Return the path of py-spy. Look next to this Python executable, where pip installs it, and then in PATH."""
    here = os.path.dirname(sys.executable)
    return shutil.which("py-spy", path=os.pathsep.join([here, os.environ.get("PATH", os.defpath)]))


class Recording:
    """One run of the sampler."""

    def __init__(self, sampler: Sampler, seconds: int) -> None:
        self._folder = TemporaryDirectory(prefix="phlare-")
        self._output = Path(self._folder.name, "samples")
        self._errors = Path(self._folder.name, "errors")
        with self._errors.open("wb") as errors:
            self._process = subprocess.Popen(
                sampler.command(seconds, self._output),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=errors,
                start_new_session=True,  # Ctrl-C goes to this process only, which then stops py-spy
            )

    def wait(self, seconds: float) -> bool:
        """Wait up to ``seconds``; return whether py-spy has exited."""
        try:
            self._process.wait(seconds)
        except subprocess.TimeoutExpired:
            return False
        return True

    def end(self) -> None:
        """Make py-spy write its output and exit."""
        if self._process.poll() is None:
            self._process.send_signal(signal.SIGINT)

    def read(self) -> bytes:
        """Return the output, a speedscope file. Raises SamplerError."""
        with self._folder:
            try:
                self._process.wait(_END_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
            try:
                return self._output.read_bytes()
            except OSError:
                said = self._errors.read_text(encoding="utf-8", errors="replace")
                lines = [line.removeprefix("Error: ") for line in said.splitlines() if line.startswith("Error: ")]
                raise SamplerError(" ".join(lines) or said.strip() or "no reason was given") from None
