"""Which ends of a process are deaths, and how ages are named."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.exit_watch import open_pidfd
from phlareweb.agent.delivery.running_calls import RunningCall, age_frame
from phlareweb.agent.schemas import STREAM_KIND

REQUEST, STREAM = (RunningCall((("route", "/"), *kind), 0, ()) for kind in ([], [STREAM_KIND]))


@pytest.mark.parametrize(
    ("ending", "running", "name", "is_death"),
    [
        (Ending(-signal.SIGKILL), [], "signal SIGKILL", True),
        (Ending(-signal.SIGKILL, is_out_of_memory=True), [], "out of memory", True),
        (Ending(-signal.SIGRTMIN - 1), [], f"signal {signal.SIGRTMIN + 1}", True),
        (Ending(-signal.SIGTERM), [REQUEST], "signal SIGTERM", False),
        (Ending(1, is_announced=True), [], "exit status 1", True),
        (Ending(155, is_announced=True), [], "exit status 155", False),
        (Ending(0), [REQUEST], "exit status 0", False),
        (Ending(), [REQUEST], "unknown", True),
        (Ending(), [STREAM], "unknown", False),
        (Ending(), [], "unknown", False),
        (Ending(is_announced=True), [REQUEST], "unknown", False),
    ],
)
def test_the_end_of_a_worker(ending: Ending, running: list[RunningCall], name: str, is_death: bool) -> None:
    assert (ending.name, ending.is_death(True, running)) == (name, is_death)


def test_the_exit_status_of_a_command_is_no_death() -> None:
    assert not Ending(1).is_death(False, [])


@pytest.mark.parametrize(("seconds", "name"), [(-1, ">= 0 s"), (0.9, ">= 0 s"), (99.9, ">= 99 s"), (1299, ">= 1200 s")])
def test_an_age_is_rounded_down(seconds: float, name: str) -> None:
    assert age_frame(int(seconds * 1e9))[0] == name


def test_a_process_is_watched_although_python_lacks_pidfd_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "pidfd_open", raising=False)

    descriptor = open_pidfd(os.getpid())

    assert f"Pid:\t{os.getpid()}\n" in Path(f"/proc/self/fdinfo/{descriptor}").read_text()
    os.close(descriptor)
