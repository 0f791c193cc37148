"""Requests of the Collector's exporters, recorded from two releases with different revisions of the protocol.

The programs beside this file made the requests; ``test_collector.py`` runs them against a server.
"""

from pathlib import Path

import grpc
import pytest

from tests.support.clients.otlp_recordings import assert_all_came_back
from tests.support.clients.otlp_tenant import Asked
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.integration

RECORDED = Path(__file__).with_name("recorded")
EXPORT = "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export"


@pytest.mark.parametrize("release", ["0.165", "0.147"])
def test_recorded_requests_are_stored_over_http(cluster: Cluster, release: str) -> None:
    tenant = f"http-{release}"
    body = (RECORDED / f"collector-{release}.bin").read_bytes()
    headers = {"Content-Type": "application/x-protobuf", "X-Scope-OrgID": tenant}
    status, content, _ = cluster.request("POST", "/v1development/profiles", body, headers)
    assert (status, content) == (200, b"")
    assert_all_came_back(Asked(cluster, tenant))


@pytest.mark.parametrize("release", ["0.165", "0.147"])
def test_recorded_requests_are_stored_over_grpc(cluster: Cluster, release: str) -> None:
    tenant = f"grpc-{release}"
    body = (RECORDED / f"collector-{release}.bin").read_bytes()
    with grpc.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel:
        send = channel.unary_unary(EXPORT)
        assert (
            send(body, metadata=[("x-scope-orgid", tenant)], compression=grpc.Compression.Gzip, timeout=HANG_SECONDS)
            == b""
        )
    assert_all_came_back(Asked(cluster, tenant))
