"""A real cluster with a ten-minute out-of-order window accepts late profiles, rejects older ones with a reason, and
reads each once.
"""

import json
import time
from collections.abc import Iterator

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MINUTE_NS = 60 * 10**9


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    environment = {
        "PHLARE_LIMIT_OUT_OF_ORDER_WINDOW": "10m",
        "PHLARE_LIMIT_REJECT_OLDER_THAN": "0",
        # Profiles up to half a minute old count as in order.
        "PHLARE_HEAD_MAX_AGE_SECONDS": "1m",
    }
    made = Cluster(tmp_path_factory.mktemp("late") / "data", environment=environment)
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


def marks(cluster: Cluster, now_ns: int) -> tuple[dict[str, int], bool]:
    return counted_marks(cluster, "late", (now_ns - 120 * MINUTE_NS) // 10**6, now_ns // 10**6 + 1)


def late_heads(cluster: Cluster) -> int:
    _, body, _ = cluster.request("GET", "/ring", headers={"Accept": "application/json"})
    return sum(one["status"].get("late_heads", 0) for one in json.loads(body)["instances"])


def test_late_profiles_are_accepted_within_the_window_and_read_once_at_every_stage(cluster: Cluster) -> None:
    now_ns = time.time_ns()
    labels = {"service_name": "late"}
    ages = {"mark-now": 0, "mark-late": MINUTE_NS, "mark-old": 60 * MINUTE_NS}
    raw = {mark: marked_profile(mark, now_ns - age_ns) for mark, age_ns in ages.items()}
    assert [push(cluster, raw[mark], labels) for mark in ages] == [200, 200, 400]
    expected = ({"mark-now": 1, "mark-late": 1}, True)
    assert marks(cluster, now_ns) == expected
    wait_for(lambda: late_heads(cluster) == 3, "every ingester has an out-of-order head")
    cluster.kill_everything()
    cluster.start()
    cluster.wait_until_whole(3)
    assert marks(cluster, now_ns) == expected
    cluster.manage("flush")
    assert [push(cluster, raw[mark], labels) for mark in ages] == [200, 200, 400]
    assert marks(cluster, now_ns) == expected
