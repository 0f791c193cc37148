"""A real primary and replica, and a movable name that points to one of them."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import redis

from tests.support.cluster.cluster import free_port
from tests.support.ring.real_redis import server_binary
from tests.support.waiting import wait_for

#: The password of all servers here. In a URL its slash has to be quoted.
PASSWORD = "s/cret"


class Replicated:
    """A primary with a replica. ``url`` points to the primary. A switch-over does not move existing connections."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._name = folder / "name.sock"
        self._ports = [free_port(), free_port()]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._primary = 0

    @property
    def url(self) -> str:
        """The URL that clients connect to."""
        return f"unix://:{quote(PASSWORD, safe='')}@{self._name}"

    def start(self) -> None:
        """Start both servers and wait until replication is running."""
        self._start_server(0)
        self._name.symlink_to(self._socket(0))
        self._start_replica()

    def _start_server(self, number: int) -> None:
        command = [str(server_binary()), "--bind", "127.0.0.1", "--port", str(self._ports[number]), "--save", ""]
        command += ["--appendonly", "no", "--repl-diskless-sync-delay", "0", "--unixsocket", str(self._socket(number))]
        command += ["--requirepass", PASSWORD, "--masterauth", PASSWORD]
        self._processes[number] = subprocess.Popen([*command, "--dir", str(self._folder)], stdout=subprocess.DEVNULL)
        wait_for(lambda: self._responds(number), "the server answers")

    def _start_replica(self) -> None:
        replica = 1 - self._primary
        self._start_server(replica)
        self.client(replica).replicaof("127.0.0.1", str(self._ports[self._primary]))
        wait_for(lambda: self._is_copy(replica), "the replica has everything")

    def client(self, number: int) -> redis.Redis:
        """Return a client of one server."""
        return redis.Redis(unix_socket_path=str(self._socket(number)), password=PASSWORD, socket_timeout=2.0)

    def switch_over(self) -> None:
        """Swap primary and replica, as an operator or Sentinel does, and move the name. No client is disconnected."""
        old, new = self._primary, 1 - self._primary
        self.client(new).replicaof("NO", "ONE")
        self.client(old).replicaof("127.0.0.1", str(self._ports[new]))
        self._move_name(new)

    def detach_replica(self) -> None:
        """Stop the replication, so that the replica becomes stale."""
        self.client(1 - self._primary).replicaof("NO", "ONE")

    def fail_over(self) -> None:
        """Kill the primary, move the name to the detached replica, and give that a new replica."""
        self._processes[self._primary].kill()
        self._processes[self._primary].wait()
        self._move_name(1 - self._primary)
        self._start_replica()

    def _move_name(self, new: int) -> None:
        moved = self._folder / "moved.sock"
        moved.symlink_to(self._socket(new))
        moved.replace(self._name)
        self._primary = new

    def close(self) -> None:
        """Stop both servers immediately."""
        for process in self._processes.values():
            process.kill()
            process.wait()

    def _socket(self, number: int) -> Path:
        return self._folder / f"{number}.sock"

    def _responds(self, number: int) -> bool:
        try:
            return bool(self.client(number).ping())
        except redis.RedisError:
            return False

    def _is_copy(self, number: int) -> bool:
        return self.client(number).info("replication").get("master_link_status") == "up"


@contextmanager
def replicated() -> Iterator[Replicated]:
    """Run a primary with a replica. They do not use the test's folder, because a socket path must be short."""
    with tempfile.TemporaryDirectory(prefix="pair-") as folder:
        made = Replicated(Path(folder))
        try:
            made.start()
            yield made
        finally:
            made.close()
