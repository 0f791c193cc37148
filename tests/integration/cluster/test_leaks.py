"""No routine operation leaves memory, threads or descriptors behind in any process of a real server.

Each operation is repeated in equal windows. A leak grows in every window. A pool or a lazy import stops growing, and
what a background thread happens to hold at one count is released by a later one.
"""

import itertools
import operator
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from functools import reduce
from pathlib import Path
from urllib.parse import urlencode

import psutil
import pytest
import redis
from django.conf import settings

from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.adapters.redis.task_publisher import send_task
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.common.proto import profile_pb2
from phlareweb.host.data_dir import redis_socket
from tests.support.cluster import allocation_probe
from tests.support.cluster.allocation_probe import DESCRIPTORS, THREADS, census, unfinished_tasks
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.marked_samples import marked_sample
from tests.support.drill.recording import load
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

MAX_BYTES_PER_REPETITION = 10
#: Only a leak takes this many. Pools fill within a few, and cancelled timers are released within half a minute.
MAX_WINDOWS = 40
#: The web process checks its open requests twice per second.
WATCHED_AFTER_SECONDS = 0.6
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
#: So that work is due whenever its task arrives.
FREQUENT_WORK = {
    "PHLARE_TICK_SECONDS": "0.5",
    "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
    "PHLARE_COMPACTION_INTERVAL_SECONDS": "1",
}
_pages = itertools.cycle(("/overview", "/service", "/ring", "/api/v1/status", "/metrics"))
_numbers = itertools.count()
_READS = ("flamegraph", "timeline", "top", "profile", "heatmap", "labels", "labels/host/values", "series", "calls")
_read_paths = itertools.cycle(("/prometheus/api/v1/query", *(f"/api/v1/{path}" for path in _READS)))


@dataclass
class Scene:
    cluster: Cluster
    service: str  #: of the recorded uploads
    pids: dict[str, int]
    client: redis.Redis

    def get(self, path: str, **parameters: str) -> None:
        # A range that ends now differs with each request, so no cache of results can hide a leak.
        status, body, _ = self.cluster.request("GET", f"{path}?{urlencode({'from': 'now-1h', **parameters})}")
        assert status == 200, (path, body[:500])

    def empty_heads(self) -> None:
        """Upload and evict what the ingester holds by design."""
        token = {"Authorization": f"Bearer {(self.cluster.data_dir / 'admin_token').read_text().strip()}"}
        flush = "/api/v1/ring/instances/ingester-0/flush?wait=true"
        wait_for(lambda: self.cluster.request("POST", flush, headers=token)[0] == 200, "the ingester is flushed")
        blocks = self.cluster.data_dir / "ingesters/ingester-0/blocks"
        wait_for(lambda: not any(blocks.glob("*/*")), "the ingester has evicted its blocks")


@contextmanager
def running(folder: Path, **variables: str) -> Iterator[Scene]:
    """Run a server that has one minute of a real service's uploads."""
    single = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    environment = SETTINGS | variables | allocation_probe.install(folder)
    cluster = Cluster(folder / "data", arguments=single, environment=environment)
    cluster.start()
    try:
        service = push_recording(cluster)
        # Of a role's processes, the deepest one does the work.
        pids = {role: max(cluster.pids(role), key=_depth) for role in ROLES}
        with redis.Redis(unix_socket_path=str(redis_socket(cluster.data_dir))) as client:
            scene = Scene(cluster, service, pids, client)
            count_all(scene)  # begins the tracing
            yield scene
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


def view(scene: Scene) -> None:
    """Request the next page."""
    scene.get(next(_pages), service=scene.service)


def read_slowly(scene: Scene) -> None:
    """Send a query that stays open long enough for the server to watch its connection."""
    with ThreadPoolExecutor(1) as pool:
        with scene.cluster.halted("ingester-0"):
            reading = pool.submit(scene.get, "/api/v1/labels")
            assert not wait([reading], timeout=WATCHED_AFTER_SECONDS).done
        reading.result()


def reconnect(scene: Scene) -> None:
    """Close all connections to Redis, and wait until the workers have subscribed to their control channel again."""
    subscribers = len(scene.client.client_list("pubsub"))
    for kind in ("normal", "pubsub"):
        scene.client.client_kill_filter(_type=kind, skipme=True)
    wait_for(lambda: len(scene.client.client_list("pubsub")) >= subscribers, "the workers have reconnected")


def tick(scene: Scene) -> None:
    """Send each task of beat's schedule, and wait for them: uploads, rules, checks, planning, retention, the audit."""
    for entry in settings.CELERY_BEAT_SCHEDULE.values():
        send_task(scene.client, entry["task"], [], GENERAL_QUEUE)
    worker = scene.pids["worker"]
    wait_for(lambda: not (scene.client.llen(GENERAL_QUEUE) or unfinished_tasks(worker)), "the tasks have ended")


def count_all(scene: Scene) -> Counter[tuple[str, str]]:
    """Return the live bytes per line, the threads and the descriptors of each role."""
    counts = {role: census(pid) for role, pid in scene.pids.items()}
    return Counter({(role, name): count for role in counts for name, count in counts[role].items()})


def is_excessive(name: str, growth: int, repetitions: int) -> bool:
    if name in (THREADS, DESCRIPTORS):
        return growth > 0
    is_cached = name.rpartition(":")[0].endswith(tuple(CACHES))
    return growth > MAX_BYTES_PER_REPETITION * repetitions and not is_cached


def find_leaks(scene: Scene, operation: Callable[[Scene], None], repetitions: int) -> dict[tuple[str, str], int]:
    """Return the counts whose growth exceeds the limit in every window, each with its smallest growth."""

    def run_window() -> Counter[tuple[str, str]]:
        for _ in range(repetitions):
            operation(scene)
        scene.empty_heads()
        return count_all(scene)

    growths, before = [], run_window()
    for _ in range(MAX_WINDOWS):
        after = run_window()
        growths.append(after - before)
        before, smallest = after, reduce(operator.and_, growths)
        leaks = {key: growth for key, growth in smallest.items() if is_excessive(key[1], growth, repetitions)}
        if not leaks:
            break
    return leaks


@pytest.mark.parametrize(
    ("operation", "repetitions"),
    [
        (write, 100),
        (write_from_new_pod_and_release, 100),
        (reject, 100),
        (read, 50),
        (read_slowly, 2),
        (view, 20),
        (reconnect, 3),
    ],
)
def test_an_operation_retains_nothing(scene: Scene, operation: Callable[[Scene], None], repetitions: int) -> None:
    assert find_leaks(scene, operation, repetitions) == {}


def test_periodic_work_retains_nothing(tmp_path: Path) -> None:
    """Beat is halted, because on a busy machine its tasks would pile up in the worker."""
    with running(tmp_path, **FREQUENT_WORK) as scene, scene.cluster.halted("beat"):
        del scene.pids["beat"]
        assert find_leaks(scene, tick, 5) == {}
