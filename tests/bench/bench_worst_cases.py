"""What the most expensive requests within the limits cost a web process: ``make bench ARGS=worst_cases``.

For each request it prints the peak growth of the process, and the longest that a probe and another tenant's push took
meanwhile. The probe's time is an upper bound for the longest hold of the GIL. A slow request is sent again and
abandoned, to see how much CPU time it uses after that. An argument selects the cases whose title contains it.
"""

from __future__ import annotations

import http.client
import json
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import psutil

from tests.bench.worst_cases import Case, cases, stored_data
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.sender import Sender
from tests.support.waiting import wait_for

MIB = 1 << 20
#: The benchmark stops at a request that exceeds one of these. The memory is well above the budget of a request.
MAX_SECONDS, MAX_MEMORY_BYTES = 120, 2560 * MIB
#: A request that uses more CPU time is also tested for cancellation.
SLOW_CPU_SECONDS = 1.5
POLL_SECONDS = 0.05
#: A process that uses less than this share of a core for a second is idle.
IDLE_SHARE = 0.05


class Requests:
    """The copies of a case's request, which are sent at once."""

    def __init__(self, case: Case, port: int, threads: ThreadPoolExecutor) -> None:
        self._case = case
        self._connections = [
            http.client.HTTPConnection("127.0.0.1", port, timeout=MAX_SECONDS) for _ in range(case.copies)
        ]
        self.responses = [threads.submit(self._send, connection) for connection in self._connections]

    def _send(self, connection: http.client.HTTPConnection) -> str:
        """Return the status, and the beginning of an error's text."""
        case = self._case
        headers = {"X-Scope-OrgID": "costly", "Content-Type": case.content_type, "Content-Encoding": case.encoding}
        try:
            connection.request("GET" if case.body is None else "POST", case.url, case.body, headers)
            response = connection.getresponse()
            start, rest = response.read(160), response.read(MIB)
            while response.read(MIB):
                pass
            has_failed = response.status >= 300 or b'"isError":true' in start + rest  # MCP's errors have status 200
            return f"{response.status} {start.decode(errors='replace')}" if has_failed else str(response.status)
        finally:
            connection.close()

    def are_done(self) -> bool:
        return not wait(self.responses, POLL_SECONDS).not_done

    def abandon(self) -> None:
        for connection in self._connections:
            with suppress(OSError, AttributeError):  # it has ended already
                connection.sock.shutdown(socket.SHUT_RDWR)


class WebProcess:
    """The memory and the CPU time of the process that serves the requests."""

    def __init__(self, cluster: Cluster) -> None:
        self._process = max(map(psutil.Process, cluster.pids("web")), key=psutil.Process.num_threads)
        self._folder = Path("/proc", str(self._process.pid))

    def reset_peak(self) -> int:
        (self._folder / "clear_refs").write_text("5")
        return self.peak_bytes()

    def peak_bytes(self) -> int:
        return 1024 * int((self._folder / "status").read_text().partition("VmHWM:")[2].split()[0])

    def cpu_seconds(self) -> float:
        return sum(self._process.cpu_times()[:2])

    def wait_until_idle(self) -> None:
        wait_for(lambda: self._process.cpu_percent(1) < 100 * IDLE_SHARE, "the web process is idle", MAX_SECONDS)


def longest_seconds(call: Callable[[], int], requests: Requests) -> float:
    """Repeat a request of a bystander while ``requests`` run, and return the longest that it took."""
    longest = 0.0
    while not longest or not requests.are_done():
        started = time.monotonic()
        assert call() == 200
        longest = max(longest, time.monotonic() - started)
    return longest


def watch_caps(web: WebProcess, is_over: Callable[[], bool]) -> None:
    deadline = time.monotonic() + MAX_SECONDS
    while not is_over():
        if web.peak_bytes() > MAX_MEMORY_BYTES or time.monotonic() > deadline:
            raise SystemExit(f"The request has exceeded {MAX_MEMORY_BYTES // MIB} MiB or {MAX_SECONDS} s.")


def measure(case: Case, cluster: Cluster, web: WebProcess, threads: ThreadPoolExecutor) -> dict[str, object]:
    bystander = Sender(cluster, {"X-Scope-OrgID": "bystander"})
    before_bytes, before_cpu_seconds = web.reset_peak(), web.cpu_seconds()
    requests = Requests(case, cluster.port, threads)
    waits: dict[str, Future[float]] = {
        "probe_seconds": threads.submit(longest_seconds, lambda: cluster.request("GET", "/healthz")[0], requests),
        "push_seconds": threads.submit(
            longest_seconds, lambda: push(bystander, marked_profile("mark"), {"service_name": "shop"}), requests
        ),
    }
    watch_caps(web, requests.are_done)
    cpu_seconds = web.cpu_seconds() - before_cpu_seconds
    statuses = sorted({response.result() for response in requests.responses})
    assert not any(status.startswith("500") for status in statuses), statuses
    figures: dict[str, object] = {
        "cpu_seconds": round(cpu_seconds, 2),
        "growth_mib": (web.peak_bytes() - before_bytes) // MIB,
        "peak_mib": web.peak_bytes() // MIB,
        **{name: round(seconds.result(), 2) for name, seconds in waits.items()},
    }
    if cpu_seconds > SLOW_CPU_SECONDS:
        stop_cpu_seconds = web.cpu_seconds() + cpu_seconds / 5
        again = Requests(case, cluster.port, threads)
        watch_caps(web, lambda: again.are_done() or web.cpu_seconds() > stop_cpu_seconds)
        again.abandon()
        left_cpu_seconds = web.cpu_seconds()
        web.wait_until_idle()
        figures["cpu_seconds_after_leaving"] = round(web.cpu_seconds() - left_cpu_seconds, 2)
    return figures | {"statuses": statuses}


def main(arguments: Sequence[str]) -> None:
    options = ("--ingesters=1", "--zones=1", "--replication-factor=1", "--web-workers=1")
    environment = {
        "PHLARE_LOG_LEVEL": "warning",
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_ALERTMANAGER_PROGRAM": "prometheus-alertmanager",
    }
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(16) as threads:
        cluster = Cluster(Path(folder), arguments=options, environment=environment)
        try:
            cluster.start()
            web, now_ms = WebProcess(cluster), time.time_ns() // 1_000_000
            for case in stored_data(now_ms):
                status = Requests(case, cluster.port, threads).responses[0].result()
                assert status.startswith("20"), f"{case.name}: {status}"
            for case in cases(now_ms):
                title = f"{case.url.partition('?')[0]}: {case.name}"
                if not arguments or any(part in title for part in arguments):
                    figures = measure(case, cluster, web, threads)
                    print(json.dumps({"name": title, **figures}), flush=True)
        finally:
            cluster.kill_everything()


if __name__ == "__main__":
    main(sys.argv[1:])
