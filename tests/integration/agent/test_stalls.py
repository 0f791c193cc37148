"""Callbacks that block an event loop are reported as stalls, and nothing else is."""

from __future__ import annotations

import json
import sys
from collections import Counter

import pytest

from tests.integration.agent.programs import planned_stall
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.agent.interpreters import interpreter
from tests.support.cases import for_release
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("start", ["phlare run", *for_release("after importing uvloop")])
def test_a_blocking_call_in_one_request_of_50_is_the_top_row(receiver: ProfileReceiver, start: str) -> None:
    if start == "phlare run":
        done = receiver.profile([sys.executable, "loops.py", "blocked", "asyncio"])
    else:
        code = f"import uvloop, loops, phlareweb.agent as agent; agent.start('late', {receiver.url!r})"
        done = run([sys.executable, "-c", f"{code}; uvloop.run(loops.blocked())"])
    wait_for(lambda: receiver.total("calls") == 150, f"all requests arrive; {done.stderr}")

    rows: Counter[tuple[str, str | None]] = Counter()
    for sample in receiver.select("stall"):
        rows[sample.functions[0], sample.labels.get("route")] += sample.value
    top, nanoseconds = rows.most_common(1)[0]
    assert top == ("read_legacy_database", "/items/{number:int}")
    assert nanoseconds / 1e9 == pytest.approx(float(done.stdout), rel=0.35)
    assert receiver.total("stalls") == 3


@pytest.mark.parametrize(
    ("python", "loop"), [("", "uvloop"), ("3.12", "asyncio"), *for_release(("3.13", "asyncio"), ("3.14", "asyncio"))]
)
def test_code_garbage_collection_and_the_gil_are_distinguished(
    receiver: ProfileReceiver, python: str, loop: str
) -> None:
    receiver.profile([interpreter(python) if python else sys.executable, "loops.py", "causes", loop])
    wait_for(lambda: receiver.total("stalls") >= 4, "four stalls arrive")

    for function in ("compute", "read_legacy_database", "[garbage collection]", "[waiting for the GIL]"):
        assert 0.1 <= receiver.total("stall", function) / 1e9 <= 0.45, function


@pytest.mark.parametrize("loop", ["asyncio", *for_release("uvloop")])
def test_an_idle_saturated_or_stopped_loop_has_no_stall(receiver: ProfileReceiver, loop: str) -> None:
    receiver.profile([sys.executable, "loops.py", "healthy", loop])
    wait_for(lambda: receiver.total("wall", "run") > 0 and receiver.cpu_seconds() > 0.4, "the samples arrive")

    assert receiver.select("stall") == []


@pytest.mark.default_pace
def test_a_steady_loop_is_polled_less_often_but_its_stall_has_its_length(receiver: ProfileReceiver) -> None:
    threshold_ms = 4 * planned_stall.PERIOD_MS
    done = receiver.profile([sys.executable, "planned_stall.py"], PHLARE_AGENT_STALL_MS=str(threshold_ms))
    report = json.loads(done.stdout)

    assert report["shown_ms"] == pytest.approx(report["true_ms"], abs=1.25 * planned_stall.PERIOD_MS)
    assert (report["wakeups_per_period"] < 0.7) == (sys.version_info >= (3, 14)), report
