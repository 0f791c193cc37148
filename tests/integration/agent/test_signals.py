"""The profiler's timers swallow no signal of the program, and interrupt none of its system calls."""

from __future__ import annotations

import json
import os
import sys
from typing import Any

import pytest

from tests.integration.agent.programs.signalled import KINDS
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.default_pace]

#: Per case. A handler with SA_RESTART swallows about one signal in 500.
SIGNALS = int(os.environ.get("PHLARE_TEST_SIGNALS", "1000"))
_FALLBACK = """
import runpy, sys
sys.modules["phlareweb.agent._native"] = None
from phlareweb import agent
agent.start("signalled", sys.argv.pop(1))
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""
#: The kernel then reports a version whose timers must not signal the program's threads.
OLD_KERNEL = ("setarch", "--uname-2.6")
SAMPLERS = ("handler", "relay", "fallback")


def result(receiver: ProfileReceiver, sampler: str, *arguments: object) -> Any:
    program = ["signalled.py", *map(str, arguments)]
    if sampler == "fallback":
        done = run([sys.executable, "-c", _FALLBACK, receiver.url, *program])
    else:
        done = receiver.profile([*(OLD_KERNEL if sampler == "relay" else ()), sys.executable, *program])
    assert (done.returncode, "compiled part" in done.stderr) == (0, sampler == "fallback"), done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("threads", [0, 1])
@pytest.mark.parametrize("kind", KINDS)
def test_each_signal_interrupts_a_blocking_call(receiver: ProfileReceiver, kind: str, threads: int) -> None:
    assert result(receiver, "handler", "lost", kind, threads, SIGNALS, 1) == {"sent": SIGNALS, "lost": 0}


@pytest.mark.parametrize("kind", ["sendfile", "simple_queue"])
@pytest.mark.parametrize("sampler", ["relay", "fallback"])
def test_the_other_samplers_lose_no_signal(receiver: ProfileReceiver, sampler: str, kind: str) -> None:
    assert result(receiver, sampler, "lost", kind, 1, 3 * SIGNALS, 2) == {"sent": 3 * SIGNALS, "lost": 0}


@pytest.mark.parametrize("sampler", SAMPLERS)
@pytest.mark.oldest
def test_no_blocking_call_fails_without_a_signal(receiver: ProfileReceiver, sampler: str) -> None:
    counts = result(receiver, sampler, "interrupted", SIGNALS / 2000)

    assert (counts["calls"] > 1000, counts["failed"]) == (True, 0)


@pytest.mark.parametrize("sampler", SAMPLERS)
def test_a_program_that_blocks_all_signals_collects_only_its_own(receiver: ProfileReceiver, sampler: str) -> None:
    assert result(receiver, sampler, "collected", 0.5) == {"pending": [], "inherits_mask": True, "receives_own": True}

    if sampler != "fallback":
        wait_for(lambda: receiver.cpu_seconds("compute") > 0.8, "both threads are still sampled")
