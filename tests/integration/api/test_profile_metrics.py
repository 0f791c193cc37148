"""The requests of Grafana's Prometheus data source return metrics derived from profiles, on a real server."""

import json
import time
from collections.abc import Mapping
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile, push

pytestmark = pytest.mark.integration

SERVICE = "asked-in-promql"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def call_api(
    cluster: Cluster, address: str, form: Mapping[str, object] | None = None, **parameters: object
) -> tuple[int, dict]:
    path = f"/prometheus/api/v1/{address}?{urlencode(parameters)}"
    body = None if form is None else urlencode(form).encode()
    status, content, _ = cluster.request("GET" if form is None else "POST", path, body, FORM if form else None)
    return status, json.loads(content)


@pytest.fixture(scope="module")
def now(shared_cluster: Cluster) -> int:
    """The end of a minute in which profiles with 1200 samples were pushed."""
    minute = int(time.time()) // 60 * 60
    for number in range(4):
        raw = marked_profile(f"mark-{number}", (minute - 5 - number) * 10**9, value=300)
        assert push(shared_cluster, raw, {"service_name": SERVICE, "pod": f"p{number % 2}"}) == 200
    return minute


def test_the_initial_requests_of_grafana_succeed(shared_cluster: Cluster, now: int) -> None:
    assert call_api(shared_cluster, "query", {"query": "1+1", "time": now})[1]["data"] == {
        "resultType": "scalar",
        "result": [float(now), "2"],
    }
    assert call_api(shared_cluster, "status/buildinfo")[1]["data"]["version"]
    assert "profile_value" in call_api(shared_cluster, "label/__name__/values")[1]["data"]
    assert "profile_value" in call_api(shared_cluster, "metadata")[1]["data"]
    selector = f'profile_value{{service_name="{SERVICE}"}}'
    assert {"pod", "service_name"} <= set(call_api(shared_cluster, "labels", **{"match[]": selector})[1]["data"])
    assert call_api(shared_cluster, "label/pod/values", **{"match[]": selector})[1]["data"] == ["p0", "p1"]
    assert len(call_api(shared_cluster, "series", {"match[]": selector})[1]["data"]) == 2


def test_range_query_values_match_the_profiles(shared_cluster: Cluster, now: int) -> None:
    query = f'sum by (pod) (profile_value{{service_name="{SERVICE}"}})'
    _, found = call_api(shared_cluster, "query_range", {"query": query, "start": now - 120, "end": now, "step": 60})
    assert found["data"] == {
        "resultType": "matrix",
        "result": [{"metric": {"pod": pod}, "values": [[float(now), "10"]]} for pod in ("p0", "p1")],
    }
    found = call_api(shared_cluster, "query", query=query, time=now)[1]["data"]["result"]
    assert [one["value"][1] for one in found] == ["10", "10"]


@pytest.mark.parametrize(
    ("address", "parameters", "status", "kind"),
    [
        ("query", {"query": "sum("}, 400, "bad_data"),
        ("query", {"query": "profile_function_self"}, 422, "execution"),
        ("query", {"query": "time() @ 1e300"}, 400, "bad_data"),
        ("query", {"query": "profile_value @ 1e300"}, 400, "bad_data"),
        ("query", {"query": "1", "time": "yesterday-ish"}, 400, "bad_data"),
        ("query_range", {"query": "1", "step": "0"}, 400, "bad_data"),
        ("query_range", {"query": "up[5m:30s]"}, 400, "bad_data"),
        ("query_range", {"query": "1", "start": 0, "step": "1"}, 400, "bad_data"),
        ("query", {"query": "1+" * 9999 + "1"}, 400, "bad_data"),
        ("query", {"query": "sum_over_time(vector(1)[9999d:1ms])"}, 422, "execution"),
        ("series", {"match[]": "rate(x[5m])"}, 400, "bad_data"),
    ],
)
def test_errors_are_reported_in_the_prometheus_format(
    shared_cluster: Cluster, address: str, parameters: dict[str, object], status: int, kind: str
) -> None:
    found = call_api(shared_cluster, address, parameters)
    assert (found[0], found[1]["status"], found[1]["errorType"]) == (status, "error", kind)
    assert found[1]["error"]
