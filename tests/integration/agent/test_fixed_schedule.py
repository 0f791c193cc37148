"""CPU time of loops on a fixed schedule, which the kernel's ticks always hit at the same point, or never."""

import math
import os
import random
import subprocess
import sys
import sysconfig

import pytest

from tests.integration.agent.accuracy import score, true_costs
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

TICK_MS = 4
#: For each line of tick times, prints how often the test for periodic ticks is positive.
DETECTOR = """
#include "tick_pattern.c"
#include <stdio.h>
int64_t tick_ns = TICK_MS * MILLISECOND;
int main(void) {
    struct tick_pattern pattern = {0};
    int positives = 0;
    for (long now; scanf("%ld", &now) == 1;) {
        positives += record_tick(&pattern, now, 1);
        if (getchar() != '\\n') continue;
        printf("%d\\n", positives);
        pattern = (struct tick_pattern){0};
        positives = 0;
    }
}
"""


@pytest.fixture(scope="module")
def count_positives(tmp_path_factory):
    """Return a function from threads, each a list of bursts as (start, end) in ms, to the positive tests of each."""
    program = tmp_path_factory.mktemp("detector") / "detector"
    options = [f"-I{ROOT}/phlareweb/agent/native", f"-I{sysconfig.get_path('include')}", f"-DTICK_MS={TICK_MS}"]
    subprocess.run(["gcc", "-std=gnu23", *options, "-o", program, "-xc", "-"], input=DETECTOR, text=True, check=True)

    def count(threads):
        rng = random.Random(0)
        lines = [" ".join(str(time_ns) for burst in bursts for time_ns in signals(rng, *burst)) for bursts in threads]
        output = subprocess.check_output([program], input="\n".join(lines) + "\n", text=True)
        return [int(line) for line in output.split()]

    return count


def signals(rng, start_ms, end_ms):
    """Return the times in nanoseconds at which the ticks during a burst are delivered."""
    ticks = range(math.ceil(start_ms / TICK_MS), math.ceil(end_ms / TICK_MS))
    return [round((tick * TICK_MS + rng.uniform(0, 0.3)) * 1e6) for tick in ticks]


def scheduled_bursts(rng, period_ms, burst_ms, stray_share=0.0):
    """Return 1 000 cycles of a loop that ticks hit, with a random phase, a wake-up delay, and some unrelated work."""
    first_ms = 1000 - rng.uniform(0.3, min(burst_ms, TICK_MS))
    bursts = []
    for cycle in range(1000):
        start_ms = first_ms + cycle * period_ms + rng.uniform(0.05, 0.25)
        bursts.append((start_ms, start_ms + burst_ms * rng.uniform(0.9, 1.1)))
        if rng.random() < stray_share:
            stray_ms = rng.uniform(bursts[-1][1], start_ms + period_ms - 3)
            bursts.append((stray_ms, stray_ms + 2))
    return bursts


def test_a_period_that_is_a_multiple_of_half_a_tick_is_detected(count_positives):
    rng = random.Random(1)
    periods = [10, 12, 16, 20, 30, 40, 50, 100, 140, 250, 500, 1000, 2000] * 20
    loops = [(period, rng.uniform(0.5, min(period / 3, 30)), rng.choice([0, 0.05])) for period in periods]

    positives = count_positives([scheduled_bursts(rng, *loop) for loop in loops])

    assert [loop for loop, count in zip(loops, positives, strict=True) if not count] == []


def test_long_bursts_and_drifting_loops_stay_with_the_ticks(count_positives):
    rng = random.Random(2)
    loops = [(200, 50), (1000, 300), (21.5, 3), (41.3, 5), (100.7, 10), (1000 / 60, 4)] * 10

    assert count_positives([scheduled_bursts(rng, *loop) for loop in loops]) == [0] * len(loops)


@pytest.mark.parametrize(("burst_ms", "pause_ms"), [(0.5, 2), (1, 10), (3, 6), (5, 50), (20, 40), (2, 1000)])
def test_random_requests_are_rarely_taken_for_a_schedule(count_positives, burst_ms, pause_ms):
    rng = random.Random(3)
    bursts = [(0, 1000)]
    for _ in range(50_000):
        start_ms = bursts[-1][1] + rng.expovariate(1 / pause_ms)
        bursts.append((start_ms, start_ms + burst_ms * rng.uniform(0.5, 1.5)))

    assert count_positives([bursts])[0] <= 1


@pytest.mark.parametrize(
    ("kind", "seconds", "idle"), [("fixed_schedule", "2.5", "1"), ("fixed_schedule_between_ticks", "1.5", "5")]
)
@pytest.mark.default_pace
@pytest.mark.release
def test_work_on_a_fixed_schedule_is_attributed_to_its_function(
    receiver: ProfileReceiver, kind: str, seconds: str, idle: str
) -> None:
    true = true_costs(receiver.profile([sys.executable, "known_costs.py", kind, seconds, idle]).stdout)
    wait_for(lambda: receiver.cpu_seconds() >= 0.97 * sum(true.values()), "all CPU time arrives")

    # If the phase lock is not detected, the score is 0.5 to 0.65 on an idle machine.
    assert score(true, receiver.cpu_seconds) >= 0.75, {name: receiver.cpu_seconds(name) for name in true}


@pytest.mark.default_pace
@pytest.mark.release
def test_a_fixed_schedule_on_one_core_is_right_or_has_a_notice(receiver: ProfileReceiver) -> None:
    confined = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]
    done = receiver.profile([*confined, sys.executable, "known_costs.py", "fixed_schedule", "2.5"])
    true = true_costs(done.stdout)
    wait_for(lambda: receiver.cpu_seconds() >= 0.97 * sum(true.values()), "all CPU time arrives")

    assert score(true, receiver.cpu_seconds) >= 0.75 or "fixed schedule" in done.stderr
