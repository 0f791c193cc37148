"""A terminal shows progress and problems, and the log file has everything."""

from pathlib import Path

import pytest

from phlareweb.server.up.console import Console
from phlareweb.server.up.terminal import MAX_LOG_BYTES, Terminal


@pytest.mark.parametrize("use_colour", [False, True])
def test_only_progress_and_problems_are_shown(tmp_path: Path, use_colour: bool) -> None:
    shown = bytearray()
    console = Console(Terminal(shown.extend, tmp_path / "up.log").write, ["web", "kernels"], use_colour, lambda: 0.0)
    console.output("kernels", b"compiling [#.] 1 of 2\n")
    console.output("web", b"17:42:00.000 INFO    Started\n")
    console.output("kernels", b"compiling [##] 2 of 2\n")
    console.output("web", b"17:42:01.000 WARNING slow INFO \nTraceback\n")
    console.say("ready\nnext")

    text = shown.decode().replace("\x1b[0m", "").replace("\x1b[1m", "").replace("\x1b[32m", "").replace("\x1b[36m", "")
    assert text.split("\r\x1b[K") == [
        "kernels | compiling [#.] 1 of 2",
        "kernels | compiling [##] 2 of 2",
        "web     | 17:42:01.000 WARNING slow INFO \nweb     | Traceback\nup      | ready\nup      | next\n",
    ]
    log = (tmp_path / "up.log").read_text().splitlines()
    assert (len(log), log[1]) == (7, "web     | 17:42:00.000 INFO    Started")


def test_the_log_file_is_rotated(tmp_path: Path) -> None:
    terminal = Terminal(lambda data: None, tmp_path / "up.log")
    for line in (b"x" * MAX_LOG_BYTES, b"y" * MAX_LOG_BYTES, b"last"):
        terminal.write(line + b"\n")
    assert {path.name: path.read_bytes()[:4] for path in tmp_path.iterdir()} == {"up.log": b"last", "up.log.1": b"yyyy"}


def test_lines_are_shown_if_the_log_file_cannot_be_written(tmp_path: Path) -> None:
    shown = bytearray()
    Terminal(shown.extend, tmp_path / "gone" / "up.log").write(b"up | stopping\n")
    assert shown == b"up | stopping\n"
