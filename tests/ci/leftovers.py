"""A pytest plugin that fails a file's last test if the file has left a thread or a process behind.

Such a thread would allocate, log and take the GIL during later tests. What a fixture of the whole session starts is
exempt. A process is recognised by a variable that it inherits, so it is found even if its parent has exited.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.support.cluster import launcher
from tests.support.waiting import wait_for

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


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
    if fixturedef.scope != "session":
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

    def leftovers() -> list[threading.Thread | launcher.LaunchedProcess | psutil.Process]:
        return [*(_started() - before - _of_the_session), *_heirs_of(owner)]

    with suppress(AssertionError):
        wait_for(lambda: not leftovers(), "the threads and processes end", float(os.environ.get("GRACE", 300)))
    left = leftovers()
    descriptions = []
    for one in left:
        if isinstance(one, threading.Thread):
            descriptions.append(f"the thread {one.name}")
            continue
        with suppress(psutil.NoSuchProcess):
            process = psutil.Process(one.pid)
            descriptions.append(f"the process {' '.join(process.cmdline()):.200}")
            process.kill()
    assert not descriptions, f"this file has left behind: {', '.join(descriptions)}"
