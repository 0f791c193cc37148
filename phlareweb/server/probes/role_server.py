"""Serves ``/metrics``, ``/ready`` and ``/healthz`` for ingesters, workers and beat, which have no web server.

The probes of workers and beat check the main loop. ``celery inspect ping`` is not used, because it needs remote
control, which is disabled, and starts an interpreter for each probe.
"""

import hmac
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from email.message import Message
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from prometheus_client import REGISTRY
from prometheus_client.exposition import choose_encoder

from ingest.access.origins import is_foreign_host
from ingest.access.peer_user import is_owner, peer_user
from ingest.adapters.write_path.gauges import SetGaugesCollector

#: The socket timeout, after which an idle client's thread is released.
_IDLE_TIMEOUT_SECONDS = 10


@dataclass(frozen=True, slots=True)
class Checks:
    """The readiness and liveness checks. Each returns a problem message, or an empty string if it passes."""

    why_not_ready: Callable[[], str]
    why_restart: Callable[[], str] = str


class Pulse:
    """Health checks based on a heartbeat: the main loop calls :meth:`beat` regularly while it is working."""

    def __init__(
        self,
        patience_seconds: float,
        redis_responds: Callable[[], bool],
        clock_seconds: Callable[[], float] = time.monotonic,
    ) -> None:
        self._patience_seconds = patience_seconds
        self._redis_responds = redis_responds
        self._clock_seconds = clock_seconds
        self._last_seconds: float | None = None

    def beat(self) -> None:
        """Record a heartbeat."""
        self._last_seconds = self._clock_seconds()

    def why_not_ready(self) -> str:
        """Return why the process is not ready, or an empty string."""
        if not self._redis_responds():
            return "Redis is unavailable."
        return "It is starting." if self._last_seconds is None else self._stall()

    def why_restart(self) -> str:
        """Return why the process needs a restart, or an empty string.

        If the main loop stalls while Redis is unavailable, no restart is needed.
        """
        stall = self._stall()
        return stall if stall and self._redis_responds() else ""

    def _stall(self) -> str:
        stalled_seconds = 0.0 if self._last_seconds is None else self._clock_seconds() - self._last_seconds
        return (
            f"The main loop has been stalled for {stalled_seconds:.0f} s."
            if stalled_seconds > self._patience_seconds
            else ""
        )


class RoleServer(socketserver.ThreadingTCPServer):
    """The HTTP server for metrics and probes. The constructor binds the port and may raise ``OSError``."""

    allow_reuse_address = daemon_threads = True

    def __init__(
        self, bind: str, port: int, checks: Checks, tokens: Collection[str], access_enabled: bool | None
    ) -> None:
        """``/metrics`` requires one of ``tokens``, as ``access_enabled`` says; see ``settings.ACCESS_ENABLED``."""
        self.address_family = socket.AF_INET6 if ":" in bind else socket.AF_INET
        self.checks = checks
        self._tokens = tokens
        self._access_enabled = access_enabled
        super().__init__((bind, port), _Handler)

    def start(self) -> None:
        """Serve on a daemon thread, which only wakes up for requests."""
        threading.Thread(target=self.serve_forever, args=(None,), name="role-server", daemon=True).start()

    def admits(self, connection: socket.socket, headers: Message) -> bool:
        """Return whether a request may read the metrics, which name tenants."""
        if self._access_enabled is False:
            return True
        may_serve_owner = self._access_enabled is None and not is_foreign_host(headers.get("Host", ""), ())
        if may_serve_owner and is_owner(peer_user(connection.getpeername()[:2], connection.getsockname()[:2])):
            return True
        kind, _, sent = headers.get("Authorization", "").partition(" ")
        matches = (hmac.compare_digest(sent.strip().encode(), token.encode()) for token in self._tokens if token)
        return kind.lower() == "bearer" and any(matches)


class _Handler(BaseHTTPRequestHandler):
    server: RoleServer
    timeout = _IDLE_TIMEOUT_SECONDS

    def do_GET(self) -> None:
        match self.path.partition("?")[0]:
            case "/ready":
                self._send_check(self.server.checks.why_not_ready(), "ready")
            case "/healthz":
                self._send_check(self.server.checks.why_restart(), "ok")
            case "/metrics" if self.server.admits(self.connection, self.headers):
                encode, content_type = choose_encoder(self.headers.get("Accept", ""))
                self._respond(HTTPStatus.OK, encode(SetGaugesCollector(REGISTRY)), content_type)
            case "/metrics":
                self._respond(HTTPStatus.UNAUTHORIZED, b"Send PHLARE_METRICS_TOKEN as a bearer token.\n")
            case _:
                self._respond(HTTPStatus.NOT_FOUND, b"This process has /metrics, /ready and /healthz.\n")

    def log_message(self, format: str, *args: object) -> None:
        """Suppress request logging, because probes arrive every few seconds."""

    def _send_check(self, problem: str, otherwise: str) -> None:
        status = HTTPStatus.SERVICE_UNAVAILABLE if problem else HTTPStatus.OK
        self._respond(status, f"{problem or otherwise}\n".encode())

    def _respond(self, status: HTTPStatus, body: bytes, content_type: str = "text/plain; charset=utf-8") -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        if status is HTTPStatus.UNAUTHORIZED:
            self.send_header("WWW-Authenticate", "Bearer")
        self.end_headers()
        self.wfile.write(body)
