"""The data directory lock between real processes: one holder at a time, released when the holder dies."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from ingest.ingester.directory_lock import DirectoryInUseError, DirectoryLock
from ingest.storage.files.errors import StorageError

HOLDER = """
import sys, pathlib
from ingest.ingester.directory_lock import DirectoryLock
lock = DirectoryLock(pathlib.Path(sys.argv[1]))
lock.acquire()
print("held", flush=True)
sys.stdin.read()
"""


def start_holder(directory: Path) -> subprocess.Popen[str]:
    holder = subprocess.Popen(
        [sys.executable, "-c", HOLDER, str(directory)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert holder.stdout is not None
    assert holder.stdout.readline() == "held\n"
    return holder


def end(holder: subprocess.Popen[str]) -> None:
    holder.communicate()


def test_a_second_process_is_rejected_by_path_and_holder_until_the_first_is_killed(tmp_path: Path) -> None:
    directory = tmp_path / "ingester-0"
    holder = start_holder(directory)
    lock = DirectoryLock(directory)
    with pytest.raises(DirectoryInUseError) as caught:
        lock.acquire()
    assert str(directory) in str(caught.value)
    assert f"process {holder.pid}" in str(caught.value)
    assert isinstance(caught.value, StorageError)
    os.kill(holder.pid, signal.SIGKILL)
    end(holder)
    lock.acquire()
    assert (directory / "lock").read_text() == f"{os.getpid()}\n"
    lock.release()


def test_clean_exit_releases_the_lock_and_a_longer_old_pid_is_fully_overwritten(tmp_path: Path) -> None:
    (tmp_path / "lock").write_text("12345678901234567890\n")
    first, second = DirectoryLock(tmp_path), DirectoryLock(tmp_path)
    first.acquire()
    with pytest.raises(DirectoryInUseError, match=f"process {os.getpid()}:"):
        second.acquire()
    first.release()
    first.release()
    second.acquire()
    second.release()


def test_a_child_that_a_holder_starts_does_not_keep_the_lock_alive(tmp_path: Path) -> None:
    lock = DirectoryLock(tmp_path)
    lock.acquire()
    child = subprocess.Popen([sys.executable, "-c", "import sys; sys.stdin.read()"], stdin=subprocess.PIPE, text=True)
    lock.release()
    again = DirectoryLock(tmp_path)
    again.acquire()
    again.release()
    end(child)
