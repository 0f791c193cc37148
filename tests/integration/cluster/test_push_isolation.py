"""Pushes continue while thousands of agents keep their connections open, and while large files are read."""

import http.client
import resource
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.large_files import measured_impact, repetitive_file, upload
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.waiting import wait_for

IDLE_AGENTS, PUSHING_AGENTS = 5_000, 50
#: Far above what a push takes, far below the time after which a server closes an idle connection.
TIMEOUT_SECONDS = 60.0
FILES, FILE_BYTES, WEB_BYTES = 10, 28 << 20, 600 << 20

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.release]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("cluster") / "data", arguments=("--ingesters=1",), loads_itself=True)
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


@pytest.fixture
def many_files() -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= before[1] < 2 * IDLE_AGENTS:
        pytest.skip("too few open files (ulimit -Hn)")
    resource.setrlimit(resource.RLIMIT_NOFILE, (before[1], before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_five_thousand_idle_agents_do_not_block_other_clients(cluster: Cluster, many_files: None) -> None:
    address = ("127.0.0.1", cluster.port)
    with ExitStack() as opened:
        idle = [opened.enter_context(socket.create_connection(address, TIMEOUT_SECONDS)) for _ in range(IDLE_AGENTS)]
        _send_requests(idle)
        with ThreadPoolExecutor(PUSHING_AGENTS) as pool:
            statuses = list(pool.map(lambda number: _push(cluster.port, number), range(PUSHING_AGENTS)))
        assert statuses == [200] * PUSHING_AGENTS
        _send_requests(idle)  # no idle connection was closed to make room


def test_pushes_succeed_while_ten_large_files_are_read(cluster: Cluster) -> None:
    file = repetitive_file(FILE_BYTES)
    with measured_impact(cluster) as impact, ThreadPoolExecutor(FILES) as pool:
        uploads = [pool.submit(upload, cluster, file, number) for number in range(FILES)]
        wait_for(lambda: len(cluster.processes().get("file_reader", [])) == 2, "two files are being read")
        with cluster.halted("file_reader"):
            before = len(impact.statuses)
            wait_for(lambda: len(impact.statuses) > before + 50, "pushes succeed")
            assert not all(one.done() for one in uploads)
            assert len(cluster.pids("file_reader")) == 2, "the others wait"
        assert [one.result() for one in uploads] == [200] * FILES
    assert set(impact.statuses) == {200}
    assert impact.most_bytes < WEB_BYTES


def _send_requests(connections: list[socket.socket]) -> None:
    """Complete one request on each of these connections."""
    for connection in connections:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
    for connection in connections:
        reply = b""
        while not reply.endswith(b"\r\n\r\nok"):
            received = connection.recv(65_536)
            assert received, f"closed after {reply!r}"
            reply += received
        assert reply.startswith(b"HTTP/1.1 200 ")


def _push(port: int, agent: int) -> int:
    """Push on a new connection; returns the status."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        body = marked_profile(f"mark-{agent}")
        connection.request("POST", f"/api/v1/profiles?service_name=agents&agent={agent}", body)
        return connection.getresponse().status
    finally:
        connection.close()
