"""Dense wall samples are scaled to the measured duration, unless the calls also wait where there is no stack."""

from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from phlareweb.agent.decoding.wall_time import WallAttribution, most_specific

MS, PERIOD_MS, UPLOAD_MS = 10**6, 50, 10_000
LABELS = (("route", "/export"),)
RENDER = ((("render", "views.py", 3),), LABELS)


def shares(wall, duration_ms, visible_ms, uploads=400):
    """Simulate uploads whose calls have a stack for ``visible_ms``. Return each leaf's share of their duration."""
    rng, samples, residual_ns = Random(1), {}, 0
    for _ in range(uploads):
        wall.add_calls(LABELS, duration_ms, duration_ms * MS, MS, 0)
        if count := sum(rng.random() < 1 / PERIOD_MS for _ in range(visible_ms)):
            wall.sampled[LABELS][RENDER] = [count * PERIOD_MS * MS, count]
        residual_ns += wall.settle(samples, UPLOAD_MS * MS)[(), LABELS][0]
    assert sum(values[0] for values in samples.values()) + residual_ns == uploads * duration_ms * MS
    return Counter({stack[0][0]: values[0] / (uploads * duration_ms * MS) for (stack, _), values in samples.items()})


@pytest.mark.parametrize("duration_ms", [10, 150, 5000])
def test_sampling_noise_is_not_taken_for_a_wait_without_a_stack(duration_ms):
    assert shares(WallAttribution(), duration_ms, duration_ms).keys() == {"render"}


@pytest.mark.parametrize("duration_ms", [150, 800, 5000])
def test_a_wait_without_a_stack_is_not_charged_to_the_code_that_ran(duration_ms):
    assert shares(WallAttribution(), duration_ms, duration_ms // 5)["render"] == pytest.approx(0.2, abs=0.05)


def gaps_of_long_calls(seed, concurrency, visible_share):
    """Return how many of 50 uploads have a gap. Their calls run in bursts, and those of a burst share their samples."""
    rng, gaps, call_ms, period_ms = Random(seed), 0, 1000, 200
    bursts = UPLOAD_MS // call_ms
    for _ in range(50):
        wall, samples = WallAttribution(), {}
        wall.add_calls(LABELS, bursts * concurrency, UPLOAD_MS * concurrency * MS, call_ms * MS, 0)
        count = concurrency * sum(round(rng.gauss(visible_share * call_ms / period_ms, 0.6)) for _ in range(bursts))
        wall.sampled[LABELS][RENDER] = [count * period_ms * MS, count]
        wall.settle(samples, UPLOAD_MS * MS)
        gaps += samples.keys() != {RENDER}
    return gaps


@pytest.mark.parametrize("concurrency", [1, 4, 8])
@pytest.mark.parametrize("seed", range(3))
def test_concurrent_calls_get_a_gap_for_an_unseen_wait_but_not_for_their_common_sampling_error(seed, concurrency):
    assert gaps_of_long_calls(seed, concurrency, visible_share=1) == 0
    assert gaps_of_long_calls(seed, concurrency, visible_share=0.5) == 50


def test_the_error_of_rare_task_samples_is_no_gap_beside_frequent_samples_of_a_thread():
    rng, gaps, calls = Random(1), 0, 40
    fetch = ((("fetch", "views.py", 9),), LABELS)
    for _ in range(500):
        wall, samples = WallAttribution(), {}
        wall.add_calls(LABELS, calls, calls * 900 * MS, 900 * MS, 0)
        wall.sampled[LABELS][RENDER] = [calls * 300 * MS, calls * 300 // PERIOD_MS]
        count = sum(rng.random() < 0.6 for _ in range(calls))  # a sample per second, of waits of 600 ms
        wall.sampled[LABELS][fetch] = [count * 1000 * MS, count]
        wall.settle(samples, UPLOAD_MS * MS)
        gaps += samples.keys() != {RENDER, fetch}

    assert gaps == 0


def test_a_smaller_wait_without_a_stack_shows_over_many_uploads():
    assert shares(WallAttribution(), 1500, 1050)["render"] == pytest.approx(0.7, abs=0.05)


def test_scaling_resumes_after_one_long_wait():
    wall = WallAttribution()
    assert shares(wall, 600_000, 0, uploads=1) == {"[not sampled]": 1}
    assert shares(wall, 1500, 1500)["render"] > 0.98


def test_a_greenlet_that_waits_for_a_pool_yields_its_time_to_the_worker():
    waiter, worker = (
        SimpleNamespace(stack=(leaf,), detail=0)
        for leaf in (("LockType.acquire", "/lib/gevent/thread.py", 9), ("sleep", "/lib/gevent/hub.py", 9))
    )
    assert most_specific([waiter, worker]) == [worker]
