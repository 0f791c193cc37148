"""A real cluster for tests: ``phlareweb up`` in its own data directory. Tests can kill any of its processes.

Nothing is faked: Redis, the web server, the ingesters, the worker and the scheduler are those that a user runs. The
clusters of a test run share only preloaded code; see :mod:`tests.support.cluster.launcher`.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import psutil

from tests.support.cluster.launcher import ROOT, LaunchedProcess, clean_environment, launch, manage
from tests.support.cluster.prepared import prepare
from tests.support.waiting import HANG_SECONDS, wait_for

#: Identifies a process's role by its command line or process title.
_ROLE = re.compile(r"\b(ingester-\d+(?=@)|worker(?=@)|beat(?= --pidfile)|granian|fork_server|file_reader)")


def free_port() -> int:
    """Return a free port that no other call in any test process has returned."""
    with _CHOOSES_PORT:
        return next(port for port in _OWN_PORTS if _is_free(port))


def _claim_ports() -> Iterator[int]:
    """Yield ports from ranges that this process reserves for its lifetime.

    A server binds its port seconds after the port was chosen, and again after each restart. The ports are therefore
    below the ephemeral range. A process reserves a range by binding the abstract socket that is named after it.
    """
    with ExitStack() as claims:
        for first in range(10_000, 32_768 - _PORTS_A_RANGE, _PORTS_A_RANGE):
            claim = socket.socket(socket.AF_UNIX)
            try:
                claim.bind(f"\0phlareweb-test-ports-{first}")
            except OSError:
                claim.close()
                continue
            claims.enter_context(claim)
            yield from range(first, first + _PORTS_A_RANGE)


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


_PORTS_A_RANGE = 128
_OWN_PORTS = _claim_ports()
_CHOOSES_PORT = threading.Lock()


#: Settings of a cluster that accepts and queries profiles of any age, such as old recordings.
OF_ANY_TIME = {
    "PHLARE_LIMIT_REJECT_OLDER_THAN": "0",
    "PHLARE_LIMIT_REJECT_NEWER_THAN": "0",
    "PHLARE_LIMIT_OUT_OF_ORDER_WINDOW": "366d",
    "PHLARE_LIMIT_MAX_QUERY_LOOKBACK": "0",
    "PHLARE_LIMIT_MAX_QUERY_LENGTH": "0",
    "PHLARE_HEAD_MAX_AGE_SECONDS": "3600",
}


@dataclass
class Cluster:
    """One ``phlareweb up``."""

    data_dir: Path
    port: int = field(default_factory=free_port)
    grpc_port: int = 0  #: 0 = not served
    arguments: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    #: Whether to skip the preloader, as a user's cluster does. For tests of start-up and memory use.
    loads_itself: bool = False
    ready_path: str = "/ready"  #: the probe for which a start waits
    _supervisor: subprocess.Popen[bytes] | LaunchedProcess | None = None

    def start(self) -> float:
        """Start the cluster and wait until it accepts pushes. Returns the elapsed seconds."""
        self.data_dir.mkdir(parents=True, exist_ok=True)
        prepare(self.data_dir, clean_environment())
        started = time.monotonic()
        self._supervisor = self._start_supervisor()
        try:
            self.wait_until_ready()
        except BaseException:
            self.kill_everything()  # start() failed, so the caller will not stop the cluster
            raise
        return time.monotonic() - started

    def _start_supervisor(self) -> subprocess.Popen[bytes] | LaunchedProcess:
        options = [f"--port={self.port}", f"--grpc-port={self.grpc_port}", f"--data-dir={self.data_dir}"]
        arguments = ["manage.py", "up", *options, "--web-workers=1", *self.arguments]
        environment = {**clean_environment(), **self.environment}
        with (self.data_dir / "up.log").open("ab") as log:
            # Variables that are not our settings may be read by the interpreter or a library at import time.
            if not self.loads_itself and all(name.startswith(("PHLARE_", "DJANGO_")) for name in self.environment):
                return launch(arguments, environment, log)
            return subprocess.Popen(
                [sys.executable, *arguments],
                cwd=ROOT,
                env=environment,
                stdout=log,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
            )

    def wait_until_ready(self) -> None:
        """Wait until ``/ready`` succeeds and every ingester is in the ring."""
        wait_for(self._is_ready_or_dead, f"no cluster is ready (see {self.data_dir / 'up.log'})")
        assert self._supervisor is not None
        if self._supervisor.poll() is not None:
            raise AssertionError(f"up ended with {self._supervisor.returncode}:\n{self.log()[-4000:]}")

    def wait_until_whole(self, ingesters: int) -> None:
        """Wait until this many ingesters are ACTIVE, healthy and serving."""

        def is_whole() -> bool:
            try:
                status, body, _ = self.request(
                    "GET", "/ring", headers={"Accept": "application/json"}, timeout_seconds=5
                )
            except (OSError, http.client.HTTPException):
                return False
            members = json.loads(body)["instances"] if status == 200 else []
            # The last status of a killed process is still shown for a while, so count only live processes.
            living = {pid for pids in self.processes().values() for pid in pids}
            serving = [
                one
                for one in members
                if one["writable"] and one["status"].get("phase") == "serving" and one["status"].get("pid") in living
            ]
            return len(serving) == ingesters

        wait_for(is_whole, f"{ingesters} ingesters serve")

    def stop(self) -> int:
        """Stop as Ctrl-C does; returns the exit code."""
        assert self._supervisor is not None
        self._supervisor.send_signal(signal.SIGINT)
        return self._supervisor.wait(HANG_SECONDS)

    def kill_everything(self) -> None:
        """Send SIGKILL to the supervisor and all its descendants."""
        assert self._supervisor is not None
        victims = self._below()
        for pid in [self._supervisor.pid, *(process.pid for process in victims)]:
            _kill(pid)
        self._supervisor.wait(HANG_SECONDS)
        wait_for(lambda: not any(map(is_running, victims)), "killed processes are still there")

    def manage(self, *arguments: str) -> str:
        """Run a management command on this cluster's data; returns what it printed."""
        done = manage(arguments, {**clean_environment(), **self.environment, "PHLARE_DATA_DIR": str(self.data_dir)})
        assert done.returncode == 0, done.stderr[-4000:]
        return done.stdout

    def call(self, function: Callable[..., object], *arguments: str) -> None:
        """Run a module-level function in a process that has this cluster's settings and database."""
        module = function.__module__
        self.manage("shell", "-c", f"import {module}; {module}.{function.__name__}(*{arguments!r})")

    def processes(self) -> dict[str, list[int]]:
        """Return the process ids by role: ``web``, ``worker``, ``beat``, ``redis`` and each ingester by its id."""
        found: dict[str, list[int]] = {}
        for process in self._below():
            try:
                name = _role(process)
            except psutil.Error:
                continue
            if name:
                found.setdefault(name, []).append(process.pid)
        return found

    def pids(self, role: str) -> list[int]:
        """Return the process ids of a role. Waits until one exists, because ``/ready`` does not wait for the worker."""
        wait_for(lambda: role in self.processes(), f"{role} runs")
        return self.processes()[role]

    @property
    def supervisor_pid(self) -> int:
        """The process id of ``phlareweb up`` itself."""
        assert self._supervisor is not None
        return self._supervisor.pid

    def kill(self, role: str) -> None:
        """Send SIGKILL to all processes of a role."""
        for pid in self.processes().get(role, []):
            _kill(pid)

    @contextmanager
    def halted(self, *processes: str | int) -> Iterator[None]:
        """Suspend processes, given by role or id, for the duration of the block."""
        pids = [pid for one in processes for pid in (self.pids(one) if isinstance(one, str) else [one])]
        suspend(self.data_dir, *pids)
        try:
            yield
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = HANG_SECONDS,
    ) -> tuple[int, bytes, dict[str, str]]:
        """Make one HTTP request; raises OSError or http.client.HTTPException when the server is unreachable."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=timeout_seconds)
        try:
            connection.request(method, path, body=body, headers=dict(headers or {}))
            response = connection.getresponse()
            return response.status, response.read(), dict(response.getheaders())
        finally:
            connection.close()

    def log(self) -> str:
        """Return the output of all processes."""
        return (self.data_dir / "up.log").read_text(errors="replace")

    def _is_ready_or_dead(self) -> bool:
        assert self._supervisor is not None
        if self._supervisor.poll() is not None:
            return True
        try:
            return all(self.request("GET", self.ready_path, timeout_seconds=5)[0] == 200 for _ in range(self._looks))
        except (OSError, http.client.HTTPException):
            return False

    @property
    def _looks(self) -> int:
        """Return how many readiness probes to send. Several web processes share the port, and each reports only on
        itself.
        """
        return 16 if any(one.startswith("--web-workers") for one in self.arguments) else 1

    def _below(self) -> list[psutil.Process]:
        assert self._supervisor is not None
        try:
            return psutil.Process(self._supervisor.pid).children(recursive=True)
        except psutil.NoSuchProcess:
            return []


def suspend(data_dir: Path, *pids: int) -> None:
    """Suspend processes while none of them is writing to the SQLite database in ``data_dir``.

    A process that is suspended with the write lock blocks all other writers, which is not the fault under test.
    """
    with ExitStack() as held:
        if (file := data_dir / "phlareweb.sqlite3").exists():
            held.enter_context(closing(sqlite3.connect(file, timeout=HANG_SECONDS))).execute("BEGIN IMMEDIATE")
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        # The signal is asynchronous: until a thread has stopped, it can still take the lock.
        wait_for(lambda: not any(map(_has_running_thread, pids)), "the processes are suspended")


def _has_running_thread(pid: int) -> bool:
    idle = (psutil.STATUS_STOPPED, psutil.STATUS_ZOMBIE)
    try:
        return any(psutil.Process(thread.id).status() not in idle for thread in psutil.Process(pid).threads())
    except psutil.NoSuchProcess:
        return psutil.pid_exists(pid)


def _role(process: psutil.Process) -> str:
    if "-server" in Path(process.exe()).name:
        return "redis"
    found = _ROLE.search(" ".join(process.cmdline()))
    if found is None:
        return ""
    return "web" if found[1] == "granian" else found[1]


def is_running(process: psutil.Process) -> bool:
    """Return whether a process is still running, even if its id was reused or it has not been reaped.

    A process shows as a zombie once its main thread ends, but keeps its connections and locks until its last thread
    ends.
    """
    try:
        return process.is_running() and (process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1)
    except psutil.NoSuchProcess:
        return False


def _kill(pid: int) -> None:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return
