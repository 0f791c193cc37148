"""The calm view of ``up`` for a person at a terminal. A pipe or a service manager gets all lines instead."""

import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

#: The size at which the log file is renamed to ``NAME.1``, replacing the previous one.
MAX_LOG_BYTES = 8 << 20

_COLOURS = re.compile(rb"\x1b\[\d+m")
#: Lines that report normal operation: informational events, shutdowns, and the end of the compilation.
_ROUTINE = re.compile(
    rb"\S+ +\| [\d:.]+ (?:INFO|DEBUG) "
    rb"|redis +\| .*(?:scheduling shutdown|requested shutdown|ready to exit)"
    rb"|\S+ +\| worker: Warm shutdown"
    rb"|kernels +\| compiled "
)
_PROGRESS = re.compile(rb"kernels +\| compiling ")
_CLEAR_LINE = b"\r\x1b[K"


class Terminal:
    """Shows progress on one line and hides routine lines. All lines are appended to the file ``log``."""

    def __init__(self, show: Callable[[bytes], object], log: Path) -> None:
        self._show = show
        self._log = log
        self._has_progress = False  # whether the cursor is at the end of a progress line

    def write(self, lines: bytes) -> None:
        """Take complete lines from a :class:`~phlareweb.server.up.console.Console`."""
        self._append_to_log(_COLOURS.sub(b"", lines))
        for line in lines.split(b"\n")[:-1]:
            plain = _COLOURS.sub(b"", line)
            if not _ROUTINE.match(plain):
                start = _CLEAR_LINE if self._has_progress else b""
                self._has_progress = _PROGRESS.match(plain) is not None
                self._show(start + line + (b"" if self._has_progress else b"\n"))

    def _append_to_log(self, lines: bytes) -> None:
        with suppress(OSError):  # a full disk must not stop the server
            with self._log.open("ab") as file:
                file.write(lines)
                is_full = file.tell() > MAX_LOG_BYTES
            if is_full:
                self._log.replace(f"{self._log}.1")
