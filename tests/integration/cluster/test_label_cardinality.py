"""A sender labels every sample with a request id, on real processes: more label sets than compaction allows series."""

import json
import time
from collections.abc import Iterator
from functools import partial
from typing import Any
from urllib.parse import urlencode

import pytest

from phlareweb.cli.doctor import CheckStatus, judge_labels
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.profiles.unique_labels import ROUTES, SAMPLE_NS, unique_profile
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.release]

PROFILES, VALUES = 52, 2000
PATIENCE_SECONDS = 180
START_SECONDS = (int(time.time()) // 3600 - 10) * 3600
SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_LIMIT_MAX_QUERY_SERIES": "20000",
    "PHLARE_LIMIT_COMPACTOR_RETENTION_RULES": '{request_id=~".+", route!="/0"} 3h',
    "PHLARE_COMPACTION_ENABLED": "0",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_TICK_SECONDS": "1",
    "PHLARE_QUERY_DEADLINE_SECONDS": str(PATIENCE_SECONDS),
}


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    arguments = ("--ingesters", "1", "--zones", "1", "--replication-factor", "1", "--web-workers", "1")
    made = Cluster(tmp_path_factory.mktemp("labels") / "data", arguments=arguments, environment=SETTINGS)
    made.start()
    try:
        made.wait_until_whole(1)
        yield made
    finally:
        made.kill_everything()


def push(cluster: Cluster, serial: int) -> bool:
    """Return whether the profile was stored. A retry of a push that timed out is deduplicated."""
    profile = unique_profile(serial, (START_SECONDS + 1 + serial) * 10**9, VALUES)
    path = "/api/v1/profiles?service_name=shop&__name__=process_cpu"
    return cluster.request("POST", path, profile, {"User-Agent": "pyroscope-go/1.2.3"})[0] == 200


def get(cluster: Cluster, path: str, **parameters: object) -> Any:
    hour = {"from": START_SECONDS, "until": START_SECONDS + 3600, "profile_type": CPU_TIME.id}
    return json.loads(cluster.request("GET", f"{path}?{urlencode(hour | parameters)}", None, None, PATIENCE_SECONDS)[1])


def causes(cluster: Cluster) -> list[str]:
    return [cause["kind"] for cause in get(cluster, "/api/v1/health")["causes"]]


def test_the_label_is_summed_truncated_rejected_named_and_expired(cluster: Cluster) -> None:
    for serial in range(PROFILES):
        wait_for(partial(push, cluster, serial), "the profile is stored")

    rejection = get(cluster, "/api/v1/series")
    assert "more than 20000 series (max_query_series). The label with the most values is request_id" in str(rejection)
    listed = get(cluster, "/api/v1/series", limit=10)
    assert (len(listed["series"]), listed["is_truncated"]) == (10, True)
    routes = get(cluster, "/api/v1/labels/route/values", limit=ROUTES)
    assert (len(routes["names"]), routes["is_truncated"]) == (ROUTES, False)
    cores = get(cluster, "/prometheus/api/v1/query", query="sum(profile_value)", time=START_SECONDS + 60)
    assert float(cores["data"]["result"][0]["value"][1]) == pytest.approx(PROFILES * VALUES * SAMPLE_NS / 60e9)

    wait_for(lambda: bool(get(cluster, "/api/v1/inbox")["rows"]), "the inbox knows the sender")
    [warning] = judge_labels(get(cluster, "/api/v1/limits/labels"))
    assert warning.verdict is CheckStatus.WARNING
    assert warning.message.startswith("shop (pyroscope-go 1.2.3) sends at least ")
    assert warning.message.endswith(" values of the label request_id")

    cluster.manage("flush")
    wait_for(lambda: "retention" in causes(cluster), "health reports the expired data")
    cluster.manage("compaction", "run")
    left_ns = PROFILES * VALUES // ROUTES * SAMPLE_NS
    graph = partial(get, cluster, "/api/v1/flamegraph", query='{route=~".+"}')  # roll-ups lack this label
    wait_for(lambda: graph().get("total") == left_ns, "the other routes expire")
    wait_for(lambda: not causes(cluster), "health is ok")
