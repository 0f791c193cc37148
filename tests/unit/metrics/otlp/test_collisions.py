"""Which two readings of a series cannot come from one sender."""

import random
from itertools import pairwise

import pytest

from ingest.metrics.otlp.collisions import CounterReading, arbitrate, collide

FIRST = CounterReading(series=1, start_ms=10_000, time_ms=60_000, value=50)


@pytest.mark.parametrize(
    ("other", "collides"),
    [
        pytest.param(FIRST, False, id="a retry"),
        pytest.param(CounterReading(1, 10_900, 70_000, 60), False, id="a start time with jitter"),
        pytest.param(CounterReading(1, 60_000, 70_000, 3), False, id="a restart"),
        pytest.param(CounterReading(1, 30_000, 361_000, 3), False, id="a successor after five minutes"),
        pytest.param(CounterReading(2, 10_000, 70_000, 3), False, id="another series"),
        pytest.param(CounterReading(1, 10_000, 70_000, 3), True, id="a fork, which inherits the start time"),
        pytest.param(CounterReading(1, 10_000, 60_000, 51), True, id="two values at one time"),
        pytest.param(CounterReading(1, 30_000, 70_000, 60), True, id="a younger and busier process"),
    ],
)
def test_readings_collide_in_either_order_of_arrival(other: CounterReading, collides: bool) -> None:
    assert collide(FIRST, other) == collide(other, FIRST) == collides


@pytest.mark.parametrize("seed", range(20))
def test_of_senders_with_equal_resources_exactly_the_first_is_stored(seed: int) -> None:
    rng = random.Random(seed)
    starts_ms = rng.sample(range(0, 900_000, 10_000), 3)
    sent = [(rng.randrange(3), time_ms) for time_ms in range(1_000_000, 1_200_000, 5_000)]
    readings = [CounterReading(1, starts_ms[sender], time_ms, time_ms - starts_ms[sender]) for sender, time_ms in sent]
    stored: list[CounterReading] = []
    # A collector batches the exports of several senders.
    for first, end in pairwise([0, *sorted(rng.sample(range(1, len(sent)), 15)), len(sent)]):
        request = {resource: {reading: "orders"} for resource, reading in enumerate(readings[first:end])}
        rejected, accepted = arbitrate(request, stored[-1:])
        assert len(rejected) + len(accepted) == len(request)
        stored += accepted
    assert stored == [reading for reading in readings if reading.start_ms == readings[0].start_ms]
