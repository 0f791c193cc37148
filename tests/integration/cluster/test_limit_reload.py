"""Limits change at run time. Every web process applies a change within seconds, and other tenants are unaffected."""

import http.client
import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from urllib.parse import urlencode

import pytest

from ingest.distributor.rates import LEASE_SECONDS
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import PROFILE_TYPE, marked_profile
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: Consecutive matching responses needed before a change counts as applied, because two processes share the requests.
IN_A_ROW = 16
KIB = 1 << 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("limits") / "data",
        arguments=("--ingesters=1", "--replication-factor=1", "--web-workers=2"),
        environment={"PHLARE_MULTITENANCY_ENABLED": "1"},
    )
    made.start()
    try:
        made.wait_until_whole(1)
        yield made
    finally:
        made.kill_everything()


@dataclass(frozen=True)
class Response:
    """The response to a request."""

    status: int
    reason: str = ""
    headers: dict[str, str] = field(default_factory=dict, compare=False)  #: names in lower case


@dataclass(frozen=True)
class Tenant:
    """One tenant of the cluster."""

    cluster: Cluster
    name: str

    def set(self, option: str, value: str) -> None:
        self.cluster.manage("tenant", "set", self.name, option, value)

    def push(self, mark: str, pod: str = "a") -> Response:
        query = urlencode({"__name__": "process_cpu", "service_name": "limits", "pod": pod})
        return self._request("POST", f"/api/v1/profiles?{query}", marked_profile(mark))

    def flamegraph(self, hours: int) -> Response:
        query = urlencode({"query": f'{PROFILE_TYPE}{{service_name="limits"}}', "from": f"now-{hours}h"})
        return self._request("GET", f"/api/v1/flamegraph?{query}")

    def _request(self, method: str, path: str, body: bytes | None = None) -> Response:
        status, found, headers = self.cluster.request(method, path, body, {"X-Scope-OrgID": self.name})
        lower = {name.lower(): value for name, value in headers.items()}
        return Response(status, json.loads(found).get("reason", ""), lower)


def all_respond(send: Callable[[], Response], status: int, reason: str = "") -> None:
    """Wait until many consecutive requests get this response, which means that every process gives it."""

    def agree() -> bool:
        try:
            return all(send() == Response(status, reason) for _ in range(IN_A_ROW))
        except OSError, http.client.HTTPException:
            return False

    wait_for(agree, f"all answer {status} {reason}")


def test_a_lowered_size_limit_rejects_pushes_until_it_is_reset(cluster: Cluster) -> None:
    tenant, other = Tenant(cluster, "sizes"), Tenant(cluster, "other")
    all_respond(lambda: tenant.push("mark-size", "p" * 20), 200)
    tenant.set("max-label-value-length", "19")
    all_respond(lambda: tenant.push("mark-size", "p" * 20), 400, "label_value_too_long")
    all_respond(lambda: other.push("mark-size", "p" * 20), 200)
    page = cluster.request("GET", "/metrics")[1].decode()
    assert 'pyroscope_limits_overrides{limit_name="max_label_value_length",tenant="sizes"} 19.0' in page
    tenant.set("max-label-value-length", "default")
    all_respond(lambda: tenant.push("mark-size", "p" * 20), 200)


def test_a_lowered_series_limit_rejects_new_series_and_accepts_existing_series(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "series")
    assert [tenant.push(f"mark-{pod}", pod).status for pod in ("a", "b")] == [200, 200]
    tenant.set("max-global-series-per-tenant", "2")
    all_respond(lambda: tenant.push("mark-new", f"new-{time.monotonic_ns()}"), 429, "series_limit")
    assert [tenant.push(f"mark-{pod}", pod).status for pod in ("a", "b") * 4] == [200] * 8
    document = json.loads(cluster.request("GET", "/api/v1/limits", headers={"X-Scope-OrgID": "series"})[1])
    (series,) = [row for row in document["limits"] if row["name"] == "max_global_series_per_tenant"]
    assert (series["own"], series["in_force"]) == (2, 2)
    assert series["used"] >= 2


def test_a_lowered_rate_is_shared_by_all_processes_and_sets_retry_after(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "rates")
    rate, mark = 16 * KIB, "m" * 16 * KIB
    size = len(marked_profile(mark))
    tenant.set("max-profile-size-bytes", "64KiB")
    tenant.set("ingestion-burst-bytes", "256KiB")
    tenant.set("ingestion-rate-bytes-per-second", "16KiB")
    # A process that has the last setting also has the earlier settings. From then on only burst and rate apply.
    tenant.set("max-query-length", "2h")
    all_respond(lambda: tenant.flamegraph(3), 400, "query_limit")
    rejected = tenant.push(mark)
    while rejected.status == 200:
        rejected = tenant.push(mark)
    assert rejected == Response(429, "rate_limited")
    assert 1 <= int(rejected.headers["retry-after"]) <= 2
    started, taken = time.monotonic(), 0
    while time.monotonic() - started < 5:
        taken += tenant.push(mark).status == 200
    elapsed = time.monotonic() - started
    # With a separate rate per process, twice as much would be accepted.
    assert taken * size <= rate * (elapsed + 2 * LEASE_SECONDS) + size
    assert taken >= 2


def test_a_lowered_query_range_limit_rejects_longer_queries(cluster: Cluster) -> None:
    tenant = Tenant(cluster, "queries")
    assert tenant.flamegraph(3).status == 200
    tenant.set("max-query-length", "2h")
    all_respond(lambda: tenant.flamegraph(3), 400, "query_limit")
    assert tenant.flamegraph(1).status == 200


def test_the_query_range_limit_applies_to_the_requested_range_and_not_to_margins(cluster: Cluster) -> None:
    tenant, now = Tenant(cluster, "margins"), int(time.time())
    tenant.set("max-query-length", "24h")
    all_respond(lambda: tenant.flamegraph(25), 400, "query_limit")

    def status(endpoint: str, hours: float = 24, **parameters: str) -> int:
        query = urlencode({"start": now - round(3600 * hours), "end": now, "step": 600, **parameters})
        return cluster.request("GET", f"/prometheus/api/v1/{endpoint}?{query}", None, {"X-Scope-OrgID": "margins"})[0]

    within = ("profile_value", "up", "rate(up[5m])", "profile_finished_calls", "max_over_time(up[2h:1m])")
    assert {query: status("query_range", query=query) for query in within} == dict.fromkeys(within, 200)
    assert status("query", query="sum_over_time(profile_value[24h])") == 200
    assert [status(listing) for listing in ("labels", "series", "metadata")] == [200] * 3

    beyond = ("rate(up[25h])", "max_over_time(up[26h:10m])", "max_over_time(rate(up[13h])[13h:10m])")
    assert {query: status("query", query=query) for query in beyond} == dict.fromkeys(beyond, 422)
    assert [status("query_range", 24.1, query="up"), status("labels", 24.1)] == [422, 422]
