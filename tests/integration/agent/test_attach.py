"""`phlare attach` attributes CPU time to the functions that used it, and does not disturb the program."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import pytest

from phlareweb.attach.cpu_ledger import CpuLedger
from phlareweb.attach.cpu_sampler import CpuSampler, can_sample
from phlareweb.attach.process_sampler import ProcessSampler
from phlareweb.attach.sampler import Sampler, find_program
from phlareweb.attach.windows import Window, windows
from tests.integration.agent.accuracy import score, true_costs
from tests.integration.agent.receiver import PROGRAMS
from tests.support.cases import all_for_release_but
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: Below the usual 90 to 99 %, for the sampling noise of short runs. Counting runnable threads scores 10 to 50 %.
MIN_SCORE = 0.7

SIGNALLED = """
import os, signal, sys
received = 0
def count(*_):
    global received
    received += 1
signal.signal(signal.SIGUSR1, count)
print(flush=True)
for _ in range(50_000):
    os.kill(os.getpid(), signal.SIGUSR1)
print(received)
"""


def seconds_by_function(profiles: Iterable[Window]) -> Counter[str]:
    seconds: Counter[str] = Counter()
    for window in profiles:
        for stack, time_ns in window.times.items():
            seconds.update({frame.function: time_ns / 1e9 for frame in stack})
    return seconds


@pytest.mark.parametrize(
    "kind", all_for_release_but(["bursts", "short_bursts", "threads", "native_threads", "fork_per_job"], "threads")
)
def test_cpu_time_is_attributed_to_the_function_that_used_it(kind: str) -> None:
    # The program starts its work after the sampler has attached.
    code = (
        "import runpy, sys; print(flush=True); input(); del sys.argv[0]; runpy.run_path(sys.argv[0], None, '__main__')"
    )
    command = [sys.executable, "-c", code, str(PROGRAMS / "known_costs.py"), kind, "1.5", "0.3"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        program.stdout.readline()
        assert can_sample(program.pid, with_children=True)
        profiles = CpuSampler(program.pid, 200, with_children=True).windows(1, threading.Event())
        next(profiles)
        print(file=program.stdin, flush=True)
        seconds = seconds_by_function(profiles)
        true = true_costs(program.stdout.read())

    assert score(true, seconds.__getitem__) > MIN_SCORE, (true, seconds)


def test_a_paused_program_loses_no_signal() -> None:
    with subprocess.Popen([sys.executable, "-c", SIGNALLED], stdout=subprocess.PIPE, text=True) as program:
        program.stdout.readline()
        seconds = seconds_by_function(CpuSampler(program.pid, 1000, with_children=False).windows(1, threading.Event()))

        assert (program.stdout.read(), seconds["<module>"] > 0) == ("50000\n", True)


def test_native_adds_the_frames_of_c_libraries() -> None:
    code = "import os, zlib\ndata = os.urandom(1 << 20)\nprint(flush=True)\nwhile True: zlib.compress(data)"
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE) as program:
        program.stdout.readline()
        profiles = windows(
            Sampler(find_program(), program.pid, 50, False, False, with_native=True), 2, threading.Event()
        )
        try:
            wait_for(lambda: "deflate" in seconds_by_function([next(profiles)]), "a native frame")
        finally:
            profiles.close()
            program.send_signal(signal.SIGKILL)


def test_a_child_of_a_sleeping_parent_is_found() -> None:
    with subprocess.Popen(["sh", "-c", "sleep 300 & echo $!; wait"], stdout=subprocess.PIPE) as parent:
        child = int(parent.stdout.readline())
        wait_for(lambda: "State:\tS" in Path(f"/proc/{parent.pid}/status").read_text(), "the parent waits")
        sampler = ProcessSampler(parent.pid, CpuLedger(1), set(), {})
        sampler.skip_past_time()
        sampler.sample(None)
        found = sampler.children()
        sampler.close()
        os.kill(child, signal.SIGKILL)

    assert found == [child]
