"""Backups under load, restored and counted: ``python -m tests.bench.bench_backup [TENANTS ...]``.

For each number of tenants, a cluster gets pushes continuously. The first backup runs while the bucket fails, the second
is killed halfway, and the third completes it. A second cluster then runs on the restored data, and every tenant is
queried for its profiles.
"""

from __future__ import annotations

import itertools
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.cluster.faults import displaced
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

TENANTS = sized((1, 2000, 5000), (2,))
#: The minimum number of pushes before the first backup. Every tenant pushes at least once.
PUSHES = sized(200, 20)
PUSHERS = 8
#: Each pusher's pause between two pushes during the backups.
PAUSE_SECONDS = 0.2
PATIENCE_SECONDS = 3600
SETTINGS = {"PHLARE_MULTITENANCY_ENABLED": "1", "PHLARE_LOG_LEVEL": "warning"}


@dataclass(frozen=True)
class Tenant:
    """One tenant's client for a cluster."""

    cluster: Cluster
    name: str

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = 40.0,
    ) -> tuple[int, bytes, dict[str, str]]:
        """Make one request."""
        return self.cluster.request(
            method, path, body, {**(headers or {}), "X-Scope-OrgID": self.name}, timeout_seconds
        )


@contextmanager
def running(data_dir: Path) -> Iterator[Cluster]:
    """Run a cluster with many tenants."""
    cluster = Cluster(data_dir, environment=SETTINGS)
    cluster.start()
    try:
        cluster.wait_until_whole(3)
        yield cluster
    finally:
        cluster.kill_everything()


@contextmanager
def pushing(cluster: Cluster, tenants: int) -> Iterator[list[tuple[str, str]]]:
    """Push for the tenants in turn. Yields a growing list of the (tenant, mark) of each acknowledged push."""
    acknowledged: list[tuple[str, str]] = []
    numbers, first, stopping = itertools.count(), max(tenants, PUSHES), threading.Event()

    def run() -> None:
        while not stopping.is_set():
            number = next(numbers)
            tenant, mark = f"tenant-{number % tenants}", f"mark-{number}"
            if push(Tenant(cluster, tenant), marked_profile(mark), {"service_name": "shop"}) == 200:
                acknowledged.append((tenant, mark))
            stopping.wait(PAUSE_SECONDS if number >= first else 0.0)

    with ThreadPoolExecutor(PUSHERS) as threads:
        pushers = [threads.submit(run) for _ in range(PUSHERS)]
        try:
            wait_for(lambda: len(acknowledged) >= first, "every tenant has pushed", PATIENCE_SECONDS)
            yield acknowledged
        finally:
            stopping.set()
        for one in pushers:
            one.result()


def command(data_dir: Path, *arguments: object) -> subprocess.Popen[bytes]:
    """Start a command of ``manage.py``; only its errors are shown."""
    environment = {**clean_environment(), **SETTINGS, "PHLARE_DATA_DIR": str(data_dir)}
    words = [sys.executable, "manage.py", *map(str, arguments)]
    return subprocess.Popen(words, cwd=ROOT, env=environment, stdout=subprocess.DEVNULL)


def measure(folder: Path, tenants: int) -> None:
    """Back up, restore and count."""
    name, backup, data = f"{tenants} tenants", folder / "backup", folder / "data"
    started_ms = time.time_ns() // 1_000_000 - 1000
    with running(data) as cluster, pushing(cluster, tenants) as acknowledged:
        (data / "bucket").mkdir(exist_ok=True)  # no block may have been uploaded yet
        with displaced(cluster, "bucket", Path.touch):
            show(f"{name}: exit code while the bucket fails", command(data, "backup", backup).wait(), "", ">= 1")

        with command(data, "backup", backup) as first:
            while first.poll() is None and not any(backup.glob("bucket/tenant-*/*/*")):
                time.sleep(0.001)
            first.kill()
        show(f"{name}: backups killed while they copied", first.returncode < 0, "")

        promised, began = list(acknowledged), time.monotonic()
        show(f"{name}: exit code of the next backup", command(data, "backup", backup).wait(), "", "<= 0")
        show(f"{name}: time of the next backup", time.monotonic() - began, "s")
        show(f"{name}: pushes meanwhile", len(acknowledged) - len(promised), "")

    began = time.monotonic()
    show(f"{name}: exit code of the restore", command(folder / "restored", "restore", backup).wait(), "", "<= 0")
    show(f"{name}: time of the restore", time.monotonic() - began, "s")
    with running(folder / "restored") as cluster, ThreadPoolExecutor(4) as threads:
        end_ms = time.time_ns() // 1_000_000
        names = sorted({tenant for tenant, _ in promised})
        responses = threads.map(lambda one: counted_marks(Tenant(cluster, one), "shop", started_ms, end_ms)[0], names)
        found = dict(zip(names, responses, strict=True))
    show(f"{name}: acknowledged when the backup began", len(promised), "profiles")
    show(f"{name}: lost", sum(mark not in found[tenant] for tenant, mark in promised), "profiles", "<= 0")
    doubled = sum(count != 1 for marks in found.values() for count in marks.values())
    show(f"{name}: doubled", doubled, "profiles", "<= 0")


def main() -> None:
    """Measure the numbers of tenants named on the command line, or all."""
    for tenants in map(int, sys.argv[1:] or TENANTS):
        with tempfile.TemporaryDirectory(prefix="backup-") as folder:
            measure(Path(folder), tenants)


if __name__ == "__main__":
    main()
