"""A real server stops code that has no checks at its budget, while another tenant keeps pushing.

Costs are CPU time and memory of the web process. So is the duration of the other tenant's push: the CPU time that the
process uses meanwhile is how long that push would take on an idle machine.
"""

import http.client
import json
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

import grpc
import psutil
import pytest

from tests.support.cluster import planted_faults
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.planted_faults import ALLOCATION, ARRAY_ALLOCATION, HUGE_ALLOCATION, LOOP
from tests.support.profiles.pprof import pprof
from tests.support.site.push_requests import PUSH, push_request
from tests.support.waiting import wait_for
from tests.support.writing.remote_write import field

pytestmark = pytest.mark.integration

MIB = 1 << 20
CPU_SECONDS, MEMORY_BYTES, THREADS = 1, 64 * MIB, 8
#: What a request may use beyond its budget until it is measured and has reached a safe point, on a busy machine.
EXTRA_SECONDS, EXTRA_BYTES = 1.0, 448 * MIB
PROTO = {"Content-Type": "application/proto"}
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


@dataclass
class Server:
    cluster: Cluster
    web: psutil.Process

    @property
    def cpu_seconds(self) -> float:
        return sum(self.web.cpu_times()[:2])

    def memory_bytes(self, name: str) -> int:
        return int(re.search(rf"{name}:\s+(\d+) kB", Path(f"/proc/{self.web.pid}/status").read_text())[1]) << 10

    def send(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
        return self.cluster.request(method, path, body, {"X-Scope-OrgID": "noisy", **headers}, 300)[:2]

    def quiet_push_seconds(self) -> float:
        """Push as another tenant, and return the CPU time of the web process meanwhile."""
        before = self.cpu_seconds
        status, text = self.send("POST", f"/{PUSH}", valid_push(), **PROTO, **{"X-Scope-OrgID": "quiet"})
        assert status == 200, text
        return self.cpu_seconds - before

    def is_idle(self) -> bool:
        return self.web.cpu_percent(0.3) < 10


def valid_push(*more_profiles: bytes) -> bytes:
    request = push_request(pprof(time_ns=time.time_ns()))
    for profile in more_profiles:
        request.series[0].samples.add(raw_profile=profile)
    return request.SerializeToString()


def push(server: Server, fault: str) -> tuple[int, bytes]:
    return server.send("POST", f"/{PUSH}", valid_push(fault.encode()), **PROTO)


def grpc_push(server: Server, fault: str) -> tuple[int, bytes]:
    with grpc.insecure_channel(f"127.0.0.1:{server.cluster.grpc_port}") as channel:
        try:
            channel.unary_unary(f"/{PUSH}")(valid_push(fault.encode()), 300, [("x-scope-orgid", "noisy")])
        except grpc.RpcError as error:
            return {grpc.StatusCode.INVALID_ARGUMENT: 400}.get(error.code()), error.details().encode()
    return 200, b""


def push_metric(server: Server, fault: str, tenant: str = "noisy") -> tuple[int, bytes]:
    point = b"\x19" + time.time_ns().to_bytes(8, "little")
    body = field(1, field(2, field(2, field(1, fault.encode()) + field(5, field(1, point)))))
    return server.send(
        "POST", "/v1/metrics", body, **{"Content-Type": "application/x-protobuf", "X-Scope-OrgID": tenant}
    )


def evaluate(server: Server, fault: str) -> tuple[int, bytes]:
    return server.send("GET", f"/prometheus/api/v1/query?query={fault}")


def export(server: Server, fault: str) -> tuple[int, bytes]:
    parameters = {"query": f'{CPU}{{service_name!="{fault}"}}', "from": "now-1h", "format": "html"}
    return server.send("GET", f"/api/v1/export?{urlencode(parameters)}")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    folder = tmp_path_factory.mktemp("costs")
    environment = {
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_PUSH_CPU_SECONDS": str(CPU_SECONDS),
        "PHLARE_QUERY_CPU_SECONDS": str(CPU_SECONDS),
        "PHLARE_REQUEST_MEMORY_BYTES": str(MEMORY_BYTES),
        "PHLARE_WEB_THREADS": str(THREADS),
        **planted_faults.install(folder),
    }
    arguments = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    cluster = Cluster(folder / "data", grpc_port=free_port(), arguments=arguments, environment=environment)
    cluster.start()
    try:
        cluster.wait_until_whole(1)
        children = psutil.Process(cluster.supervisor_pid).children(recursive=True)
        server = Server(cluster, next(one for one in children if "application worker" in " ".join(one.cmdline())))
        for send in (push, grpc_push, push_metric, evaluate, export):  # loads what each needs
            send(server, "harmless")
        server.quiet_push_seconds()
        assert 0 < server.web.rlimit(psutil.RLIMIT_DATA)[0] < 5 << 30, "protects the machine if nothing else does"
        yield server
    finally:
        cluster.kill_everything()


def stored_total(server: Server) -> int:
    status, text = server.send("GET", f"/api/v1/flamegraph?{urlencode({'query': CPU + '{}', 'from': 'now-1h'})}")
    assert status == 200, text
    return json.loads(text)["total"]


@pytest.mark.parametrize(
    ("send", "fault"),
    [
        *((send, fault) for send in (push, evaluate, export) for fault in (LOOP, ALLOCATION, ARRAY_ALLOCATION)),
        (grpc_push, LOOP),
        (push_metric, LOOP),
    ],
)
def test_endless_work_is_stopped_at_its_budget(server: Server, send: Callable, fault: str) -> None:
    total = stored_total(server)
    Path(f"/proc/{server.web.pid}/clear_refs").write_text("5")  # resets the peak
    resident_bytes, cpu_seconds = server.memory_bytes("VmRSS"), server.cpu_seconds
    with ThreadPoolExecutor(1) as pool:
        response = pool.submit(send, server, fault)
        quiet_seconds = [server.quiet_push_seconds()]
        while not wait([response], 0.05).done:
            # Paced by CPU time: on a crowded machine, pushes at a fixed rate would cost more than the budget.
            if server.cpu_seconds - cpu_seconds > len(quiet_seconds) * CPU_SECONDS / 10:
                quiet_seconds.append(server.quiet_push_seconds())
    status, text = response.result()

    budget = "1 s of CPU time (PHLARE_" if fault == LOOP else "64 MiB of memory (PHLARE_REQUEST_MEMORY_BYTES)"
    assert (status, f"exceeded its budget of {budget}" in text.decode(errors="replace")) == (400, True), text
    assert server.cpu_seconds - cpu_seconds < CPU_SECONDS + EXTRA_SECONDS
    assert server.memory_bytes("VmHWM") - resident_bytes < MEMORY_BYTES + EXTRA_BYTES
    assert server.memory_bytes("VmRSS") - resident_bytes < 16 * MIB
    assert max(quiet_seconds) < 1
    assert stored_total(server) == total > 0, "the valid profile of a stopped push is not stored"
    assert push_metric(server, "harmless")[0] == evaluate(server, "harmless")[0] == export(server, "harmless")[0] == 200


@pytest.mark.parametrize("send", [push, push_metric, evaluate, export])
def test_a_single_huge_allocation_fails_at_once(server: Server, send: Callable) -> None:
    status, text = send(server, HUGE_ALLOCATION)
    assert (status, b"PHLARE_REQUEST_MEMORY_BYTES" in text) == (503, True), text


def test_a_flood_of_endless_pushes_delays_no_other_tenant_and_ends_with_its_clients(server: Server) -> None:
    pushes, cpu_seconds = 120, server.cpu_seconds
    with ExitStack() as clients:
        for _ in range(pushes):
            client = clients.enter_context(closing(http.client.HTTPConnection("127.0.0.1", server.cluster.port)))
            client.request("POST", f"/{PUSH}", valid_push(LOOP.encode()), {**PROTO, "X-Scope-OrgID": "flood"})
        wait_for(lambda: server.cpu_seconds > cpu_seconds + 0.8, "the expensive pushes take turns")
        quiet_seconds = [server.quiet_push_seconds() for _ in range(4)]
    cpu_seconds = server.cpu_seconds
    wait_for(server.is_idle, "the pushes end")

    assert max(quiet_seconds) < 1
    assert server.cpu_seconds - cpu_seconds < THREADS * CPU_SECONDS / 3
    assert "client_left" in server.cluster.log()
