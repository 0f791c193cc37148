"""The exporters of the OpenTelemetry Collector, unmodified and in both releases of the protocol, over HTTP and gRPC.

They take minutes to build, so only a release runs these tests. The other tests use recordings of their requests.
"""

import subprocess
from pathlib import Path

import pytest

from tests.support.clients.otlp_recordings import CPU, OFF_CPU, assert_all_came_back
from tests.support.clients.otlp_tenant import Asked
from tests.support.clients.toolchains import go_program
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS

pytestmark = [pytest.mark.integration, pytest.mark.release]

HERE = Path(__file__).parent


def export(cluster: Cluster, source: str, transport: str, tenant: str, *more: str) -> subprocess.CompletedProcess[str]:
    endpoint = f"127.0.0.1:{cluster.grpc_port}" if transport == "grpc" else f"http://127.0.0.1:{cluster.port}"
    command = [str(go_program(HERE / source)), transport, endpoint, tenant, "shop", *more]
    return subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)


@pytest.mark.parametrize("transport", ["grpc", "http"])
@pytest.mark.parametrize("source", ["collector", "collector_previous"])
def test_exported_profiles_can_be_queried(cluster: Cluster, source: str, transport: str) -> None:
    tenant = f"{source}-{transport}"
    done = export(cluster, source, transport, tenant)
    assert done.returncode == 0, done.stderr
    assert "Partial success" not in done.stdout
    assert_all_came_back(Asked(cluster, tenant))


@pytest.mark.parametrize("transport", ["grpc", "http"])
def test_the_collector_logs_partial_rejections(cluster: Cluster, transport: str) -> None:
    done = export(cluster, "collector", transport, f"broken-{transport}", "broken")
    assert done.returncode == 0, done.stderr
    assert "Partial success" in done.stdout
    assert "profile 2: malformed_profile" in done.stdout
    assert Asked(cluster, f"broken-{transport}").values("__profile_type__") == {CPU, OFF_CPU}


@pytest.mark.parametrize(
    ("transport", "says"), [("grpc", "code = Unauthenticated desc = "), ("http", "HTTP Status Code 401")]
)
def test_the_collector_gets_the_reason_for_a_full_rejection(cluster: Cluster, transport: str, says: str) -> None:
    done = export(cluster, "collector", transport, "")
    assert (done.returncode, says in done.stderr) == (1, True), done.stderr
    assert "X-Scope-OrgID" in done.stderr
