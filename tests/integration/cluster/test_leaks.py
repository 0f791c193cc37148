"""No push or query leaves memory, threads or descriptors behind in any process of a real server.

Each operation is repeated in three equal windows, the first of which is a warm-up. What grows in both of the others is
retained. What a background thread happens to hold at one count is released by the next, and so does not count.
"""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

import psutil
import pytest

from ingest.api.proto import profile_pb2
from ingest.profiles.call_types import CPU_TIME
from tests.support.cluster import allocation_probe
from tests.support.cluster.allocation_probe import DESCRIPTORS, THREADS, census
from tests.support.cluster.cluster import Cluster, wait_for
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.marked_samples import marked_sample
from tests.support.drill.recording import load

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

MAX_BYTES_PER_REPETITION = 10
#: Rare events, such as a new label of a metric, also allocate a little. This matters only for slow operations.
MIN_BYTES = 1000
#: Something that is released by a timer may stay for this long.
RELEASE_SECONDS = 45
#: A pool may open a few more threads or connections until it reaches its limit.
MAX_HANDLES_PER_WINDOW = 3
#: The files that allocate the entries of caches that the probe cannot empty, each with the cache's limit.
CACHES = {
    "django/db/backends/sqlite3/base.py": "sqlite3 retains weak references to 200 cursors per connection",
    "django/db/backends/base/base.py": "one connection per thread of a pool; threads and descriptors are counted",
}
ROLES = ("web", "ingester-0", "worker", "beat")
SETTINGS = {
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "1",
    "PHLARE_LIMIT_OUT_OF_ORDER_WINDOW": "1h",
}
_numbers = itertools.count()
_READS = ("flamegraph", "timeline", "top", "profile", "heatmap", "labels", "labels/host/values", "series", "calls")
_read_paths = itertools.cycle(("/prometheus/api/v1/query", *(f"/api/v1/{path}" for path in _READS)))


@dataclass
class Scene:
    cluster: Cluster
    service: str  #: of the recorded uploads
    pids: dict[str, int]

    def get(self, path: str, **parameters: str) -> None:
        # A range that ends now differs with each request, so no cache of results can hide a leak.
        status, body, _ = self.cluster.request("GET", f"{path}?{urlencode({'from': 'now-1h', **parameters})}")
        assert status == 200, (path, body[:500])

    def empty_heads(self) -> None:
        """Upload and evict what the ingester holds by design."""
        token = {"Authorization": f"Bearer {(self.cluster.data_dir / 'admin_token').read_text().strip()}"}
        flush = "/api/v1/ring/instances/ingester-0/flush?wait=true"
        wait_for(lambda: self.cluster.request("POST", flush, headers=token)[0] == 200, 120, "the ingester is flushed")
        blocks = self.cluster.data_dir / "ingesters/ingester-0/blocks"
        wait_for(lambda: not any(blocks.glob("*/*")), 120, "the ingester has evicted its blocks")


@contextmanager
def running(folder: Path) -> Iterator[Scene]:
    """Run a server that has one minute of a real service's uploads."""
    single = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    environment = SETTINGS | allocation_probe.install(folder)
    cluster = Cluster(folder / "data", arguments=single, environment=environment)
    cluster.start()
    try:
        service = push_recording(cluster)
        # Of a role's processes, the deepest one does the work.
        yield Scene(cluster, service, {role: max(cluster.pids(role), key=_depth) for role in ROLES})
    finally:
        cluster.kill_everything()


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with running(tmp_path_factory.mktemp("leaks")) as started:
        yield started


def _depth(pid: int) -> tuple[int, int]:
    process = psutil.Process(pid)
    return len(process.parents()), process.num_threads()


def push_recording(cluster: Cluster) -> str:
    """Push the first minute of a recorded service, as if it had just run. Return its name."""
    recording = load("north")
    service = next(
        dict(labels)["service_name"] for _, labels, _ in recording.profiles if ("__name__", "calls") in labels
    )
    shift_ns = time.time_ns() - (recording.start_ms + 90_000) * 10**6
    for received_ms, labels, pprof in recording.profiles:
        if received_ms < recording.start_ms + 60_000 and ("service_name", service) in labels:
            profile = profile_pb2.Profile.FromString(pprof)
            profile.time_nanos += shift_ns
            assert push(cluster, profile.SerializeToString(), dict(labels)) == 200
    return service


def write(scene: Scene) -> None:
    assert push(scene.cluster, marked_profile("mark"), {"service_name": "steady"}) == 200
    body = marked_sample("book", "pusher", next(_numbers), time.time_ns() // 10**6)
    headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    assert scene.cluster.request("POST", "/api/v1/push", body, headers)[0] in (200, 204)


def write_from_new_pod_and_release(scene: Scene) -> None:
    labels = {"service_name": "deploying", "pod": f"pod-{next(_numbers)}", "version": f"1.{next(_numbers)}"}
    assert push(scene.cluster, marked_profile("mark"), labels) == 200


def reject(scene: Scene) -> None:
    assert push(scene.cluster, b"no profile %d" % next(_numbers), {"service_name": "broken"}) == 400
    assert push(scene.cluster, marked_profile("mark", time_ns=1 + next(_numbers)), {"service_name": "late"}) == 400


def read(scene: Scene) -> None:
    """Send the next kind of query."""
    query = f'{CPU_TIME.id}{{service_name="{scene.service}"}}'
    path = next(_read_paths)
    scene.get(path, query="count(marked)" if "prometheus" in path else query)


def leaks_of(counts: Sequence[Counter[str]], repetitions: int) -> dict[str, int]:
    """Return what has grown too much in both windows between three counts, with its smaller growth."""
    growth = (counts[1] - counts[0]) & (counts[2] - counts[1])
    max_bytes = max(MIN_BYTES, MAX_BYTES_PER_REPETITION * repetitions)
    limits = dict.fromkeys((THREADS, DESCRIPTORS), MAX_HANDLES_PER_WINDOW)
    return {name: more for name, more in growth.items() if more > limits.get(name, max_bytes) and not is_cached(name)}


def assert_nothing_is_retained(scene: Scene, repetitions: int, run_window: Callable[[], object]) -> None:
    counts: dict[str, list[Counter[str]]] = {role: [] for role in ROLES}
    for pid in scene.pids.values():
        census(pid)  # so that the warm-up is traced
    for _ in range(3):
        run_window()
        scene.empty_heads()
        for role, pid in scene.pids.items():
            counts[role].append(census(pid))
    deadline = time.monotonic() + RELEASE_SECONDS
    while leaks := {role: found for role in ROLES if (found := leaks_of(counts[role], repetitions))}:
        assert time.monotonic() < deadline, f"retained by {repetitions} repetitions: {leaks}"
        time.sleep(5)
        for role in leaks:
            counts[role][-1] = census(scene.pids[role])


def is_cached(line: str) -> bool:
    return line.rpartition(":")[0].endswith(tuple(CACHES))


@pytest.mark.parametrize(
    ("operation", "repetitions"),
    [(write, 100), (write_from_new_pod_and_release, 100), (reject, 100), (read, 100)],
)
def test_an_operation_retains_nothing(scene: Scene, operation: Callable[[Scene], None], repetitions: int) -> None:
    assert_nothing_is_retained(scene, repetitions, lambda: [operation(scene) for _ in range(repetitions)])
