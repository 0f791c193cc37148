"""Workers with few samples share them, without changing any worker's total or any stack's share."""

from collections import Counter
from random import Random

import pytest

from phlareweb.agent.decoding.stack_pool import MeasuredTime, StackPool

MS, PERIOD_MS = 10**6, 50


def upload(pool, rng, work):
    """Sample the milliseconds that each worker spends by function. Return each worker's profile in that form."""
    times = []
    for functions in work:
        counts = {name: int(ms / PERIOD_MS + rng.random()) for name, ms in functions.items()}
        sampled = {(((name, "", 0),), ()): [count * PERIOD_MS * MS, count] for name, count in counts.items() if count}
        times.append(MeasuredTime(sum(functions.values()) * MS, sampled, {}, ()))
        pool.add("route", times[-1])
    pool.settle()
    for measured in times:
        assert sum(value for value, _ in measured.profile.values()) == measured.time_ns
        assert sum(count for _, count in measured.profile.values()) == sum(n for _, n in measured.sampled.values())
    return [Counter({key[0][0][0]: ns / MS for key, (ns, _) in measured.profile.items()}) for measured in times]


def test_short_calls_of_idle_workers_get_their_true_share():
    pool, rng, shown = StackPool(), Random(1), Counter()
    for _ in range(300):
        shown = sum(upload(pool, rng, [{"cache_hit": 2}] * 60 + [{"cache_miss": 70}] * 4), shown)

    assert shown.keys() == {"cache_hit", "cache_miss"}
    assert shown["cache_hit"] / shown.total() == pytest.approx(0.3, abs=0.035)


@pytest.mark.parametrize("odd_ms", [150, 2000])
def test_a_worker_that_differs_shows_it_and_the_others_do_not(odd_ms):
    pool, rng, odd, others = StackPool(), Random(2), Counter(), Counter()
    for _ in range(100):
        first, *rest = upload(pool, rng, [{"view": 20, "retry": odd_ms}] + [{"view": 20}] * 20)
        odd, others = odd + first, sum(rest, others)

    assert odd["retry"] == pytest.approx(100 * odd_ms, rel=0.12)
    assert others["retry"] < 0.06 * others.total()


def test_an_upload_without_samples_is_represented_by_the_previous_one():
    pool, rng = StackPool(), Random(3)

    assert upload(pool, rng, [{"view": 1}]) == [{"[not sampled]": 1}]
    upload(pool, rng, [{"view": 50}])
    assert upload(pool, rng, [{"view": 1}] * 2) == [{"view": 1}] * 2
