"""py-spy, a program of its own: reads the stacks of running Python processes from outside."""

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

#: How long it may take to write down what it saw.
_END_SECONDS = 30


class SamplerFailed(Exception):
    """py-spy saw nothing. Says why, in its words."""


@dataclass(frozen=True, slots=True)
class Sampler:
    """How it looks, and at whom."""

    program: str
    pid: int
    rate_hz: int
    with_children: bool
    with_waiting: bool  #: also threads that have nothing to do
    with_native: bool = False  #: also frames of C, C++ and Cython

    def command(self, seconds: int, output: Path) -> Sequence[str]:
        """Return the words that start it."""
        options = {"--subprocesses": self.with_children, "--idle": self.with_waiting, "--native": self.with_native}
        return [
            *(self.program, "record", "--pid", str(self.pid), "--rate", str(self.rate_hz), "--duration", str(seconds)),
            *("--format", "speedscope", "--output", str(output), "--threads", "--full-filenames"),
            *(option for option, is_wanted in options.items() if is_wanted),
        ]


def find_program() -> str | None:
    """Return where py-spy is: beside this Python, as pip installs it, or where programs are."""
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
                start_new_session=True,  # a Ctrl-C is for us, who end it
            )

    def wait(self, seconds: float) -> bool:
        """Wait for its end; returns whether it has come."""
        try:
            self._process.wait(seconds)
        except subprocess.TimeoutExpired:
            return False
        return True

    def end(self) -> None:
        """Have it write down what it saw so far."""
        if self._process.poll() is None:
            self._process.send_signal(signal.SIGINT)

    def read(self) -> bytes:
        """Return what it saw, as a speedscope file. Raises SamplerFailed."""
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
                raise SamplerFailed(" ".join(lines) or said.strip() or "it gave no reason") from None
