"""Checks whether a server that was started answers yet."""

from __future__ import annotations

import json
import socket
import threading
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

#: Redis answers at once or not at all, and its probe holds up the supervisor.
REDIS_SECONDS = 1.0
REDIS_PORT = 6379
#: A web server that is starting answers when it has loaded the kernels.
WEB_SECONDS = 30.0
#: How often to ask for each process behind one port: the system chooses which of them answers.
_LOOKS = 4

#: Goes straight to the address: a proxy of the environment has no business with the machine itself.
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def redis_responds(socket_path: Path) -> bool:
    """Return whether a Redis answers PING on ``socket_path``. Without the client library, which would cost 10 MB."""
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(REDIS_SECONDS)
            connection.connect(str(socket_path))
            connection.sendall(b"PING\r\n")
            return connection.recv(16).startswith(b"+PONG")
    except OSError:
        return False


def why_redis_is_unavailable(url: str) -> str | None:
    """Return why nobody listens where a URL of Redis points to, or None. Its password is neither used nor told."""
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
    """Return the verdict of the web server at ``url``, from ``/api/v1/health``; None when it does not answer."""
    try:
        with _opener.open(f"{url}/api/v1/health", timeout=WEB_SECONDS) as response:
            found: dict[str, Any] = json.load(response)
            return found
    except (OSError, urllib.error.URLError, ValueError):
        return None


def web_has_started(url: str, processes: int = 1) -> bool:
    """Return whether the server at ``url`` waits for no other process that starts, whichever of so many processes
    answers.

    What is broken is no reason to wait: the other processes may mend it, as by deleting what is too old.
    """
    looks = _LOOKS * processes if processes > 1 else 1
    return all((found := health_of(url)) is not None and found["state"] != "starting" for _ in range(looks))


class Background:
    """Runs a slow probe on a thread of its own, one at a time, and gives its last answer meanwhile.

    An answer counts once: the next call after it asks anew, since the server may have been started again.
    """

    def __init__(self, probe: Callable[[], bool]) -> None:
        self._probe = probe
        self._thread: threading.Thread | None = None
        self._answer = False

    def __call__(self) -> bool:
        """Return whether the probe that has just ended succeeded; False while one runs."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._ask, name="probe", daemon=True)
            self._thread.start()
            return False
        if self._thread.is_alive():
            return False
        self._thread = None
        return self._answer

    def _ask(self) -> None:
        self._answer = self._probe()
