"""Histograms and exemplars of completed calls."""

from __future__ import annotations

from collections import Counter
from random import Random

from hypothesis import given
from hypothesis import strategies as st

from phlareweb.agent.decoding.exemplars import MAX_EXEMPLAR_STACKS, MAX_EXEMPLARS, Exemplar, ExemplarSelector
from phlareweb.agent.delivery.call_profiles import CallTotals, bucket_frame
from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.schemas import CALL_DURATIONS, NOT_SAMPLED

CART = (("route", "/cart"), ("method", "GET"))
VIEW = (("view", "app.py", 3),)


def upload(*calls: Exemplar, selector: ExemplarSelector | None = None) -> Samples:
    selector, totals = selector or ExemplarSelector(Random(1).randbytes), CallTotals()
    for call in calls:
        totals.add(call.labels, [call.duration_ns])
        selector.offer_slow(call)
    return selector.drain(totals.drain()[CALL_DURATIONS])


def test_a_bucket_includes_its_upper_bound_and_has_the_exact_sum() -> None:
    (totals := CallTotals()).add(CART, [1025, 1000, 1024])

    buckets = {stack[0][0]: values for (stack, _), values in totals.drain()[CALL_DURATIONS].items()}
    assert buckets == {"<= 1024 ns": [2, 2024], "<= 1117 ns": [1, 1025]}


@given(st.integers(0, 10**10), st.integers(0, 80), st.integers(0, 10**9))
def test_an_exemplar_adds_up_to_one_call_of_its_duration(duration_ns: int, count: int, wall_ns: int) -> None:
    stacks = {(("view", "app.py", line),): [wall_ns, line % 3] for line in range(count)}

    samples = upload(Exemplar(CART, duration_ns, 777, "", stacks))

    assert [sum(column) for column in zip(*samples.values(), strict=True)] == [duration_ns, 777, 1]
    assert {stack[-1] for stack, _ in samples} == {bucket_frame(duration_ns)}
    assert len(samples) <= 4 * MAX_EXEMPLAR_STACKS + 2
    assert {stack[0] for stack, _ in samples} >= {line for (line,) in stacks}


def test_one_short_sample_does_not_explain_a_long_call() -> None:
    samples = upload(Exemplar(CART, 1000, 0, "", {VIEW: [50, 0]}))

    assert {stack[0]: values[0] for (stack, _), values in samples.items()} == {VIEW[0]: 100, NOT_SAMPLED: 900}


def test_only_the_tail_of_a_handlers_durations_is_slow() -> None:
    selector = ExemplarSelector(Random(1).randbytes)
    calls = [Exemplar(CART, duration_ns, 0, "", {}) for duration_ns in Random(2).sample(range(1, 1001), 1000)]

    assert [values[0] for values in upload(*calls, selector=selector).values()] == [1000, 999, 998]
    assert upload(Exemplar(CART, 500, 0, "", {}), selector=selector) == {}


def test_exemplars_are_bounded_and_spread_over_the_handlers() -> None:
    selector = ExemplarSelector(Random(1).randbytes)
    calls = [Exemplar((("route", f"/{number % 50}"),), 1000 + number, 0, "", {}) for number in range(1000)]
    for call in calls:
        selector.offer_failed(call)

    sent = [dict(labels) for _, labels in upload(*calls, selector=selector)]

    assert Counter(call["outcome"] for call in sent) == {"slow": MAX_EXEMPLARS, "failed": MAX_EXEMPLARS}
    assert len({(call["outcome"], call["route"]) for call in sent}) == len({call["span_id"] for call in sent})
