"""Below ``phlare run --init``, a program receives the same signals as below tini."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from signal import SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGRTMAX, SIGRTMIN, SIGTERM, SIGTSTP, SIGUSR1, SIGWINCH

import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment

pytestmark = pytest.mark.integration

PROGRAM = """
import signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, numbers := list(map(int, sys.argv[1:])))
print(input(), flush=True)
while (number := signal.sigwait(numbers)) != signal.SIGRTMAX: print(int(number), flush=True)
sys.exit(7)
"""
#: Real-time signals are queued, so a duplicate cannot merge with its original.
SENT = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGWINCH, SIGTSTP, SIGCONT, SIGRTMIN]


@pytest.mark.skipif(not shutil.which("tini"), reason="needs tini")
@pytest.mark.parametrize("is_tini", [True, False], ids=["tini", "phlare"])
def test_each_signal_arrives_once(receiver: ProfileReceiver, is_tini: bool) -> None:
    prefix = ["tini", "-s", "--"] if is_tini else receiver.phlare_run("--init")
    command = ["setsid", "--ctty", *prefix, sys.executable, "-c", PROGRAM, *map(str, [*SENT, SIGRTMAX])]
    keyboard, terminal = os.openpty()
    with subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, env=environment()) as init:
        try:
            os.close(terminal)
            os.write(keyboard, b"typed\n")
            assert init.stdout.readline() == b"typed\n"
            for send in (os.kill, os.killpg):
                for number in SENT:
                    send(init.pid, number)
                    assert int(init.stdout.readline()) == number
            os.write(keyboard, b"\x03")
            assert int(init.stdout.readline()) == SIGINT
            os.close(keyboard)
            assert {int(init.stdout.readline()) for _ in range(2)} == {SIGHUP, SIGCONT}
        finally:
            init.send_signal(SIGRTMAX)
        assert (init.stdout.read(), init.wait()) == (b"", 7)


def test_job_control_stops_and_continues_the_init_with_its_program(receiver: ProfileReceiver) -> None:
    command = [*receiver.phlare_run("--init"), "sh", "-c", "kill -TSTP $$; exit 7"]
    with subprocess.Popen(command, env=environment(), process_group=0) as init:
        assert os.WIFSTOPPED(os.waitpid(init.pid, os.WUNTRACED)[1])
        os.killpg(init.pid, SIGCONT)

    assert init.returncode == 7
