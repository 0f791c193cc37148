"""An additional Redis, on TCP with a password, that tests can kill, suspend and restart empty."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import redis

from tests.support.cluster.cluster import free_port
from tests.support.ring.real_redis import server_binary
from tests.support.waiting import wait_for

PASSWORD = "nobody-may-see-this"


class QueueRedis:
    """One server; a ``with`` block starts and kills it."""

    def __init__(self) -> None:
        self._port = free_port()
        self.url = f"redis://:{PASSWORD}@127.0.0.1:{self._port}/0"
        self._process: subprocess.Popen[bytes]

    def __enter__(self) -> QueueRedis:
        self.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.kill()

    @property
    def pid(self) -> int:
        """The server's process id."""
        return self._process.pid

    def start(self) -> None:
        """Start an empty server and wait until it responds."""
        options = ["--bind", "127.0.0.1", "--port", str(self._port), "--save", "", "--requirepass", PASSWORD]
        self._process = subprocess.Popen([str(server_binary()), *options], stdout=subprocess.DEVNULL)
        wait_for(self._responds, "Redis answers")

    def kill(self) -> None:
        """Kill the server with SIGKILL."""
        self._process.kill()
        self._process.wait()

    @contextmanager
    def lost(self) -> Iterator[None]:
        """Kill the server, and restart it after the block."""
        self.kill()
        try:
            yield
        finally:
            self.start()

    @contextmanager
    def halted(self) -> Iterator[None]:
        """Suspend the server: connections stay open but get no replies."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def client(self) -> redis.Redis:
        """Return a new client."""
        return redis.Redis.from_url(self.url, socket_timeout=60)

    def _responds(self) -> bool:
        try:
            with self.client() as client:
                return bool(client.ping())
        except redis.RedisError:
            return False
