"""A cluster with access control: tokens created by command work within seconds, and stop working when revoked."""

import base64
import http.client
import json
import time
from collections.abc import Iterator
from urllib.parse import urlencode

import grpc
import pytest
from click.testing import CliRunner

from phlareweb.cli.main import cli
from phlareweb.common.proto import push_pb2
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.formats.native_programs import program
from tests.support.profiles.pprof import pprof
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

METRICS_TOKEN = "for metrics, in a test"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("access") / "data",
        grpc_port=free_port(),
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1", "--web-workers=2"),
        environment={
            "PHLARE_ACCESS_ENABLED": "1",
            "PHLARE_MULTITENANCY_ENABLED": "1",
            "PHLARE_METRICS_TOKEN": METRICS_TOKEN,
        },
    )
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


def bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


def token(cluster: Cluster, tenant: str, *scopes: str) -> str:
    """Create a token and wait until every web process accepts it."""
    made = cluster.manage("tokens", "create", tenant, "--name=test", *(f"--scope={scope}" for scope in scopes)).strip()
    wait_for(lambda: statuses(cluster, made) == {200}, "the token works in every process")
    return made


def statuses(cluster: Cluster, text: str) -> set[int]:
    """Send enough requests to reach both web processes."""
    return {cluster.request("GET", "/api/v1/whoami", headers=bearer(text))[0] for _ in range(12)}


def push(cluster: Cluster, headers: dict[str, str], service: str) -> int:
    query = urlencode({"service_name": service})
    try:
        return cluster.request("POST", f"/api/v1/profiles?{query}", pprof(), headers)[0]
    except http.client.HTTPException:
        return 0


def services(cluster: Cluster, headers: dict[str, str]) -> tuple[int, list[str]]:
    """Return the status and the services, or the status and the error message."""
    now_ms = time.time_ns() // 1_000_000
    request = {"name": "service_name", "start": now_ms - 600_000, "end": now_ms + 600_000}
    body = json.dumps(request).encode()
    status, content, _ = cluster.request(
        "POST",
        "/querier.v1.QuerierService/LabelValues",
        body,
        {"Content-Type": "application/json", **headers},
    )
    said = json.loads(content)
    return status, [said["message"]] if status >= 500 else said.get("names", [])


def test_a_token_gives_access_only_to_its_own_tenant(cluster: Cluster) -> None:
    ours, theirs = token(cluster, "ours", "push", "query"), token(cluster, "theirs", "push", "query")
    assert push(cluster, bearer(ours), "coelacanth") == 200
    basic = "Basic " + base64.b64encode(f"whatever:{theirs}".encode()).decode()
    assert push(cluster, {"Authorization": basic}, "herring") == 200
    assert services(cluster, bearer(ours)) == (200, ["coelacanth"])
    assert services(cluster, bearer(theirs)) == (200, ["herring"])
    for headers, status in (
        ({**bearer(theirs), "X-Scope-OrgID": "ours"}, 403),
        ({**bearer(theirs), "X-Scope-OrgID": "theirs|ours"}, 403),
        ({"X-Scope-OrgID": "ours"}, 401),
        ({**bearer("phl_wrong"), "X-Scope-OrgID": "ours"}, 401),
    ):
        assert services(cluster, headers) == (status, [])
        assert push(cluster, headers, "eel") == (400 if "|" in headers["X-Scope-OrgID"] else status)


def test_a_push_only_token_can_upload_debug_information(cluster: Cluster) -> None:
    files = [program("shop.cpp").whole, program("shop.cpp").stripped, program("shop.rs").whole]
    options = ["--json", "--url", f"http://127.0.0.1:{cluster.port}", "--token", token(cluster, "pipeline", "push")]
    ended = CliRunner().invoke(cli, ["debuginfo", "upload", *options, *map(str, files)])
    assert ended.exit_code == 1, ended.output
    results = json.loads(ended.output)["files"]
    assert [result["state"] for result in results] == ["ready", "", "ready"]
    assert "Replacing them needs the scope admin" in results[1]["problem"]


def test_a_site_admin_can_query_both_tenants_together(cluster: Cluster) -> None:
    admin = (cluster.data_dir / "admin_token").read_text().strip()
    ours, theirs = token(cluster, "left", "push"), token(cluster, "right", "push")
    assert push(cluster, bearer(ours), "left-service") == 200
    assert push(cluster, bearer(theirs), "right-service") == 200
    found = services(cluster, {**bearer(admin), "X-Scope-OrgID": "right|left"})
    assert found == (200, ["left-service", "right-service"])


def test_a_revoked_token_is_rejected_by_every_process(cluster: Cluster) -> None:
    made = token(cluster, "revoked", "query")
    cluster.manage("tokens", "revoke", made[:12])
    wait_for(lambda: statuses(cluster, made) == {401}, "the token is rejected by every process")


def test_grpc_requires_a_token(cluster: Cluster) -> None:
    ours, reader = token(cluster, "grpc", "push"), token(cluster, "grpc", "query")
    request = push_pb2.PushRequest()
    series = request.series.add()
    for name, value in (("__name__", "process_cpu"), ("service_name", "by-grpc")):
        series.labels.add(name=name, value=value)
    series.samples.add(raw_profile=pprof())
    with grpc.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel:
        call = channel.unary_unary(
            "/push.v1.PusherService/Push",
            request_serializer=push_pb2.PushRequest.SerializeToString,
            response_deserializer=push_pb2.PushResponse.FromString,
        )
        call(request, metadata=(("authorization", f"Bearer {ours}"),), timeout=HANG_SECONDS)
        for metadata, code in (
            ((), grpc.StatusCode.UNAUTHENTICATED),
            ((("authorization", "Bearer phl_wrong"),), grpc.StatusCode.UNAUTHENTICATED),
            ((("authorization", f"Bearer {reader}"),), grpc.StatusCode.PERMISSION_DENIED),
            ((("authorization", f"Bearer {ours}"), ("x-scope-orgid", "ours")), grpc.StatusCode.PERMISSION_DENIED),
        ):
            with pytest.raises(grpc.RpcError) as raised:
                call(request, metadata=metadata, timeout=HANG_SECONDS)
            assert raised.value.code() == code, metadata
    assert services(cluster, bearer(reader)) == (200, ["by-grpc"])


def test_metrics_and_ring_need_authentication_but_probes_do_not(cluster: Cluster) -> None:
    for path in ("/metrics", "/api/v1/ring", "/api/v1/openapi.json", "/api/v1/audit"):
        assert cluster.request("GET", path)[0] == 401, path
    assert cluster.request("GET", "/")[0] == 302
    for path in ("/ready", "/healthz", "/static/phlare/theme.css", "/accounts/login/"):
        assert cluster.request("GET", path)[0] == 200, path
    status, page, _ = cluster.request("GET", "/metrics", headers=bearer(METRICS_TOKEN))
    assert status == 200
    assert b"phlare_denied_requests_total" in page


def test_health_without_a_login_does_not_name_a_tenant_whose_uploads_fail(cluster: Cluster) -> None:
    assert push(cluster, bearer(token(cluster, "xyzzy", "push")), "shop") == 200
    (obstacle := cluster.data_dir / "bucket" / "xyzzy").touch()
    try:
        with pytest.raises(AssertionError):
            cluster.manage("flush")
        wait_for(lambda: b"This affects" in cluster.request("GET", "/api/v1/health")[1], "health has the cause")

        for path in ("/api/v1/health", "/ready", "/healthz") * 4:
            assert b"xyzzy" not in cluster.request("GET", path)[1]
    finally:
        obstacle.unlink()
