"""A gauge is marked if several processes send it with equal labels, one after the other."""

import random

import pytest

from ingest.querier.types import Selection
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT
from tests.support.querying.service_fleet import Fleet


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(("senders", "has_labels"), [(1, False), (2, False), (5, False), (2, True)])
def test_a_heap_is_either_the_sum_of_its_senders_or_marked(seed: int, senders: int, has_labels: bool) -> None:
    rng, fleet = random.Random(seed), Fleet()
    interval_minutes = rng.choice((1, 2, 5))
    for step in range(10):
        for sender in range(senders):
            labels = {"pod": str(sender)} if has_labels else {}
            fleet.held("shop", 1000, minutes=55 - step * interval_minutes - sender * 2**-6, **labels)

    querier = fleet.sources.querier()
    [heap] = querier.profile_types((TENANT,), NOW_MS - HOUR_MS, NOW_MS).value

    result = querier.merge_stacktraces(Selection((TENANT,), (), heap, NOW_MS - HOUR_MS, NOW_MS), 0)

    is_true = result.value.total == pytest.approx(1000 * senders, rel=0.01)
    assert is_true == (senders == 1 or has_labels)
    assert result.sources.has_merged_senders != is_true
