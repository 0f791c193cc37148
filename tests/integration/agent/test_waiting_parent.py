"""The files and the run of a killed program exist when ``phlare run`` returns, and its caller notices nothing else."""

from __future__ import annotations

import os
import shlex
import signal
import stat
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment, run
from tests.support.cluster.cluster import is_running
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

WORK = "import os, signal, sys, time; sum(n * n for n in range(2_000_000)); "
OPTIONS = ("--save", "--html", "-o")


@pytest.mark.parametrize(
    ("before", "ending", "status"),
    [
        ((), "os.kill(os.getpid(), signal.SIGKILL)", -signal.SIGKILL),
        ((), "sys.exit(3)", 3),
        # The signal makes `timeout` act as if its time were over.
        (("timeout", "200"), "os.kill(os.getpgrp(), signal.SIGALRM); time.sleep(200)", 124),
    ],
)
def test_the_files_exist_when_the_command_returns(
    receiver: ProfileReceiver, tmp_path: Path, before: tuple[str, ...], ending: str, status: int
) -> None:
    options = [word for option in OPTIONS for word in (option, str(tmp_path / option))]
    command = [*before, *receiver.phlare_run(*options), sys.executable, "-c", WORK + ending]

    for _ in range(2):  # the second run replaces the files of the first
        earlier = {path.stat().st_ino for path in tmp_path.iterdir()}
        for path in list(tmp_path.iterdir()):
            path.with_name(f"earlier{path.name}").hardlink_to(path)  # so that its inode is not reused
        assert subprocess.run(command, env=environment(), stderr=subprocess.DEVNULL).returncode == status
        assert [(tmp_path / option).stat().st_ino in earlier for option in OPTIONS] == [False] * 3

    assert stat.S_IMODE((tmp_path / "--save").stat().st_mode) == 0o600


@pytest.mark.parametrize("option", OPTIONS)
def test_the_script_is_not_overwritten(receiver: ProfileReceiver, tmp_path: Path, option: str) -> None:
    (script := tmp_path / "job.py").write_text("print('ran')")

    done = run([*receiver.phlare_run(option, str(script)), sys.executable, str(script)])

    assert (done.returncode, done.stdout, script.read_text()) == (2, "", "print('ran')")


def test_the_program_stays_in_its_group_and_dies_with_the_parent(receiver: ProfileReceiver, tmp_path: Path) -> None:
    code = "import os, time; print(os.getpid(), os.getpgrp(), flush=True); os.close(1); time.sleep(200)"
    command = [*receiver.phlare_run("--save", str(tmp_path / "run")), sys.executable, "-c", code]
    with subprocess.Popen(command, env=environment(), stdout=subprocess.PIPE) as parent:
        pid, group = map(int, parent.stdout.read().split())
        program = psutil.Process(pid)
        parent.kill()

    assert group == os.getpgrp()
    wait_for(lambda: not is_running(program), "the program is killed too")


def test_a_caller_with_a_stopped_child_gets_no_hangup(receiver: ProfileReceiver, tmp_path: Path) -> None:
    job = shlex.join([*receiver.phlare_run("--save", str(tmp_path / "run")), sys.executable, "-c", "pass"])
    script = f"sleep 200 & kill -STOP $!; {job}; kill -KILL $!"

    assert subprocess.run(["sh", "-c", script], env=environment(), start_new_session=True).returncode == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can create a PID namespace everywhere")
@pytest.mark.parametrize("init", [(), ("tini", "--")])
def test_a_killed_job_below_an_entry_script_has_its_run(receiver: ProfileReceiver, init: tuple[str, ...]) -> None:
    job = shlex.join([*receiver.phlare_run(), sys.executable, "-c", f"{WORK}time.sleep(1); os.kill(os.getpid(), 9)"])

    done = run(["unshare", "--pid", "--fork", "--mount-proc", *init, "sh", "-c", f"{job}; exit $?"])

    assert (done.returncode, receiver.total("runs")) == (137, 1)


def test_saved_runs_are_private_in_a_folder_that_was_not(receiver: ProfileReceiver, tmp_path: Path) -> None:
    (folder := tmp_path / "phlareweb" / "runs").mkdir(parents=True)
    folder.chmod(0o755)

    receiver.profile([sys.executable, "-c", WORK], "--save", str(tmp_path / "run"), XDG_CACHE_HOME=str(tmp_path))

    assert [stat.S_IMODE(path.stat().st_mode) for path in (folder, *folder.iterdir())] == [0o700, 0o600]
