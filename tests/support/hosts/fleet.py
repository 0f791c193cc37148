"""A cluster on separate hosts: one for Redis, one for PostgreSQL and the bucket, one for web, worker and beat, and one
for each of three ingesters in three zones. Clients push from a seventh host.

Processes start with the commands in ``deploy/systemd`` and share only the network. Each host sees only its own disk,
below ``/mnt``. As in the unit files, everything except that disk and the kernel cache is read-only.
"""

from __future__ import annotations

import contextlib
import glob
import http.client
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import boto3
import redis

from ingest.adapters.cluster.ingester_process import STATUS_SECONDS
from ingest.adapters.cluster.ingester_status import STATUS_TTL_SECONDS
from ingest.adapters.redis.keys import ingester_status_key, read_queue, write_queue
from phlareweb.common.text.units import parse_duration
from phlareweb.server.up.redis_server import find_server
from ring.core.states import InstanceState
from ring.redis_store import RedisRingStore
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.cluster.s3_server import BUCKET, KEY_ID, SECRET
from tests.support.hosts import network
from tests.support.hosts.network import Network
from tests.support.hosts.units import environment_file, read_unit
from tests.support.waiting import HANG_SECONDS, wait_for

INGESTERS = ("ingester-0", "ingester-1", "ingester-2")
ZONES = dict(zip(INGESTERS, ("zone-a", "zone-b", "zone-c"), strict=True))
HOSTS = ("redis", "data", "web", *INGESTERS, "clients")
#: Each host's own disk, as its processes see it.
_DISK = "/mnt"
_KERNELS = ROOT / "ingest" / "jit" / "__pycache__" / "kernels"
_REDIS_PORT, _POSTGRESQL_PORT, _S3_PORT, _WEB_PORT = 6379, 5432, 9000, 4040

#: A host's mounts: its own disk and the kernel cache are writable, and other disks are hidden. $1 is its disk, $2 the
#: folder of all disks, $3 the kernel cache.
_MOUNTS = f"""
set -e
mount --bind "$1" {_DISK}
mount -t tmpfs none "$2"
mount --bind "$3" "$3"
mount -o remount,bind,ro /
shift 3
exec "$@"
"""


def skip_reason() -> str | None:
    """Return a message that names the missing prerequisite, or None if the test can run."""
    if _postgresql_programs() is None:
        return "hosts need PostgreSQL (Debian: postgresql)"
    if shutil.which("setpriv") is None or shutil.which("mount") is None:
        return "hosts need setpriv and mount (Debian: util-linux, mount)"
    return network.skip_reason()


