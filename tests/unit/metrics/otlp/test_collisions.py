"""Which two readings of a series cannot come from one sender."""

from __future__ import annotations

import pytest

from ingest.metrics.otlp.collisions import CounterReading, collide

FIRST = CounterReading(series=1, start_ms=10_000, time_ms=60_000, value=50)


@pytest.mark.parametrize(
    ("other", "collides"),
    [
        pytest.param(FIRST, False, id="a retry"),
        pytest.param(CounterReading(1, 10_900, 70_000, 60), False, id="a start time with jitter"),
        pytest.param(CounterReading(1, 60_000, 70_000, 3), False, id="a restart"),
        pytest.param(CounterReading(2, 10_000, 70_000, 3), False, id="another series"),
        pytest.param(CounterReading(1, 10_000, 70_000, 3), True, id="a fork, which inherits the start time"),
        pytest.param(CounterReading(1, 10_000, 60_000, 51), True, id="two values at one time"),
        pytest.param(CounterReading(1, 30_000, 70_000, 60), True, id="a younger and busier process"),
    ],
)
def test_readings_collide_in_either_order_of_arrival(other: CounterReading, collides: bool) -> None:
    assert collide(FIRST, other) == collide(other, FIRST) == collides
