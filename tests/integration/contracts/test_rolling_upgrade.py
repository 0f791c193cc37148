"""Real processes of the preceding release run beside today's, during an upgrade and on the way back.

The cluster begins with the data that the release has recorded. A web process of each release pushes and queries
throughout, while the ingesters and the worker are replaced one at a time.
"""

import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from ingest.jit import kernel_cache
from tests.integration.contracts.deviations import unexplained
from tests.integration.contracts.player import (
    CURRENT_PROGRAMS,
    PRECEDING_COMMIT,
    PRECEDING_VERSION,
    RELEASES,
    SERVER_SETTINGS,
    Player,
    expected_reads,
    unpack_data,
)
from tests.integration.contracts.steps import querier, request
from tests.integration.contracts.transcript import Step, Transcript
from tests.support.cases import for_release
from tests.support.clients.toolchains import python_with_pins
from tests.support.cluster import launcher
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.cluster.manual_cluster import Auditor, ManualCluster
from tests.support.cluster.marked_profiles import PROFILE_TYPE, marked_profile, push
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.ring.real_redis import Server, server  # noqa: F401
from tests.support.waiting import wait_for
from tests.support.writing import native_histograms, remote_write

pytestmark = pytest.mark.integration

#: As ``phlareweb up`` has placed them in the recorded data.
ZONES = {"ingester-0": "zone-a", "ingester-1": "zone-b", "ingester-2": "zone-c"}
SETTINGS = {
    **SERVER_SETTINGS,
    "PHLARE_RING_ZONE_AWARENESS_ENABLED": "1",
    "PHLARE_QUERY_HEDGE_SECONDS": "0",  # every query goes to the ingesters of both releases
    "PHLARE_LOCAL_RETENTION_SECONDS": "0",  # only the worker reads uploaded blocks
}
#: Each release runs all queries on the other's processes. On the way back, one in this many is enough.
SAMPLING = 5


