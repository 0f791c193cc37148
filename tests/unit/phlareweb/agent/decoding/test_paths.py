"""The uploader follows a call's samples back from its end, in bounded memory, or else keeps its guess."""

from __future__ import annotations

import gc
import marshal
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from phlareweb.agent import schemas
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.aggregator import EventAggregator
from phlareweb.agent.decoding.budget import StackBudget
from phlareweb.agent.decoding.events import PathStep
from phlareweb.agent.decoding.paths import PathKey, PathTree
from phlareweb.agent.delivery.protocol import SamplingSettings
from tests.support.profiles.event_bytes import event, function, stack

SECOND = 10**9
FUNCTIONS = {1: "fetch", 2: "keep_alive"}


def live_nodes() -> int:
    return sum(type(item).__name__ == "_Node" for item in gc.get_objects())


@pytest.mark.parametrize("seed", range(3))
def test_compaction_changes_no_path_and_bounds_the_memory(seed: int) -> None:
    rng, tree, number, before = Random(seed), PathTree(), 1, live_nodes()
    trails: list[tuple[int, Counter[PathKey]]] = [(events.NO_SAMPLE, Counter())] * 5
    for cycle in range(1000):
        for strand, (previous, history) in enumerate(trails):
            kind, number = events.TASK if strand else events.WALL, number + 1
            sample = SimpleNamespace(kind=kind, reference=cycle, thread=1)
            key = PathKey(((f"line {rng.randrange(4)}", "app.py", strand),))
            tree.add(PathStep(1, number, previous, False, sample), key, [1])
            trails[strand] = number, history + Counter([key])
        if rng.random() < 0.3:  # the last strand is never woken, like a keep-alive
            trails[rng.randrange(4)] = rng.choice(trails)
        tree.compact()

    for last, history in trails:
        assert tree.path_to(last) == ({key: [count] for key, count in history.items()}, True)
    assert live_nodes() - before < 400


@pytest.mark.parametrize("seed", range(3))
def test_a_blocker_has_its_samples_of_the_last_two_iterations_before_a_wake_up(seed: int) -> None:
    rng, tree, number = Random(seed), PathTree(), events.NO_SAMPLE
    of_task, of_blocker = (PathKey(((name, "app.py", 1),)) for name in ("fetch", "compute"))
    expected: Counter[PathKey] = Counter()
    for _ in range(200):
        woken_after = number
        for remaining_iterations in range(rng.randint(1, 5), 0, -1):  # of one wait
            polled_after = number
            for _ in range(rng.randint(1, 4)):
                sample, is_blocked = SimpleNamespace(kind=events.TASK, reference=number), rng.random() < 0.6
                step = PathStep(1, number + 1, number, False, sample, None, number > woken_after, polled_after)
                tree.add(step, of_task, [1], of_blocker if is_blocked else None)
                tree.compact()
                number += 1
                expected[of_blocker if is_blocked and remaining_iterations <= 2 else of_task] += 1

        assert tree.path_to(number).samples == {key: [count] for key, count in expected.items()}


def seconds_by_function(seconds: int, first_previous: int, has_end: bool) -> dict[str, float]:
    """Decode a call with two suspended tasks, of which ``fetch`` ends it. Return the times that means use."""
    log = event(events.INTERVAL, value=1) + b"".join(function(*item) for item in FUNCTIONS.items())
    log += event(events.DEFINITION, marshal.dumps((("route", "/"),)), reference=1)
    trails = dict.fromkeys(FUNCTIONS, first_previous)
    for cycle in range(1, seconds + 1):
        for task in FUNCTIONS:
            number = 10 * cycle + task
            log += event(events.TASK, stack(task), call=1, call_labels=1, value=SECOND, weight=1, reference=cycle)
            log += event(events.PATH_STEP, call=1, value=number, reference=trails[task])
            trails[task] = number
        log += event(events.INTERVAL, value=cycle * SECOND)
    log += event(events.PATH_END, call=1, reference=trails[1]) * has_end
    log += event(events.CALL, call=1, call_labels=1, value=seconds * SECOND)
    aggregator = EventAggregator(SamplingSettings(10**7, 10**8), Random(1).randbytes, StackBudget(10))
    aggregator.feed(log)
    aggregator.finish(100 * SECOND)
    found: Counter[str] = Counter()
    for profile in aggregator.drain():
        for (frames, labels), values in profile.samples.items():
            if profile.schema in (schemas.WALL, schemas.CALL_BACKLOG) and "call_state" not in dict(labels):
                found[frames[0][0]] += values[0] / SECOND
    return +found


@pytest.mark.parametrize("seconds", [2, 40])
def test_only_the_path_has_time_even_if_the_call_was_reported_while_it_ran(seconds: int) -> None:
    assert seconds_by_function(seconds, events.NO_SAMPLE, has_end=True) == {"fetch": seconds}


@pytest.mark.parametrize(("first_previous", "has_end"), [(7, True), (events.NO_SAMPLE, False)])
def test_a_path_without_a_start_or_an_end_is_not_trusted(first_previous: int, has_end: bool) -> None:
    assert seconds_by_function(2, first_previous, has_end) == {"fetch": 1, "keep_alive": 1}
