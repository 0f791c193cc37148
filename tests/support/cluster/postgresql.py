"""A PostgreSQL with a low connection limit, behind a PgBouncer in transaction mode, and one with a replica."""

from __future__ import annotations

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psycopg

from tests.support.cluster.cluster import free_port
from tests.support.waiting import HANG_SECONDS, wait_for

#: The connection limit of each server.
MAX_CONNECTIONS = 40
USER = "phlare"


@dataclass(frozen=True)
class Databases:
    """A running PostgreSQL and PgBouncer."""

    direct: str  #: URL of PostgreSQL's empty database
    pooled: str  #: URL of the same database through PgBouncer
    console: str  #: URL of PgBouncer's admin console

    def value(self, query: str) -> Any:
        """Query PostgreSQL for one value."""
        with psycopg.connect(self.direct) as connection:
            found = connection.execute(query).fetchone()  # type: ignore[call-overload]
        return found[0]

    def clients(self) -> int:
        """Return the number of PgBouncer's client connections, including idle ones and excluding this one."""
        with psycopg.connect(self.console, autocommit=True, cursor_factory=psycopg.ClientCursor) as connection:
            return int(dict(connection.execute("SHOW LISTS").fetchall())["used_clients"]) - 1


def skip_reason() -> str | None:
    """Return a message that names the missing prerequisite, or None if the test can run."""
    if _programs() is None:
        return "the test needs PostgreSQL (Debian: postgresql)"
    return None if shutil.which("pgbouncer", path=_PATH) else "the test needs PgBouncer (Debian: pgbouncer)"


_PATH = f"{os.environ['PATH']}:/usr/sbin"


def _programs() -> Path | None:
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    return found[-1].parent if found else None


def _as_postgres() -> list[str]:
    """Return the command prefix that changes the user, because neither server runs as root."""
    return ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--"] if os.getuid() == 0 else []


def _initialize() -> tuple[Path, Path]:
    """Return the folder of the programs, and a temporary folder with a new cluster in ``data``."""
    programs = _programs()
    assert programs is not None
    folder = Path(tempfile.mkdtemp(prefix="postgresql-"))
    if os.getuid() == 0:
        user = pwd.getpwnam("postgres")
        os.chown(folder, user.pw_uid, user.pw_gid)
    subprocess.run(
        [*_as_postgres(), str(programs / "initdb"), "-D", str(folder / "data"), "--auth=trust", "-U", USER,
         "--no-sync", "-E", "UTF8", "--no-locale"],
        check=True, capture_output=True, cwd=folder,
    )  # fmt: skip
    return programs, folder


class ReplicatedDatabase:
    """A primary, and a standby that takes over its port. Call :meth:`close` to remove both."""

    def __init__(self) -> None:
        self._programs, self._folder = _initialize()
        self._port = free_port()
        self.url = f"postgresql://{USER}@127.0.0.1:{self._port}/postgres"
        self._start("data")

    def replicate(self) -> None:
        """Create the standby. It receives no later change, as if its replication had stalled."""
        self._run("pg_basebackup", "-d", self.url, "-D", "standby", "--checkpoint=fast", "--no-sync")
        (self._folder / "standby" / "standby.signal").touch()
        shutil.chown(self._folder / "standby" / "standby.signal", self._folder.owner())

    def fail_over(self) -> None:
        """Crash the primary, and promote the standby."""
        self.switch_to_standby()
        self.promote()

    def switch_to_standby(self) -> None:
        """Crash the primary, and start the standby on its port."""
        self._stop()
        self._start("standby")

    def promote(self) -> None:
        self._run("pg_ctl", "-D", "standby", "promote")

    def close(self) -> None:
        self._stop()
        shutil.rmtree(self._folder)

    def _start(self, name: str) -> None:
        options = f"-h 127.0.0.1 -p {self._port} -c unix_socket_directories= -c fsync=off"
        self._running = name
        self._run("pg_ctl", "-D", name, "-l", "log", "-o", options, "start")

    def _stop(self) -> None:
        self._run("pg_ctl", "-D", self._running, "--mode=immediate", "stop")

    def _run(self, program: str, *arguments: str) -> None:
        subprocess.run([*_as_postgres(), str(self._programs / program), *arguments], check=True, cwd=self._folder)