class PrecedingCluster(ManualCluster):
    """Starts the processes from a checkout of the preceding release, with its own packages."""

    def __init__(self, checkout: Path, folder: Path, redis_url: str, **settings: str) -> None:
        super().__init__(folder, redis_url, NUMBA_CACHE_DIR=str(kernel_cache.root()), **settings)
        self._checkout = checkout
        self._python = python_with_pins(checkout / "requirements.txt")

    def compile_kernels(self) -> None:
        """Fill the cache. On a busy machine, that takes longer than a process may take to start."""
        subprocess.run(
            [self._python, "manage.py", "compile_kernels"], cwd=self._checkout, env=self.environment, check=True
        )

    def _launch(self, name: str, command: Sequence[str], environment: Mapping[str, str]) -> Any:
        with (self.folder / f"preceding-{name}.log").open("ab") as log:
            return subprocess.Popen(
                [self._python, *command],
                cwd=self._checkout,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """The files of the preceding release."""
    archive = subprocess.run(["git", "archive", PRECEDING_COMMIT, ":!tests", ":!docs"], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip(f"the test needs commit {PRECEDING_COMMIT}; run git fetch --unshallow")
    (folder := tmp_path / "preceding").mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def start(cluster: ManualCluster, *names: str) -> None:
    for name in names:
        cluster.start(name, **({"PHLARE_ZONE": ZONES[name]} if name in ZONES else {}))


def wait_until_serving(cluster: ManualCluster, *ingesters: str) -> None:
    """Wait until the web process accepts pushes, and the processes that were started last serve as these ingesters."""

    def is_serving() -> bool:
        statuses = {one["id"]: one["status"] for one in cluster.get("ring")["instances"] if one["writable"]}
        serving = {name: status["pid"] for name, status in statuses.items() if status.get("phase") == "serving"}
        is_ready = cluster.request("GET", "/ready")[0] == 200
        return is_ready and all(serving.get(name) == cluster.running[name].pid for name in ingesters)

    cluster.wait_for_state("ACTIVE", *ZONES)
    wait_for(is_serving, f"{ingesters} serve (see {cluster.folder})")


def store_cases_of_options(cluster: ManualCluster) -> list[Step]:
    """Store data for the options of a read that the recorded queries lack. Return queries with their true results."""
    time_ms = cluster.started_ms
    for value in (1, 10, 100):
        assert push(cluster, marked_profile(f"f{value}", time_ms * 10**6, value), {"service_name": "options"}) == 200
    histogram = remote_write.field(4, native_histograms.message("{{count:3 sum:4 buckets:[1 2]}}", time_ms))
    body = remote_write.snappy(remote_write.series({"__name__": "native"}, [], histogram))
    assert cluster.request("POST", "/api/v1/push", body)[0] == 200

    def output(document: Any) -> dict[str, Any]:
        return {"code": 200, "output": document}

    selector, first_ms, last_ms = '{service_name="options"}', time_ms - 1000, time_ms + 1000
    band = {"query": selector, "profile_type": PROFILE_TYPE, "from": first_ms, "until": last_ms}
    band |= {"min_value": 5, "max_value": 50, "format": "collapsed"}
    filtered = {"labelSelector": selector, "profileTypeID": PROFILE_TYPE, "start": first_ms, "end": last_ms}
    filtered |= {"stackTraceSelector": {"frameFilter": {"includeFunctionNames": ["f100"]}}}
    count = {"query": "histogram_count(native)", "time": last_ms / 1000}
    counted = {"data": {"result": [{"value": [last_ms / 1000, "3"]}]}}
    return [
        request("/api/v1/export", band, result=output(["main;f10 10"])),
        querier("SelectMergeStacktraces", filtered, result=output({"flamegraph": {"total": "100"}})),
        request("/prometheus/api/v1/query", count, result=output(counted)),
    ]


def reads_of_both_releases(release: Path) -> list[Step]:
    """Leave out pages, which need each release's static files, and the results that today's code has corrected."""
    recorded = Transcript.load(release / "reads.json.xz").steps
    pairs = zip(recorded, expected_reads(release).steps, strict=True)
    return [step for step, expected in pairs if step == expected and step.output != "any"]


def assert_results(cluster: ManualCluster, steps: Sequence[Step]) -> None:
    player = Player(Cluster(cluster.folder, cluster.port), CURRENT_PROGRAMS)
    found = [line for step in steps for line in unexplained(PRECEDING_VERSION, player.breaks(step))[:3]]
    assert not found, "\n".join(found)


@contextmanager
def under_load(webs: Sequence[ManualCluster], ledger: PushLedger, name: str) -> Iterator[None]:
    """Push and query through each web process before, during and after an operation."""
    with ExitStack() as stack:
        pushers = [stack.enter_context(Pushers(web, ledger, f"{name}-{web.port}", pushers=2)) for web in webs]
        auditors = [stack.enter_context(Auditor(web, ledger)) for web in webs]
        pushers[0].wait_for_more(4)
        yield
        for through_one_web in pushers:
            through_one_web.wait_for_more(4)
        for auditor, goal in [(auditor, auditor.succeeded + 3) for auditor in auditors]:
            wait_for(lambda auditor=auditor, goal=goal: auditor.succeeded >= goal, "queries succeed")
    assert [auditor.wrong for auditor in auditors] == [set()] * len(webs), name


@pytest.mark.parametrize("goes_back", [False, *for_release(True)])
def test_no_push_is_lost_and_no_result_is_wrong(
    checkout: Path,
    tmp_path: Path,
    server: Server,  # noqa: F811
    goes_back: bool,
) -> None:
    release, url, ledger = RELEASES / PRECEDING_VERSION, f"unix://{server.socket}", PushLedger()
    folder = unpack_data(release, tmp_path)
    reads = reads_of_both_releases(release)

    with (
        closing(PrecedingCluster(checkout, folder, url, **SETTINGS)) as old,
        closing(ManualCluster(folder, url, **SETTINGS)) as new,
    ):

        def replace(name: str, leaving: ManualCluster, coming: ManualCluster, how: signal.Signals) -> None:
            """After SIGKILL, the other release replays the WAL. After SIGTERM, it reads the uploaded blocks."""
            with under_load([old, new], ledger, f"{name}-{coming.port}"):
                assert leaving.stop(name, how=how) == [0 if how is signal.SIGTERM else -how]
                start(coming, name)
                wait_until_serving(coming, *ZONES.keys() & {name})

        old.compile_kernels()
        start(old, "web", "worker", *ZONES)
        wait_until_serving(old, *ZONES)
        assert old.get("status/buildinfo")["data"]["version"] == PRECEDING_VERSION
        reads += store_cases_of_options(old)

        with under_load([old], ledger, "migration"):
            migration = launcher.manage(["migrate"], new.environment)
            assert migration.returncode == 0, migration.stderr
            start(new, "web")
            wait_until_serving(new)
        assert_results(new, reads)

        replace("ingester-0", old, new, signal.SIGKILL)
        replace("ingester-1", old, new, signal.SIGTERM)
        replace("ingester-2", old, new, signal.SIGKILL)
        replace("worker", old, new, signal.SIGTERM)
        assert_results(old, reads)

        if goes_back:
            replace("worker", new, old, signal.SIGTERM)
            replace("ingester-2", new, old, signal.SIGTERM)
            assert_results(new, reads[::SAMPLING])
            replace("ingester-1", new, old, signal.SIGKILL)
            replace("ingester-0", new, old, signal.SIGKILL)
            assert new.stop("web") == [0]
            assert_results(old, reads[::SAMPLING])

        assert audit(old, ledger, old.started_ms).is_clean
