"""The set-up of docs/how-to/deployment.md on loopback: the units' commands behind the nginx configuration of deploy/.

Each process has its own folders, as if on its own host. Only addresses and paths differ from the shipped files.
"""

from __future__ import annotations

import http.client
import os
import re
import shutil
import signal
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.support.cluster import launcher, postgresql
from tests.support.cluster.cluster import free_port
from tests.support.cluster.launcher import ROOT, LaunchedProcess, clean_environment
from tests.support.cluster.nginx import NGINX, configure_nginx
from tests.support.cluster.s3_server import Gate, S3Server
from tests.support.hosts.units import environment_file, read_unit
from tests.support.ring.real_redis import server_binary
from tests.support.waiting import HANG_SECONDS, wait_for

WEBS = ("web-0", "web-1")
INGESTERS = ("ingester-0", "ingester-1", "ingester-2")
WORKERS = ("worker-0", "worker-1")
PROCESSES = (*INGESTERS, *WEBS, *WORKERS, "beat")
METRICS_TOKEN = "a-token-that-only-reads-metrics"
_LOOPBACK = "127.0.0.1"

Response = tuple[int, bytes, dict[str, str]]


class Deployment:
    """The processes and the balancer. Requests go through the balancer, with ``token``."""

    def __init__(self, folder: Path, database_url: str, s3: S3Server) -> None:
        self.folder = folder
        self.token = ""
        self.ports = {name: free_port() for name in (*PROCESSES, "redis", "nginx")}
        self.grpc_ports = {name: free_port() for name in (*WEBS, "nginx")}
        self.certificate = folder / "tls.crt"
        direct_port = urlsplit(database_url).port or 0
        self.database = Gate(direct_port)
        self._settings = {
            **environment_file("phlareweb.env"),
            **environment_file("secrets.env"),
            **s3.environment(),
            "PHLARE_REDIS_URL": f"redis://{_LOOPBACK}:{self.ports['redis']}/0",
            "PHLARE_DATABASE_URL": database_url.replace(str(direct_port), str(self.database.port)),
            "PHLARE_DATABASE_CONNECTIONS": "4",
            "PHLARE_SECRET_KEY": "the-key-of-the-cluster",
            "PHLARE_ADMIN_TOKEN": "the-token-of-the-operator",
            "PHLARE_METRICS_TOKEN": METRICS_TOKEN,
            "PHLARE_ACCESS_ENABLED": "1",
            "PHLARE_BEHIND_TLS_PROXY": "1",
            "PHLARE_TICK_SECONDS": "2",
        }
        self._running: dict[str, LaunchedProcess | subprocess.Popen[bytes]] = {}

    def manage(self, *arguments: str, on: str = "web-0") -> str:
        """Run a management command in the environment of the process ``on``, and return its output."""
        done = launcher.manage(arguments, {**self._environment(on), "PHLARE_ROLE": ""})
        assert done.returncode == 0, done.stderr[-4000:]
        return done.stdout

    def start(self, name: str, **changed: str) -> None:
        """Start a process with the command from its systemd unit."""
        command = read_unit(_unit_of(name), instance=name, host=name).command[1:]
        if name in WEBS:
            command += ("--host", _LOOPBACK, "--port", str(self.ports[name]), "--workers", "1")
        with self.log(name).open("ab") as log:
            self._running[name] = launcher.launch(command, {**self._environment(name), **changed}, log)

    def start_redis(self) -> None:
        """Start an empty Redis."""
        address = ["--bind", _LOOPBACK, "--port", str(self.ports["redis"])]
        self._start_program("redis", [str(server_binary()), *address, "--save", "", "--dir", str(self.folder)])

    def start_nginx(self) -> None:
        """Start the balancer with a certificate of its own."""
        ports = {"443": self.ports["nginx"], "4317": self.grpc_ports["nginx"]}
        for web in WEBS:
            ports |= {f"{web}.example:4040": self.ports[web], f"{web}.example:4317": self.grpc_ports[web]}
        self._start_program("nginx", configure_nginx(self.folder, ports))

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        """Stop a process as a service manager does, or kill it."""
        process = self._running.pop(name)
        process.send_signal(how)
        process.wait(HANG_SECONDS)

    def close(self) -> None:
        """Kill everything."""
        for name in list(self._running):
            self.stop(name, signal.SIGKILL)
        self.database.shut()

    def wait_until_ready(self, *names: str) -> None:
        """Wait until the probes of these processes succeed and the ingesters among them have empty queues."""
        for name in names:
            wait_for(lambda name=name: self.probe(name) == 200, f"{self.log(name)} is ready")
        for name in set(names) & set(INGESTERS):
            empty = re.compile(rf"^{name} +0 ", re.MULTILINE)  # the same check as in deploy/kubernetes/upgrade.sh
            wait_for(lambda empty=empty: bool(empty.search(self.manage("queues"))), f"{name} has caught up")

    def probe(self, name: str, path: str = "/ready") -> int:
        """Return the HTTP status of a process's probe, or 0 if there is no response."""
        assert self._running[name].poll() is None, self.log(name).read_text()[-4000:]
        try:
            return self.ask(name, "GET", path)[0]
        except (OSError, http.client.HTTPException):
            return 0

    def ask(self, name: str, method: str, path: str, body: bytes | None = None, token: str = "") -> Response:
        """Send a request to one process."""
        connection = http.client.HTTPConnection(_LOOPBACK, self.ports[name], timeout=HANG_SECONDS)
        return _exchange(connection, method, path, body, {"Authorization": f"Bearer {token}"} if token else {})

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = 40.0,
    ) -> Response:
        """Send a request to the balancer."""
        trust = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection(_LOOPBACK, self.ports["nginx"], timeout=timeout_seconds, context=trust)
        return _exchange(connection, method, path, body, {"Authorization": f"Bearer {self.token}", **(headers or {})})

    def log(self, name: str) -> Path:
        """Return the file with the output of a process."""
        return self.folder / f"{name}.log"

    def _start_program(self, name: str, command: list[str]) -> None:
        with self.log(name).open("ab") as log:
            self._running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _environment(self, name: str) -> dict[str, str]:
        metrics = self.folder / name / "metrics"
        metrics.mkdir(parents=True, exist_ok=True)
        own = {
            "PHLARE_DATA_DIR": str(self.folder / name),
            "PROMETHEUS_MULTIPROC_DIR": str(metrics),
            "NUMBA_CACHE_DIR": os.environ.get("NUMBA_CACHE_DIR", ""),
        }
        if name in WEBS:
            own |= {"PHLARE_BIND": _LOOPBACK, "PHLARE_GRPC_BIND": _LOOPBACK}
            own["PHLARE_GRPC_PORT"] = str(self.grpc_ports[name])
        else:
            own["PHLARE_METRICS_PORT"] = str(self.ports[name])
        if name in INGESTERS:
            own["PHLARE_ZONE"] = f"zone-{name[-1]}"
        if (self.folder / name / "changed").exists():
            own["DJANGO_SETTINGS_MODULE"] = "tests.support.cluster.next_version"
        return {**clean_environment(), **self._settings, **read_unit(_unit_of(name), name).environment, **own}


