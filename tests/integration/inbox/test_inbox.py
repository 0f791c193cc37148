"""On a real cluster, pushes through both endpoints soon appear in the inbox, with their reasons, and in the metrics."""

import json
from typing import Any

import pytest

from phlareweb.common.proto import push_pb2
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

REST = "/api/v1/profiles?__name__=process_cpu&service_name="


@pytest.fixture(scope="module")
def cluster(shared_cluster: Cluster) -> Cluster:
    return shared_cluster


def rows(cluster: Cluster, **parameters: str) -> list[dict[str, Any]]:
    query = "&".join(f"{name}={value}" for name, value in parameters.items())
    status, body, _ = cluster.request("GET", f"/api/v1/inbox?{query}")
    assert status == 200, body
    found: list[dict[str, Any]] = json.loads(body)["rows"]
    return found


def only_row(cluster: Cluster, service: str) -> dict[str, Any]:
    """Wait for the row of a service, and return it."""
    wait_for(lambda: bool(rows(cluster, service_name=service)), f"a row of {service}")
    (row,) = rows(cluster, service_name=service)
    return row


def test_a_stored_profile_is_shown_with_its_figures(cluster: Cluster) -> None:
    body = marked_profile("stored")
    headers = {"User-Agent": "my-agent/2.1 (test)"}
    for _ in range(3):
        assert cluster.request("POST", f"{REST}good", body, headers)[0] == 200
    wait_for(lambda: [row["count"] for row in rows(cluster, service_name="good")] == [3], "three pushes are one row")
    row = only_row(cluster, "good")
    assert (row["verdict"], row["reason"], row["suspects"], row["words"]) == ("accepted", "", [], [])
    assert (row["door"], row["client"], row["version"]) == ("rest", "my-agent", "2.1")
    assert (row["samples"], row["series"], row["raw_bytes"]) == (1, 1, len(body))
    assert 0 <= row["skew_ms"] < 60_000


def test_a_rejected_profile_is_shown_with_the_error_sent_to_its_client(cluster: Cluster) -> None:
    request = push_pb2.PushRequest()
    series = request.series.add()
    for name, value in (("__name__", "process_cpu"), ("service_name", "late"), ("otel.scope.name", "sdk")):
        series.labels.add(name=name, value=value)
    series.samples.add(raw_profile=marked_profile("late", time_ns=1_000_000_000_000_000_000))
    headers = {"Content-Type": "application/proto"}
    status, body, _ = cluster.request("POST", "/push.v1.PusherService/Push", request.SerializeToString(), headers)
    assert status == 400
    row = only_row(cluster, "late")
    assert (row["verdict"], row["reason"], row["limit"]) == ("rejected", "not_in_ingestion_window", "reject_older_than")
    assert row["words"][0] in json.loads(body)["message"]
    assert (row["door"], row["client"]) == ("push", "sdk")
    assert [one["service_name"] for one in rows(cluster, trouble="true", service_name="late")] == ["late"]


def all_zero(cluster: Cluster) -> float:
    """Return how many profiles without any value were counted so far."""
    name = 'phlare_suspect_profiles_total{reason="all_zero",tenant="anonymous"} '
    lines = cluster.request("GET", "/metrics")[1].decode().splitlines()
    return next((float(line.removeprefix(name)) for line in lines if line.startswith(name)), 0.0)


def test_an_empty_profile_is_accepted_shown_and_counted(cluster: Cluster) -> None:
    before = all_zero(cluster)
    assert cluster.request("POST", f"{REST}idle", marked_profile("idle", value=0))[0] == 200
    row = only_row(cluster, "idle")
    assert (row["verdict"], row["reason"], row["suspects"]) == ("empty", "empty_profile", ["all_zero"])
    assert row["words"]
    assert all_zero(cluster) == before + 1
