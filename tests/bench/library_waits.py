"""Compares the table of lines with the clocks of the scripts in ``waiting/clients.py``, for ``bench_waits.py``."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from tests.support.clients.toolchains import python_with
from tests.support.cluster.cluster import clean_environment

#: By the name of its script.
LIBRARIES = {
    "websockets": "websockets==17.4",
    "pyzmq": "pyzmq==27.3.0",
    "asyncssh": "asyncssh==2.26.0",
    "paramiko": "paramiko==5.1.0",
    "tornado": "tornado==6.6.2",
    "twisted": "Twisted==26.10.0",
    "dask": "dask==2027.1.0",
    "curl_cffi": "curl_cffi==0.18.0",
    "socketio": "python-socketio==5.20.1",
}
_SERVER_PACKAGE = "aiohttp==3.14.5"
_CLIENTS, _SERVERS = (Path(__file__).parent / "waiting" / name for name in ("clients.py", "servers.py"))
#: A few samples on a busy machine. The shortest step takes 1.5 s.
_TOLERANCE_SECONDS = 0.4
_OTHER_LINES = "other lines"
_ENCLOSING_FUNCTIONS = ("start_loop", "await_step")


class Outcome(StrEnum):
    RIGHT = "right"
    GAP = "honest gap"  #: a step lacks time, which is in a row without a line, or on a line that encloses the step
    WRONG = "wrong line"  #: a line has more time than it took


class LibraryResult(NamedTuple):
    """The seconds of each step, and of the script's other lines."""

    library: str
    shown: Mapping[str, float]
    true: Mapping[str, float]

    @property
    def outcome(self) -> Outcome:
        errors = {step: self.shown.get(step, 0) - seconds for step, seconds in self.true.items()}
        if max(errors.values()) > _TOLERANCE_SECONDS:
            return Outcome.WRONG
        del errors[_OTHER_LINES]  # their true time includes the interpreter's start and exit
        return Outcome.GAP if min(errors.values()) < -_TOLERANCE_SECONDS else Outcome.RIGHT


def measure_libraries(libraries: Sequence[str]) -> Iterator[LibraryResult]:
    """Run the script of each library against servers of its own."""
    python = python_with(*LIBRARIES.values(), _SERVER_PACKAGE)
    with subprocess.Popen([python, _SERVERS], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as servers:
        assert servers.stdout is not None
        ports = servers.stdout.readline()
        for library in libraries:
            yield _measure(library, [str(python), str(_CLIENTS), library, ports])


def _measure(library: str, command: Sequence[str]) -> LibraryResult:
    with tempfile.TemporaryDirectory() as folder:
        steps = json.loads(_phlare(folder, "run", "--save", "saved", "--", *command))
        run = json.loads(_phlare(folder, "show", "saved", "--json"))
    shown: Counter[str] = Counter()
    for row in run["lines"]:
        function = row["function"].rpartition(".")[2]
        if row["file"] == str(_CLIENTS) and function not in _ENCLOSING_FUNCTIONS:
            shown[next((step for step in steps if function.startswith(step)), _OTHER_LINES)] += row["duration_ns"] / 1e9
    return LibraryResult(library, shown, steps | {_OTHER_LINES: run["duration_ns"] / 1e9 - sum(steps.values())})


def _phlare(folder: str, *arguments: str) -> str:
    """Run a command that finds no server and leaves nothing outside ``folder``. Return its output."""
    variables = clean_environment() | dict.fromkeys(("XDG_CACHE_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR"), folder)
    command = [str(Path(sys.executable).with_name("phlare")), *arguments]
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    return done.stdout
