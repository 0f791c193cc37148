"""A pytest plugin that fails a file's last test if the file has left a thread or a process behind.

Such a thread would allocate, log and take the GIL during later tests. What a fixture of a session or a package starts
is exempt. A process is recognised by a variable that it inherits, so it is found even if its parent has exited.
"""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.support.cluster import launcher
from tests.support.waiting import wait_for

#: A thread in one of these functions sleeps until its pool, which lasts as long as the process, has work for it.
_IDLE_FUNCTIONS = {
    "_worker",  # concurrent.futures
    "ThreadPool._next_task",
    "Watchdog._sleep_until_request",
    "TMonitor.run",  # tqdm
}
#: What the standard library and gRPC start once, and end only with the process.
_PERMANENT = ("multiprocessing.resource_tracker", "(_poll_wrapper)")

_of_the_session: set[threading.Thread | launcher.LaunchedProcess] = set()


def _started() -> set[threading.Thread | launcher.LaunchedProcess]:
    """Return the threads of this process, and the programs that its preloader is running."""
    return {*threading.enumerate(), *launcher.running_processes()}


def _heirs_of(owner: str) -> list[psutil.Process]:
    """Return the running processes whose ``OWNER_VARIABLE`` has this value."""
    entry, found = f"{launcher.OWNER_VARIABLE}={owner}\0".encode(), []
    for pid in psutil.pids():
        with suppress(OSError, psutil.Error):  # it has exited, or belongs to another user
            if entry in Path(f"/proc/{pid}/environ").read_bytes():
                found.append(psutil.Process(pid))
    return found


def _is_idle(thread: threading.Thread) -> bool:
    frame = sys._current_frames().get(thread.ident)
    while frame is not None and frame.f_globals["__name__"] == "threading":
        frame = frame.f_back
    return frame is not None and frame.f_code.co_qualname in _IDLE_FUNCTIONS


def _describe(started: threading.Thread | launcher.LaunchedProcess | psutil.Process) -> str:
    """Return an empty string for an idle thread, and for a process that has exited."""
    if isinstance(started, threading.Thread):
        return "" if _is_idle(started) else f"the thread {started.name}"
    with suppress(psutil.NoSuchProcess):
        return f"the process {started.pid} ({' '.join(psutil.Process(started.pid).cmdline()):.200})"
    return ""


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
    if fixturedef.scope not in ("session", "package"):
        return (yield)
    before = _started()
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv(launcher.OWNER_VARIABLE, raising=False)
        try:
            return (yield)
        finally:
            _of_the_session.update(_started() - before)


@pytest.fixture(scope="module", autouse=True)
def nothing_is_left() -> Iterator[None]:
    before, owner = _started(), os.urandom(8).hex()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(launcher.OWNER_VARIABLE, owner)
        yield

    def leftovers() -> dict[str, object]:
        found = {_describe(one): one for one in (*(_started() - before - _of_the_session), *_heirs_of(owner))}
        return {text: one for text, one in found.items() if text and not any(name in text for name in _PERMANENT)}

    with suppress(AssertionError):
        wait_for(lambda: not leftovers(), "the threads and processes end")
    left = leftovers()
    for one in left.values():
        if not isinstance(one, threading.Thread):
            with suppress(psutil.NoSuchProcess):
                one.kill()
    assert not left, f"this file has left behind: {', '.join(left)}"
