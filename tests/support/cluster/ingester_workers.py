"""Runs ingesters as single Celery workers, without the rest of a cluster."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.cluster.launcher import LaunchedProcess, clean_environment, launch
from tests.support.cluster.prepared import prepare
from tests.support.ring.real_redis import Server
from tests.support.waiting import HANG_SECONDS, wait_for

SERVING = "ingester_serving"


@dataclass
class Worker:
    """A worker process configured as an ingester, and its log."""

    process: LaunchedProcess
    path: Path

    def events(self) -> list[dict[str, object]]:
        """Return the log events so far, including Celery's own exceptions as text."""
        return [json.loads(line) for line in self.path.read_text().splitlines() if line.startswith("{")]

    def serves(self) -> bool:
        """Return whether the ingester accepts pushes."""
        return any(event["event"] == SERVING for event in self.events())

    def end(self) -> int:
        """Wait for the process to exit, and return the exit code."""
        return self.process.wait(HANG_SECONDS)


@dataclass
class Machine:
    """A data directory, a Redis, and the workers started there."""

    folder: Path
    redis: Server
    workers: list[Worker] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=dict)

    def start(self, *pool: str, instance: str = "ingester-0") -> Worker:
        data_dir = self.folder / "data"
        data_dir.mkdir(exist_ok=True)
        prepare(data_dir, clean_environment())
        environment = {
            **clean_environment(),
            "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
            "PHLARE_DATA_DIR": str(data_dir),
            "PHLARE_REDIS_URL": f"unix://{self.redis.socket}",
            "PHLARE_ROLE": "ingester",
            "PHLARE_REPLICATION_FACTOR": "1",
            **self.settings,
            **({"PHLARE_INSTANCE_ID": instance} if instance else {}),
        }
        queues = f"ingester.{instance},ingester.{instance}.read"
        command = ["-m", "celery", "-A", "phlareweb", "--quiet", "worker", "-n", f"{instance}@%h"]
        quiet = ["--without-gossip", "--without-mingle", "--without-heartbeat"]
        path = self.folder / f"worker-{len(self.workers)}.log"
        with path.open("wb") as log:
            process = launch([*command, "-Q", queues, *pool, *quiet], environment, log)
        self.workers.append(Worker(process, path))
        return self.workers[-1]

    def start_and_join(self) -> Worker:
        """Start an ingester and wait until it is ACTIVE. It serves earlier, because a thread joins the ring."""
        worker = self.start("-P", "solo")
        wait_for(lambda: worker.serves() and "after=ACTIVE" in worker.path.read_text(), "the ingester has joined")
        return worker
