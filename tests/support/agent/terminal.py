"""Runs a command whose stderr is a terminal."""

from __future__ import annotations

import os
import pty
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

_PROMPT = b"\0$ "


class TerminalRun(NamedTuple):
    lines: list[str]  #: what the terminal showed when the command exited
    stdout: str
    status: int


def run_in_terminal(command: Sequence[str], variables: Mapping[str, str], folder: Path | None = None) -> TerminalRun:
    terminal, device = pty.openpty()

    def read_until_prompt() -> bytes:
        output = b""
        while _PROMPT not in output:
            output += os.read(terminal, 1 << 16)
        return output.partition(_PROMPT)[0]

    with ThreadPoolExecutor(1) as reader:
        shown = reader.submit(read_until_prompt)
        try:
            done = subprocess.run(
                command, stdout=subprocess.PIPE, stderr=device, env=variables, cwd=folder, text=True, timeout=200
            )
        finally:
            os.write(device, _PROMPT)  # as a shell would
    os.close(device)
    os.close(terminal)
    return TerminalRun(shown.result().decode().splitlines(), done.stdout, done.returncode)