@dataclass
class Fleet:
    """The hosts and what runs on them."""

    folder: Path
    settings: Mapping[str, str] = field(default_factory=dict)
    network: Network = field(default_factory=lambda: Network(HOSTS))
    _processes: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)

    # -------------------------------------------------------------------------------------------- as a whole

    def start(self) -> None:
        """Build the network and start everything. Returns when all ingesters accept pushes."""
        for host in HOSTS:
            for name in ("tmp", "metrics"):
                (self._disk(host) / name).mkdir(parents=True)
        subprocess.run([sys.executable, "manage.py", "compile_kernels"], cwd=ROOT, check=True, capture_output=True,
                       env={**clean_environment(), "PHLARE_DATA_DIR": str(self.folder / "kernels")})  # fmt: skip
        self.network.build()
        self.start_redis()
        self._start_data()
        self._run_to_end("web", "phlareweb-migrate.service")
        for ingester in INGESTERS:
            self.start_ingester(ingester)
        self.start_web()
        self.start_process("worker", "web", "phlareweb-worker.service")
        self.start_process("beat", "web", "phlareweb-beat.service")
        self.wait_until_ready()
        self.wait_until_whole()

    def destroy(self) -> None:
        """End everything and remove the hosts."""
        self.network.destroy()
        for process in self._processes.values():
            process.wait(HANG_SECONDS)

    def wait_until_ready(self) -> None:
        """Wait until the web server reports ready. Fails immediately if a process has exited."""
        wait_for(self._takes_pushes, f"/ready is 200 (see {self.folder})")

    def wait_until_whole(self) -> None:
        """Wait until every ingester serves, has a fresh heartbeat and has drained its queue."""
        wait_for(lambda: all(map(self.is_caught_up, INGESTERS)), "every ingester has caught up")

    # ------------------------------------------------------------------------------------------- single processes

    def start_redis(self) -> None:
        """Start an empty Redis."""
        program = find_server()
        assert program is not None
        options = ["--bind", "0.0.0.0", "--port", str(_REDIS_PORT), "--protected-mode", "no", "--save", "",
                   "--appendonly", "no", "--maxmemory", "268435456", "--maxmemory-policy", "noeviction",
                   "--dir", _DISK, "--loglevel", "warning"]  # fmt: skip
        self._start("redis", "redis", [str(program), *options], {})
        wait_for(self._redis_responds, "Redis responds")

    def start_ingester(self, ingester: str, environment: Mapping[str, str] | None = None) -> None:
        """Start an ingester on its host."""
        self.start_process(ingester, ingester, "phlareweb-ingester@.service", environment)

    def start_web(self, environment: Mapping[str, str] | None = None) -> None:
        """Start the web server on its host."""
        self.start_process("web", "web", "phlareweb-web.service", environment)

    def start_process(self, name: str, host: str, unit_name: str, environment: Mapping[str, str] | None = None) -> None:
        """Start a unit's process on a host."""
        unit = read_unit(unit_name, instance=name, host=host)
        self._start(name, host, unit.command, {**self._environment(host), **unit.environment, **self._moved(),
                                               **(environment or {})})  # fmt: skip

    def stop(self, name: str) -> int:
        """Stop a process as a service manager does, and wait; returns its exit code."""
        process = self._processes[name]
        process.send_signal(signal.SIGTERM)
        return process.wait(HANG_SECONDS)

    def power_off(self, host: str) -> None:
        """Simulate a power cut. The host is unplugged first, so that peers do not see its connections close."""
        self.network.unplug(host)
        self.network.kill_all(host)
        for process in self._processes.values():
            process.poll()

    def power_on(self, host: str) -> None:
        """Put a host back on the network; nothing runs on it yet."""
        self.network.plug(host)

    # ------------------------------------------------------------------------------------------ requests and state

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = 40.0,
    ) -> tuple[int, bytes, dict[str, str]]:
        """Make one HTTP request from the clients' host; raises OSError or HTTPException if there is no response."""
        connection = http.client.HTTPConnection(self.network.address("web"), _WEB_PORT, timeout=timeout_seconds)
        try:
            with self.network.seen_from("clients"):
                connection.connect()
            connection.request(method, path, body=body, headers=dict(headers or {}))
            response = connection.getresponse()
            return response.status, response.read(), dict(response.getheaders())
        finally:
            connection.close()

    def is_caught_up(self, ingester: str) -> bool:
        """Return whether an ingester is ACTIVE with a recent heartbeat and an empty queue. Reads Redis directly."""
        fresh_ms = 2000 * float(parse_duration(self.settings["PHLARE_RING_HEARTBEAT_PERIOD_SECONDS"]) or 0)
        try:
            with self.redis() as client:
                view = RedisRingStore(client, "ingesters").load().view
                waiting = client.llen(write_queue(ingester)) + client.llen(read_queue(ingester))
                status = json.loads(client.get(ingester_status_key(ingester)) or "{}")
                status_age_ms = STATUS_TTL_SECONDS * 1000 - client.pttl(ingester_status_key(ingester))
        except (OSError, redis.RedisError):
            return False
        entry = view.ring.get(ingester)
        if entry is None or entry.state is not InstanceState.ACTIVE or waiting or status.get("phase") != "serving":
            return False
        return max(view.ring_ms - entry.heartbeat_ms, status_age_ms - STATUS_SECONDS * 1000) <= fresh_ms

    def queue_length(self, ingester: str) -> int:
        """Return the length of an ingester's queue."""
        with self.redis() as client:
            return int(client.llen(write_queue(ingester)))

    @contextmanager
    def redis(self) -> Iterator[redis.Redis]:
        """Yield a Redis client that connects from the clients' host."""
        client = redis.Redis(
            self.network.address("redis"), _REDIS_PORT, socket_timeout=5, single_connection_client=False
        )
        with self.network.seen_from("clients"):
            client.ping()
        try:
            yield client
        finally:
            client.close()

    def log(self, name: str) -> str:
        """Return the output of a process."""
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def clock_offset_seconds(self, name: str) -> float:
        """Return how far a process's clock is ahead, by comparing its last log timestamp with the time of the write."""
        path = self.folder / f"{name}.log"
        stamps = [json.loads(line)["time"] for line in self.log(name).splitlines() if line.startswith('{"event')]
        return datetime.fromisoformat(stamps[-1]).timestamp() - path.stat().st_mtime

    # --------------------------------------------------------------------------------------------------- internals

    def _disk(self, host: str) -> Path:
        return self.folder / "disks" / host

    def _environment(self, host: str) -> dict[str, str]:
        """Return the variables of the environment files, with these hosts' addresses and the test's overrides."""
        data, redis_host = self.network.address("data"), self.network.address("redis")
        return {
            **environment_file("phlareweb.env"),
            **environment_file("secrets.env"),
            "PHLARE_SECRET_KEY": "the-key-of-the-cluster",
            "PHLARE_ADMIN_TOKEN": "the-token-of-the-operator",
            "PHLARE_ACCESS_ENABLED": "0",
            "PHLARE_REDIS_URL": f"redis://{redis_host}:{_REDIS_PORT}/0",
            "PHLARE_DATABASE_URL": f"postgresql://phlare:change-me@{data}:{_POSTGRESQL_PORT}/phlare",
            "PHLARE_S3_BUCKET": BUCKET,
            "PHLARE_S3_ENDPOINT_URL": f"http://{data}:{_S3_PORT}",
            "PHLARE_S3_ACCESS_KEY_ID": KEY_ID,
            "PHLARE_S3_SECRET_ACCESS_KEY": SECRET,
            **({"PHLARE_ZONE": ZONES[host]} if host in ZONES else {}),
            **self.settings,
        }

    def _moved(self) -> dict[str, str]:
        """Map the paths in the unit files to paths on a test host. All hosts share the machine's kernel cache."""
        return {
            "PHLARE_DATA_DIR": f"{_DISK}/data",
            "PROMETHEUS_MULTIPROC_DIR": f"{_DISK}/metrics",
            "NUMBA_CACHE_DIR": "",
        }

    def _start(
        self, name: str, host: str, command: Sequence[str], environment: Mapping[str, str], user: str = ""
    ) -> None:
        before = self._processes.get(name)
        assert before is None or before.poll() is not None, f"{name} runs already"
        with (self.folder / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                [*self._enter(host, user), *command],
                cwd=ROOT,
                env={**clean_environment(), "TMPDIR": f"{_DISK}/tmp", **environment},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )

    def _enter(self, host: str, user: str = "") -> list[str]:
        """Return the prefix that runs a command on a host. The command ends with the test, even if the test crashes."""
        disk = self._disk(host)
        mounts = ["sh", "-c", _MOUNTS, "sh", str(disk), str(disk.parent), str(_KERNELS)]
        switch = [f"--reuid={user}", f"--regid={user}", "--clear-groups"] if user else []
        return ["ip", "netns", "exec", self.network.namespace(host), *mounts,
                "setpriv", *switch, "--pdeathsig", "KILL", "--"]  # fmt: skip

    def _run(self, host: str, command: Sequence[str], environment: Mapping[str, str], user: str = "") -> None:
        done = subprocess.run(
            [*self._enter(host, user), *command],
            cwd=ROOT,
            env={**clean_environment(), "TMPDIR": f"{_DISK}/tmp", **environment},
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
        )
        assert done.returncode == 0, f"{command}: {done.stdout[-2000:]}{done.stderr[-4000:]}"

    def _run_to_end(self, host: str, unit_name: str) -> None:
        unit = read_unit(unit_name, host=host)
        self._run(host, unit.command, {**self._environment(host), **unit.environment, **self._moved()})

    def _start_data(self) -> None:
        """Start PostgreSQL with an empty database and an S3 server with an empty bucket."""
        programs = _postgresql_programs()
        assert programs is not None
        user = pwd.getpwnam("postgres")
        folder = self._disk("data") / "postgresql"
        folder.mkdir()
        for path in (folder, folder.parent / "tmp"):
            os.chown(path, user.pw_uid, user.pw_gid)
        cluster = f"{_DISK}/postgresql/cluster"
        self._run("data", [str(programs / "initdb"), "-D", cluster, "--auth=trust", "-U", "phlare", "--no-sync",
                           "-E", "UTF8", "--no-locale"], {}, "postgres")  # fmt: skip
        settings = {"listen_addresses": "*", "port": _POSTGRESQL_PORT, "unix_socket_directories": f"{_DISK}/postgresql"}
        options = [word for name, value in settings.items() for word in ("-c", f"{name}={value}")]
        host_rule = "host all all 10.99.0.0/16 trust\n"
        with (folder / "cluster" / "pg_hba.conf").open("a") as rules:
            rules.write(host_rule)
        self._start("postgresql", "data", [str(programs / "postgres"), "-D", cluster, *options], {}, "postgres")
        create = [str(programs / "createdb"), "-h", f"{_DISK}/postgresql", "-U", "phlare", "phlare"]
        wait_for(lambda: "ready to accept connections" in self.log("postgresql"), "PostgreSQL is ready")
        self._run("data", create, {}, "postgres")
        command = [sys.executable, "-m", "moto.server", "-H", "0.0.0.0", "-p", str(_S3_PORT)]
        self._start("s3", "data", command, {})
        wait_for(self._s3_responds, "the S3 server responds")
        with self.network.seen_from("clients"):
            client = boto3.client(
                "s3",
                endpoint_url=f"http://{self.network.address('data')}:{_S3_PORT}",
                region_name="us-east-1",
                aws_access_key_id=KEY_ID,
                aws_secret_access_key=SECRET,
            )
            client.create_bucket(Bucket=BUCKET)
            client.close()

    def _redis_responds(self) -> bool:
        with contextlib.suppress(redis.RedisError), self.redis() as client:
            return bool(client.ping())
        return False

    def _s3_responds(self) -> bool:
        try:
            with self.network.seen_from("clients"):
                urllib.request.urlopen(f"http://{self.network.address('data')}:{_S3_PORT}/", timeout=5).close()
        except urllib.error.HTTPError:
            return True
        except OSError:
            return False
        return True

    def _takes_pushes(self) -> bool:
        for name, process in self._processes.items():
            assert process.poll() is None, f"{name} ended with {process.returncode}:\n{self.log(name)[-4000:]}"
        try:
            return self.request("GET", "/ready", timeout_seconds=5)[0] == 200
        except (OSError, http.client.HTTPException):
            return False


def seconds_until(condition: Callable[[], bool], what: str) -> float:
    """Wait until ``condition`` holds; returns how long that took."""
    started = time.monotonic()
    wait_for(condition, what)
    return time.monotonic() - started


def _postgresql_programs() -> Path | None:
    """Return the folder of the newest PostgreSQL's programs: Debian keeps a folder for each version."""
    folders = sorted(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda path: float(path.split("/")[4]))
    found = folders[-1] if folders else None
    if found is None and (program := shutil.which("postgres")):
        found = str(Path(program).resolve().parent)
    return Path(found) if found else None