@contextmanager
def pooler(url: str) -> Iterator[str]:
    """Run a PgBouncer in front of the database at ``url``, and yield its ``host:port``."""
    port = free_port()
    with tempfile.NamedTemporaryFile("w", suffix=".ini") as settings:
        settings.write(
            f"[databases]\npostgres = host=127.0.0.1 port={urlsplit(url).port} user={USER}\n[pgbouncer]\n"
            f"listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
            "pool_mode = transaction\n"
        )
        settings.flush()
        os.chmod(settings.name, 0o644)
        command = [*_as_postgres(), str(shutil.which("pgbouncer", path=_PATH)), settings.name]
        with subprocess.Popen(command, cwd="/", stderr=subprocess.DEVNULL) as process:
            try:
                wait_for(partial(_responds, f"postgresql://{USER}@127.0.0.1:{port}/postgres"), "PgBouncer responds")
                yield f"127.0.0.1:{port}"
            finally:
                process.kill()


@contextmanager
def running() -> Iterator[Databases]:
    """Start both servers. They and their data are removed afterwards."""
    programs, folder = _initialize()
    port, pooled_port = free_port(), free_port()
    settings = folder / "pgbouncer.ini"
    settings.write_text(
        f"[databases]\n* = host=127.0.0.1 port={port} user={USER}\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {pooled_port}\nunix_socket_dir =\nauth_type = any\n"
        f"pool_mode = transaction\nmax_client_conn = {MAX_CONNECTIONS + 1}\n"
        f"default_pool_size = {MAX_CONNECTIONS // 2}\nserver_idle_timeout = 5\n"
    )
    options = {"listen_addresses": "127.0.0.1", "port": port, "unix_socket_directories": "", "fsync": "off",
               "max_connections": MAX_CONNECTIONS}  # fmt: skip
    words = [word for name, value in options.items() for word in ("-c", f"{name}={value}")]
    commands = [
        [str(programs / "postgres"), "-D", str(folder / "data"), *words],
        [str(shutil.which("pgbouncer", path=_PATH)), str(settings)],
    ]
    started: list[subprocess.Popen[bytes]] = []
    try:
        with (folder / "log").open("wb") as log:
            for command in commands:
                started.append(subprocess.Popen([*_as_postgres(), *command], cwd=folder, stdout=log, stderr=log))
        server, pooled = (f"postgresql://{USER}@127.0.0.1:{one}" for one in (port, pooled_port))
        for url in (server, pooled):
            wait_for(partial(_responds, f"{url}/postgres"), f"{url} answers (see {folder / 'log'})")
        with psycopg.connect(f"{server}/postgres", autocommit=True) as connection:
            connection.execute("CREATE DATABASE phlare")
        yield Databases(f"{server}/phlare", f"{pooled}/phlare", f"{pooled}/pgbouncer")
    finally:
        for process in reversed(started):
            process.send_signal(signal.SIGINT)  # a fast shutdown
            process.wait(HANG_SECONDS)
        shutil.rmtree(folder)


def _responds(url: str) -> bool:
    try:
        psycopg.connect(url, connect_timeout=2).close()
    except psycopg.Error:
        return False
    return True


@contextmanager
def persistent(folder: Path) -> Iterator[str]:
    """Run a server whose data stays in ``folder``, and yield its URL. Every user must be able to reach the folder."""
    programs, port = _programs(), free_port()
    assert programs is not None
    if not folder.exists():
        shutil.move(_initialize()[1], folder)
    control = [*_as_postgres(), str(programs / "pg_ctl"), "--silent", "-D", "data"]
    options = f"-h 127.0.0.1 -p {port} -c unix_socket_directories= -c fsync=off"
    subprocess.run([*control, "-l", "log", "-o", options, "start"], check=True, cwd=folder)
    try:
        yield f"postgresql://{USER}@127.0.0.1:{port}/postgres"
    finally:
        subprocess.run([*control, "stop"], check=True, cwd=folder)
