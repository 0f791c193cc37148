"""A server's loop in another thread does not make a job a server, however late the samples of its task arrive."""

import random

import pytest

from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.serving import MAIN_THREAD, ServingTime
from phlareweb.agent.schemas import WALL

SECOND = 10**9
LOOP = (("Runner.run", "/usr/lib/python3.15/asyncio/runners.py", 1),)
SERVING_TASK = (("Server.serve_forever", "/usr/lib/python3.15/asyncio/base_events.py", 1),)


def decisions(seed, has_other_loop):
    """Yield whether the program counts as a server, after each of its profiles."""
    rng, serving, now_ns, task_ns = random.Random(seed), ServingTime(0), 0, 0
    for _ in range(30):
        span_ns = rng.choice([SECOND // 10, SECOND])
        late_ns = max(0, now_ns + span_ns - rng.randrange(SECOND) - task_ns)
        samples = {(LOOP, (MAIN_THREAD,)): [span_ns], (SERVING_TASK, ()): [late_ns]}
        if has_other_loop:
            samples[LOOP, (("thread", "exporter"),)] = [span_ns]
        serving.add(ProcessProfile(WALL, now_ns, now_ns + span_ns, samples))
        now_ns, task_ns = now_ns + span_ns, task_ns + late_ns
        yield serving.is_prevailing


@pytest.mark.parametrize("seed", range(5))
def test_only_a_task_of_the_main_thread_makes_a_server(seed):
    assert not any(decisions(seed, has_other_loop=True))
    assert any(decisions(seed, has_other_loop=False))
