"""Profiles are deduplicated by content. A repeated push changes nothing, but a different profile of the same series and
time is counted.
"""

import time

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def cluster(shared_cluster: Cluster) -> Cluster:
    return shared_cluster


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def test_the_same_push_sent_five_times_is_deduplicated(cluster: Cluster) -> None:
    raw = marked_profile("mark-same", value=7)
    for _ in range(5):
        assert push(cluster, raw, {"service_name": "repeats"}) == 200
    assert counted_marks(cluster, "repeats", now_ms() - 600_000, now_ms()) == ({"mark-same": 7}, True)


def test_a_repeated_push_is_deduplicated_when_the_original_is_already_in_a_block(cluster: Cluster) -> None:
    raw = marked_profile("mark-sealed", value=3)
    assert push(cluster, raw, {"service_name": "sealed"}) == 200
    cluster.manage("flush")
    assert push(cluster, raw, {"service_name": "sealed"}) == 200
    cluster.manage("flush")
    assert counted_marks(cluster, "sealed", now_ms() - 600_000, now_ms()) == ({"mark-sealed": 3}, True)


def test_two_different_profiles_with_the_same_series_and_timestamp_are_both_counted(cluster: Cluster) -> None:
    time_ns = time.time_ns()
    assert push(cluster, marked_profile("mark-twin", time_ns, value=1), {"service_name": "twins"}) == 200
    assert push(cluster, marked_profile("mark-twin", time_ns, value=2), {"service_name": "twins"}) == 200
    assert counted_marks(cluster, "twins", now_ms() - 600_000, now_ms()) == ({"mark-twin": 3}, True)


def test_a_query_with_one_of_three_ingesters_dead_is_complete(cluster: Cluster) -> None:
    assert push(cluster, marked_profile("mark-dead", value=5), {"service_name": "dead"}) == 200
    cluster.kill("ingester-1")
    assert counted_marks(cluster, "dead", now_ms() - 600_000, now_ms()) == ({"mark-dead": 5}, True)
    cluster.wait_until_whole(3)
