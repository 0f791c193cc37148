"""A cluster whose processes a test starts and stops one by one. Unlike in ``up``, nothing is restarted."""

from __future__ import annotations

import json
import signal
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil

from tests.support.cluster.cluster import Cluster, suspend
from tests.support.cluster.launcher import LaunchedProcess, clean_environment, launch
from tests.support.cluster.marked_profiles import counted_marks
from tests.support.cluster.marked_samples import counted_samples
from tests.support.cluster.prepared import prepare
from tests.support.cluster.pushers import PushLedger
from tests.support.waiting import HANG_SECONDS, wait_for

_WORKER = ("-m", "phlareweb.celery_main", "worker", "--without-gossip", "--without-mingle", "--without-heartbeat")
_ADMIN_TOKEN = "the-token-of-the-operator"


class ManualCluster:
    """A web process, a worker and ingesters. The first letter of an ingester's name is its zone."""

    def __init__(self, folder: Path, redis_url: str, **settings: str) -> None:
        self.folder, self.started_ms = folder, time.time_ns() // 1_000_000 - 1000
        endpoint = Cluster(folder)
        self.request, self.port = endpoint.request, endpoint.port
        self.running: dict[str, LaunchedProcess] = {}
        self.environment = {
            **clean_environment(),
            "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
            "PHLARE_DATA_DIR": str(folder),
            "PHLARE_REDIS_URL": redis_url,
            "PHLARE_SECRET_KEY": "the-key-of-the-cluster",
            "PHLARE_ADMIN_TOKEN": _ADMIN_TOKEN,
            "PHLARE_GRPC_PORT": "0",
            "PHLARE_METRICS_PORT": "0",
            **settings,
        }

    def open(self, *ingesters: str) -> None:
        prepare(self.folder, clean_environment())
        self.start("web", "worker", *ingesters)
        self.wait_for_state("ACTIVE", *ingesters)
        wait_for(lambda: self.request("GET", "/ready")[0] == 200, "the web process is ready")

    def close(self) -> None:
        self.stop(*self.running, how=signal.SIGKILL)

    def start(self, *names: str, options: Sequence[str] = (), **settings: str) -> None:
        """Start processes. ``options`` of Celery replace those that select the pool and the queues."""
        for name in names:
            role = {"PHLARE_ROLE": name}
            if name == "web":
                command = ["-m", "phlareweb.web_main", "--host=127.0.0.1", f"--port={self.port}", "--workers=1"]
            elif name == "beat":
                command = ["-m", "phlareweb.celery_main", "beat", "--pidfile="]
            elif name == "worker":
                command = [*_WORKER, *(options or ("-P", "threads", "-c", "2"))]
            else:
                command = [*_WORKER, *(options or ("-P", "solo"))]
                role = {"PHLARE_ROLE": "ingester", "PHLARE_INSTANCE_ID": name, "PHLARE_ZONE": name[0]}
            self.running[name] = self._launch(name, command, {**self.environment, **role, **settings})

    def stop(self, *names: str, how: signal.Signals = signal.SIGTERM) -> list[int]:
        """Signal the processes at the same time, and return their exit codes."""
        for process in map(self.running.__getitem__, names):
            with suppress(psutil.NoSuchProcess):
                is_killed = how is signal.SIGKILL and process.poll() is None
                children = psutil.Process(process.pid).children(recursive=True) if is_killed else []
                for victim in (process, *children):
                    victim.send_signal(how)
        return [self.running.pop(name).wait(HANG_SECONDS) for name in names]

    @contextmanager
    def paused(self, name: str) -> Iterator[None]:
        suspend(self.folder, self.running[name].pid)
        try:
            yield
        finally:
            self.running[name].send_signal(signal.SIGCONT)

    def get(self, path: str) -> Any:
        return json.loads(self.request("GET", f"/api/v1/{path}")[1])

    def command(self, name: str, action: str, timeout_seconds: float = 90) -> int:
        path, headers = f"/api/v1/ring/instances/{name}/{action}", {"Authorization": f"Bearer {_ADMIN_TOKEN}"}
        return self.request("POST", path, headers=headers, timeout_seconds=timeout_seconds)[0]

    def wait_for_state(self, state: str | None, *names: str) -> None:
        """Wait until the web process shows the ingesters in a state. None stands for no ring entry."""

        def has_state() -> bool:
            with suppress(OSError, ValueError, KeyError):
                states = {member["id"]: member["shown_state"] for member in self.get("ring")["instances"]}
                return all(states.get(name) == state for name in names)
            return False

        wait_for(has_state, f"{names} are {state} (see {self.folder})")

    def _launch(self, name: str, command: Sequence[str], environment: Mapping[str, str]) -> LaunchedProcess:
        with (self.folder / f"{name}.log").open("ab") as log:
            return launch(command, environment, log)


class Auditor:
    """Queries profiles and samples throughout a ``with`` block, and compares each result with a ledger."""

    def __init__(self, cluster: ManualCluster, ledger: PushLedger) -> None:
        self._cluster, self._ledger = cluster, ledger
        self.succeeded = 0
        self.failed_at_seconds: list[float] = []  #: when each failed query ended, by the monotonic clock
        self.slowest_seconds = 0.0
        self.wrong: set[str] = set()  #: marks that a successful query lacked, or had more than once
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Auditor:
        self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stopping.wait(0.2):
            for count, prefix in ((counted_marks, "mark"), (counted_samples, "sample")):
                expected = {mark for mark in set(self._ledger.acknowledged) if mark.startswith(prefix)}
                began_seconds, end_ms = time.monotonic(), time.time_ns() // 1_000_000 + 60_000
                marks, has_succeeded = count(self._cluster, self._ledger.service, self._cluster.started_ms, end_ms)
                self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - began_seconds)
                if has_succeeded:
                    self.succeeded += 1
                    self.wrong |= {mark for mark in expected | marks.keys() if marks.get(mark) != 1}
                else:
                    self.failed_at_seconds.append(time.monotonic())
