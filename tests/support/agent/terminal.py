"""Runs a command whose stderr is a terminal."""

from __future__ import annotations

import os
import pty
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests.support.waiting import HANG_SECONDS

_PROMPT = b"\0$ "


class TerminalRun(NamedTuple):
    lines: list[str]  #: what the terminal showed
    stdout: str
    status: int


def run_in_terminal(
    command: Sequence[str], variables: Mapping[str, str], folder: Path | None = None, waits_for_uploader: bool = False
) -> TerminalRun:
    """Read the terminal until the command exits, or with ``waits_for_uploader`` until no process has it open.

    A program waits at most three seconds for its summary, which may be too short on a loaded machine.
    """
    terminal, device = pty.openpty()

    def read_terminal() -> bytes:
        output = b""
        with suppress(OSError):  # the last process has closed it
            while _PROMPT not in output:
                output += os.read(terminal, 1 << 16)
        return output.partition(_PROMPT)[0]

    with ThreadPoolExecutor(1) as reader:
        shown, done = reader.submit(read_terminal), None
        try:
            done = subprocess.run(
                command,
                stdout=subprocess.PIPE,
                stderr=device,
                env=variables,
                cwd=folder,
                text=True,
                timeout=HANG_SECONDS,
            )
        finally:
            if done is None or not waits_for_uploader:
                os.write(device, _PROMPT)  # as a shell would
            os.close(device)
    os.close(terminal)
    return TerminalRun(shown.result().decode().splitlines(), done.stdout, done.returncode)
