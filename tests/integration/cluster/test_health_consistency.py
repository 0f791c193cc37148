"""Parts of a cluster fail one at a time. Every health report gives the same status and advice, and recovers
by itself.
"""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import launcher
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK
from tests.support.cluster.faults import disks_nearly_full, displaced, two_read_only
from tests.support.cluster.launcher import clean_environment, manage
from tests.support.cluster.nearly_full_disk import may_fill_up
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.release]

Fault = Callable[[Cluster], AbstractContextManager[None]]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("faults")
    made = Cluster(folder / "data", environment={**QUICK, **may_fill_up(folder, folder / "data" / "full")})
    made.start()
    made.wait_until_whole(3)
    assert pushed(made)
    wait_for((made.data_dir / "bucket" / "anonymous").is_dir, "a block is uploaded")
    yield made
    made.kill_everything()


#: Per fault: how to cause it, its effect on pushes and queries, the expected message and advice, and the affected
#: ingesters.
FAULTS: dict[str, tuple[Fault, str, str, str, set[int]]] = {
    "two ingesters are read-only": (
        two_read_only, "none", "all",
        'ingester-0, ingester-1 are read-only. Run "phlareweb ring read-only ingester-0 --off"', {0, 1},
    ),
    "disks are nearly full": (
        disks_nearly_full, "none", "all",
        "has 400 MiB free, less than the 512 MiB that must stay free. Free up space", {0, 1, 2},
    ),
    "the bucket is away": (
        lambda cluster: displaced(cluster, "bucket", Path.touch), "all", "some",
        "The bucket cannot be used, so queries find only what ingesters still hold. See /status", set(),
    ),
    "the database is away": (
        lambda cluster: displaced(cluster, "phlareweb.sqlite3", Path.mkdir), "all", "none",
        "The database does not respond. If /status names a lock, wait for its session or end it. "
        "Otherwise start the database, or correct PHLARE_DATABASE_URL.", set(),
    ),
    "Redis is away": (
        lambda cluster: cluster.halted("redis"), "none", "none",
        "Redis does not respond. Start it, or correct PHLARE_REDIS_URL.", set(),
    ),
    "a zone is gone": (
        lambda cluster: cluster.halted("ingester-2"), "all", "all",
        "ingester-2 has sent no heartbeat for over 5 s. Start ingester-2 again", {2},
    ),
}  # fmt: skip


@pytest.mark.parametrize(("fault", "pushes", "queries", "words", "whom"), FAULTS.values(), ids=FAULTS)
@pytest.mark.generated
def test_all_health_reports_agree(
    cluster: Cluster, fault: Fault, pushes: str, queries: str, words: str, whom: set[int]
) -> None:
    wait_for(lambda: verdict(cluster)["state"] == "ok", "the cluster is healthy before the fault")
    logged = len(cluster.log())
    with fault(cluster):
        wait_for(lambda: is_known(verdict(cluster), words, whom), "the fault is detected")
        found = verdict(cluster)
        assert (found["pushes"], found["queries"]) == (pushes, queries)
        status, body, _ = cluster.request("GET", "/ready")
        assert status == (503 if pushes == "none" else 200)
        assert all(line in body.decode() for line in found["lines"])
        for path in ("status", "ring"):
            assert json.loads(cluster.request("GET", f"/api/v1/{path}")[1])["verdict"] == found, path
        for reported in (by_the_doctor(cluster), by_the_command(cluster, code=int(pushes == "none"))):
            assert found["summary"] in reported
            assert words in reported
        wait_for(lambda: words in " ".join(changes(cluster, logged)), "the fault is logged")
        assert pushed(cluster) == (pushes == "all")
        assert queries != "all" or responds(cluster)
    wait_for(lambda: verdict(cluster)["state"] == "ok", "the cluster recovers by itself")
    reported = changes(cluster, logged)
    assert all(now != before for before, now in pairwise(reported)), "what does not change is told once"


def verdict(cluster: Cluster) -> dict[str, Any]:
    return dict(json.loads(cluster.request("GET", "/api/v1/health")[1]))


def is_known(found: dict[str, Any], words: str, whom: set[int]) -> bool:
    """Return whether a health status contains this text and names exactly these ingesters."""
    named = {name for cause in found["causes"] for name in cause["ingesters"]}
    return words in " ".join(found["lines"]) and named == {f"ingester-{number}" for number in whom}


def by_the_doctor(cluster: Cluster) -> str:
    url = f"http://127.0.0.1:{cluster.port}"
    done = launcher.run(["-m", "phlareweb.cli", "doctor", "--json"], {**clean_environment(), "PHLARE_URL": url})
    return " ".join(f"{one['message']} {one['advice']}" for one in json.loads(done.stdout)["findings"])


def by_the_command(cluster: Cluster, code: int) -> str:
    environment = {**clean_environment(), **cluster.environment, "PHLARE_DATA_DIR": str(cluster.data_dir)}
    done = manage(["ring", "ready"], environment)
    assert done.returncode == code, done.stdout + done.stderr
    return " ".join(done.stdout.splitlines())


def changes(cluster: Cluster, since: int) -> list[str]:
    """Return the health statuses in the log from an offset onwards."""
    found = re.findall(r'"verdict": ("(?:[^"\\]|\\.)*").*"health_changed"', cluster.log()[since:])
    return list(map(json.loads, found))


def pushed(cluster: Cluster) -> bool:
    """Whether a push is accepted."""
    return cluster.request("POST", "/ingest?name=web&format=folded", b"main;work 5\n")[0] == 200


def responds(cluster: Cluster) -> bool:
    """Return whether a query succeeds."""
    return cluster.request("GET", "/api/v1/profile-types")[0] == 200
