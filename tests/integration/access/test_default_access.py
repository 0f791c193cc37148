"""A server with default settings: without credentials, only its owner can read or change anything.

Every route of the site and every gRPC method is tried. ``ROWS`` is complete, because a unit test compares it with the
URL configuration.
"""

import json
import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import grpc
import pytest

from ingest.access.types import Scope
from ingest.api.services import RPCS
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.forwarded_port import OTHER_USER, forwarded_port
from tests.support.site.routes import ROWS, Kind, Row, admin_paths
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.alone]

SMALL = ("--ingesters=1", "--zones=1", "--replication-factor=1")
SERVICES = "/api/v1/labels/service_name/values"
PUSH = "/ingest?name=payroll&format=folded"
FOREIGN_HOST = "rebound.example:4040"
ALL_ROWS = [*ROWS, *(Row(path[1:], method, Kind.ADMIN_SITE) for path in admin_paths() for method in ("GET", "POST"))]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if os.geteuid() != 0:
        pytest.skip("connecting as another user needs root")
    data_dir = tmp_path_factory.mktemp("default") / "data"
    data_dir.mkdir()
    data_dir.chmod(0o755)
    made = Cluster(data_dir, grpc_port=free_port(), arguments=SMALL, loads_itself=True)
    made.start()
    try:
        assert made.request("POST", PUSH, b"main;bonuses 5\n")[0] == 200
        yield made
    finally:
        made.kill_everything()


@dataclass(frozen=True)
class Stranger:
    """A client that is not the owner."""

    user_id: int
    headers: Mapping[str, str]
    may_push: bool
    may_read: bool = False  #: the browser, not the server, keeps a response from a foreign origin


STRANGERS = {
    "another user": Stranger(OTHER_USER, {}, may_push=True),
    "a proxy of the owner": Stranger(0, {"X-Forwarded-For": "192.0.2.7"}, may_push=True),
    "a foreign host name": Stranger(0, {"Host": FOREIGN_HOST}, may_push=True),
    "a page with a foreign host name": Stranger(
        0, {"Host": FOREIGN_HOST, "Origin": f"http://{FOREIGN_HOST}", "Sec-Fetch-Site": "same-origin"}, may_push=False
    ),
    "a foreign origin": Stranger(0, {"Origin": "https://other.example"}, may_push=False, may_read=True),
}


def is_refused(client: Cluster, row: Row, headers: Mapping[str, str]) -> bool:
    sent = {"Content-Type": row.content_type, **headers}
    status, _, received = client.request(row.method, row.path, row.body.encode(), sent)
    return status in (401, 403) or (status == 302 and "/accounts/login/?next=" in received["location"])


@pytest.mark.parametrize("stranger", STRANGERS.values(), ids=STRANGERS)
def test_every_route_is_closed_unless_it_is_public_or_a_push(cluster: Cluster, stranger: Stranger) -> None:
    with forwarded_port(cluster.port, stranger.user_id) as port:
        client = replace(cluster, port=port)
        for row in ALL_ROWS:
            if row.kind is Kind.OPEN or (row.method == "GET" and stranger.may_read):
                continue
            may_use = row.kind is Kind.PUSH and stranger.may_push
            assert is_refused(client, row, stranger.headers) is not may_use, row


@pytest.mark.parametrize("name", ["another user", "a proxy of the owner", "a foreign origin"])
def test_every_grpc_method_is_closed_unless_it_is_a_push(cluster: Cluster, name: str) -> None:
    stranger = STRANGERS[name]
    with forwarded_port(cluster.grpc_port, stranger.user_id) as port:
        refused = refused_methods(port, stranger.headers)
    assert refused == {rpc.path for rpc in RPCS if not (rpc.scope is Scope.PUSH and stranger.may_push)}


def test_grpc_serves_the_owner(cluster: Cluster) -> None:
    """A host name makes no difference here: browsers cannot open a gRPC connection without TLS."""
    assert refused_methods(cluster.grpc_port, {}) == set()


def refused_methods(port: int, headers: Mapping[str, str]) -> set[str]:
    metadata, refused = [(name.lower(), value) for name, value in headers.items()], set()
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        for rpc in RPCS:
            code = channel.unary_unary(f"/{rpc.path}").future(b"", timeout=HANG_SECONDS, metadata=metadata).code()
            assert code is not grpc.StatusCode.UNAVAILABLE
            if code in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED):
                refused.add(rpc.path)
    return refused


def test_the_owner_needs_no_credentials_also_through_a_forwarded_port(cluster: Cluster) -> None:
    with forwarded_port(cluster.port, os.geteuid()) as port:
        client = replace(cluster, port=port)
        own_page = {"Host": f"localhost:{port}", "Origin": f"http://localhost:{port}"}
        for row in ROWS:
            if row.kind in (Kind.PUSH, Kind.QUERY, Kind.QUERY_PAGE, Kind.KNOWN_PAGE) and row.route != "aside":
                assert not is_refused(client, row, own_page), row


def test_a_refusal_says_how_to_get_in_and_that_works(cluster: Cluster) -> None:
    with forwarded_port(cluster.port, OTHER_USER) as port:
        client = replace(cluster, port=port)
        message = json.loads(client.request("GET", SERVICES)[1])["message"]
        assert "belongs to another user" in message
        assert "phlareweb tokens create" in message
        page = client.request("GET", "/accounts/login/")[1].decode()
        assert "belongs to another user" in page
        assert "phlareweb createsuperuser" in page
        token = cluster.manage("tokens", "create", "anonymous", "--name=grafana", "--scope=query", "--yes").strip()
        headers = {"Authorization": f"Bearer {token}"}
        wait_for(lambda: b"payroll" in client.request("GET", SERVICES, headers=headers)[1], "the token reads")
        assert client.request("GET", "/api/v1/tokens", headers=headers)[0] == 403


def test_a_page_under_a_foreign_host_name_names_the_setting(cluster: Cluster) -> None:
    status, page, _ = cluster.request("GET", "/", headers={"Host": FOREIGN_HOST})
    assert (status, b"PHLARE_SITE_URL" in page, b"payroll" in page) == (403, True, False)


def test_other_users_can_read_nothing_that_the_server_or_a_backup_writes(cluster: Cluster, tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    cluster.manage("backup", str(tmp_path))
    written = [
        cluster.data_dir,
        *(cluster.data_dir / "bucket").rglob("*"),
        *(cluster.data_dir / "ingesters").rglob("*"),
    ]
    written += [tmp_path, *tmp_path.rglob("*")]
    assert any(path.suffix == ".parquet" for path in written)
    assert [path for path in written if path.exists() and path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)] == []


def test_access_control_stays_on_after_a_plain_restart_and_a_restore(tmp_path: Path) -> None:
    protected = Cluster(tmp_path / "data", arguments=SMALL, environment={"PHLARE_ACCESS_ENABLED": "1"})
    restarted, restored = Cluster(tmp_path / "data", arguments=SMALL), Cluster(tmp_path / "restored", arguments=SMALL)
    for server in (protected, restarted, restored):
        if server is restored:
            restarted.manage("backup", str(tmp_path / "backup"))
            restored.manage("restore", str(tmp_path / "backup"))
        server.start()
        try:
            assert server.request("GET", SERVICES)[0] == 401
            assert server.request("POST", PUSH, b"main 1\n")[0] == 401
        finally:
            server.stop()
    assert "Access control is on, until you set PHLARE_ACCESS_ENABLED=0" in restored.log()
