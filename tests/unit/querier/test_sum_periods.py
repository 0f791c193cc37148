"""A run of hours is split into periods that do not depend on where it starts."""

import random

from ingest.querier.sum_periods import MIN_RUN_DAYS, PERIOD_DAYS, split_into_periods
from ingest.storage.sums.manifest import HOURS_PER_DAY


def test_the_pieces_have_each_hour_once_and_all_but_the_ends_are_the_longest_periods_that_fit() -> None:
    rng, lengths = random.Random(0), [days * HOURS_PER_DAY for days in PERIOD_DAYS]
    for _ in range(100):
        start = rng.choice([1, lengths[-1]]) * rng.randrange(-500, 500)
        hours = range(start, start + rng.choice([1, lengths[-1]]) * rng.randrange(1, 30) + rng.choice([0, 900]))
        pieces = list(split_into_periods(hours))
        assert [hour for piece, _ in pieces for hour in piece] == list(hours)
        fitting = [
            range(hour, hour + length)
            for length in lengths
            for hour in hours
            if hour % length == 0 and hour + length <= hours.stop and len(hours) >= MIN_RUN_DAYS * HOURS_PER_DAY
        ]
        longest = {
            period
            for period in fitting
            if not any(period.start in other and len(other) > len(period) for other in fitting)
        }
        assert {piece for piece, is_period in pieces if is_period} == longest
        assert all(is_period for _, is_period in pieces[1:-1])
