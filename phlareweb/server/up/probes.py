"""Readiness probes for the servers that ``up`` starts."""

import json
import socket
import threading
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

#: A short timeout, because a running Redis responds immediately and this probe blocks the supervisor.
REDIS_SECONDS = 1.0
REDIS_PORT = 6379
#: A long timeout, because a starting web server only responds after loading the kernels.
WEB_SECONDS = 30.0
#: Probe requests per web process. The processes share a port, and the kernel chooses which one responds.
_REQUESTS_PER_PROCESS = 4

#: Ignores proxy environment variables, because the server is local.
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def redis_responds(socket_path: Path) -> bool:
    """Return whether Redis responds to PING on ``socket_path``.

    A plain socket is used, because importing the Redis client library takes 10 MB of memory.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(REDIS_SECONDS)
            connection.connect(str(socket_path))
            connection.sendall(b"PING\r\n")
            return connection.recv(16).startswith(b"+PONG")
    except OSError:
        return False


def why_redis_is_unavailable(url: str) -> str | None:
    """Return why connecting to a Redis URL fails, or None. The URL's password is neither used nor reported."""
    parts = urlsplit(url)
    try:
        if parts.scheme == "unix":
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
                connection.settimeout(REDIS_SECONDS)
                connection.connect(parts.path)
        else:
            address = (parts.hostname or "", parts.port or REDIS_PORT)
            socket.create_connection(address, timeout=REDIS_SECONDS).close()
    except OSError as error:
        return f"{parts.path if parts.scheme == 'unix' else parts.hostname}: {error.strerror or error}"
    return None


def health_of(url: str) -> dict[str, Any] | None:
    """Return the ``/api/v1/health`` document of the server at ``url``, or None if it does not respond."""
    try:
        with _opener.open(f"{url}/api/v1/health", timeout=WEB_SECONDS) as response:
            found: dict[str, Any] = json.load(response)
            return found
    except OSError, urllib.error.URLError, ValueError:
        return None


def web_has_started(url: str, processes: int = 1) -> bool:
    """Return whether the web server at ``url`` has finished starting.

    The probe sends several requests, in order to reach each of the server's ``processes`` worker processes. An
    unhealthy server counts as started, because processes that start later may fix its problem, for example by deleting
    expired data.
    """
    requests = _REQUESTS_PER_PROCESS * processes if processes > 1 else 1
    return all((found := health_of(url)) is not None and found["state"] != "starting" for _ in range(requests))


class Background:
    """Runs a slow readiness probe on a background thread, one run at a time.

    A result is returned only once and is not cached, because the server may be restarted. The next call starts a new
    run.
    """

    def __init__(self, probe: Callable[[], bool]) -> None:
        self._probe = probe
        self._thread: threading.Thread | None = None
        self._result = False

    def __call__(self) -> bool:
        """Return the result of a finished probe, or False while it is still running."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="probe", daemon=True)
            self._thread.start()
            return False
        if self._thread.is_alive():
            return False
        self._thread = None
        return self._result

    def _run(self) -> None:
        self._result = self._probe()
