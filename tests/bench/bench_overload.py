"""Three times the capacity for five minutes: ``make bench ARGS="overload --beside CHECKOUT"``.

The capacity is measured with 96 connections that never pause, for long enough to include writing blocks. Then simulated
profilers send a recorded upload every ten seconds, with the real profiler's timeout, queue limit and pauses. After five
minutes, those for half of the capacity remain, with their backlogs. The servers run one after the other.

Thousands of profilers take CPU time from a server on the same machine, so the stored share is also given per CPU second
of the server.
"""

from __future__ import annotations

import asyncio
import gc
import json
import re
import resource
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import uvloop

from phlareweb.agent.delivery.pacing import UploadPacer
from phlareweb.agent.delivery.push_client import TIMEOUT_SECONDS
from phlareweb.agent.delivery.upload_queue import MAX_REQUESTS
from tests.bench import load
from tests.bench.bench_end_to_end import show
from tests.bench.bench_fleet import server_cpu_seconds
from tests.bench.checkouts import argument_parser, checkouts, recorded_uploads, running
from tests.bench.fleet.recording import UPLOAD_SECONDS, fleet_requests
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster

_CAPACITY_SECONDS, _RECOVERY_SECONDS = sized((60, 70), (2, 1))
_PROBE_SECONDS = 5


class Profilers:
    def __init__(self, port: int, requests: Iterator[bytes]) -> None:
        self._port, self._requests = port, requests
        self.statuses: Counter[int] = Counter()  #: 0 stands for no response
        self.last_error_seconds = 0.0

    async def run_one(self, first_seconds: float) -> None:
        pacer, request, queued, has_new_request = UploadPacer(), b"", 0, asyncio.Event()

        async def produce() -> None:
            nonlocal queued
            await asyncio.sleep(first_seconds)
            while True:
                queued = min(queued + 1, MAX_REQUESTS)
                pacer.add_request()
                has_new_request.set()
                await asyncio.sleep(UPLOAD_SECONDS)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(produce())
            pause_seconds = 0.0
            while True:
                has_new_request.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(pause_seconds if queued else None):
                        await has_new_request.wait()
                request, started = request or next(self._requests), time.monotonic()
                pacer.start_attempt()
                status = await self._send(request)
                self.statuses[status] += 1
                if status == 200:
                    queued, request = queued - 1, b""
                else:
                    self.last_error_seconds = time.monotonic()
                pause_seconds = pacer.end_attempt(status != 200, time.monotonic() - started)

    async def _send(self, request: bytes) -> int:
        with suppress(OSError, EOFError):
            async with asyncio.timeout(TIMEOUT_SECONDS):
                reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
                with closing(writer):
                    writer.write(request)
                    return int((await reader.readuntil(b"\r\n\r\n"))[9:12])
        return 0


def probe(cluster: Cluster) -> tuple[bool, str, Counter[str]]:
    """Return whether the server is ready, its health, and its anonymous memory in MiB by kind of process."""
    is_ready, state, memory = False, "no response", Counter()
    with suppress(OSError):
        is_ready = cluster.request("GET", "/ready", timeout_seconds=_PROBE_SECONDS)[0] == 200
        state = json.loads(cluster.request("GET", "/api/v1/health", timeout_seconds=_PROBE_SECONDS)[1]).get("state")
    for role, pids in cluster.processes().items():
        for pid in pids:
            with suppress(OSError):
                sizes_kib = re.findall(r"Pss_Anon: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())
                memory[role.partition("-")[0]] += sum(map(int, sizes_kib)) / 1024
    return is_ready, state, memory


def capacity(cluster: Cluster, requests: Iterator[bytes]) -> tuple[float, float]:
    """Return the stored uploads per second, and the cores that the server used for them."""
    cpu_seconds = []

    def read_cpu() -> None:
        cpu_seconds.append(server_cpu_seconds(cluster).total())

    found = load.run(cluster.port, sized(96, 2), requests, sized(5, 2), _CAPACITY_SECONDS, read_cpu)
    read_cpu()
    return found["statuses"].get(200, 0) / found["seconds"], (cpu_seconds[-1] - cpu_seconds[0]) / found["seconds"]


async def overload(name: str, cluster: Cluster, requests: Iterator[bytes], seconds: int) -> None:
    rate, usual_cores = capacity(cluster, requests)
    profilers, count, started = Profilers(cluster.port, requests), round(3 * rate * UPLOAD_SECONDS), time.monotonic()
    tasks = [asyncio.create_task(profilers.run_one(UPLOAD_SECONDS * one / count)) for one in range(count)]
    probes, cpu_before = [], server_cpu_seconds(cluster)
    while not probes or time.monotonic() < started + seconds:
        await asyncio.sleep(min(seconds, _PROBE_SECONDS))
        probes.append(await asyncio.to_thread(probe, cluster))
    ended, statuses = time.monotonic(), dict(profilers.statuses)
    cpu = server_cpu_seconds(cluster) - cpu_before
    for task in set(tasks).difference(tasks[::6]):
        task.cancel()
    await asyncio.sleep(_RECOVERY_SECONDS)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    are_ready, states, memory = zip(*probes, strict=True)
    share, cores = statuses.get(200, 0) / (ended - started) / max(rate, 1), cpu.total() / (ended - started)
    show(f"{name}: capacity", rate, "uploads/s", note=f"on {usual_cores:.2f} cores")
    show(f"{name}: acknowledged", share, "of the capacity", ">= 0.8", str(statuses))
    show(f"{name}: acknowledged per CPU second", share * usual_cores / max(cores, 0.01), "of the capacity", ">= 0.8")
    show(f"{name}: errors after the load", max(0, profilers.last_error_seconds - ended), "s", "<= 60")
    show(f"{name}: ready", sum(are_ready) / len(probes), "of the probes", ">= 1", f"health: {dict(Counter(states))}")
    by_role = ", ".join(f"{role} {seconds / (ended - started):.2f}" for role, seconds in cpu.most_common())
    show(f"{name}: CPU of the server", cores, "cores", note=by_role)
    show(f"{name}: peak memory", max(sizes.total() for sizes in memory), "MiB")
    for role in memory[0]:
        history = " ".join(f"{sizes[role]:.0f}" for sizes in memory[::3])
        show(f"{name}: peak memory, {role}", max(sizes[role] for sizes in memory), "MiB", note=history)


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=sized(300, 1))
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    gc.disable()  # each collection would scan all profilers, at the server's expense
    with tempfile.TemporaryDirectory() as scratch:
        uploads = recorded_uploads(options, Path(scratch))
        for name, checkout in checkouts(options).items():
            with running(checkout, Path(scratch, name)) as cluster:
                uvloop.run(overload(name, cluster, fleet_requests(uploads, 200), options.seconds))


if __name__ == "__main__":
    main()
