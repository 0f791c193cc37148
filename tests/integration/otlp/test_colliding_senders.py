"""OTLP senders never share a series: they are told apart by their resources, or else the second is rejected."""

import json
import time

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

# On the worker that has the shared cluster, not on that of this folder.
pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("shared_cluster")]


def export(
    cluster: Cluster, resource: dict[str, str], start: int, at: int, expected: int = 200, is_counter: bool = True
) -> dict[str, str]:
    """Export a counter that has grown by one per second since ``start``. Returns the response."""
    point = {"startTimeUnixNano": str(start * 10**9), "timeUnixNano": str(at * 10**9), "asInt": at - start}
    metric = {"name": "orders", "sum": {"aggregationTemporality": 2, "isMonotonic": is_counter, "dataPoints": [point]}}
    attributes = [{"key": name, "value": {"stringValue": value}} for name, value in resource.items()]
    document = {"resourceMetrics": [{"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [metric]}]}]}
    headers = {"Content-Type": "application/json"}
    status, body, _ = cluster.request("POST", "/v1/metrics", json.dumps(document).encode(), headers)
    assert status == expected, body
    return json.loads(body)


def test_a_second_sender_with_an_equal_resource_is_rejected(shared_cluster: Cluster) -> None:
    now, resource = int(time.time()), {"service.name": "colliding"}
    assert export(shared_cluster, resource, now - 900, now - 60) == {}
    assert export(shared_cluster, resource, now - 50, now - 40) == {}, "a restart"

    rejection = export(shared_cluster, resource, now - 900, now - 30, expected=400)

    assert "orders_total of the job 'colliding'" in rejection["message"]
    assert export(shared_cluster, resource, now - 50, now - 20) == {}, "the first sender goes on"
    query = f"/prometheus/api/v1/query?time={now}&query=irate(orders_total%7Bjob='colliding'%7D[1m])"
    assert json.loads(shared_cluster.request("GET", query)[1])["data"]["result"][0]["value"][1] == "1"
    inbox = "/api/v1/inbox?reason=bad_request"
    wait_for(lambda: b"service.instance.id" in shared_cluster.request("GET", inbox)[1], "the inbox has the remedy")


@pytest.mark.parametrize(
    "attribute",
    ["service.instance.id", "k8s.pod.name", "k8s.namespace.name", "k8s.cluster.name", "host.name", "process.pid"],
)
def test_senders_that_their_resources_tell_apart_have_the_true_rate(shared_cluster: Cluster, attribute: str) -> None:
    now = int(time.time())
    for pod, age in enumerate((1_000, 20_000, 90_000)):
        resource = {"service.name": attribute, attribute: str(pod)}
        assert not any(export(shared_cluster, resource, now - age, at) for at in (now - 30, now))

    _, body, _ = shared_cluster.request(
        "GET", f"/prometheus/api/v1/query?time={now}&query=sum(irate(orders_total%7Bjob='{attribute}'%7D[1m]))"
    )
    assert json.loads(body)["data"]["result"][0]["value"][1] == "3"


def test_a_second_sender_of_a_metric_that_may_fall_is_rejected(shared_cluster: Cluster) -> None:
    now, resource = int(time.time()), {"service.name": "falling"}
    assert export(shared_cluster, resource, now - 900, now - 60, is_counter=False) == {}
    rejection = export(shared_cluster, resource, now - 600, now - 40, expected=400, is_counter=False)
    assert "service.instance.id" in rejection["message"]