def _unit_of(name: str) -> str:
    role = name.partition("-")[0]
    return f"phlareweb-{role}{'@' if role == 'ingester' else ''}.service"


def _exchange(
    connection: http.client.HTTPConnection, method: str, path: str, body: bytes | None, headers: Mapping[str, str]
) -> Response:
    try:
        connection.request(method, path, body=body, headers=dict(headers))
        response = connection.getresponse()
        return response.status, response.read(), {name.lower(): value for name, value in response.getheaders()}
    finally:
        connection.close()


@contextmanager
def deployed(folder: Path) -> Iterator[Deployment]:
    """Start everything in the documented order. ``web-1`` has a different stylesheet from ``web-0``."""
    if (why := postgresql.skip_reason()) or NGINX is None or not shutil.which("openssl"):
        pytest.skip(why or "the test needs nginx and openssl (Debian: nginx, openssl)")
    with ExitStack() as stack:
        s3 = S3Server(folder / "s3.log")
        stack.callback(s3.stop)
        s3.start()
        made = Deployment(folder, stack.enter_context(postgresql.running()).direct, s3)
        stack.callback(made.close)
        made.database.open()
        made.start_redis()
        made.start_nginx()
        made.manage(*read_unit("phlareweb-migrate.service").command[2:])
        changed = folder / "web-1" / "changed" / "phlare" / "theme.css"
        changed.parent.mkdir(parents=True)
        changed.write_bytes((ROOT / "static" / "phlare" / "theme.css").read_bytes() + b".next { color: red; }\n")
        for web in WEBS:
            made.manage("collect_static", on=web)
        for name in PROCESSES:
            made.start(name)
        made.wait_until_ready(*PROCESSES)
        yield made
