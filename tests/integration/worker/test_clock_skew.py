"""A worker whose clock is far ahead of the scheduler's still runs every periodic task, and reports the skew."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry
from prometheus_client.multiprocess import MultiProcessCollector

from ingest.adapters.cluster.service_checks import check_periodic_runs
from ingest.adapters.redis.keys import TICK_KEY, TICK_TTL_SECONDS
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.cluster.prepared import prepare
from tests.support.hosts.wrong_clock import wrong_clock
from tests.support.ring.real_redis import Server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

AHEAD_SECONDS = 120


@pytest.fixture
def environment(tmp_path: Path, server: Server) -> dict[str, str]:
    (tmp_path / "metrics").mkdir()
    made = {
        **clean_environment(),
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
        "PHLARE_DATA_DIR": str(tmp_path / "data"),
        "PHLARE_REDIS_URL": f"unix://{server.socket}",
        "PHLARE_TICK_SECONDS": "1",
        "PHLARE_RETENTION_INTERVAL_SECONDS": "1",
        "PROMETHEUS_MULTIPROC_DIR": str(tmp_path / "metrics"),
    }
    (tmp_path / "data").mkdir()
    prepare(tmp_path / "data", clean_environment())
    return made


@pytest.fixture
def log(tmp_path: Path, environment: dict[str, str]) -> Iterator[Path]:
    """The log of a worker that is ahead; beat has the right time."""
    commands = {
        "worker": (
            ["worker", "-P", "threads", "-c", "2", "-Q", "phlare.general,phlare.blocks"],
            wrong_clock(tmp_path, AHEAD_SECONDS),
        ),
        "beat": (["beat", "--pidfile="], {}),
    }
    started = []
    for role, (command, more) in commands.items():
        with (tmp_path / f"{role}.log").open("wb") as said:
            started.append(
                subprocess.Popen(
                    [sys.executable, "-m", "celery", "-A", "phlareweb", *command],
                    cwd=ROOT,
                    env={**environment, "PHLARE_ROLE": role, **more},
                    stdin=subprocess.DEVNULL,
                    stdout=said,
                    stderr=said,
                    start_new_session=True,
                )
            )
    yield tmp_path / "worker.log"
    for process in started:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def retained_seconds(folder: str) -> float:
    """Return when the last retention run succeeded, by the worker's clock."""
    registry = CollectorRegistry()
    MultiProcessCollector(registry, path=folder)
    return registry.get_sample_value("phlare_retention_last_success_timestamp_seconds") or 0.0


def test_every_periodic_task_runs_and_the_skew_is_logged(
    log: Path, environment: dict[str, str], server: Server
) -> None:
    client = server.client()
    wait_for(lambda: client.exists(TICK_KEY) == 1, "a tick is run")
    first = int(client.get(TICK_KEY))
    wait_for(lambda: int(client.get(TICK_KEY)) > first, "and the next one")
    folder = environment["PROMETHEUS_MULTIPROC_DIR"]
    wait_for(lambda: retained_seconds(folder) > 0, "a round of retention is run")
    first_round = retained_seconds(folder)
    wait_for(lambda: retained_seconds(folder) > first_round, "and the next one")
    assert f"{AHEAD_SECONDS} s ahead of the Redis clock" in log.read_text()
    reported = check_periodic_runs(client, TICK_TTL_SECONDS, patience_seconds=60)
    assert f"the worker's clock is {AHEAD_SECONDS} s ahead of the Redis clock" in reported


def test_a_run_from_before_the_clock_was_set_back_is_not_reported_as_recent(server: Server) -> None:
    client = server.client()
    client.set(TICK_KEY, 1, ex=TICK_TTL_SECONDS + 86_400)
    with pytest.raises(LookupError, match="no periodic run since the Redis clock was set back"):
        check_periodic_runs(client, TICK_TTL_SECONDS, patience_seconds=60)
